//! Compares transaction outcomes with what consumers read: each is visible entirely or not at all, and never before its
//! commit.

use client::TopicPartition;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{Instant, Offset, Text};

/// Shared by all actors of a single-threaded world.
pub type SharedLedger = Rc<RefCell<Ledger>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// No commit was requested.
    Open,
    /// A commit was requested, and its response is pending or lost.
    CommitRequested,
    Committed,
    Aborted,
}

#[derive(Debug)]
struct Transaction {
    fate: Fate,
    records: Vec<u64>,
    producer: Text,
    /// The start time.
    at: Instant,
}

#[derive(Debug)]
struct Written {
    transaction: usize,
    /// The record that this one copies.
    source: Option<u64>,
    /// Where it was read, which must be a single offset.
    place: Option<(TopicPartition, Offset)>,
}

#[derive(Debug, Default)]
pub struct Ledger {
    transactions: Vec<Transaction>,
    records: BTreeMap<u64, Written>,
    /// By transactional id and actor: when its successful InitProducerId began and completed.
    owners: BTreeMap<Text, BTreeMap<usize, (Instant, Instant)>>,
    /// The workload has ended; only the copiers begin transactions.
    pub is_over: bool,
    /// As in the oracle.
    pub has_damage: bool,
    /// By partition: the request time, the last stable offset and the high watermark.
    pub ends: BTreeMap<TopicPartition, (Instant, Offset, Offset)>,
    /// The partitions of both topics.
    pub topic_partitions: Vec<TopicPartition>,
    /// The number of final reads that were checked. Each ends the readers that exist.
    pub checks: usize,
    /// The records that the final reader has seen, and its positions.
    pub last: (BTreeSet<u64>, BTreeMap<TopicPartition, Offset>),
}

impl Ledger {
    /// Records that a producer has initialized a transactional id, which fences earlier ones.
    pub fn owns(&mut self, id: &Text, actor: usize, requested_at: Instant, now: Instant) {
        self.owners.entry(id.clone()).or_default().insert(actor, (requested_at, now));
    }

    /// Whether another producer initialized the id after this one.
    fn is_fenced(&self, id: &Text, actor: usize) -> bool {
        let Some(owners) = self.owners.get(id) else { return false };
        let since = owners.get(&actor).map(|(_, since)| *since);
        owners
            .iter()
            .any(|(other, (requested_at, _))| *other != actor && since.is_some_and(|since| *requested_at > since))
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

    /// Assigns a number to a record that is about to be sent.
    pub fn write(&mut self, transaction: usize, source: Option<u64>) -> u64 {
        let number = self.records.len() as u64 + 1;
        self.records.insert(number, Written { transaction, source, place: None });
        self.transactions[transaction].records.push(number);
        number
    }

    /// Records a commit request. A fenced producer's commit must not succeed.
    pub fn request_commit(&mut self, transaction: usize, actor: usize) {
        let is_fenced = self.is_fenced(&self.transactions[transaction].producer, actor);
        let it = &mut self.transactions[transaction];
        if it.fate == Fate::Open && !is_fenced {
            it.fate = Fate::CommitRequested;
        }
    }

    /// Records the outcome that the producer received.
    pub fn end(&mut self, transaction: usize, is_committed: bool) {
        let it = &mut self.transactions[transaction];
        // An empty transaction never reaches a broker.
        assert!(
            !is_committed || it.fate == Fate::CommitRequested || it.records.is_empty(),
            "{} has committed transaction {transaction} of {}, though another has taken over",
            it.producer,
            it.at.0
        );
        it.fate = if is_committed { Fate::Committed } else { Fate::Aborted };
        let seen = it.records.iter().find(|number| self.records[number].place.is_some());
        assert!(is_committed || seen.is_none(), "transaction {transaction} is aborted, and record {seen:?} was read");
    }

    /// Checks a record that a `read_committed` consumer received.
    pub fn read(&mut self, topic_partition: &TopicPartition, offset: Offset, number: u64) {
        let written = self.records.get_mut(&number).unwrap_or_else(|| panic!("record {number} was never sent"));
        let it = &self.transactions[written.transaction];
        let (transaction, fate) = (written.transaction, it.fate);
        assert!(
            matches!(fate, Fate::CommitRequested | Fate::Committed),
            "record {number} at {offset} of {}-{} was read, and its transaction {transaction} of {} is {fate:?}",
            topic_partition.0,
            topic_partition.1,
            it.producer
        );
        let place = (topic_partition.clone(), offset);
        let known = written.place.get_or_insert_with(|| place.clone());
        assert_eq!(*known, place, "record {number} is duplicated");
    }

    /// Whether the commit of a record's transaction was acknowledged.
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

    /// Partitions that no response requested after `since` shows to be without open transactions.
    pub fn unstable(&self, since: Instant) -> Vec<TopicPartition> {
        let is_stable = |topic_partition: &&TopicPartition| {
            self.ends.get(*topic_partition).is_some_and(|(at, stable, end)| *at >= since && stable == end)
        };
        self.topic_partitions.iter().filter(|topic_partition| !is_stable(topic_partition)).cloned().collect()
    }

    /// Checks the final read: transactions are atomic, and each record has exactly one copy.
    pub fn check_end(&self) {
        let numbers = &self.last.0;
        for (at, it) in self.transactions.iter().enumerate() {
            let seen = it.records.iter().filter(|number| numbers.contains(number)).count();
            let (all, id) = (it.records.len(), &it.producer);
            match it.fate {
                Fate::Committed => {
                    assert!(seen == all, "found {seen} of {all} records of {id}'s committed transaction {at}")
                }
                Fate::Open | Fate::Aborted => {
                    assert!(seen == 0, "found {seen} of {all} records of {id}'s transaction {at}")
                }
                Fate::CommitRequested => {
                    assert!(seen == 0 || seen == all, "transaction {at} of {id} is partly visible: {seen} of {all}")
                }
            }
        }
        let mut copies: BTreeMap<u64, u64> = BTreeMap::new();
        for number in numbers {
            if let Some(source) = self.records[number].source {
                let first = copies.insert(source, *number);
                assert!(first.is_none(), "record {source} has two copies, {first:?} and {number}");
                assert!(numbers.contains(&source), "{number} is a copy of {source}, which is missing");
            }
        }
        let uncopied =
            numbers.iter().find(|number| self.records[number].source.is_none() && !copies.contains_key(number));
        let Some(uncopied) = uncopied else { return };
        let copies = self.records.iter().filter(|(_, written)| written.source == Some(*uncopied));
        let copies: Vec<_> = copies.map(|(number, it)| (number, it, self.transactions[it.transaction].fate)).collect();
        panic!("record {uncopied} has no copy, of {copies:?}");
    }

    /// Checks the records of a consistent restore. The order between transactions rests on the brokers' clocks. A restore
    /// that has found a backdated commit must be forced, and may then split a transaction.
    pub fn check_restored(&self, numbers: &BTreeSet<u64>, clocks_agree: bool, is_backdated: bool) {
        for number in numbers {
            let Written { transaction, source, .. } = self.records[number];
            let it = &self.transactions[transaction];
            assert!(matches!(it.fate, Fate::CommitRequested | Fate::Committed), "a restore shows {it:?}");
            let is_whole = it.records.iter().all(|other| numbers.contains(other));
            assert!(is_whole || is_backdated, "a restore has a part of {it:?}");
            let has_source = source.is_none_or(|source| numbers.contains(&source));
            assert!(has_source || !clocks_agree, "a restore has record {number} without its source {source:?}");
        }
    }

    /// Whether the final reader has reached all end offsets, as requested after `since`.
    pub fn is_read(&self, since: Instant) -> bool {
        let is_read = |topic_partition: &TopicPartition| {
            let (at, _, end) = self.ends.get(topic_partition)?;
            Some(*at >= since && self.last.1.get(topic_partition)? >= end)
        };
        self.topic_partitions.iter().all(|topic_partition| is_read(topic_partition).unwrap_or(false))
    }

    /// How many transactions there were, and how many of them were committed.
    pub fn counts(&self) -> (usize, usize) {
        let committed = self.transactions.iter().filter(|it| it.fate == Fate::Committed).count();
        (self.transactions.len(), committed)
    }
}
