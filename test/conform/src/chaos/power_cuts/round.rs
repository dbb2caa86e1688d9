//! What the clients sent in one round, and the check of the records that a consumer finds of it.

use crate::drills::ledger::{Ledger, Position, Status};
use crate::drills::{Outcome, ensure};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// A transaction with two records, given by their numbers, and an offset commit.
pub struct Transfer {
    pub debit: usize,
    pub credit: usize,
    /// The transactional id, which is also the name of its group.
    pub payer: &'static str,
    pub offset: i64,
}

#[derive(Default)]
pub struct Round {
    /// A record's value starts with this index and its number in the ledger.
    pub index: usize,
    pub ledger: Ledger,
    pub transfers: Vec<Transfer>,
    /// The offset that each payer's last visible transfer has committed, in this or an earlier round.
    pub offsets: BTreeMap<&'static str, i64>,
}

impl Round {
    pub fn next(&self) -> Round {
        let Ledger { offset_sent, offset_acknowledged, .. } = self.ledger;
        let ledger = Ledger { offset_sent, offset_acknowledged, ..Ledger::default() };
        Round { index: self.index + 1, ledger, transfers: Vec::new(), offsets: self.offsets.clone() }
    }

    /// Checks the records that a `read_committed` consumer has read, after all transactions have ended. Their outcomes
    /// are then final: in later checks, a visible record must remain, and an invisible transfer must not appear.
    pub fn check(&mut self, read: &[(usize, Position)]) -> Outcome {
        self.ledger.check_records(read)?;
        let records = &mut self.ledger.records;
        for (number, position) in read {
            records[*number] = Status::Acknowledged(position.clone());
        }
        for Transfer { debit, credit, payer, offset } in &self.transfers {
            match (&records[*debit], &records[*credit]) {
                (Status::Acknowledged(_), Status::Acknowledged(_)) => drop(self.offsets.insert(payer, *offset)),
                (Status::Acknowledged(position), _) | (_, Status::Acknowledged(position)) => {
                    return Err(format!("a transaction is split: only its record at {position:?} is visible").into());
                }
                _ => (records[*debit], records[*credit]) = (Status::Uncommitted, Status::Uncommitted),
            }
        }
        Ok(())
    }

    pub fn committed_transfers(&self) -> usize {
        self.transfers.iter().filter(|it| matches!(self.ledger.records[it.debit], Status::Acknowledged(_))).count()
    }

    /// Checks that a payer's group has the offset of its last visible transfer.
    pub fn check_payer(&self, payer: &str, committed: Option<i64>) -> Outcome {
        let expected = self.offsets.get(payer).copied();
        let problem = format!("a transaction is split: {payer} has the offset {committed:?}, its records {expected:?}");
        ensure(committed == expected, problem)
    }
}

#[derive(Clone, Default)]
pub struct SharedRound(Arc<Mutex<Round>>);

impl SharedRound {
    pub fn new(round: Round) -> SharedRound {
        SharedRound(Arc::new(Mutex::new(round)))
    }

    pub fn lock(&self) -> MutexGuard<'_, Round> {
        self.0.lock().expect("no holder of a round panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One transfer of unknown outcome, checked against each list of visible records in turn.
    fn check(reads: &[&[usize]], committed: Option<i64>) -> String {
        let ledger = Ledger { records: vec![Status::Unknown; 2], ..Ledger::default() };
        let transfers = vec![Transfer { debit: 0, credit: 1, payer: "payer", offset: 7 }];
        let mut round = Round { ledger, transfers, ..Round::default() };
        let at = |number: &usize| (*number, (format!("topic-{number}"), 0, 0));
        let outcome = reads.iter().try_for_each(|read| round.check(&Vec::from_iter(read.iter().map(at))));
        let outcome = outcome.and_then(|()| round.check_payer("payer", committed));
        outcome.map_or_else(|error| error.to_string(), |()| "passed".to_owned())
    }

    #[test]
    fn a_transaction_is_whole_or_invisible_and_stays_so() {
        assert_eq!(check(&[&[0, 1], &[0, 1]], Some(7)), "passed");
        assert_eq!(check(&[&[], &[]], None), "passed");
        assert!(check(&[&[0]], Some(7)).contains("split"));
        assert!(check(&[&[1]], None).contains("split"));
        assert!(check(&[&[0, 1]], None).contains("split"));
        assert!(check(&[&[]], Some(7)).contains("split"));
        assert!(check(&[&[0, 1], &[]], Some(7)).contains("lost"));
        assert!(check(&[&[], &[0, 1]], None).contains("aborted"));
    }
}
