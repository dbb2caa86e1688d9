//! What the load has sent and what the cluster has acknowledged, and the check of a cluster's contents against that.

use super::{Outcome, ensure};
use std::collections::BTreeMap;

/// Topic, partition and offset.
pub type Position = (String, i32, i64);

#[derive(Clone, Debug)]
pub enum Status {
    /// Sent without a definite response, so it may or may not be stored.
    Unknown,
    Acknowledged(Position),
    /// Part of a transaction that was never asked to commit.
    Uncommitted,
}

#[derive(Clone, Default)]
pub struct Ledger {
    /// Each record's value is its index here.
    pub records: Vec<Status>,
    pub offset_sent: i64,
    pub offset_acknowledged: i64,
    /// Completed rounds of each client of the load.
    pub rounds: [u64; 3],
    /// Errors that reached the application despite the client's retries.
    pub errors: Vec<String>,
}

impl Ledger {
    /// Checks everything that a `read_committed` consumer has read, and the group's committed offset.
    pub fn check(&self, read: &[(usize, Position)], committed: i64) -> Outcome {
        self.check_records(read)?;
        self.check_offset(committed)
    }

    pub fn check_records(&self, read: &[(usize, Position)]) -> Outcome {
        let mut found = BTreeMap::new();
        for (number, position) in read {
            match self.records.get(*number) {
                None => return Err(format!("record {number} at {position:?} was never sent to this cluster").into()),
                Some(Status::Uncommitted) => {
                    return Err(format!("the aborted record at {position:?} is visible").into());
                }
                Some(Status::Unknown | Status::Acknowledged(_)) => {}
            }
            if let Some(first) = found.insert(*number, position) {
                return Err(format!("record {number} is duplicated at {first:?} and {position:?}").into());
            }
        }
        let mut lost = self.acknowledged().filter(|(number, position)| found.get(number) != Some(position));
        if let Some((_, first)) = lost.next() {
            return Err(format!("{} acknowledged records are lost, the first at {first:?}", lost.count() + 1).into());
        }
        Ok(())
    }

    pub fn check_offset(&self, committed: i64) -> Outcome {
        let expected = self.offset_acknowledged..=self.offset_sent;
        ensure(expected.contains(&committed), format!("the committed offset is {committed}, expected {expected:?}"))
    }

    pub fn acknowledged(&self) -> impl Iterator<Item = (usize, &Position)> {
        self.records.iter().enumerate().filter_map(|(number, status)| match status {
            Status::Acknowledged(position) => Some((number, position)),
            Status::Unknown | Status::Uncommitted => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_loss_is_detected() {
        let at = |offset| ("rivers".to_owned(), 0, offset);
        let records = vec![Status::Acknowledged(at(0)), Status::Unknown, Status::Uncommitted];
        let ledger = Ledger { records, offset_acknowledged: 4, offset_sent: 5, ..Ledger::default() };
        let check = |numbers: &[usize], committed| {
            let read: Vec<_> = numbers.iter().copied().zip((0..).map(at)).collect();
            ledger.check(&read, committed).map_or_else(|error| error.to_string(), |()| "passed".to_owned())
        };
        assert_eq!(check(&[0], 4), "passed");
        assert_eq!(check(&[0, 1], 5), "passed");
        assert!(check(&[], 4).contains("lost"));
        assert!(check(&[1, 0], 4).contains("lost"));
        assert!(check(&[0, 1, 1], 4).contains("duplicated"));
        assert!(check(&[0, 2], 4).contains("aborted"));
        assert!(check(&[0, 3], 4).contains("never sent"));
        assert!(check(&[0], 3).contains("committed offset"));
    }
}
