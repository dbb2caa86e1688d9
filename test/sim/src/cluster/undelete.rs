//! During the faults, a topic returns from the bucket under a new name: a deleted one if it has records, and otherwise any.
//!
//! Uses its own random stream, so that other scenarios do not change.

use super::bucket::bucket;
use super::exactly_once::TOPICS;
use super::{Cluster, RECOVERY_MS};
use crate::actors::{NewTopic, Undeleter, Unread, options};
use crate::mix::Part;
use crate::scenario::{Scenario, Sim};
use crate::tiered::entries;
use broker::remote::{MemoryBucket, PartitionKeys, View, offline};
use broker::restore::{Options, Restore, Selection, StoredPartition, StoredTopic, TopicState};
use metadata::config::REMOTE_TOPIC_ID;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use types::{Offset, Rng, Text, TopicId, TopicPartition};

const SALT: u64 = 0x756e_646f;
const YEAR_MS: u64 = 365 * 86_400_000;
const NAME: Text = Text::from_static("undeleted");
/// The sweep may delete a copy that no topic has adopted within the grace period.
pub(super) const GRACE_MS: u64 = 600_000;

#[derive(Default)]
pub(super) enum Undelete {
    #[default]
    Never,
    Planned(Rng),
    Started(Unread),
}

impl Undelete {
    /// A copy leaves damaged objects out, and older nodes adopt none.
    pub fn draw(Scenario { kind, mix, .. }: &Scenario, seed: u64) -> Undelete {
        let mut rng = Rng::new(seed ^ SALT);
        let is_possible = kind.is_combined()
            && [Part::Records, Part::Tiering].into_iter().all(|part| mix.has(part))
            && ![Part::ObjectDamage, Part::Upgrade].into_iter().any(|part| mix.has(part));
        if is_possible && !rng.one_in(3) { Undelete::Planned(rng) } else { Undelete::Never }
    }

    pub fn is_running(&self) -> bool {
        matches!(self, Undelete::Started(unread) if unread.borrow().values().any(|records| !records.is_empty()))
    }
}

impl Cluster {
    pub(super) fn undelete_topic(&mut self, world: &mut Sim) {
        let (Undelete::Planned(rng), Some(original)) = (&mut self.undelete, bucket(world)) else { return };
        // The command's requests take no time, and none of them fails.
        let copy = Arc::new(MemoryBucket::default());
        copy.objects().clone_from(&original.objects.objects());
        let Ok(restore) = Restore::plan(copy.clone(), Selection::default(), Options::default()) else { return };
        let Scenario { topics, fleeting, mix, .. } = &self.scenario;
        let mut names = Vec::from_iter(topics.iter().map(|it| &it.name).chain(fleeting).cloned());
        let is_of_groups = |name: &str| mix.has(Part::Groups) && crate::groups::TOPICS.contains(&name);
        names.retain(|name| !TOPICS.contains(&name.as_str()) && !is_of_groups(name));
        let Some((topic, partitions)) = choose(&restore, &names).filter(|_| rng.one_in(3)) else { return };
        let (id, unread) = (TopicId::random(rng), Unread::default());
        for source in &partitions {
            let copied = restore.copy(source, false, id, &NAME, world.now().wall).expect("memory does not fail");
            assert_eq!(copied.damage, [], "an intact bucket is reported as damaged");
            unread.borrow_mut().insert(source.partition.partition, records(&copy, &restore, source.partition));
        }
        original.objects.objects().clone_from(&copy.objects());
        world.trace.say(world.now().at, format_args!("{} is undeleted as {id}: {:?}", topic.name, topic.state));
        types::mark!(
            "compacted-topic-undeleted",
            topic.copy_configs(&partitions, false).into_iter().any(|(_, value)| value.contains("compact"))
        );
        let configs = topic
            .copy_configs(&partitions, false)
            .into_iter()
            .map(|(name, value)| (name.to_string(), value.to_string()));
        // The reader expects every record of the source, so the copy must not be compacted before it is read.
        let added =
            [(REMOTE_TOPIC_ID.to_owned(), id.to_string()), ("min.compaction.lag.ms".to_owned(), YEAR_MS.to_string())];
        let configs = configs.filter(|(name, _)| !name.ends_with(".compaction.lag.ms")).chain(added).collect();
        let options = client::Options { version_caps: BTreeMap::new(), ..options(rng, &self.scenario.hosts) };
        let topic = NewTopic { name: NAME, partitions: topic.partition_count, replicas: self.replicas(), configs };
        world.add_actor(Box::new(Undeleter::new(options, self.scenario.oracle.clone(), topic, unread.clone())));
        self.undelete = Undelete::Started(unread);
    }

    pub(super) fn await_undelete(&self, world: &mut Sim) {
        let until = world.now().at.plus_ms(RECOVERY_MS);
        while self.undelete.is_running() {
            assert!(world.now().at < until, "the undeleted topic lacks records {RECOVERY_MS} ms after the last fault");
            world.run(world.now().at.plus_ms(200));
        }
    }
}

/// Among the topics that have no transactions.
fn choose(restore: &Restore, names: &[Text]) -> Option<(StoredTopic, Vec<StoredPartition>)> {
    let topics = restore.stored_topics().expect("memory does not fail").into_iter();
    let topics = topics.filter(|it| names.contains(&it.name) && it.state != TopicState::Unknown);
    let with_partitions = topics.map(|topic| {
        let partitions = restore.stored_partitions(&topic).expect("memory does not fail");
        (topic, partitions)
    });
    let has_records = |(_, partitions): &(_, Vec<StoredPartition>)| partitions.iter().any(|it| !it.offsets.is_empty());
    with_partitions.filter(has_records).max_by_key(|(topic, _)| topic.state != TopicState::Live)
}

fn records(bucket: &MemoryBucket, restore: &Restore, partition: TopicPartition) -> VecDeque<(Offset, Option<u64>)> {
    let (keys, mut all) = (PartitionKeys::new(&restore.cluster_id, partition), VecDeque::new());
    let View { manifest, .. } = View::read(bucket, &keys).expect("memory does not fail");
    let read = offline::read_committed(bucket, &keys, &manifest, &mut |_, batch| {
        let retained = entries(batch).into_iter().filter(|(_, offset, _)| *offset >= manifest.start);
        all.extend(retained.map(|(_, offset, entry)| (offset, entry.number)));
    });
    read.expect("the source is intact");
    all
}
