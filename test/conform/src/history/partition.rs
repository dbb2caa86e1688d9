//! Tracks and checks the value at each offset of one partition, and the outcome of each send.

use super::event::Place;
use super::names::{Name, Names};
use super::ranges::Ranges;
use super::{Anomaly, Findings};
use std::collections::{BTreeMap, HashMap};

/// A record's value: its producer, and that producer's number for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value {
    pub who: Name,
    pub number: u64,
}

impl Value {
    pub fn show(self, names: &Names) -> String {
        format!("{}:{}", names.name(self.who), self.number)
    }
}

/// The outcome of a send, as its producer knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Acked { at: u64 },
    Failed,
    Unknown,
}

struct Sent {
    at: u64,
    transaction: Option<Name>,
    fate: Fate,
}

/// The partition being checked, and its context.
pub struct Case<'history> {
    pub place: Place,
    pub names: &'history Names,
    pub outcomes: &'history HashMap<Name, bool>,
}

impl Case<'_> {
    fn must_be_seen(&self, transaction: Option<Name>) -> bool {
        transaction.is_none_or(|transaction| self.outcomes.get(&transaction) == Some(&true))
    }
}

/// A client's read of a whole partition, with the partition's bounds.
pub struct Whole<'history> {
    pub who: Name,
    pub read: &'history Ranges,
    pub start: i64,
    pub end: i64,
}

#[derive(Default)]
pub struct Partition {
    values: BTreeMap<i64, Value>,
    offsets: HashMap<Value, i64>,
    sends: BTreeMap<Value, Sent>,
    /// Acknowledgements may be read before the sends they belong to.
    early: HashMap<Value, Fate>,
    /// The offsets that any consumer received.
    pub handed_out: Ranges,
    /// Skips by consumers: the client, the expected offset and the received one.
    pub jumps: Vec<(Name, i64, i64)>,
    /// The values that clients saw at an offset and that differ from the first one seen there.
    pub disputed: HashMap<(i64, Name), Value>,
    has_transactions: bool,
}

impl Partition {
    pub fn send(&mut self, value: Value, at: u64, transaction: Option<Name>) {
        self.has_transactions |= transaction.is_some();
        let fate = self.early.remove(&value).unwrap_or(Fate::Unknown);
        self.sends.insert(value, Sent { at, transaction, fate });
    }

    pub fn fate(&mut self, value: Value, fate: Fate) {
        match self.sends.get_mut(&value) {
            Some(sent) => sent.fate = fate,
            None => {
                self.early.insert(value, fate);
            }
        }
    }

    /// Records a value at an offset, and returns the first value seen there.
    pub fn value_at(&mut self, offset: i64, value: Value) -> Value {
        *self.values.entry(offset).or_insert(value)
    }

    /// Records a value's offset, and returns the first offset at which it was seen.
    pub fn offset_of(&mut self, value: Value, offset: i64) -> i64 {
        *self.offsets.entry(value).or_insert(offset)
    }

    pub fn judge(&self, case: &Case, findings: &mut Findings) {
        self.judge_values(case, findings);
        self.judge_order(case, findings);
        let (place, names) = (&case.place, case.names);
        for (who, next, at) in &self.jumps {
            let is_passed = |value: &Value| case.must_be_seen(self.sends.get(value).and_then(|sent| sent.transaction));
            if let Some((offset, value)) = self.values.range(*next..*at).find(|(_, value)| is_passed(value)) {
                let (who, value) = (names.name(*who), value.show(names));
                let text = || format!("{who} went from {next} to {at} of {place}, over {value} at {offset}");
                findings.add(Anomaly::Skipped, text);
            } else if !self.has_transactions {
                let text = || format!("{} went from {next} to {at} of {place}", names.name(*who));
                findings.add(Anomaly::Gap, text);
            }
        }
    }

    /// Checks that each record was sent and is allowed to be visible.
    fn judge_values(&self, case: &Case, findings: &mut Findings) {
        let (place, names) = (&case.place, case.names);
        for (offset, value) in &self.values {
            let what = || format!("{} at {offset} of {place}", value.show(names));
            let Some(sent) = self.sends.get(value) else {
                findings.add(Anomaly::Phantom, || format!("no producer sent {}", what()));
                continue;
            };
            if sent.fate == Fate::Failed {
                findings.add(Anomaly::Phantom, || format!("its producer received a failure: {}", what()));
            }
            let is_aborted = sent.transaction.is_some_and(|name| case.outcomes.get(&name) == Some(&false));
            if is_aborted && self.handed_out.contains(*offset) {
                findings.add(Anomaly::AbortedRead, what);
            }
        }
    }

    /// Checks that a producer's numbers increase, and that a record sent after an acknowledgement follows the
    /// acknowledged one.
    fn judge_order(&self, case: &Case, findings: &mut Findings) {
        let (place, names) = (&case.place, case.names);
        let mut last: HashMap<Name, (u64, i64)> = HashMap::new();
        for (offset, value) in &self.values {
            let before = last.insert(value.who, (value.number, *offset));
            if let Some((number, at)) = before.filter(|(number, _)| *number > value.number) {
                let text = || format!("{place} has {} at {offset}, after {number} at {at}", value.show(names));
                findings.add(Anomaly::Reordered, text);
            }
        }
        let mut earliest: Option<(u64, i64)> = None;
        for (offset, value) in self.values.iter().rev() {
            let Some(sent) = self.sends.get(value) else { continue };
            if let Some((_, above)) = earliest.filter(|(acked_at, _)| *acked_at < sent.at) {
                let text =
                    || format!("{place} has {} at {offset}, sent when {above} was acknowledged", value.show(names));
                findings.add(Anomaly::Reordered, text);
            }
            if let Fate::Acked { at } = sent.fate {
                earliest = Some(earliest.map_or((at, *offset), |known| known.min((at, *offset))));
            }
        }
    }

    /// Checks that a complete read has no gaps and every acknowledged record.
    pub fn judge_end(&self, case: &Case, whole: &Whole, findings: &mut Findings) {
        let (place, names) = (&case.place, case.names);
        if !self.has_transactions {
            for (from, to) in whole.read.gaps(whole.start, whole.end) {
                findings.add(Anomaly::Gap, || format!("{place} has nothing from {from} to {to}"));
            }
        }
        let found = |offset: i64| {
            let disputed = self.disputed.get(&(offset, whole.who));
            disputed.or_else(|| self.values.get(&offset)).filter(|_| whole.read.contains(offset))
        };
        for (value, sent) in &self.sends {
            let is_acked = matches!(sent.fate, Fate::Acked { .. });
            if !is_acked || !case.must_be_seen(sent.transaction) {
                continue;
            }
            let offset = self.offsets.get(value).copied();
            if offset.and_then(found) != Some(value) {
                let text = || format!("{place} does not have {}, acknowledged at {offset:?}", value.show(names));
                findings.add(Anomaly::Lost, text);
            }
        }
    }
}
