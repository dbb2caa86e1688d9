//! A coordinator with a log, a clock and a cluster, for the tests of consumer, share and streams groups.

use crate::Machine;
use crate::group::cluster::{Cluster, ClusterChange, Topic};
use crate::group::*;
use types::Timestamp;

#[derive(Clone, Default)]
pub(in crate::group) struct TestCluster {
    pub topics: BTreeMap<Text, Topic>,
    /// Every partition has one replica in each.
    pub racks: Vec<Text>,
    pub has_kafka_brokers: bool,
    pub consumer: consumer::Config,
    pub share: share::Config,
    pub streams: streams::Config,
}

impl TestCluster {
    pub fn shared() -> Arc<dyn Cluster> {
        Arc::new(TestCluster::default())
    }
}

impl Cluster for TestCluster {
    fn topic(&self, name: &str) -> Option<Topic> {
        self.topics.get(name).cloned()
    }

    fn topic_by_id(&self, id: Uuid) -> Option<Topic> {
        self.topics.values().find(|topic| topic.id == id).cloned()
    }

    fn topic_names<'a>(&'a self, first: &'a str) -> Box<dyn Iterator<Item = &'a Text> + 'a> {
        Box::new(self.topics.range(Text::from(first)..).map(|(name, _)| name))
    }

    fn racks(&self, _topic: Uuid, _partition: PartitionIndex) -> Vec<Text> {
        self.racks.clone()
    }

    fn has_kafka_brokers(&self) -> bool {
        self.has_kafka_brokers
    }

    fn consumer_config(&self, _group: &str) -> consumer::Config {
        self.consumer.clone()
    }

    fn share_config(&self, _group: &str) -> share::Config {
        self.share.clone()
    }

    fn streams_config(&self, _group: &str) -> streams::Config {
        self.streams.clone()
    }
}

pub(in crate::group) struct Fixture {
    pub coordinator: Coordinator,
    /// Changes to `config` and `cluster` take effect with `configure`.
    pub config: Config,
    pub cluster: TestCluster,
    pub now: Now,
    pub log: Vec<Record>,
    /// Makes the next append fail.
    pub fail_append: bool,
    /// Otherwise the log has only the records that Kafka writes.
    pub follows_up: bool,
    /// Replies that `send` has not returned.
    pub replies: BTreeMap<Token, Reply>,
    pub effects: Vec<share::StateRequest>,
    pub last_token: Token,
    topics_created: u64,
}

impl Fixture {
    pub fn new() -> Fixture {
        let mut fixture = Fixture {
            coordinator: Coordinator::new(Config::default(), TestCluster::shared(), Rng::new(1)),
            config: Config::default(),
            cluster: TestCluster::default(),
            now: Now { at: Instant(0), wall: Timestamp(1_000_000) },
            log: Vec::new(),
            fail_append: false,
            follows_up: false,
            replies: BTreeMap::new(),
            effects: Vec::new(),
            last_token: 0,
            topics_created: 0,
        };
        fixture.reload();
        fixture
    }

    pub fn configure(&mut self) {
        self.coordinator.configure(self.config.clone());
        let change = ClusterChange { racks: true, ..ClusterChange::default() };
        self.coordinator.update_cluster(Arc::new(self.cluster.clone()), &change);
    }

    /// Creates a topic or changes its number of partitions.
    pub fn set_topic(&mut self, name: &str, partitions: i32) -> Uuid {
        let existing = self.cluster.topics.get(name).map(|topic| topic.id);
        self.topics_created += u64::from(existing.is_none());
        let id = existing.unwrap_or(Uuid((u128::from(self.topics_created) + 100).to_be_bytes()));
        self.cluster.topics.insert(name.into(), Topic { name: name.into(), id, partitions });
        let change = ClusterChange { topics: [name.into()].into(), has_new_topics: existing.is_none(), racks: false };
        self.coordinator.update_cluster(Arc::new(self.cluster.clone()), &change);
        id
    }

    pub fn delete_topic(&mut self, name: &str) {
        let Some(Topic { name, id, .. }) = self.cluster.topics.remove(name) else { return };
        let change = ClusterChange { topics: [name.clone()].into(), ..ClusterChange::default() };
        self.coordinator.update_cluster(Arc::new(self.cluster.clone()), &change);
        let decision = self.coordinator.topics_deleted(self.now, &[DeletedTopic { name, id }]);
        self.store(decision);
    }

    /// Returns the reply unless the request has to wait.
    pub fn send(&mut self, command: Command) -> Option<Reply> {
        self.last_token += 1;
        let decision = self.coordinator.decide(self.now, self.last_token, command);
        self.store(decision);
        self.replies.remove(&self.last_token)
    }

    /// Appends, replays and commits a decision.
    pub fn store(&mut self, mut decision: Decision) {
        if !decision.records.is_empty() && std::mem::take(&mut self.fail_append) {
            self.replies.extend(std::mem::take(&mut decision.now_replies));
            decision = self.coordinator.failed(self.now, decision, ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        let producer = decision.producer.map(|producer| producer.id);
        for record in &decision.records {
            self.coordinator.replay_of(producer, &record.key, record.value.as_ref()).unwrap();
        }
        self.log.extend(decision.records);
        self.replies.extend(decision.now_replies.into_iter().chain(decision.replies));
        self.effects.extend(decision.wishes);
        self.coordinator.check();
        if self.follows_up
            && let Some(follow_up) = self.coordinator.follow_up(self.now)
        {
            self.store(follow_up);
        }
        for next in decision.next {
            let decision = self.coordinator.go_on(self.now, next);
            self.store(decision);
        }
    }

    /// Advances the clock and runs the timers.
    pub fn wait(&mut self, ms: u64) {
        let end = self.now.at.plus_ms(ms);
        while let Some(wake) = self.coordinator.next_wake().filter(|wake| *wake <= end) {
            self.advance(wake.max(self.now.at));
            let decision = self.coordinator.tick(self.now);
            self.store(decision);
        }
        self.advance(end);
    }

    fn advance(&mut self, to: Instant) {
        self.now.wall.0 += i64::try_from(to.ms_since(self.now.at)).unwrap();
        self.now.at = to;
    }

    /// A new coordinator that has replayed the log but is not loaded yet.
    pub fn replayed(&self) -> Coordinator {
        let rng = Rng::new(self.last_token + 1);
        let mut coordinator = Coordinator::new(self.config.clone(), Arc::new(self.cluster.clone()), rng);
        self.log.iter().for_each(|record| coordinator.replay(&record.key, record.value.as_ref()).unwrap());
        coordinator
    }

    /// Simulates a failover.
    pub fn reload(&mut self) {
        self.coordinator = self.replayed();
        let decision = self.coordinator.loaded(self.now);
        self.store(decision);
    }

    /// Compacts the first `end` records: keeps the last of each key among them, and tombstones only if asked to.
    pub fn compact(&mut self, end: usize, keep_tombstones: bool) {
        let tail = self.log.split_off(end.min(self.log.len()));
        let mut seen = BTreeSet::new();
        self.log.reverse();
        self.log.retain(|record| seen.insert(record.key.clone()) && (keep_tombstones || record.value.is_some()));
        self.log.reverse();
        self.log.extend(tail);
    }
}
