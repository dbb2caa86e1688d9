//! Checks a history of client operations for anomalies. The checker is independent of any broker or client.
//!
//! A history has one JSON object per line, with `at` (microseconds on a shared clock), `who` (one run of one client),
//! `event`, and usually `topic` and `partition`. The lines of one `who` are in order; `at` orders them across clients.
//!
//! | `event` | Other fields | Meaning |
//! |---|---|---|
//! | `send` | `number`, `transaction`? | About to send; a producer's numbers increase within each partition |
//! | `acked` | `number`, `offset` | Acknowledged; `offset` is `null` if the producer did not receive it |
//! | `failed` | `number` | Definitely not stored |
//! | `unknown` | `number` | Possibly stored, like a send without a later event |
//! | `ended` | `transaction`, `committed` | The outcome of a transaction, which is otherwise unknown |
//! | `assigned`, `revoked` | `group`? | Starts or stops consuming the partition |
//! | `polled` | `records`: `[offset, who, number]`.. | Received these records in this order |
//! | `committing`, `committed` | `group`, `offset` | About to commit; the commit was acknowledged |
//! | `bounds` | `start`, `end` | The partition's offset range, all of which this client has read |

pub mod event;
mod group;
mod names;
mod partition;
mod ranges;
#[cfg(test)]
mod tests;

use event::{Event, Place, What};
use group::Group;
use names::{Name, Names};
use partition::{Case, Fate, Partition, Value, Whole};
use ranges::Ranges;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// An acknowledged record is missing.
    Lost,
    /// A record is stored twice.
    Duplicate,
    /// A later record precedes an earlier one.
    Reordered,
    /// An offset had two values.
    Inconsistent,
    /// A record that was never sent, or whose send definitely failed.
    Phantom,
    /// An offset without a record, in a partition without transaction markers.
    Gap,
    /// A consumer received an offset below its position.
    Backwards,
    /// A consumer or a whole group never received a record.
    Skipped,
    /// A consumer received a record of an aborted transaction.
    AbortedRead,
    /// A group resumed below its committed offset.
    CommitLost,
}

/// The number of anomalies of each kind, with a few examples.
#[derive(Default)]
pub struct Findings {
    counts: BTreeMap<Anomaly, u64>,
    examples: Vec<String>,
}

impl Findings {
    const EXAMPLES_MAX: u64 = 5;

    fn add(&mut self, anomaly: Anomaly, text: impl FnOnce() -> String) {
        let count = self.counts.entry(anomaly).or_default();
        *count += 1;
        if *count <= Findings::EXAMPLES_MAX {
            self.examples.push(format!("{anomaly:?}: {}", text()));
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    #[must_use]
    pub fn kinds(&self) -> Vec<Anomaly> {
        self.counts.keys().copied().collect()
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (anomaly, count) in &self.counts {
            writeln!(f, "{anomaly:?}: {count}")?;
        }
        self.examples.iter().try_for_each(|example| writeln!(f, "  {example}"))
    }
}

/// A partition of a topic.
type PartitionKey = (Name, i32);

/// All operations and their results.
#[derive(Default)]
pub struct History {
    names: Names,
    partitions: BTreeMap<PartitionKey, Partition>,
    groups: BTreeMap<(Name, PartitionKey), Group>,
    /// By transaction: whether it was committed.
    outcomes: HashMap<Name, bool>,
    /// The position and group of each client in each partition.
    readers: BTreeMap<(Name, PartitionKey), Reader>,
    bounds: Vec<(Name, PartitionKey, i64, i64)>,
    findings: Findings,
    pub counts: Counts,
}

#[derive(Default)]
struct Reader {
    group: Option<Name>,
    assigned_at: u64,
    /// `None` if nothing was received since the partition was assigned.
    next: Option<i64>,
    seen: Ranges,
}

/// The number of events of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub sent: u64,
    pub acked: u64,
    pub failed: u64,
    pub polled: u64,
    pub committed: u64,
    pub assigned: u64,
}

impl History {
    /// Adds all `.jsonl` histories in a directory.
    pub fn read_directory(&mut self, directory: &Path, mut each: impl FnMut(&Event)) -> Result<(), String> {
        let entries = fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        let mut paths: Vec<PathBuf> = entries.filter_map(Result::ok).map(|entry| entry.path()).collect();
        paths.retain(|path| path.extension().is_some_and(|ending| ending == "jsonl"));
        paths.sort();
        paths.iter().try_for_each(|path| self.read(path, &mut each))
    }

    /// Adds the lines of a file. An incomplete last line, as a killed client leaves it, is ignored.
    pub fn read(&mut self, path: &Path, mut each: impl FnMut(&Event)) -> Result<(), String> {
        let io_error = |error: std::io::Error| format!("{}: {error}", path.display());
        let mut lines = BufReader::new(File::open(path).map_err(io_error)?);
        let mut line = String::new();
        for number in 1_u64.. {
            line.clear();
            if lines.read_line(&mut line).map_err(io_error)? == 0 || !line.ends_with('\n') {
                break;
            }
            let event = event::parse(&line).map_err(|what| format!("{}:{number}: {what}", path.display()))?;
            each(&event);
            self.add(&event);
        }
        Ok(())
    }

    pub fn add(&mut self, event: &Event) {
        let who = self.names.of(&event.who);
        let at = event.at;
        match &event.what {
            What::Send { place, number, transaction } => {
                self.counts.sent += 1;
                let transaction = transaction.as_ref().map(|name| self.names.of(name));
                self.partition(place).send(Value { who, number: *number }, at, transaction);
            }
            What::Acked { place, number, offset } => {
                self.counts.acked += 1;
                let value = Value { who, number: *number };
                self.partition(place).fate(value, Fate::Acked { at });
                if let Some(offset) = offset {
                    self.saw(who, place, *offset, value);
                }
            }
            What::Failed { place, number } => {
                self.counts.failed += 1;
                self.partition(place).fate(Value { who, number: *number }, Fate::Failed);
            }
            What::Unknown { place, number } => {
                self.counts.failed += 1;
                self.partition(place).fate(Value { who, number: *number }, Fate::Unknown);
            }
            What::Ended { transaction, committed } => {
                let transaction = self.names.of(transaction);
                self.outcomes.insert(transaction, *committed);
            }
            What::Assigned { place, group } => {
                self.counts.assigned += 1;
                let group = group.as_ref().map(|group| self.names.of(group));
                let key = (who, self.partition_key(place));
                // A group that receives nothing is checked too.
                if let Some(group) = group {
                    self.groups.entry((group, key.1)).or_default();
                }
                let reader = self.readers.entry(key).or_default();
                (reader.group, reader.assigned_at, reader.next) = (group, at, None);
            }
            What::Revoked { place } => {
                let key = (who, self.partition_key(place));
                self.readers.entry(key).or_default().next = None;
            }
            What::Polled { place, records } => self.polled(who, place, records),
            What::Committing { place, group, offset } => self.group(group, place).committing(who, *offset, at),
            What::Committed { place, group, offset } => {
                self.counts.committed += 1;
                self.group(group, place).committed(who, *offset, at);
            }
            What::Bounds { place, start, end } => {
                let partition_key = self.partition_key(place);
                self.bounds.push((who, partition_key, *start, *end));
            }
        }
    }

    fn partition_key(&mut self, place: &Place) -> PartitionKey {
        (self.names.of(&place.topic), place.partition)
    }

    fn partition(&mut self, place: &Place) -> &mut Partition {
        let partition_key = self.partition_key(place);
        self.partitions.entry(partition_key).or_default()
    }

    fn group(&mut self, group: &str, place: &Place) -> &mut Group {
        let key = (self.names.of(group), self.partition_key(place));
        self.groups.entry(key).or_default()
    }

    /// Records that a client saw a value at an offset.
    fn saw(&mut self, who: Name, place: &Place, offset: i64, value: Value) {
        let partition_key = self.partition_key(place);
        let partition = self.partitions.entry(partition_key).or_default();
        let names = &self.names;
        if let Some(other) = Some(partition.value_at(offset, value)).filter(|other| *other != value) {
            let text = || format!("{place} has {} at {offset}, and {}", value.show(names), other.show(names));
            self.findings.add(Anomaly::Inconsistent, text);
            partition.disputed.insert((offset, who), value);
        }
        if let Some(other) = Some(partition.offset_of(value, offset)).filter(|other| *other != offset) {
            let text = || format!("{place} has {} at {other} and at {offset}", value.show(names));
            self.findings.add(Anomaly::Duplicate, text);
        }
    }

    fn polled(&mut self, who: Name, place: &Place, records: &[event::Record]) {
        let partition_key = self.partition_key(place);
        for record in records {
            self.counts.polled += 1;
            let value = Value { who: self.names.of(&record.who), number: record.number };
            self.saw(who, place, record.offset, value);
            let reader = self.readers.entry((who, partition_key)).or_default();
            let (next, after) = (reader.next.unwrap_or(record.offset), record.offset.saturating_add(1));
            if record.offset < next {
                let text =
                    || format!("{} was at {next} of {place} and is handed {}", self.names.name(who), record.offset);
                self.findings.add(Anomaly::Backwards, text);
            }
            let partition = self.partitions.entry(partition_key).or_default();
            partition.handed_out.add(record.offset, after);
            if record.offset > next {
                partition.jumps.push((who, next, record.offset));
            }
            if let Some(group) = reader.group {
                let group = self.groups.entry((group, partition_key)).or_default();
                group.seen.add(record.offset, after);
                if reader.next.is_none() {
                    group.starts.push((reader.assigned_at, who, record.offset));
                }
            }
            reader.seen.add(record.offset, after);
            reader.next = Some(after);
        }
    }

    /// Returns the anomalies, once all events have been added.
    #[must_use]
    pub fn judge(mut self) -> Findings {
        let mut findings = std::mem::take(&mut self.findings);
        let names = &self.names;
        let case = |partition_key: &PartitionKey| Case {
            place: Place { topic: names.name(partition_key.0).to_owned(), partition: partition_key.1 },
            names,
            outcomes: &self.outcomes,
        };
        for (partition_key, partition) in &self.partitions {
            partition.judge(&case(partition_key), &mut findings);
        }
        for (who, partition_key, start, end) in &self.bounds {
            let case = case(partition_key);
            let nothing = Ranges::default();
            let read = self.readers.get(&(*who, *partition_key)).map_or(&nothing, |reader| &reader.seen);
            if let Some(partition) = self.partitions.get(partition_key) {
                let whole = Whole { who: *who, read, start: *start, end: *end };
                partition.judge_end(&case, &whole, &mut findings);
            }
            for ((name, _), group) in self.groups.iter().filter(|((_, of), _)| of == partition_key) {
                for offset in read.missing_from(&group.seen) {
                    let text = || format!("group {} was never handed {offset} of {}", names.name(*name), case.place);
                    findings.add(Anomaly::Skipped, text);
                }
            }
        }
        for ((name, partition_key), group) in &self.groups {
            group.judge(&format!("group {} in {}", names.name(*name), case(partition_key).place), names, &mut findings);
        }
        findings
    }
}
