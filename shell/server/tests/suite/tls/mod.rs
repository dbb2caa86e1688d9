//! Tests a TLS listener with valid, untrusted and misbehaving clients.

mod authority;
mod effects;
mod enforcement;

use authority::{Authority, Kind};
use server::Server;
use server::config::{Config, Options};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use vltava_client::stores::Store;
use vltava_client::{
    AdminConfig, Client, Consumer, ConsumerConfig, Error, NewTopic, Offset, PartitionIndex, Producer, ProducerConfig,
    ProducerRecord, Text,
};

/// Long enough for any response, short enough to fail a hanging test.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// A broker for one test, with its CA and directory.
struct Broker {
    server: Option<Server>,
    authority: Authority,
}

impl Broker {
    fn start(set: &[&str]) -> Broker {
        let authority = Authority::new();
        authority.issue("broker", &Kind::default());
        Broker::with(authority, set, None)
    }

    /// Starts node 1, or a node that joins another broker.
    fn with(authority: Authority, set: &[&str], joined: Option<(i32, &Broker)>) -> Broker {
        let server = Server::start(Broker::config(&authority, set, joined), None, || None);
        Broker { server: Some(server.expect("nothing is in the way")), authority }
    }

    fn config(authority: &Authority, set: &[&str], joined: Option<(i32, &Broker)>) -> Config {
        let listener = [
            "listeners=SSL://127.0.0.1:0".to_owned(),
            "security.inter.broker.protocol=SSL".to_owned(),
            format!("ssl.keystore.location={}", authority.path("broker.pem")),
            format!("ssl.truststore.location={}", authority.path("ca.pem")),
            "vltava.http.listen=127.0.0.1:0".to_owned(),
        ];
        let options = Options {
            node_id: joined.map(|(id, _)| id),
            join: joined.map(|(_, other)| other.address()),
            data_dir: Some(authority.folder.join("data")),
            set: listener.into_iter().chain(set.iter().map(|set| (*set).to_owned())).collect(),
            ..Options::default()
        };
        Config::read(&options, &[]).expect("the settings of the test are valid")
    }

    fn server(&self) -> &Server {
        self.server.as_ref().expect("it runs until it is dropped")
    }

    fn address(&self) -> String {
        self.server().addresses()[0].to_string()
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.server().addresses()[0]).expect("the broker listens");
        stream.set_read_timeout(Some(TIMEOUT_MAX)).expect("a duration");
        stream
    }

    /// The options of a client that trusts this CA and, with `name`, presents a certificate.
    fn options(&self, authority: &Authority, name: Option<&str>) -> Vec<(&'static str, String)> {
        let mut options = vec![
            ("bootstrap.servers", self.address()),
            ("security.protocol", "SSL".to_owned()),
            ("ssl.truststore.location", authority.path("ca.pem")),
        ];
        options.extend(name.map(|name| ("ssl.keystore.location", authority.path(&format!("{name}.pem")))));
        options
    }

    fn page(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.server().http().expect("it is on")).expect("HTTP listens");
        stream.set_read_timeout(Some(TIMEOUT_MAX)).expect("a duration");
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("sent");
        let mut page = String::new();
        stream.read_to_string(&mut page).expect("a response");
        page
    }

    /// This listener's value of a metric in /metrics.
    fn metric(&self, name: &str) -> u64 {
        let page = self.page("/metrics");
        let labelled = format!("{name}{{listener=\"SSL\"}}");
        let line = page.lines().find_map(|line| line.strip_prefix(&labelled)).expect("the metric exists");
        line.trim().parse().expect("a number")
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().expect("a clean stop in bounded time");
        }
    }
}

type Given = [(&'static str, String)];

fn given(options: &Given) -> impl Iterator<Item = (&'static str, &str)> {
    options.iter().map(|(name, value)| (*name, value.as_str()))
}

/// Creates a topic, writes these values to it and reads them again.
async fn work(options: &Given, values: &[Vec<u8>]) -> Result<(), Error> {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let topic = Text::from(format!("topic-{}", COUNT.fetch_add(1, Ordering::Relaxed)));
    let client = Client::new(AdminConfig::from_map(given(options))?).await?;
    client.create_topic(NewTopic { name: topic.clone(), partitions: Some(1), ..NewTopic::default() }).await?;
    let limits = [("max.request.size", "20000000".to_owned()), ("linger.ms", "0".to_owned())];
    let producer = Producer::new(ProducerConfig::from_map(given(options).chain(given(&limits)))?)?;
    for value in values {
        producer.send(ProducerRecord::new(topic.clone(), value.clone())).await?.await?;
    }
    producer.close().await;
    let consumer = Consumer::new(ConsumerConfig::from_map(given(options))?)?;
    consumer.assign([((topic, PartitionIndex(0)), Some(Offset(0)))]).await?;
    let mut read = Vec::new();
    while read.len() < values.len() {
        let records = consumer.poll(TIMEOUT_MAX).await?;
        read.extend(records.iter().map(|(_, record)| record.value.as_deref().unwrap_or_default().to_vec()));
    }
    assert!(read == values, "they come back as they were");
    Ok(())
}

fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(test)
}

fn noise(bytes: usize) -> Vec<u8> {
    let mut state = 1_u32;
    let mut next = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        state.to_be_bytes()[0]
    };
    (0..bytes).map(|_| next()).collect()
}

#[test]
fn records_of_any_size_round_trip() {
    let broker = Broker::start(&["message.max.bytes=20000000"]);
    let sizes = [0, 1, 1000, 8 << 10, 16_384, 100_000, 5_000_000];
    let values: Vec<Vec<u8>> = sizes.into_iter().map(noise).collect();
    let options = broker.options(&broker.authority, None);
    for version in ["TLSv1.2", "TLSv1.3"] {
        let options: Vec<_> = options.iter().cloned().chain([("ssl.enabled.protocols", version.to_owned())]).collect();
        assert_eq!(run(work(&options, &values)), Ok(()), "{version}");
    }
    assert!(broker.metric("vltava_tls_handshakes_total") >= 6);
    assert_eq!(broker.metric("vltava_tls_handshakes_failed_total"), 0);
    let end = broker.metric("vltava_certificate_end_seconds");
    assert_eq!(end, authority::END_S);
}

/// Held by tests that move the counter of `sealed_by_linux`.
static KERNEL_COUNTER: std::sync::Mutex<()> = std::sync::Mutex::new(());

/// The number of connections that use kernel TLS for sending, if the kernel supports it.
fn sealed_by_linux() -> Option<u64> {
    let stats = std::fs::read_to_string("/proc/net/tls_stat").ok()?;
    stats.lines().find_map(|line| line.strip_prefix("TlsTxSw")?.trim().parse().ok())
}

/// Without kernel TLS, the broker encrypts in user space as usual.
#[test]
fn kernel_tls_encrypts_fetch_responses() {
    let broker = Broker::start(&["vltava.ssl.in.kernel=true"]);
    let _alone = KERNEL_COUNTER.lock();
    let before = sealed_by_linux();
    let values: Vec<Vec<u8>> = (1..20).map(|size| noise(size * 50_000)).collect();
    let options = broker.options(&broker.authority, None);
    for _ in 0..3 {
        assert_eq!(run(work(&options, &values)), Ok(()));
    }
    assert!(sealed_by_linux() >= before.map(|count| count + 3), "each of the readers read much");
}

#[test]
fn the_principal_comes_from_the_client_certificate() {
    let broker = Broker::start(&[
        "ssl.client.auth=required",
        "ssl.principal.mapping.rules=RULE:^CN=(.*?),O=Vltava.*$/$1/L,DEFAULT",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:alice;User:CN=ops,O=Others",
    ]);
    let authority = &broker.authority;
    for (file, name, organization) in
        [("alice", "Alice", "Vltava"), ("ops", "ops", "Others"), ("bob", "Bob", "Vltava"), ("other", "alice", "Others")]
    {
        authority.issue(file, &Kind { name, organization, ..Kind::default() });
    }
    for file in ["alice", "ops"] {
        assert_eq!(run(work(&broker.options(authority, Some(file)), &[noise(10)])), Ok(()), "{file}");
    }
    for file in ["bob", "other"] {
        let refused = run(work(&broker.options(authority, Some(file)), &[noise(10)])).expect_err(file).to_string();
        assert!(refused.to_lowercase().contains("authoriz"), "{file}: {refused}");
    }
}

#[test]
fn untrusted_certificates_are_rejected() {
    let broker = Broker::start(&["ssl.client.auth=required"]);
    let (ours, other_ca) = (&broker.authority, Authority::new());
    ours.issue("good", &Kind::default());
    ours.issue("old", &Kind { has_expired: true, ..Kind::default() });
    other_ca.issue("stranger", &Kind::default());
    let mut untrusted = broker.options(ours, Some("good"));
    untrusted.retain(|(name, _)| *name != "ssl.keystore.location");
    untrusted.push(("ssl.keystore.location", other_ca.path("stranger.pem")));
    for (options, expected) in [
        (broker.options(ours, None), "set ssl.keystore.location"),
        (broker.options(ours, Some("old")), "this client's certificate has expired"),
        (untrusted, "set ssl.keystore.location"),
        (broker.options(&other_ca, Some("stranger")), "broker's certificate is not signed by a trusted CA"),
    ] {
        let refused = run(work(&options, &[])).expect_err(expected);
        assert!(matches!(&refused, Error::Authentication(_)), "{refused:?}");
        assert!(refused.to_string().contains(expected), "{refused}");
    }
    assert!(broker.metric("vltava_tls_handshakes_failed_total") >= 4);
    assert_eq!(run(work(&broker.options(ours, Some("good")), &[noise(10)])), Ok(()));
}

#[test]
fn a_replaced_certificate_is_reloaded_without_a_restart() {
    let broker = Broker::start(&[]);
    let (old, new) = (&broker.authority, Authority::new());
    assert_eq!(run(work(&broker.options(old, None), &[noise(10)])), Ok(()));
    std::fs::write(old.path("broker.pem"), "half of it").expect("it can be written");
    std::thread::sleep(Duration::from_millis(1500));
    assert_eq!(run(work(&broker.options(old, None), &[noise(10)])), Ok(()), "it keeps the previous certificate");
    new.issue("broker", &Kind::default());
    std::fs::copy(new.path("broker.pem"), old.path("broker.pem")).expect("it can be written");
    let started = Instant::now();
    while let Err(refused) = run(work(&broker.options(&new, None), &[noise(10)])) {
        assert!(refused.to_string().contains("not signed by a trusted CA"), "{refused}");
        assert!(started.elapsed() < TIMEOUT_MAX, "the new one is shown in time");
    }
}

#[test]
fn the_consoles_view_of_the_node_has_an_expired_certificate() {
    let authority = Authority::new();
    authority.issue("broker", &Kind { has_expired: true, ..Kind::default() });
    let (sender, views) = std::sync::mpsc::channel();
    let extension = Box::new(move |_: &[_], view| {
        sender.send(view).expect("the test waits");
        Default::default()
    });
    let server = Server::start(Broker::config(&authority, &[], None), Some(extension), || None);
    let _broker = Broker { server: Some(server.expect("nothing is in the way")), authority };
    let view = views.recv_timeout(TIMEOUT_MAX).expect("the routes are built");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let issues = runtime.block_on(view.health_issues());
    assert!(issues.iter().any(|issue| issue.kind == "certificate"), "{issues:?}");
}

#[test]
fn health_reports_an_expired_certificate() {
    let authority = Authority::new();
    authority.issue("broker", &Kind { has_expired: true, ..Kind::default() });
    let broker = Broker::with(authority, &[], None);
    let page = broker.page("/health");
    assert!(page.contains("certificate: the certificate of listener SSL has expired: clients reject it"), "{page}");
    let refused = run(work(&broker.options(&broker.authority, None), &[])).expect_err("it is refused").to_string();
    assert!(refused.contains("the broker's certificate has expired"), "{refused}");
}

#[test]
fn plaintext_and_incomplete_handshakes_do_not_affect_others() {
    let broker = Broker::start(&[]);
    let options = broker.options(&broker.authority, None);
    let mut plain = broker.connect();
    plain.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff]).expect("sent");
    assert_eq!(plain.read(&mut [0; 100]).unwrap_or(0), 0, "it is closed");
    // Incomplete handshakes.
    let mut halves: Vec<TcpStream> = (0..50).map(|_| broker.connect()).collect();
    for half in &mut halves {
        half.write_all(&[22, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).expect("sent");
    }
    assert_eq!(run(work(&options, &[noise(1000)])), Ok(()));
    // A handshake of random bytes, and an oversized record.
    for bytes in [[&[22, 3, 1, 1, 0][..], &noise(256)].concat(), vec![22, 3, 1, 0xff, 0xff, 1, 2, 3]] {
        let mut garbage = broker.connect();
        garbage.write_all(&bytes).expect("sent");
        while garbage.read(&mut [0; 100]).is_ok_and(|count| count > 0) {}
    }
    assert_eq!(run(work(&options, &[noise(1000)])), Ok(()));
    let begun = Instant::now();
    assert_eq!(halves[0].read(&mut [0; 100]).unwrap_or(0), 0, "it is closed");
    assert!(begun.elapsed() < TIMEOUT_MAX);
}

#[test]
fn a_malformed_record_gets_one_alert() {
    let broker = Broker::start(&[]);
    let (mut stream, mut response) = (broker.connect(), Vec::new());
    stream.write_all(&[22, 3, 3, 255, 255]).expect("it is open");
    stream.read_to_end(&mut response).expect("the broker closes it");
    assert!(matches!(response[..], [21, 3, 3, 0, 2, 2, _]), "{response:?}");
}

#[test]
fn nodes_communicate_with_only_tls_listeners() {
    let ours = Authority::new();
    let start = |joined: Option<(i32, &Broker)>| {
        let folder = ours.beside();
        folder.issue("broker", &Kind::default());
        let map = "listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL";
        Broker::with(folder, &[map, "ssl.client.auth=required", "min.insync.replicas=2"], joined)
    };
    let first = start(None);
    let others = [2, 3].map(|id| start(Some((id, &first))));
    ours.issue("client", &Kind::default());
    let options = first.options(&ours, Some("client"));
    let worked = run(async {
        let client = Client::new(AdminConfig::from_map(given(&options))?).await?;
        let started = Instant::now();
        while client.overview().await?.brokers.len() < 3 {
            assert!(started.elapsed() < TIMEOUT_MAX, "the others join in time");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let topic =
            NewTopic { name: "rivers".into(), partitions: Some(6), replication_factor: Some(3), ..NewTopic::default() };
        client.create_topic(topic).await?;
        let producer = Producer::new(ProducerConfig::from_map(given(&options).chain([("acks", "all")]))?)?;
        for partition in 0..6 {
            producer.send(ProducerRecord::new("rivers", noise(900_000)).partition(partition)).await?.await?;
        }
        producer.close().await;
        Ok::<_, Error>(())
    });
    assert_eq!(worked, Ok(()));
    for broker in others.iter().chain([&first]) {
        assert!(broker.metric("vltava_tls_handshakes_total") > 0);
    }
}

/// Wraps a connection in TLS, independently of the application protocol.
fn sealed(authority: &Authority, stream: TcpStream) -> rustls::StreamOwned<rustls::ClientConnection, TcpStream> {
    let truststore = Store { location: authority.path("ca.pem"), ..Store::default() };
    let config = vltava_client::stores::Options { truststore, ..Default::default() }.config().expect("it is right");
    let name = "127.0.0.1".to_owned().try_into().expect("an address");
    let session = rustls::ClientConnection::new(config.into(), name).expect("it can begin");
    rustls::StreamOwned::new(session, stream)
}

#[test]
fn metrics_require_the_password() {
    let broker = Broker::start(&["vltava.http.listen=https://127.0.0.1:0", "vltava.http.password=secret"]);
    let at = broker.server().http().expect("it is on");
    for (credentials, expected) in [
        ("", "401 Unauthorized"),
        ("Authorization: Bearer wrong\r\n", "401 Unauthorized"),
        ("Authorization: Bearer secret\r\n", "200 OK"),
        ("Authorization: Basic cHJvbWV0aGV1czpzZWNyZXQ=\r\n", "200 OK"),
    ] {
        let stream = TcpStream::connect(at).expect("HTTP listens");
        stream.set_read_timeout(Some(TIMEOUT_MAX)).expect("a duration");
        let mut stream = sealed(&broker.authority, stream);
        let request = format!("GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{credentials}\r\n");
        stream.write_all(request.as_bytes()).expect("sent");
        let mut page = Vec::new();
        // The connection may close without `close_notify`.
        let _ = stream.read_to_end(&mut page);
        let page = String::from_utf8_lossy(&page);
        assert!(page.starts_with(&format!("HTTP/1.1 {expected}")), "{credentials}: {page}");
        assert_eq!(page.contains("vltava_connections"), expected == "200 OK", "{credentials}: {page}");
    }
    let mut plain = TcpStream::connect(at).expect("HTTP listens");
    plain.set_read_timeout(Some(TIMEOUT_MAX)).expect("a duration");
    plain.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n").expect("sent");
    let mut response = Vec::new();
    let _ = plain.read_to_end(&mut response);
    assert!(!String::from_utf8_lossy(&response).contains("HTTP"), "nothing is said without TLS");
}

#[test]
fn optional_security_admits_plaintext_clients() {
    let broker = Broker::start(&["vltava.security.optional=true", "ssl.client.auth=required"]);
    let (tls, plain) = (broker.options(&broker.authority, None), [("bootstrap.servers", broker.address())]);
    assert_eq!(run(work(&plain, &[noise(100_000)])), Ok(()));
    assert!(run(work(&tls, &[])).is_err(), "a TLS client must present its certificate");
    broker.authority.issue("client", &Kind::default());
    assert_eq!(run(work(&broker.options(&broker.authority, Some("client")), &[noise(100_000)])), Ok(()));
}

#[test]
fn a_client_that_stops_reading_gets_backpressure() {
    let broker = Broker::start(&[]);
    let stream = broker.connect();
    stream.set_write_timeout(Some(Duration::from_secs(1))).expect("a duration");
    let mut stalled = sealed(&broker.authority, stream);
    // ApiVersions version 0, with a thousand trailing bytes that a broker ignores.
    let request = [&[0, 0, 3, 0xf2, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff][..], &[0; 1000]].concat().repeat(64);
    let sent = (0..10_000).take_while(|_| stalled.write_all(&request).is_ok()).count();
    assert!((1..10_000).contains(&sent), "{sent}");
    assert_eq!(run(work(&broker.options(&broker.authority, None), &[noise(1000)])), Ok(()));
}
