//! The real broker as a simulated process. Translates its inputs and outputs one to one, so that the simulator can
//! schedule every shard, job and message.

use crate::actors::CLIENT;
use crate::kerberos::{self, FakeKerberos};
use crate::node::{self, Crash, InputOf, MessageQueue, Node, OutputOf, Program};
use crate::schemas::FakeRegistry;
use crate::tiered::FaultyBucket;
use broker::remote::{Layout, Storage};
use broker::{
    CallId, ConnectionSecurity, Inbox, Job, JobDone, JobTarget, Message, Missing, Outbox, PartitionOp, Settings, Shard,
    ShardOp, Start, in_memory,
};
use bytes::Bytes;
use log::{Disk, MemoryDisk};
use record::Batches;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use types::codec::Reader;
use types::memory::Budget;
use types::{Instant, NodeId, Now, Rng, ShardId, Text};
use wire::{Records, Request, RequestHeader};

/// Wraps one of the broker's internal values, which the simulator may only name in the trace.
macro_rules! sealed {
    ($name:ident($inner:ty)) => {
        pub struct $name($inner);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(stringify!($name))
            }
        }
    };
}

sealed!(Work(Job));
sealed!(Done(JobDone));
sealed!(Note(Message));
sealed!(ResponseFrame(broker::Frame));

pub struct BrokerShard {
    shard: Shard,
    /// Empty between calls; kept for its capacity.
    outbox: Outbox,
    message_order: MessageOrder,
    /// The address that clients connect to.
    local: SocketAddr,
    kerberos: FakeKerberos,
    bucket: Option<Arc<FaultyBucket>>,
    /// For the mirror worker: each query with its ticket, and whether its client may alter the cluster.
    pub mirror_queries: Vec<(node::Ticket, Bytes, bool)>,
    /// The first current metadata of this run.
    pub first_image: Option<Arc<metadata::Image>>,
}

impl Node for BrokerShard {
    type Job = Work;
    type Done = Done;
    type Message = Note;
    type Inbox = Inbox;
    type Frame = ResponseFrame;

    fn handle(&mut self, now: Now, input: InputOf<Self>, out: &mut Vec<OutputOf<Self>>) {
        self.deliver(now, self.input(input), out);
    }

    fn next_wake(&self) -> Option<Instant> {
        self.shard.next_wake()
    }

    fn run(job: Work) -> Done {
        Done(job.0.run())
    }

    fn is_remote(job: &Work) -> bool {
        matches!(job.0.class(), broker::JobClass::Remote(_) | broker::JobClass::Schemas)
    }

    fn describe(frame: &Bytes) -> String {
        request(frame).unwrap_or_else(|| format!("{frame:?}"))
    }

    fn read(frame: &ResponseFrame) -> Option<Bytes> {
        in_memory::read_frame(&frame.0).ok()
    }
}

impl MessageQueue<Note> for Inbox {
    fn push(&mut self, from: ShardId, message: Note) {
        Inbox::push(self, from, message.0);
    }

    fn pop(&mut self) -> Option<(ShardId, Note)> {
        Inbox::pop(self).map(|(from, message)| (from, Note(message)))
    }

    fn is_empty(&self) -> bool {
        Inbox::is_empty(self)
    }
}

impl BrokerShard {
    pub fn deliver(&mut self, now: Now, input: broker::Input, out: &mut Vec<OutputOf<Self>>) {
        if let broker::Input::FromShard { from, message } = &input {
            self.message_order.check(*from, message);
        }
        self.shard.handle(now, input, &mut self.outbox);
        if self.first_image.is_none() && self.shard.follows_controller() {
            self.first_image = Some(self.shard.image().clone());
        }
        for output in &self.outbox.outputs {
            if let broker::Output::Log { text, .. } = output {
                let is_false = text.contains(" is unreachable") && text.ends_with("the connection is no longer needed");
                assert!(!is_false, "a node blames another for a connection that it has closed itself: {text}");
                self.bucket.iter().for_each(|bucket| bucket.note_message(text));
            }
            if let broker::Output::QueryMirror { ticket, query, may_alter } = output {
                self.mirror_queries.push((*ticket, query.clone(), *may_alter));
            }
        }
        out.extend(self.outbox.outputs.drain(..).filter_map(output));
    }

    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    fn input(&self, input: InputOf<BrokerShard>) -> broker::Input {
        use broker::Input as To;
        use node::Input as From;
        match input {
            From::Started => To::Started,
            From::Opened { connection, peer } => {
                // Nodes and clients get different principals, as with certificates.
                let is_node = peer.octets()[2] == 0;
                let certified = Some(Text::from_static(if is_node { NODE } else { CLIENT }));
                let entrance = match peer {
                    kerberos::CLIENT_ADDRESS => self.kerberos.listener(),
                    _ => ConnectionSecurity { certified, ..ConnectionSecurity::default() },
                };
                let peer = SocketAddr::from((peer, CALLER_PORT));
                To::Opened { connection, peer, local: self.local, entrance }
            }
            From::LinkOpened { link } => {
                let local = SocketAddr::new(self.local.ip(), CALLER_PORT);
                To::LinkOpened { link, local, is_open: false }
            }
            From::LinkReceived { link, frame } => To::LinkReceived { link, frame },
            From::LinkClosed { link, reason } => To::LinkClosed { link, reason: reason.to_owned() },
            From::Received { connection, frame } => To::Received { connection, frame },
            From::Closed { connection } => To::Closed { connection },
            From::Wake => To::Wake,
            From::JobDone { ticket, done } => To::JobDone { ticket, done: done.0 },
            From::FromShard { from, message } => To::FromShard { from, message: message.0 },
            From::ZooKeeper(event) => To::ZooKeeper(event),
            From::Stop => To::Stop,
        }
    }
}

/// Checks the rules of message order whose violation the workloads do not notice: an idempotent producer retries a write that
/// arrives out of sequence, and a wait that misses its cancellation ends at its timeout.
#[derive(Default)]
struct MessageOrder {
    /// By sender, whose call ids increase.
    last_write: BTreeMap<ShardId, CallId>,
    cancelled: BTreeSet<(ShardId, CallId)>,
}

impl MessageOrder {
    fn check(&mut self, from: ShardId, message: &Message) {
        if let Message::Cancel { call } = message {
            self.cancelled.insert((from, *call));
        }
        let Message::Call { call, works } = message else { return };
        assert!(!self.cancelled.contains(&(from, *call)), "a cancellation from shard {from} has overtaken its call");
        // A connection's Produce requests are pipelined, and must be appended in order.
        if works.iter().any(|(_, op)| matches!(op, ShardOp::Partition { op: PartitionOp::Produce { .. }, .. })) {
            let last = self.last_write.insert(from, *call);
            assert!(last < Some(*call), "a write from shard {from} has overtaken an earlier one");
        }
    }
}

/// Formats a request's fields and batch headers.
fn request(frame: &Bytes) -> Option<String> {
    let mut reader = Reader::new(frame.clone());
    let (key, header) = RequestHeader::read(&mut reader).ok()?;
    let version = header.request_api_version;
    let body = Request::decode(key, &mut reader, version).ok()?;
    let mut text = format!("{key} v{version} #{}", header.correlation_id);
    let Request::Produce(produce) = &body else {
        let _ = write!(text, " {body:?}");
        return Some(text);
    };
    for topic in &produce.topic_data {
        for partition in &topic.partition_data {
            let Some(Records::Bytes(records)) = &partition.records else { continue };
            for (batch, _) in Batches::new(records).flatten() {
                let (id, epoch, sequence) = (batch.producer_id, batch.producer_epoch, batch.base_sequence);
                let topic_partition = (&topic.name, topic.topic_id, partition.index);
                let _ = write!(text, " {topic_partition:?} {} by {id}/{epoch} from {sequence};", batch.record_count);
            }
        }
    }
    Some(text)
}

fn output(output: broker::Output) -> Option<OutputOf<BrokerShard>> {
    use broker::Output as From;
    use node::Output as To;
    Some(match output {
        From::Send { connection, frame } => To::Send { connection, frame: ResponseFrame(frame) },
        From::Close { connection, reason } => To::Close { connection, reason: reason.unwrap_or_default() },
        From::Pause { connection } => To::Pause { connection },
        From::Resume { connection } => To::Resume { connection },
        From::Job { ticket, job } => To::Job { ticket, job: Work(job) },
        From::ToShard { to, message } => To::ToShard { to, message: Note(message) },
        From::Log { level, text, .. } => To::Log { text: format!("{level:?}: {text}") },
        From::ZooKeeper { token, operation } => To::ZooKeeper { token, operation },
        From::ZooKeeperSession { is_wanted } => To::ZooKeeperSession { is_wanted },
        From::Fatal { reason } => To::Fatal { reason },
        From::Stopped => To::Stopped,
        From::Dial { link, host, .. } => To::Dial { link, host: host.to_string() },
        From::SendLink { link, frame } => To::SendLink { link, frame },
        From::Hangup { link } => To::Hangup { link },
        From::Observed { .. }
        | From::Diagnose { .. }
        | From::Configured { .. }
        | From::Audit(_)
        | From::QueryMirror { .. } => return None,
    })
}

/// A broker's settings and disks.
pub struct BrokerProgram {
    /// One for each log directory; the first holds the metadata log.
    pub disks: Vec<MemoryDisk>,
    /// A directory that is missing when the broker starts.
    pub unmounted: Option<usize>,
    pub frozen: Option<FrozenDisks>,
    pub journal_faults: crate::journal_faults::JournalFaults,
    pub settings: Settings,
    pub shards: u16,
    pub host: String,
    /// The quorum's voters; empty for a standalone node.
    pub voters: Vec<(NodeId, Text, u16)>,
    /// Reads a znode of the ZooKeeper that stores the metadata.
    pub in_zookeeper: Option<usize>,
    pub kerberos: FakeKerberos,
    pub registry: Arc<FakeRegistry>,
    pub bucket: Option<(Arc<FaultyBucket>, Layout)>,
    /// Replaces the default budget, and lasts across restarts.
    pub memory: Option<Arc<Budget>>,
}

/// Log directories whose I/O does not complete.
pub struct FrozenDisks {
    roots: Vec<String>,
    /// Receives every change of these disks, if that blocks its shard.
    changes: Option<mpsc::Receiver<(String, MemoryDisk)>>,
}

impl FrozenDisks {
    /// Only jobs wait.
    #[must_use]
    pub fn for_jobs(disks: &[MemoryDisk]) -> FrozenDisks {
        FrozenDisks { roots: disks.iter().map(|disk| disk.describe("")).collect(), changes: None }
    }

    /// Shards also block when they change a file.
    #[must_use]
    pub fn blocking(disks: &[MemoryDisk]) -> FrozenDisks {
        let (sender, changes) = mpsc::channel();
        disks.iter().for_each(|disk| disk.record(sender.clone()));
        FrozenDisks { changes: Some(changes), ..FrozenDisks::for_jobs(disks) }
    }
}

/// The port of every simulated broker.
pub const PORT: u16 = 9092;
/// The user name of the nodes.
pub const NODE: &str = "node";
const CALLER_PORT: u16 = 40_000;

/// The paths of the log directories, by index.
pub const ROOTS: [&str; 3] = ["/memory", "/memory1", "/memory2"];

impl BrokerProgram {
    fn mounted(&self, number: usize) -> Result<MemoryDisk, Missing> {
        let path = Text::from(self.disks[number].describe(""));
        // If the metadata directory is not identified, the missing one may be it, and the operator must restore it.
        match self.unmounted.filter(|_| self.disks[0].exists("__cluster_metadata-0")) {
            Some(gone) if gone == number => Err(Missing { reason: format!("{path} is not mounted"), path }),
            Some(_) | None => Ok(self.disks[number].clone()),
        }
    }
}

impl Program for BrokerProgram {
    type Shard = BrokerShard;

    fn boot(&mut self, now: Now, seed: u64) -> Result<Vec<BrokerShard>, String> {
        let disks = (0..self.disks.len()).map(|number| self.mounted(number)).collect();
        let listeners = vec![in_memory::listener(&self.host, PORT)];
        let start = Start {
            shards: self.shards,
            // As in the server, except for some runs in the embedded broker's layout.
            has_control_shard: !seed.is_multiple_of(4),
            seed,
            voters: self.voters.clone(),
            is_formatted: true,
            join_cluster_id: self.in_zookeeper.map(|_| Text::from_static("simulated-cluster-0000")),
            in_zookeeper: self.in_zookeeper,
            ..in_memory::standalone(disks, self.settings.clone(), listeners, now)
        };
        let storage = self.bucket.clone().map(|(bucket, layout)| Storage::new(bucket, layout));
        let bucket = self.bucket.as_ref().map(|(bucket, _)| bucket);
        let memory = self.memory.clone().unwrap_or_else(|| broker::embedded_budget(&start.settings));
        let mut booted = broker::boot(start, storage, memory).map_err(|error| error.to_string())?;
        booted.shards.iter_mut().for_each(|shard| shard.set_schema_validator(self.registry.validator()));
        let local = SocketAddr::new(self.host.parse().expect("hosts are addresses here"), PORT);
        Ok(booted
            .shards
            .into_iter()
            .map(|shard| BrokerShard {
                shard,
                outbox: Outbox::default(),
                message_order: MessageOrder::default(),
                local,
                kerberos: self.kerberos.clone(),
                bucket: bucket.cloned(),
                mirror_queries: Vec::new(),
                first_image: None,
            })
            .collect())
    }

    fn ended(&mut self, crash: Crash, rng: &mut Rng) {
        if crash == Crash::PowerLoss {
            self.disks.iter().for_each(MemoryDisk::lose_power);
        }
        if self.frozen.is_none() {
            self.journal_faults.between_runs(&self.disks, crash, rng);
        }
    }

    fn is_frozen_for(&self, job: &Work) -> bool {
        self.frozen.as_ref().is_some_and(|frozen| match job.0.target() {
            Some(JobTarget::Disk(disk)) => frozen.roots.contains(&disk.describe("")),
            // A file does not name its directory.
            Some(JobTarget::File(_)) => frozen.roots.len() == self.disks.len(),
            None => false,
        })
    }

    fn set_time(&self, now: Now) {
        self.disks.iter().for_each(|disk| disk.set_time(now.wall));
    }

    fn has_blocked(&mut self) -> bool {
        let changes = self.frozen.as_ref().and_then(|frozen| frozen.changes.as_ref());
        changes.is_some_and(|changes| changes.try_iter().count() > 0)
    }
}
