//! Gives each test an in-process broker, or the shared cluster at `VLTAVA_CLIENT_BOOTSTRAP`. Topic and group names are
//! unique to a test, so that tests on a shared cluster do not interfere.

use server::Server;
use server::config::{Config, Options};
use std::cell::RefCell;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use vltava_client::{
    Client, ConsumedRecord, Consumer, Error, NewTopic, Offset, PartitionIndex, ProducerOptions, ProducerRecord, Text,
    TopicPartition,
};

pub const TIMEOUT_MAX: Duration = Duration::from_secs(30);

thread_local! {
    static NAME: RefCell<Text> = RefCell::default();
}

/// This test's topic, which has two partitions.
pub fn topic() -> Text {
    NAME.with_borrow(Clone::clone)
}

/// This test's group.
pub fn readers() -> Text {
    format!("{}-readers", topic()).into()
}

pub fn topic_partition(partition: i32) -> TopicPartition {
    (topic(), PartitionIndex(partition))
}

pub fn record(partition: i32, value: &'static str) -> ProducerRecord {
    ProducerRecord::new(topic(), value).partition(partition)
}

/// Whether the tests run against an external cluster.
pub fn is_outside() -> bool {
    std::env::var_os("VLTAVA_CLIENT_BOOTSTRAP").is_some()
}

/// Returns `None` if an external broker is too old for the request.
pub fn if_known<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Unsupported) if is_outside() => Ok(None),
        result => result.map(Some),
    }
}

enum Cluster {
    External(String),
    InProcess { server: Option<Box<Server>>, directory: PathBuf },
}

impl Cluster {
    fn start() -> Cluster {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("client-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        NAME.set(name.as_str().into());
        if let Ok(bootstrap) = std::env::var("VLTAVA_CLIENT_BOOTSTRAP") {
            return Cluster::External(bootstrap);
        }
        let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        let options = Options {
            listen: Some("127.0.0.1:0".to_owned()),
            data_dir: Some(directory.clone()),
            set: vec!["vltava.http.listen=127.0.0.1:0".to_owned()],
            ..Options::default()
        };
        let config = Config::read(&options, &[]).expect("the settings of the test are valid");
        Cluster::InProcess {
            server: Some(Box::new(Server::start(config, None, || None).expect("nothing is in the way"))),
            directory,
        }
    }

    fn bootstrap(&self) -> String {
        match self {
            Cluster::External(bootstrap) => bootstrap.clone(),
            Cluster::InProcess { server, .. } => {
                server.as_ref().expect("it runs until it is dropped").addresses()[0].to_string()
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let Cluster::InProcess { server, directory } = self else { return };
        let stopped = server.take().map(|server| server.stop());
        let _ = std::fs::remove_dir_all(&*directory);
        assert!(std::thread::panicking() || stopped.is_some_and(|stopped| stopped.is_ok()), "the broker does not stop");
    }
}

/// Runs a test that starts its own servers.
pub fn run(test: impl Future<Output = Result<(), Error>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    assert_eq!(runtime.block_on(test), Ok(()));
}

/// Runs a test with the address of a cluster that has this test's topic.
pub fn with_cluster<F: Future<Output = Result<(), Error>>>(test: impl FnOnce(String) -> F) {
    let cluster = Cluster::start();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let done = runtime.block_on(async {
        let client = Client::connect(&cluster.bootstrap()).await?;
        // Some tests use old timestamps.
        let configs = vec![("retention.ms".into(), "-1".into())];
        let new = NewTopic { name: topic(), partitions: Some(2), configs, ..NewTopic::default() };
        match client.create_topic(new.clone()).await {
            // Kafka before 2.4 needs an explicit replication factor.
            Err(Error::BadOption(_)) if is_outside() => {
                client.create_topic(NewTopic { replication_factor: Some(1), ..new }).await?;
            }
            created => created?,
        }
        test(cluster.bootstrap()).await
    });
    assert_eq!(done, Ok(()));
}

/// As `with_cluster`, with a client.
pub fn with_client<F: Future<Output = Result<(), Error>>>(test: impl FnOnce(Client) -> F) {
    with_cluster(async |bootstrap| test(Client::connect(&bootstrap).await?).await);
}

pub async fn produce(client: &Client, records: Vec<ProducerRecord>) -> Result<Vec<Offset>, Error> {
    let producer = client.producer(ProducerOptions::default());
    let mut sending = Vec::new();
    for record in records {
        sending.push(producer.send(record).await?);
    }
    let mut offsets = Vec::new();
    for sending in sending {
        offsets.push(sending.await?.offset.expect("all replicas acknowledge"));
    }
    producer.close().await;
    Ok(offsets)
}

/// Polls until `count` records have arrived.
pub async fn read(consumer: &Consumer, count: usize) -> Result<Vec<ConsumedRecord>, Error> {
    let mut records = Vec::new();
    while records.len() < count {
        let polled = consumer.poll(TIMEOUT_MAX).await?;
        assert!(!polled.partitions().is_empty(), "nothing arrives");
        records.extend(polled.into_iter().flat_map(|consumed| consumed.records));
    }
    Ok(records)
}

/// A member of this test's group, which reads its topic from the start.
pub async fn member(bootstrap: &str, more: &[(&str, &str)]) -> Result<Consumer, Error> {
    let group = readers();
    let base = [("bootstrap.servers", bootstrap), ("group.id", &group), ("auto.offset.reset", "earliest")];
    let consumer = Consumer::new(vltava_client::ConsumerConfig::from_map([&base, more].concat())?)?;
    consumer.subscribe([topic()]).await?;
    Ok(consumer)
}

pub async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(2 * TIMEOUT_MAX, future).await.expect("it completes")
}

/// Waits for a condition that nothing signals.
pub async fn until(condition: impl Fn() -> bool) {
    in_time(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}
