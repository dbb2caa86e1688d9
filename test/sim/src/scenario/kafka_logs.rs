//! Kafka-shaped logs: changes a stopped broker's directory the way a run of Kafka would.
//!
//! Kafka's cleaner drops whole batches, which leaves gaps and empty segments. A killed Kafka also leaves padded indexes,
//! preallocated space, half-finished swaps and checkpoints that lag. It never touches the `.vltava_*` files.

use log::{Disk, MemoryDisk};
use record::{Batches, Header, records};
use std::collections::{BTreeMap, BTreeSet};
use types::{Offset, Rng};

const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
const INDEX_BYTES: usize = 66_000;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A producer may repeat this many batches.
const BATCHES_REMEMBERED: usize = 5;

/// Runs on a directory that was shut down cleanly, and leaves any other alone.
pub(crate) fn run_kafka(disk: &MemoryDisk, rng: &mut Rng, is_compacted: impl Fn(&str) -> bool) {
    if !disk.exists(CLEAN_SHUTDOWN) {
        return;
    }
    let is_killed = !rng.one_in(3);
    let mut kafka = Kafka { files: disk.files().into_iter().collect(), rng, is_killed };
    for directory in disk.list("").expect("the disk works") {
        let stems = kafka.files.keys().filter(|path| path.starts_with(&format!("{directory}/")));
        let stems: Vec<String> = stems.filter_map(|path| path.strip_suffix(".log")).map(str::to_owned).collect();
        if directory.rsplit_once('-').is_some_and(|(topic, _)| is_compacted(topic)) {
            kafka.compact(&stems);
        }
        if let Some(active) = stems.last().filter(|_| is_killed) {
            kafka.leave_open(active);
        }
    }
    kafka.exit();
    for (path, _) in disk.files().iter().filter(|(path, _)| !kafka.files.contains_key(path)) {
        disk.remove(path).expect("the disk works");
    }
    for (path, bytes) in &kafka.files {
        disk.write_small(path, bytes, true).expect("the disk works");
    }
}

struct Kafka<'a> {
    files: BTreeMap<String, Vec<u8>>,
    rng: &'a mut Rng,
    is_killed: bool,
}

impl Kafka<'_> {
    /// Cleans the sealed segments in order. `stems` are the paths of all segments without their suffix.
    fn compact(&mut self, stems: &[String]) {
        let logs: Vec<Vec<u8>> = stems.iter().map(|stem| self.files[&format!("{stem}.log")].clone()).collect();
        let needed = needed_batches(&logs);
        for (stem, log) in stems.iter().zip(&logs).take(stems.len().saturating_sub(1)) {
            let kept: Vec<_> =
                Batches::new(log).flatten().filter(|(header, _)| needed.contains(&header.base_offset)).collect();
            let cleaned = [
                ("log", kept.iter().flat_map(|(_, batch)| batch.iter().copied()).collect()),
                ("index", Vec::new()),
                ("timeindex", time_index(stem, &kept)),
            ];
            for (suffix, bytes) in &cleaned {
                self.files.insert(format!("{stem}.{suffix}.cleaned"), bytes.clone());
            }
            for (from, to) in [(".cleaned", ".swap"), ("", ".deleted"), (".swap", "")] {
                for (suffix, _) in &cleaned {
                    if self.is_killed && self.rng.one_in(40) {
                        return;
                    }
                    if let Some(bytes) = self.files.remove(&format!("{stem}.{suffix}{from}")) {
                        self.files.insert(format!("{stem}.{suffix}{to}"), bytes);
                    }
                }
            }
        }
    }

    fn leave_open(&mut self, active: &str) {
        for suffix in ["index", "timeindex"] {
            self.files.entry(format!("{active}.{suffix}")).or_default().resize(INDEX_BYTES, 0);
        }
        if self.rng.one_in(3) {
            self.files.entry(format!("{active}.log")).or_default().extend([0; 5000]);
        }
    }

    fn exit(&mut self) {
        if !self.is_killed {
            self.files.insert(CLEAN_SHUTDOWN.to_owned(), br#"{"version":0,"brokerEpoch":-1}"#.to_vec());
            return;
        }
        self.files.remove(CLEAN_SHUTDOWN);
        for checkpoint in ["recovery-point-offset-checkpoint", "cleaner-offset-checkpoint"] {
            if self.rng.one_in(2) {
                self.files.insert(checkpoint.to_owned(), Vec::new());
            }
        }
    }
}

/// Base offsets of the batches with the latest record of a key, of each producer's last batches, and of the last batch.
fn needed_batches(logs: &[Vec<u8>]) -> BTreeSet<Offset> {
    let batches: Vec<_> = logs.iter().flat_map(|log| Batches::new(log).flatten()).collect();
    let (mut keys, mut producers, mut needed) = (BTreeSet::new(), BTreeMap::new(), BTreeSet::new());
    for (header, batch) in batches.into_iter().rev() {
        let seen = producers.entry(header.producer_id).or_insert(0);
        *seen += 1;
        let mut is_needed = needed.is_empty() || (header.has_producer() && *seen <= BATCHES_REMEMBERED);
        let mut all = records(batch, BATCH_BYTES_MAX).expect("a stored batch is valid");
        while let Some(record) = all.next_record().expect("a stored record is valid") {
            is_needed |= keys.insert(record.key.map(<[u8]>::to_vec));
        }
        if is_needed {
            needed.insert(header.base_offset);
        }
    }
    needed
}

/// The one entry that Kafka adds when it seals a segment.
fn time_index(stem: &str, batches: &[(Header, &[u8])]) -> Vec<u8> {
    let Some((newest, _)) = batches.iter().rev().max_by_key(|(header, _)| header.max_timestamp) else {
        return Vec::new();
    };
    let base = stem.rsplit('/').next().and_then(|name| name.parse().ok()).expect("a segment is named by its offset");
    let relative = u32::try_from(newest.last_offset().minus(Offset(base))).expect("segments are small");
    [&newest.max_timestamp.0.to_be_bytes()[..], &relative.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use crate::{Kind, attempt};

    #[test]
    fn acknowledged_records_survive_alternating_with_kafka() {
        for seed in 0..8 {
            attempt(seed, Some(Kind::Kafka), seed == 0, false).unwrap_or_else(|failed| panic!("{}", failed.line()));
        }
    }
}
