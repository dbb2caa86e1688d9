//! The schema registry's storage in `_schemas`: concurrent writers, faults, and topics that other programs have written.

use conform_suite::nodes::{Nodes, ctl};
use conform_suite::registrations::{Registrations, call};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::thread::sleep;
use std::time::{Duration, Instant};
use vltava_client::{Client, ConfigResource, ErrorCode, NewTopic, ProducerOptions, ProducerRecord, Timestamp};
use vltava_process::{DEADLINE, REGISTRY_OFFSET, poll};

const TOPIC: &str = "_schemas";

/// The schema registries of three nodes.
struct Registries {
    nodes: Nodes,
    addresses: Vec<SocketAddr>,
}

impl Registries {
    fn start(settings: &[&str]) -> Registries {
        let nodes = Nodes::start(settings).expect("the nodes start");
        let brokers = Vec::from_iter(nodes.bootstrap().split(',').flat_map(str::parse::<SocketAddr>));
        let addresses =
            brokers.iter().map(|broker| SocketAddr::new(broker.ip(), broker.port() + REGISTRY_OFFSET)).collect();
        poll(DEADLINE, || nodes.wait_in_sync().ok()).expect("the cluster forms");
        Registries { nodes, addresses }
    }

    fn call(&self, node: usize, method: &str, path: &str, body: &Value) -> Value {
        let attempt = || call(self.addresses[node], method, path, body).ok().filter(|(status, _)| *status < 500);
        poll(DEADLINE, attempt).expect("the registry responds").1
    }

    fn register(&self, node: usize, subject: &str, kind: &str) -> Value {
        self.call(node, "POST", &format!("/subjects/{subject}/versions"), &json!({ "schema": json!(kind).to_string() }))
    }

    fn with_client<T>(&self, work: impl AsyncFnOnce(Client) -> T) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("it starts");
        runtime.block_on(async { work(Client::connect(&self.nodes.bootstrap()).await.expect("it connects")).await })
    }

    fn create_topic(&self, policy: &str) {
        let configs = vec![("cleanup.policy".into(), policy.into())];
        let topic = NewTopic { name: TOPIC.into(), partitions: Some(1), configs, ..NewTopic::default() };
        self.with_client(async |client| client.create_topic(topic).await).expect("it is created");
    }

    /// Writes version 1 of `subject-ID` for each id, as Confluent's registry does.
    fn write_as_other_registry(&self, ids: impl Iterator<Item = u32>, timestamp: Option<Timestamp>) {
        self.with_client(async |client| {
            let (producer, mut deliveries) = (client.producer(ProducerOptions::default()), Vec::new());
            for id in ids {
                let subject = format!("subject-{id}");
                let key = format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
                let fields =
                    Vec::from_iter((0..10).map(|field| json!({ "name": format!("field{field}"), "type": "long" })));
                let schema = json!({ "type": "record", "name": format!("R{id}"), "fields": fields }).to_string();
                let value = json!({ "subject": subject, "version": 1, "id": id, "schema": schema, "deleted": false });
                let (key, value) = (Some(key.into()), Some(value.to_string().into()));
                let record = ProducerRecord { topic: TOPIC.into(), key, value, timestamp, ..ProducerRecord::default() };
                deliveries.push(producer.send(record).await.expect("it is queued"));
            }
            for delivery in deliveries {
                delivery.await.expect("it is stored");
            }
        });
    }
}

#[test]
#[ignore = "takes half a minute; `cargo xtask chaos` adds network faults"]
fn every_confirmed_id_survives_kills_and_pauses() {
    let cluster = Registries::start(&[]);
    let load = Registrations::start(&cluster.addresses, 1, Duration::ZERO).expect("the load starts");
    for (fault, remedy) in [("kill", "start"), ("pause", "resume")] {
        sleep(Duration::from_secs(2));
        let topic =
            poll(DEADLINE, || cluster.with_client(async |client| client.topic(TOPIC).await.ok()?.partitions[0].leader));
        let leader = topic.and_then(|leader| leader.0.try_into().ok()).expect("it has a leader");
        ctl(cluster.nodes.directory(), fault, leader).expect("the fault starts");
        sleep(Duration::from_secs(if fault == "kill" { 3 } else { 12 }));
        ctl(cluster.nodes.directory(), remedy, leader).expect("the fault ends");
    }
    sleep(Duration::from_secs(2));
    println!("{}", load.finish().unwrap_or_else(|findings| panic!("{findings}")));
    cluster.nodes.check_logs().expect("no node has logged a fault");
}

#[test]
fn the_topic_is_created_by_the_first_change_and_writers_stay_fenced_when_their_producer_expires() {
    let cluster = Registries::start(&["producer.id.expiration.ms=300", "producer.id.expiration.check.interval.ms=100"]);
    assert_eq!(cluster.call(0, "GET", "/subjects", &Value::Null), json!([]));
    assert_eq!(cluster.call(1, "GET", "/schemas/ids/1", &Value::Null)["error_code"], 40403);
    assert_eq!(cluster.register(2, "a", "nonsense")["error_code"], 42201);
    let describe = || cluster.with_client(async |client| client.topic(TOPIC).await);
    assert_eq!(describe().err().and_then(|error| error.code()), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    let mut ids = Vec::new();
    for kinds in [["int", "long", "float"], ["double", "string", "bytes"]] {
        std::thread::scope(|scope| {
            let cluster = &cluster;
            let writers = [0, 1, 2].map(|node| scope.spawn(move || cluster.register(node, kinds[node], kinds[node])));
            ids.extend(writers.map(|writer| writer.join().expect("it registers")["id"].as_i64()));
        });
        let producers =
            async |client: Client| client.producers(vec![(TOPIC.into(), Default::default())]).await.ok()?.pop()?.1.ok();
        poll(DEADLINE, || cluster.with_client(producers).filter(Vec::is_empty)).expect("the producer expires");
    }
    ids.sort();
    assert_eq!(ids, [1, 2, 3, 4, 5, 6].map(Some));
    assert_eq!(describe().expect("it exists").partitions[0].replicas.len(), 3);
}

#[test]
fn another_registrys_topic_is_served_and_continued_once_that_registry_is_quiet() {
    let cluster = Registries::start(&["vltava.internal.topics.deletion.protection=false"]);
    let is_refused = |because: &str| {
        let response = cluster.register(1, "new", "long");
        assert!(response["error_code"] == 42205 && response["message"].to_string().contains(because), "{response}");
        assert_eq!(cluster.call(2, "GET", "/mode", &Value::Null)["mode"], "READONLY");
    };
    cluster.create_topic("delete");
    is_refused("cleanup.policy");
    cluster.with_client(async |client| client.delete_topic(TOPIC).await).expect("it is deleted");
    cluster.create_topic("compact");
    cluster.write_as_other_registry(40..42, Some(Timestamp(1_700_000_000_000)));
    assert_eq!(cluster.call(0, "GET", "/schemas/ids/41", &Value::Null)["subject"], "subject-41");
    assert_eq!(cluster.register(0, "a", "int")["id"], 42);
    cluster.write_as_other_registry(43..44, None);
    is_refused("another registry has written");
    assert_eq!(cluster.register(2, "a", "int")["id"], 42, "producers keep working");
}

#[test]
fn the_topic_gains_replicas_and_a_damaged_leader_is_repaired() {
    let cluster = Registries::start(&[]);
    cluster.create_topic("compact");
    assert_eq!(cluster.register(0, "a", "boolean")["id"], 1);
    let leader_once_replicated = async |client: Client| {
        let partition = client.topic(TOPIC).await.ok()?.partitions.pop()?;
        let configs = client.configs(ConfigResource::Topic(TOPIC.into())).await.ok()?;
        let has_quorum = configs.iter().any(|it| it.name == "min.insync.replicas" && it.value.as_deref() == Some("2"));
        partition.leader.filter(|_| has_quorum && partition.isr.len() == 3)
    };
    let leader = poll(DEADLINE, || {
        cluster.call(0, "GET", "/subjects", &Value::Null);
        cluster.with_client(leader_once_replicated)
    });
    let segment = format!("{}/{TOPIC}-0/00000000000000000000.log", leader.expect("the topic grows"));
    let segment = cluster.nodes.directory().join(segment);
    let at =
        std::fs::read(&segment).expect("it exists").windows(7).position(|it| it == b"boolean").expect("it is there");
    let file = std::fs::OpenOptions::new().write(true).open(&segment).expect("it opens");
    file.write_all_at(b"B", at as u64).expect("it is written");
    assert_eq!(cluster.call(1, "GET", "/schemas/ids/1", &Value::Null)["schema"], "\"boolean\"");
}

/// `cargo test -p vltava-conform --test foreign registry_speed -- --ignored --nocapture`, with a release build in `VLTAVA_BIN`.
#[test]
#[ignore = "a benchmark"]
fn registry_speed() {
    const SCHEMAS: u32 = 100_000;
    let cluster = Registries::start(&[]);
    cluster.create_topic("compact");
    cluster.write_as_other_registry(1..=SCHEMAS, None);
    let look_up = |node: usize, id: u32| {
        let start = Instant::now();
        assert_eq!(cluster.call(node, "GET", &format!("/schemas/ids/{id}"), &Value::Null)["id"], id);
        start.elapsed()
    };
    println!("loading {SCHEMAS} schemas on each node: {:?}", [0, 1, 2].map(|node| look_up(node, SCHEMAS)));
    let mut times = Vec::from_iter((0..10_000).map(|count| look_up(0, count * 7919 % SCHEMAS + 1)));
    times.sort();
    println!("a lookup by id on a new connection: p50 {:?}, p99 {:?}", times[5000], times[9900]);
}
