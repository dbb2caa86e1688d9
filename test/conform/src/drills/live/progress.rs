//! When each client made progress in each partition, and its longest pauses.

use crate::chaos::timing::gap;
use crate::drills::Outcome;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// Ascending times in microseconds, by client and partition.
pub struct Progress(BTreeMap<String, BTreeMap<String, Vec<u64>>>);

impl Progress {
    /// Parses lines of `TIME CLIENT PARTITION`. The last one may still be incomplete.
    pub fn parse(text: &str) -> Outcome<Progress> {
        let mut clients = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
        for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            let [time, client, partition] = line.split_whitespace().collect::<Vec<_>>()[..] else {
                return Err(format!("invalid progress line {line:?}").into());
            };
            clients.entry(client.to_owned()).or_default().entry(partition.to_owned()).or_default().push(time.parse()?);
        }
        Ok(Progress(clients))
    }

    /// Whether the client has made progress in all its partitions after this time.
    pub fn has_advanced(&self, client: &str, since: u64) -> bool {
        self.0.get(client).is_some_and(|partitions| partitions.values().all(|times| times.last() > Some(&since)))
    }

    /// The longest time without progress in one partition that overlaps one of the windows.
    pub fn longest_pause(&self, client: &str, windows: &[Range<u64>]) -> Duration {
        let partitions = self.0.get(client).into_iter().flat_map(BTreeMap::values);
        let gaps = partitions.flat_map(|times| windows.iter().map(|window| gap(times, window.start, window.end)));
        Duration::from_micros(gaps.max().unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stalled_partition_is_a_pause() -> Outcome {
        let progress = Progress::parse("10 a 0\n11 a 1\n20 a 0\n30 a 0\n40 a 0\n41 a 1\n50 a 0\n99 a")?;
        assert_eq!(progress.longest_pause("a", &[0..5, 25..26]), Duration::from_micros(30));
        assert_eq!(progress.longest_pause("a", &[0..5, 45..46]), Duration::from_micros(10));
        assert!(progress.has_advanced("a", 40));
        assert!(!progress.has_advanced("a", 45) && !progress.has_advanced("b", 0));
        Ok(())
    }
}
