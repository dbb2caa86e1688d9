//! Computes consumer lag in records and in seconds: the age of the oldest unread record, or an estimate until that was read.

use super::unread::Found;
use broker::MetricsSnapshot;
use broker::log::Unread;
use broker::types::{Offset, PartitionIndex, Text, Timestamp};
use std::collections::{BTreeMap, VecDeque};

/// The most samples that are kept per partition, and the minimum interval between them.
const SAMPLES_MAX: usize = 360;
const SAMPLE_MS: i64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    pub records: u64,
    pub seconds: u64,
}

/// High watermarks sampled at earlier scrapes, which show approximately when each offset was written.
#[derive(Debug, Default)]
pub struct Watermarks {
    ends: BTreeMap<(Text, PartitionIndex), VecDeque<(Timestamp, Offset)>>,
}

impl Watermarks {
    /// The lag at each committed offset, in order. `None` if this broker has no replica of its partition.
    pub fn lags(&mut self, shards: &[MetricsSnapshot], unread: &Found, now: Timestamp) -> Vec<Option<Lag>> {
        let partitions = shards.iter().flat_map(|shard| &shard.partitions);
        let retained: BTreeMap<_, _> =
            partitions.map(|one| ((&one.topic, one.partition), (one.log_start_offset, one.high_watermark))).collect();
        let groups = || shards.iter().flat_map(|shard| &shard.groups);
        let mut lags = Vec::with_capacity(groups().map(|group| group.committed.len()).sum());
        let mut before = std::mem::take(&mut self.ends);
        for group in groups() {
            for (topic, partition, committed) in &group.committed {
                let Some((start, end)) = retained.get(&(topic, *partition)) else {
                    lags.push(None);
                    continue;
                };
                let first_unread = committed.max(start);
                let key = (topic.clone(), *partition);
                let samples = self.ends.entry(key).or_insert_with_key(|key| {
                    let mut samples = before.remove(key).unwrap_or_default();
                    add_sample(&mut samples, now, *end);
                    samples
                });
                let records = u64::try_from(end.0.saturating_sub(first_unread.0)).unwrap_or(0);
                let written_at = match unread.get(&(topic.clone(), *partition, *committed)) {
                    Some((Unread::Since(at), _)) => Some(*at),
                    Some((Unread::Nothing, _)) => None,
                    None => samples.iter().find(|(_, end)| end > first_unread).map(|(at, _)| *at),
                };
                let since = written_at.map(|at| now.0.saturating_sub(at.0));
                let seconds = since.filter(|_| records > 0).map_or(0, |ms| u64::try_from(ms / 1000).unwrap_or(0));
                lags.push(Some(Lag { records, seconds }));
            }
        }
        lags
    }
}

fn add_sample(samples: &mut VecDeque<(Timestamp, Offset)>, now: Timestamp, end: Offset) {
    let is_known = samples.back().is_some_and(|(at, last)| *last == end || now.0 - at.0 < SAMPLE_MS);
    if is_known {
        return;
    }
    if samples.len() >= SAMPLES_MAX {
        samples.pop_front();
    }
    samples.push_back((now, end));
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker::{GroupMetrics, PartitionMetrics};

    fn at(end: i64, committed: i64) -> MetricsSnapshot {
        let (topic, partition) = (Text::from("orders"), PartitionIndex(0));
        let one = PartitionMetrics { topic: topic.clone(), high_watermark: Offset(end), ..PartitionMetrics::default() };
        let committed = vec![(topic, partition, Offset(committed))];
        let group =
            GroupMetrics { group: Text::from("billing"), kind: "classic", state: "Stable", members: 1, committed };
        MetricsSnapshot { partitions: vec![one], groups: vec![group], ..MetricsSnapshot::default() }
    }

    #[test]
    fn deleted_records_are_not_lag() {
        let mut shard = at(1000, 10);
        shard.partitions[0].log_start_offset = Offset(990);
        assert_eq!(
            Watermarks::default().lags(&[shard], &Found::new(), Timestamp(0))[0].expect("it has a lag").records,
            10
        );
    }

    #[tokio::test]
    async fn after_an_offset_reset_the_lag_is_the_age_of_the_record() {
        use vltava_client::batches::{Builder, Template};

        let log_dir = std::env::temp_dir().join(format!("vltava-lag-{}", std::process::id()));
        let mut builder = Builder::new(Template::default());
        for second in [160, 900] {
            builder.append(Timestamp(second * 1000), None, Some(b"v"), &[]);
        }
        std::fs::create_dir_all(log_dir.join("orders-0")).expect("the disk works");
        std::fs::write(log_dir.join(format!("orders-0/{:020}.log", 0)), builder.finish()).expect("the disk works");

        let (mut watermarks, unread) = (Watermarks::default(), super::super::unread::UnreadRecords::default());
        for (committed, seconds) in [(2, 0), (0, 14 * 60), (1, 100)] {
            let shards = [at(2, committed)];
            unread.refresh(&shards, vec![log_dir.clone()]).await;
            assert_eq!(
                watermarks.lags(&shards, &unread.found(), Timestamp(1_000_000))[0].expect("it has a lag").seconds,
                seconds
            );
        }
        assert_eq!(unread.found().len(), 1, "it forgets the earlier positions");
        std::fs::remove_dir_all(log_dir).expect("it exists");
    }

    #[test]
    fn lag_in_seconds_is_the_age_of_the_first_unconsumed_record() {
        let mut history = Watermarks::default();
        let mut lag = |seconds: i64, end, committed| {
            let lags = history.lags(&[at(end, committed)], &Found::new(), Timestamp(seconds * 1000));
            (lags[0].expect("it has a lag").records, lags[0].expect("it has a lag").seconds)
        };
        assert_eq!(lag(100, 10, 10), (0, 0));
        assert_eq!(lag(160, 20, 10), (10, 0));
        assert_eq!(lag(220, 30, 10), (20, 60));
        assert_eq!(lag(280, 30, 20), (10, 60), "what came at 220 is the first");
        assert_eq!(lag(340, 30, 30), (0, 0));
    }
}
