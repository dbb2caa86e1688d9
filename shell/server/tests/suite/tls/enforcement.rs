//! Security settings are enforced: placeholders, dynamic trust stores, APIs for nodes and size limits.

use super::*;
use vltava_client::{ConfigChange, ConfigResource, ConfigSource};

const TRUSTSTORE: &str = "listener.name.ssl.ssl.truststore.location";
/// Brokers have their own listener, where withdrawing their CA would be refused.
const MUTUAL: &[&str] = &[
    "listeners=SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
    "security.inter.broker.protocol=PLAINTEXT",
    "ssl.client.auth=required",
];
const PLAIN: &[&str] = &[
    "listeners=SASL_PLAINTEXT://127.0.0.1:0",
    "security.inter.broker.protocol=SASL_PLAINTEXT",
    "sasl.enabled.mechanisms=PLAIN",
    "sasl.mechanism.inter.broker.protocol=PLAIN",
    "sasl.jaas.config=PlainLoginModule required username=node password=n user_node=n user_alice=a;",
];

#[test]
fn a_dynamic_trust_store_withdraws_a_ca_also_after_a_restart() {
    let mut broker = Broker::start(MUTUAL);
    let next = Authority::new();
    broker.authority.issue("old", &Kind::default());
    next.issue("new", &Kind::default());
    std::fs::copy(next.path("new.pem"), broker.authority.path("new.pem")).expect("it exists");
    let connect = async |broker: &Broker, name| {
        let options = broker.options(&broker.authority, Some(name));
        let client =
            Client::new(AdminConfig::from_map(given(&options).chain([("default.api.timeout.ms", "5000")]))?).await?;
        client.overview().await.map(|_| client)
    };
    run(async {
        let (client, own) =
            (connect(&broker, "old").await.expect("its CA is trusted"), ConfigResource::Broker("1".into()));
        let set = |name: &str, file| {
            client.alter_configs(own.clone(), vec![(name.into(), ConfigChange::Set(next.path(file).into()))], false)
        };
        assert!(set(TRUSTSTORE, "missing.pem").await.is_err_and(|error| error.to_string().contains("missing.pem")));
        assert!(set("listener.name.tls.ssl.truststore.location", "ca.pem").await.is_err());
        set(TRUSTSTORE, "ca.pem").await.expect("the store is valid");
        let described = client.configs(own.clone()).await.expect("open connections stay");
        let entry = described.iter().find(|entry| *entry.name == *TRUSTSTORE).expect("it is described");
        assert_eq!((entry.value.as_deref(), entry.source), (Some(&*next.path("ca.pem")), ConfigSource::Broker));
        assert!(connect(&broker, "old").await.is_err());
        connect(&broker, "new").await.expect("its CA is trusted now");
    });
    broker.server.take().expect("it runs").stop().expect("it stops");
    let authority = std::mem::replace(&mut broker.authority, Authority::new());
    let mut broker = Broker::with(authority, MUTUAL, None);
    assert!(run(connect(&broker, "old")).is_err());
    assert!(run(connect(&broker, "new")).is_ok());
    broker.server.take().expect("it runs").stop().expect("it stops");
    drop(next);
    let authority = std::mem::replace(&mut broker.authority, Authority::new());
    let broker = Broker::with(authority, &[MUTUAL, &["vltava.security.ignore.dynamic=true"]].concat(), None);
    let delete = vec![(TRUSTSTORE.into(), ConfigChange::Delete)];
    run(async {
        connect(&broker, "old").await?.alter_configs(ConfigResource::Broker("1".into()), delete, false).await
    })
    .expect("a setting whose file is gone can be deleted");
}

/// Sends a request with a null client id. None if the broker closes the connection.
pub fn exchange(stream: &mut (impl Read + Write), (key, version): (u8, u8), body: &[u8]) -> Option<Vec<u8>> {
    let frame = [&[0, key, 0, version, 0, 0, 0, 1, 255, 255], body].concat();
    stream.write_all(&[&u32::try_from(frame.len()).ok()?.to_be_bytes()[..], &frame].concat()).ok()?;
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).ok()?;
    Some(response.split_off(4))
}

fn authenticate(broker: &Broker, user: &str, password: &str) -> Option<TcpStream> {
    let mut stream = broker.connect();
    exchange(&mut stream, (17, 1), b"\0\x05PLAIN")?;
    let message = format!("\0{user}\0{password}");
    let response =
        exchange(&mut stream, (36, 0), &[&[0, 0, 0, u8::try_from(message.len()).ok()?], message.as_bytes()].concat())?;
    response.starts_with(&[0, 0]).then_some(stream)
}

#[test]
fn a_placeholder_is_not_the_password() {
    let secrets = Authority::new();
    std::fs::write(secrets.path("bob"), "secret").expect("it can be written");
    let placeholder = format!("${{directory:{}:bob}}", secrets.folder.display());
    let jaas = PLAIN[4].replace(';', &format!(" user_bob=\"{placeholder}\";"));
    let broker = Broker::start(&[PLAIN, &["config.providers=directory", &jaas]].concat());
    assert!(authenticate(&broker, "bob", &placeholder).is_none());
    assert!(authenticate(&broker, "bob", "secret").is_some());
    let refusal = run(async {
        let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=a";
        let client =
            Client::new(AdminConfig::from_text(&format!("bootstrap.servers={}\n{sasl}", broker.address()))?).await?;
        let change =
            ("listener.name.sasl_plaintext.sasl.enabled.mechanisms".into(), ConfigChange::Set(placeholder.into()));
        client.alter_configs(ConfigResource::Broker("1".into()), vec![change], true).await
    });
    let refusal = refusal.expect_err("there is no such mechanism").to_string();
    assert!(refusal.contains("withheld") && !refusal.contains("secret"), "{refusal}");
}

#[test]
fn only_nodes_use_the_controllers_apis() {
    let broker = Broker::start(PLAIN);
    let fetch =
        [&[255; 4][..], &[0; 13], &[0, 0, 0, 1, 0, 18], b"__cluster_metadata", &[0, 0, 0, 1], &[0; 16]].concat();
    let (heartbeat, envelope) = (vec![0; 24], vec![0, 1, 0, 1, 0]);
    for (api, body) in [((1, 4), fetch), ((63, 0), heartbeat), ((58, 0), envelope)] {
        let send =
            |user, password| exchange(&mut authenticate(&broker, user, password).expect("a valid user"), api, &body);
        assert!(send("node", "n").is_some(), "{api:?}");
        assert_eq!(send("alice", "a"), None, "{api:?}");
    }
}

#[test]
fn oversized_requests_are_refused() {
    let broker = Broker::start(PLAIN);
    let mut early = broker.connect();
    early.write_all(&600_000_u32.to_be_bytes()).expect("it is open");
    assert_eq!(early.read(&mut [0]).ok(), Some(0), "the length alone closes the connection");
    let mut stream = authenticate(&broker, "alice", "a").expect("a valid user");
    assert!(exchange(&mut stream, (18, 0), &vec![0; 600_000]).is_some());
    // ApiVersions with a million empty tagged fields.
    let varint = |number: u32| [number | 128, number >> 7 | 128, number >> 14].map(|part| part.to_le_bytes()[0]);
    let mut body = [&[0, 2, b'a', 2, b'1'][..], &varint(1_000_000)].concat();
    body.extend((0..1_000_000).flat_map(|tag| varint(tag).into_iter().chain([0])));
    assert_eq!(exchange(&mut stream, (18, 3), &body), None);
    assert!(authenticate(&broker, "alice", "a").is_some());
}
