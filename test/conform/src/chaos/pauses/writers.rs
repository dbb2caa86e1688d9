//! The two writers whose acknowledgements are timed.
//!
//! The prober sends each partition's records to every broker, on separate connections and without using metadata, so that its
//! pauses are the cluster's alone. The client is Kafka's Java producer with its default settings.

use super::super::net::End;
use super::{NODES, TOPIC};
use crate::drills::{Outcome, ensure};
use crate::foreign;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use vltava_client::batches::{Builder, ProduceBatch, Template};
use vltava_client::{AdminConfig, Client, ConsumedRecord, NodeId, PartitionIndex, TopicId};
use vltava_process::Process;

const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const PROBE_TIMEOUT_MS: i32 = 1000;
/// Large enough to need a new block of a full disk soon.
const VALUE: [u8; 1000] = [b'x'; 1000];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    Prober,
    Client,
}

struct Ack {
    writer: Writer,
    partition: i32,
    key: String,
    /// The prober does not read it.
    offset: Option<i64>,
    at: Instant,
}

#[derive(Default)]
struct Results {
    /// In the order of their arrival.
    acks: Vec<Ack>,
    client_errors: Vec<String>,
}

#[derive(Clone, Default)]
struct SharedResults(Arc<Mutex<Results>>);

impl SharedResults {
    fn lock(&self) -> MutexGuard<'_, Results> {
        self.0.lock().expect("no holder of the results panics")
    }

    fn add(&self, writer: Writer, partition: i32, key: String, offset: Option<i64>) {
        self.lock().acks.push(Ack { writer, partition, key, offset, at: Instant::now() });
    }
}

pub struct Writers {
    results: SharedResults,
    client: Process,
    /// The prober runs until this is dropped.
    prober: Option<oneshot::Sender<()>>,
}

impl Writers {
    pub fn start(bootstrap: &str, topic_id: TopicId) -> Outcome<Writers> {
        let results = SharedResults::default();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        for (node, address) in (1..).map(NodeId).zip(bootstrap.split(',')) {
            for partition in partitions() {
                let probe = Probe { node, address: address.to_owned(), topic_id, partition, results: results.clone() };
                runtime.spawn(probe.run());
            }
        }
        let (prober, dropped) = oneshot::channel();
        thread::spawn(move || runtime.block_on(dropped).unwrap_or_default());
        Ok(Writers { client: start_client(bootstrap, results.clone())?, results, prober: Some(prober) })
    }

    /// When a writer's records were acknowledged since `start`.
    pub fn times(&self, writer: Writer, partition: i32, start: Instant) -> Vec<Instant> {
        let acks = &self.results.lock().acks;
        let recent = acks[acks.partition_point(|ack| ack.at < start)..].iter();
        recent.filter(|ack| ack.writer == writer && ack.partition == partition).map(|ack| ack.at).collect()
    }

    pub fn check_running(&mut self) -> Outcome {
        Ok(self.client.check_running()?)
    }

    pub fn stop(&mut self) {
        self.prober = None;
        self.client.kill();
    }

    /// Fails unless the log has every record that was acknowledged before `until`, and the client's at their offsets.
    pub fn verify(&self, log: &BTreeMap<i32, Vec<ConsumedRecord>>, until: Instant) -> Outcome<String> {
        let mut stored = BTreeMap::<_, BTreeSet<i64>>::new();
        for (partition, records) in log {
            for record in records {
                let key = record.key.as_deref().unwrap_or_default();
                stored.entry((*partition, key)).or_default().insert(record.offset.0);
            }
        }
        let results = self.results.lock();
        let acks = &results.acks[..results.acks.partition_point(|ack| ack.at < until)];
        for ack in acks {
            let offsets = stored.get(&(ack.partition, ack.key.as_bytes()));
            let is_stored = offsets.is_some_and(|found| ack.offset.is_none_or(|offset| found.iter().eq([&offset])));
            ensure(
                is_stored,
                format!("{} of {TOPIC}-{} was acknowledged, but is at {offsets:?}", ack.key, ack.partition),
            )?;
        }
        let first_error = results.client_errors.first().map(|error| format!(", first: {error}")).unwrap_or_default();
        let (count, errors) = (acks.len(), results.client_errors.len());
        Ok(format!("none of {count} acknowledged records is lost; the client reported {errors} errors{first_error}"))
    }
}

/// Node N is the preferred leader of partition N - 1.
pub fn partitions() -> std::ops::Range<i32> {
    0..i32::try_from(NODES).expect("it is small")
}

fn start_client(bootstrap: &str, results: SharedResults) -> Outcome<Process> {
    let mut java = End::Clients.command("java");
    java.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", &foreign::classpath()]);
    java.arg(crate::home().join("cases/java/SteadyProducer.java")).args([bootstrap, TOPIC, &NODES.to_string()]);
    let mut child = java.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
    thread::spawn(move || {
        for line in output.lines().map_while(Result::ok) {
            let mut words = line.split(' ');
            let mut parse = || Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?, words.next()?));
            match parse() {
                Some((partition, offset, key)) => results.add(Writer::Client, partition, key.to_owned(), Some(offset)),
                None => results.lock().client_errors.push(line.clone()),
            }
        }
    });
    Ok(Process::adopt(child))
}

/// Writes one partition through one broker, which refuses unless it is the leader.
struct Probe {
    node: NodeId,
    address: String,
    topic_id: TopicId,
    partition: i32,
    results: SharedResults,
}

impl Probe {
    async fn run(self) {
        let mut sent = 0;
        loop {
            // A broken connection is expected, and is replaced.
            let _ = self.write_until_disconnected(&mut sent).await;
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    async fn write_until_disconnected(&self, sent: &mut u64) -> Outcome {
        // Longer than the broker's timeout, so that an acknowledgement at its end still counts.
        let timeout = (2 * PROBE_TIMEOUT_MS).to_string();
        let options = ["request.timeout.ms", "default.api.timeout.ms"].map(|name| (name, timeout.as_str()));
        let config = AdminConfig::from_map(options.into_iter().chain([("bootstrap.servers", self.address.as_str())]))?;
        let (client, _) = Client::direct(config).await?;
        loop {
            *sent += 1;
            let key = format!("prober-{}-{sent}", self.node);
            let mut batch = Builder::new(Template::default());
            batch.append(client.wall(), Some(key.as_bytes()), Some(&VALUE), &[]);
            let (partition, topic_id) = ((TOPIC.into(), PartitionIndex(self.partition)), self.topic_id);
            let request = ProduceBatch { partition, topic_id, batch: batch.finish(), timeout_ms: PROBE_TIMEOUT_MS };
            match client.request_once(self.node, &request).await {
                Ok(()) => self.results.add(Writer::Prober, self.partition, key, None),
                Err(error) if error.code().is_some() => {}
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }
}
