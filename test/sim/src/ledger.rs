//! Compares transaction outcomes with what consumers read: each is visible entirely or not at all, and never before its
//! commit.

use client::Spot;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{Instant, Offset, Text};

/// Shared by all actors of one world, which is one thread.
pub type SharedLedger = Rc<RefCell<Ledger>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// Nobody has asked to commit it.
    Open,
    /// Somebody has, and the answer is open or lost.
    Asked,
    Committed,
    Aborted,
}

#[derive(Debug)]
struct Transaction {
    fate: Fate,
    records: Vec<u64>,
    producer: Text,
    /// When it was begun.
    at: Instant,
}

#[derive(Debug)]
struct Written {
    transaction: usize,
    /// The record that it is a copy of.
    source: Option<u64>,
    /// Where it was seen: in one place only.
    place: Option<(Spot, Offset)>,
}

#[derive(Debug, Default)]
pub struct Ledger {
    transactions: Vec<Transaction>,
    records: BTreeMap<u64, Written>,
    /// By transactional id, who was told that it is its own: when that was asked and when answered.
    owners: BTreeMap<Text, BTreeMap<usize, (Instant, Instant)>>,
    /// Nobody begins anything new but copies.
    pub is_over: bool,
    /// By partition: the last stable offset and the end, with the moment at which they were asked for.
    pub ends: BTreeMap<Spot, (Instant, Offset, Offset)>,
    /// What is sent to both topics.
    pub spots: Vec<Spot>,
    /// What a last reader has seen from the beginning, and how far it is.
    pub last: (BTreeSet<u64>, BTreeMap<Spot, Offset>),
}

impl Ledger {
    /// A producer was told that it may use a transactional id: all others before it may not.
    pub fn owns(&mut self, id: &Text, actor: usize, asked_at: Instant, now: Instant) {
        self.owners.entry(id.clone()).or_default().insert(actor, (asked_at, now));
    }

    /// Whether another has asked for the id after this one had it, and got it.
    fn is_fenced(&self, id: &Text, actor: usize) -> bool {
        let Some(owners) = self.owners.get(id) else { return false };
        let since = owners.get(&actor).map(|(_, since)| *since);
        owners.iter().any(|(other, (asked_at, _))| *other != actor && since.is_some_and(|since| *asked_at > since))
    }

    pub fn begin(&mut self, producer: &Text, now: Instant) -> usize {
        self.transactions.push(Transaction {
            fate: Fate::Open,
            records: Vec::new(),
            producer: producer.clone(),
            at: now,
        });
        self.transactions.len() - 1
    }

    /// A number for a record that is about to be sent.
    pub fn write(&mut self, transaction: usize, source: Option<u64>) -> u64 {
        let number = self.records.len() as u64 + 1;
        self.records.insert(number, Written { transaction, source, place: None });
        self.transactions[transaction].records.push(number);
        number
    }

    /// Its producer asks to commit it. Who lost its transactional id to another since must not succeed.
    pub fn ask(&mut self, transaction: usize, actor: usize) {
        let is_fenced = self.is_fenced(&self.transactions[transaction].producer, actor);
        let it = &mut self.transactions[transaction];
        if it.fate == Fate::Open && !is_fenced {
            it.fate = Fate::Asked;
        }
    }

    /// Its producer was told how it ended.
    pub fn end(&mut self, transaction: usize, is_committed: bool) {
        let it = &mut self.transactions[transaction];
        // Of one in which nothing was written no broker hears.
        assert!(
            !is_committed || it.fate == Fate::Asked || it.records.is_empty(),
            "{} has committed transaction {transaction} of {}, though another has taken over",
            it.producer,
            it.at.0
        );
        it.fate = if is_committed { Fate::Committed } else { Fate::Aborted };
        let seen = it.records.iter().find(|number| self.records[number].place.is_some());
        assert!(is_committed || seen.is_none(), "transaction {transaction} is aborted, and record {seen:?} was read");
    }

    /// A reader of what is committed was handed a record.
    pub fn read(&mut self, spot: &Spot, offset: Offset, number: u64) {
        let written = self.records.get_mut(&number).unwrap_or_else(|| panic!("nobody has sent record {number}"));
        let it = &self.transactions[written.transaction];
        let (transaction, fate) = (written.transaction, it.fate);
        assert!(
            matches!(fate, Fate::Asked | Fate::Committed),
            "record {number} at {offset} of {}-{} was read, and its transaction {transaction} of {} is {fate:?}",
            spot.0,
            spot.1,
            it.producer
        );
        let place = (spot.clone(), offset);
        let known = written.place.get_or_insert_with(|| place.clone());
        assert_eq!(*known, place, "record {number} is there twice");
    }

    /// Whether the producer of a record was told that its transaction is committed.
    pub fn is_committed(&self, number: u64) -> bool {
        self.transactions[self.records[&number].transaction].fate == Fate::Committed
    }

    /// The records that were read and have no copy.
    pub fn uncopied(&self) -> Vec<u64> {
        let visible = || self.records.iter().filter(|(_, written)| written.place.is_some());
        let copied: BTreeSet<u64> = visible().filter_map(|(_, written)| written.source).collect();
        visible().filter(|(number, it)| it.source.is_none() && !copied.contains(number)).map(|it| *it.0).collect()
    }

    /// How many records were read.
    pub fn seen(&self) -> usize {
        self.records.values().filter(|written| written.place.is_some()).count()
    }

    /// Partitions in which something is open still, by what was said since.
    pub fn unstable(&self, since: Instant) -> Vec<Spot> {
        let is_stable =
            |spot: &&Spot| self.ends.get(*spot).is_some_and(|(at, stable, end)| *at >= since && stable == end);
        self.spots.iter().filter(|spot| !is_stable(spot)).cloned().collect()
    }

    /// All was read once more from the beginning: is everything there?
    pub fn check_end(&self) {
        let numbers = &self.last.0;
        for (at, it) in self.transactions.iter().enumerate() {
            let seen = it.records.iter().filter(|number| numbers.contains(number)).count();
            let (all, id) = (it.records.len(), &it.producer);
            match it.fate {
                Fate::Committed => {
                    assert!(seen == all, "{seen} of {all} records of {id}'s committed transaction {at} are there")
                }
                Fate::Open | Fate::Aborted => {
                    assert!(seen == 0, "{seen} of {all} records of {id}'s transaction {at} are there")
                }
                Fate::Asked => {
                    assert!(seen == 0 || seen == all, "transaction {at} of {id} is there in part: {seen} of {all}")
                }
            }
        }
        let mut copies: BTreeMap<u64, u64> = BTreeMap::new();
        for number in numbers {
            if let Some(source) = self.records[number].source {
                let first = copies.insert(source, *number);
                assert!(first.is_none(), "record {source} has two copies, {first:?} and {number}");
                assert!(numbers.contains(&source), "{number} is a copy of {source}, which is not there");
            }
        }
        let uncopied =
            numbers.iter().find(|number| self.records[number].source.is_none() && !copies.contains_key(number));
        let Some(uncopied) = uncopied else { return };
        let copies = self.records.iter().filter(|(_, written)| written.source == Some(*uncopied));
        let copies: Vec<_> = copies.map(|(number, it)| (number, it, self.transactions[it.transaction].fate)).collect();
        panic!("record {uncopied} has no copy, of {copies:?}");
    }

    /// Whether the last reader has come to every end, as that was since a moment.
    pub fn is_read(&self, since: Instant) -> bool {
        let is_read = |spot: &Spot| {
            let (at, _, end) = self.ends.get(spot)?;
            Some(*at >= since && self.last.1.get(spot)? >= end)
        };
        self.spots.iter().all(|spot| is_read(spot).unwrap_or(false))
    }

    /// How many transactions there were, and how many of them were committed.
    pub fn counts(&self) -> (usize, usize) {
        let committed = self.transactions.iter().filter(|it| it.fate == Fate::Committed).count();
        (self.transactions.len(), committed)
    }
}
