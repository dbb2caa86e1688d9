//! Charges the producer state of this shard's replicas to the memory budget, by topic, and decides whether a leader accepts a new
//! producer. Followers and recovery accept every producer.
//!
//! While the pool is scarce, a topic may grow up to its `fair_share::allowance`.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use record::{Batches, Rejected};
use replica::Replica;
use std::collections::BTreeMap;
use types::fair_share::{self, Application, Reserve};
use types::memory::{Lease, Pool, SETTING};
use types::{ErrorCode, Text, TopicId, TopicPartition};

const POOL: Pool = Pool::Producers;
/// What a producer with several batches takes in one partition.
const PRODUCER_BYTES: usize = 256;

pub(super) struct ProducerMemory {
    lease: Lease,
    /// Those that have producers.
    partitions: BTreeMap<TopicPartition, Usage>,
    topics: BTreeMap<TopicId, Usage>,
    /// For the topics beyond their share.
    reserve: Reserve,
}

/// Where the memory for a new producer comes from.
#[derive(Clone, Copy)]
pub(super) enum Room {
    Pool,
    Reserve(Application),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    bytes: usize,
    producers: usize,
}

impl ProducerMemory {
    pub fn new(context: &Context) -> ProducerMemory {
        let (partitions, topics, reserve) = Default::default();
        ProducerMemory { lease: context.node.memory.lease(POOL), partitions, topics, reserve }
    }

    /// Charges what the replica holds now.
    pub fn refresh(&mut self, partition: TopicPartition, replica: Option<&Replica>) {
        let log = replica.and_then(Replica::log).filter(|log| log.producer_count() > 0);
        let now = log.map(|log| Usage { bytes: log.producer_bytes(), producers: log.producer_count() });
        let before = match now {
            Some(now) => self.partitions.insert(partition, now),
            None => self.partitions.remove(&partition),
        };
        if now == before {
            return;
        }
        let (now, before) = (now.unwrap_or_default(), before.unwrap_or_default());
        self.lease.resize(self.lease.bytes() + now.bytes - before.bytes);
        let topic = self.topics.entry(partition.topic).or_default();
        topic.bytes = topic.bytes + now.bytes - before.bytes;
        topic.producers = topic.producers + now.producers - before.producers;
        if topic.producers == 0 {
            self.topics.remove(&partition.topic);
        }
    }

    /// A new producer was stored.
    pub fn take(&mut self, room: Room) {
        match room {
            Room::Pool if fair_share::is_scarce(self.lease.budget(), POOL) => {}
            Room::Pool => self.reserve = Reserve::default(),
            Room::Reserve(application) => self.reserve.take(application, PRODUCER_BYTES),
        }
    }

    /// Refuses the batch of a new producer if its topic holds more than its share of a scarce pool, and its application has used
    /// its part of the reserve. An application that leaks producers therefore does not keep others out of the topic.
    pub fn admit(
        &mut self,
        context: &Context,
        partition: TopicPartition,
        application: Application,
        replica: &mut Replica,
        records: &[u8],
    ) -> Result<Room, Rejected> {
        let budget = self.lease.budget();
        if !fair_share::is_scarce(budget, POOL) {
            return Ok(Room::Pool);
        }
        let held = self.topics.get(&partition.topic).copied().unwrap_or_default();
        let shards = usize::from(context.node.data_shard_count()).max(1);
        let owners = self.topics.len() * shards;
        if held.bytes <= fair_share::allowance(budget, POOL, owners) || is_registry_topic(context, partition.topic) {
            return Ok(Room::Pool);
        }
        let is_unknown = |id| replica.log().is_some_and(|log| log.producer(id).is_none());
        let mut headers = Batches::new(records).map_while(Result::ok).map(|(header, _)| header);
        let Some(header) = headers.find(|header| header.has_producer() && is_unknown(header.producer_id)) else {
            return Ok(Room::Pool);
        };
        self.reserve.renew(
            budget,
            POOL,
            context.now.at,
            context.settings.unsigned(setting!("producer.id.expiration.ms")),
        );
        if self.reserve.admits(application, fair_share::reserve(budget, POOL) / shards) {
            return Ok(Room::Reserve(application));
        }
        types::mark!("producer-refused-for-memory");
        replica.refuse_new_producer(context.now, &header);
        budget.count_refusal(POOL);
        let message = format!(
            "the broker has no memory for another producer id of this topic; reuse producers instead of creating new ones, \
             or lower producer.id.expiration.ms or raise {SETTING} on the broker"
        );
        // Java and librdkafka retry this error with the same sequence, and know that nothing was stored.
        Err(Rejected::new(ErrorCode::NOT_ENOUGH_REPLICAS, message))
    }

    /// The number of producer ids by topic. One that wrote to several partitions counts in each.
    pub fn counts(&self, context: &Context) -> Vec<(Text, usize)> {
        let named = |(id, usage): (&TopicId, &Usage)| Some((context.image.topic(*id)?.name.clone(), usage.producers));
        self.topics.iter().filter_map(named).collect()
    }

    /// Only the shards that hold at least the average report, usually with the same text.
    pub fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        let budget = self.lease.budget();
        let average = budget.used(POOL) / usize::from(context.node.data_shard_count()).max(1);
        if !budget.is_nearly_full(POOL) || self.lease.bytes() < average {
            return None;
        }
        let (id, _) = self.topics.iter().max_by_key(|(_, usage)| usage.bytes)?;
        let text = format!(
            "{}; topic {} has the most. Reuse producers, or lower producer.id.expiration.ms",
            fair_share::describe(budget, POOL, "producer ids"),
            context.image.topic(*id)?.name
        );
        Some(HealthIssue::note("client_state", text))
    }
}

fn is_registry_topic(context: &Context, topic: TopicId) -> bool {
    let name = context.settings.get(setting!("vltava.schema.registry.topic"));
    context.image.topic(topic).zip(name).is_some_and(|(topic, name)| topic.name.as_str() == name.as_str())
}
