//! Which of a partition's records beyond its committed offset are finished, by this owner or by an earlier one.

use super::finished::{Commit, Finished};
use client::{ConsumedRecord, Consumer as Engine, LeaderEpoch, Offset, TopicId, TopicPartition};
use std::collections::VecDeque;

pub(super) struct History {
    inherited: Inherited,
    /// That of the last record that was read.
    leader_epoch: LeaderEpoch,
}

/// What the commit that this assignment started from says about records that were not read yet.
enum Inherited {
    /// Nothing was read, so the engine still has the commit's metadata.
    Unread,
    /// Valid while only reading moves the `position`.
    Ahead {
        finished: Finished,
        topic: TopicId,
        position: Option<Offset>,
    },
    Nothing,
}

impl History {
    pub(super) fn new() -> History {
        History { inherited: Inherited::Unread, leader_epoch: LeaderEpoch::NONE }
    }

    /// Call this before taking a record.
    pub(super) fn refresh(&mut self, engine: &Engine, id: &TopicPartition) {
        match &self.inherited {
            Inherited::Unread if engine.cluster().topic(&id.0).is_some_and(|it| !it.partitions.is_empty()) => {
                self.inherited = inherit(engine, id).unwrap_or(Inherited::Nothing);
            }
            // A seek, a reset or a recreated topic.
            Inherited::Ahead { topic, position, .. }
                if engine.position(id) != *position || topic_id(engine, id).is_some_and(|it| it != *topic) =>
            {
                self.inherited = Inherited::Nothing;
            }
            Inherited::Unread | Inherited::Ahead { .. } | Inherited::Nothing => {}
        }
    }

    /// Call this with the result of taking a record. Returns whether an earlier owner has finished it.
    pub(super) fn skips(&mut self, engine: &Engine, id: &TopicPartition, record: Option<&ConsumedRecord>) -> bool {
        self.leader_epoch = record.map_or(self.leader_epoch, |record| record.leader_epoch);
        let Inherited::Ahead { finished, position, .. } = &mut self.inherited else { return false };
        *position = engine.position(id);
        let skips = record.is_some_and(|record| finished.skips(record));
        if finished.ranges.is_empty() {
            self.inherited = Inherited::Nothing;
        }
        skips
    }

    /// Sets the metadata of the partition's next commit. All records before the position that are not among the
    /// ascending offsets in `unfinished` are finished.
    pub(super) fn store(&mut self, engine: &mut Engine, id: &TopicPartition, unfinished: impl Iterator<Item = Offset>) {
        if matches!(self.inherited, Inherited::Unread) {
            return;
        }
        self.refresh(engine, id);
        let (Some(topic), Some(position)) = (topic_id(engine, id), engine.position(id)) else { return };
        let mut unfinished = unfinished.take_while(|offset| *offset < position).chain([position]).peekable();
        let offset = unfinished.peek().copied().unwrap_or(position);
        let mut finished = Finished { ranges: VecDeque::new(), leader_epoch: self.leader_epoch };
        while let (Some(before), Some(after)) = (unfinished.next(), unfinished.peek()) {
            finished.ranges.extend((before.next() < *after).then(|| before.next()..*after));
        }
        if let Inherited::Ahead { finished: ahead, .. } = &self.inherited {
            finished.leader_epoch = finished.leader_epoch.max(ahead.leader_epoch);
            for range in ahead.ranges.iter().filter(|range| range.end > position) {
                match finished.ranges.back_mut() {
                    Some(last) if last.end >= range.start.max(position) => last.end = range.end,
                    Some(_) | None => finished.ranges.push_back(range.start.max(position)..range.end),
                }
            }
        }
        engine.store_metadata(id, offset, finished.encode(Commit { topic, partition: id.1, offset }));
    }
}

fn inherit(engine: &Engine, id: &TopicPartition) -> Option<Inherited> {
    let (offset, text) = engine.commit_metadata(id).filter(|(offset, _)| engine.position(id) == Some(*offset))?;
    let topic = topic_id(engine, id)?;
    let finished = Finished::decode(&text, Commit { topic, partition: id.1, offset })?;
    Some(Inherited::Ahead { finished, topic, position: Some(offset) })
}

/// Brokers before Kafka 2.8 have no topic ids. A recreated topic would then pass for the former, so nothing is stored.
fn topic_id(engine: &Engine, id: &TopicPartition) -> Option<TopicId> {
    engine.cluster().topic(&id.0).map(|topic| topic.id).filter(|id| !id.is_zero())
}
