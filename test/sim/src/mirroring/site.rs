//! One of the two clusters: its brokers, its settings and its newest metadata.

use super::quirks::Quirks;
use super::{LINK, Sim, pick};
use crate::broker::{BrokerProgram, PORT};
use crate::tiered::FaultyBucket;
use broker::Settings;
use broker::remote::Layout;
use client::TopicPartition;
use log::MemoryDisk;
use metadata::Image;
use mirror::Phase;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::memory::Budget;
use types::{Instant, NodeId, PartitionIndex, Rng, Text};
use wire::ApiKey;

const BUDGET_BYTES: usize = 256 << 20;
/// The highest version of each API in Kafka 2.2, by API key.
const KAFKA_2_2: [i16; 44] = [
    7, 10, 5, 7, 2, 1, 5, 2, 6, 5, 2, 4, 2, 2, 2, 2, 2, 1, 2, 3, 3, 1, 1, 2, 1, 1, 1, 0, 2, 1, 1, 1, 2, 1, 1, 1, 1, 1,
    1, 1, 1, 1, 1, 0,
];

pub struct Site {
    pub id: &'static str,
    /// Those of nodes 1, 2 and so on: both clusters use the same node ids.
    pub processes: Vec<usize>,
    voters: usize,
    /// The machines whose power loss loses no acknowledged record (F1).
    pub may_lose_power: Vec<usize>,
    /// Producers and mirrors use the API versions of Kafka 2.2 with it.
    pub is_old: bool,
    pub quirks: Quirks,
    /// Its schema registry has the ids from 1 to this one.
    pub schemas: Cell<u8>,
    pub is_registry_down: Cell<bool>,
    pub bucket: Option<(Arc<FaultyBucket>, Layout)>,
    /// What the worker takes for the broker's limit. A small one makes fetches end within batches.
    pub request_bytes_max: usize,
    pub settings: Vec<(&'static str, String)>,
    pub faults_until: Cell<Instant>,
    /// The active controller at the operator's last command.
    pub controller: Cell<Option<NodeId>>,
    newest: RefCell<Arc<Image>>,
}

impl Site {
    pub fn draw(rng: &mut Rng, id: &'static str, processes: Vec<usize>) -> Site {
        let count = processes.len();
        let (replicas, in_sync) = (count as u64, if count == 3 { 2 } else { 1 });
        let mut numbers = vec![
            ("default.replication.factor", replicas),
            ("min.insync.replicas", in_sync),
            ("offsets.topic.num.partitions", 1 + rng.below(2)),
            ("offsets.topic.replication.factor", replicas),
            ("transaction.state.log.num.partitions", 1),
            ("transaction.state.log.replication.factor", replicas),
            ("transaction.state.log.min.isr", in_sync),
            ("transaction.abort.timed.out.transaction.cleanup.interval.ms", 500),
            ("log.initial.task.delay.ms", 0),
            ("log.cleaner.backoff.ms", 300 + rng.below(1500)),
            ("log.retention.check.interval.ms", 1000 + rng.below(3000)),
            ("broker.session.timeout.ms", 1500 + rng.below(1500)),
            ("broker.heartbeat.interval.ms", 500),
            ("replica.lag.time.max.ms", 1000 + rng.below(2000)),
            ("max.incremental.fetch.session.cache.slots", pick(rng, &[0, 1000, 1000, 1000])),
        ];
        let (sets_flush_messages, syncs_each) = (crate::scenario::sets_flush_messages(rng), rng.one_in(3));
        let flush_messages = if syncs_each { 1 } else { i64::MAX.cast_unsigned() };
        numbers.extend(sets_flush_messages.then_some(("log.flush.interval.messages", flush_messages)));
        numbers.extend(rng.one_in(3).then_some(("metadata.log.max.record.bytes.between.snapshots", 4000)));
        let texts = [("auto.create.topics.enable", "false".to_owned()), ("vltava.cluster.id", id.to_owned())];
        Site {
            id,
            voters: if count == 3 { 3 } else { 1 },
            may_lose_power: match syncs_each || !sets_flush_messages {
                true => processes.clone(),
                false => Vec::from_iter((count == 3).then(|| pick(rng, &processes))),
            },
            processes,
            is_old: false,
            quirks: Quirks::default(),
            schemas: Cell::default(),
            is_registry_down: Cell::default(),
            bucket: None,
            request_bytes_max: pick(rng, &[3_000, 100 << 20]),
            settings: numbers.into_iter().map(|(name, value)| (name, value.to_string())).chain(texts).collect(),
            faults_until: Cell::default(),
            controller: Cell::default(),
            newest: RefCell::default(),
        }
    }

    pub fn add_bucket(&mut self, rng: &mut Rng) {
        let layout =
            Layout { chunk_bytes: 3_000, part_chunks: 2, segment_bytes: 100_000, page_segments: pick(rng, &[3, 100]) };
        self.bucket = Some((Arc::new(FaultyBucket::new(rng.next_u64())), layout));
        self.settings.extend([
            ("vltava.remote.storage.url", "file:///bucket".to_owned()),
            ("remote.log.manager.task.interval.ms", "500".to_owned()),
            ("vltava.remote.upload.interval.ms", (500 + rng.below(3_000)).to_string()),
            ("vltava.remote.deletion.grace.ms", pick(rng, &[0, 2_000]).to_string()),
        ]);
    }

    pub fn program(&self, node: NodeId, rng: &mut Rng) -> BrokerProgram {
        let own = ("node.id", node.to_string());
        let settings = Settings::read(self.settings.iter().chain([&own]).map(|(name, value)| (*name, value.as_str())));
        let voter = |node| (node, Text::from(Sim::host(self.process(node))), PORT);
        BrokerProgram {
            disks: vec![MemoryDisk::new(rng.next_u64())],
            unmounted: None,
            frozen: None,
            journal_faults: Default::default(),
            settings: settings.unwrap_or_else(|problems| panic!("the settings are refused: {problems:?}")),
            shards: pick(rng, &[1, 1, 2]),
            host: Sim::host(self.process(node)),
            voters: self.nodes().take(self.voters).map(voter).collect(),
            in_zookeeper: None,
            kerberos: Default::default(),
            registry: Default::default(),
            bucket: self.bucket.clone(),
            memory: Some(Budget::new(BUDGET_BYTES)),
        }
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..).map(NodeId).take(self.processes.len())
    }

    pub fn process(&self, node: NodeId) -> usize {
        self.processes[usize::try_from(node.0 - 1).expect("node ids start at 1")]
    }

    pub fn addresses(&self) -> Vec<(String, u16)> {
        self.processes.iter().map(|process| (Sim::host(*process), PORT)).collect()
    }

    pub fn version_caps(&self) -> BTreeMap<ApiKey, i16> {
        let cap = |key: &ApiKey| KAFKA_2_2.get(usize::from(key.number().unsigned_abs())).copied().unwrap_or(-1);
        let old = ApiKey::ALL.iter().filter(|_| self.is_old).map(|key| (*key, cap(key)));
        old.chain(self.quirks.is_redpanda.then_some((ApiKey::ListOffsets, 4))).collect()
    }

    pub fn observe(&self, image: &Arc<Image>) {
        if image.offset >= self.newest.borrow().offset {
            self.newest.replace(image.clone());
        }
    }

    /// The newest metadata that any broker has had. Checks route by it, so that no deposed leader misleads them.
    pub fn image(&self) -> Arc<Image> {
        self.newest.borrow().clone()
    }

    pub fn partitions(&self, topic: &str) -> Vec<TopicPartition> {
        let count = self.image().topic_by_name(topic).map_or(0, |it| it.partition_count());
        (0..count).map(|index| (topic.into(), PartitionIndex(index))).collect()
    }

    /// Without the internal ones.
    pub fn topics(&self) -> Vec<Text> {
        self.image().topics_from("").map(|it| it.name.clone()).filter(|it| !it.starts_with("__")).collect()
    }

    pub fn phase(&self, topic: &str) -> Option<Phase> {
        self.image().mirrored_topic(topic).map(|it| it.phase)
    }

    pub fn phases(&self) -> Vec<Phase> {
        self.image().link_topics(LINK).map(|(_, it)| it.phase).collect()
    }

    pub fn is_replicated(&self) -> bool {
        let image = self.image();
        let is_whole = |it: &metadata::Partition| it.leader.is_some() && it.isr.len() == it.replicas.len();
        image.alive_brokers().count() == self.processes.len()
            && image.topics().all(|topic| topic.partitions.iter().all(|it| is_whole(it)))
    }
}
