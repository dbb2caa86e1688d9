//! Tracks records from the poll that returns them until the broker has confirmed their acknowledgements.

use super::acknowledgements::{AcknowledgeType, OffsetRange, Purpose, Submission};
use super::acquisition::Skipped;
use super::{AcknowledgeError, Acknowledged, AcknowledgementMode, ShareConsumer, ShareEvent, Source, UsageError};
use crate::consumer::{ConsumedRecord, TopicPartition};
use std::collections::BTreeMap;
use types::Offset;

/// A record that this member holds a lock on. It dereferences to its [`ConsumedRecord`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareRecord {
    /// The topic and the partition index.
    pub partition: TopicPartition,
    /// How often the group has acquired the record, starting at 1.
    pub delivery_count: u16,
    record: ConsumedRecord,
    /// Tells deliveries of the same offset apart.
    pub(super) delivery: u64,
}

impl std::ops::Deref for ShareRecord {
    type Target = ConsumedRecord;

    fn deref(&self) -> &ConsumedRecord {
        &self.record
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Unacknowledged,
    /// The next poll or commit sends this acknowledgement.
    Acknowledged(AcknowledgeType),
    Renewing,
    /// The next poll returns the record again.
    Renewed,
}

/// A record that the application holds.
#[derive(Debug)]
pub struct Delivery {
    pub source: Source,
    partition: TopicPartition,
    offset: Offset,
    pub(super) state: State,
    /// Kept only for renewal.
    record: Option<Box<ShareRecord>>,
}

impl Delivery {
    /// Whether the application has accepted, released or rejected the record.
    pub fn is_settled(&self) -> bool {
        matches!(self.state, State::Acknowledged(kind) if kind != AcknowledgeType::Renew)
    }
}

/// A commit whose acknowledgements have not all completed.
#[derive(Debug, Default)]
pub struct Commit {
    pending: usize,
    results: BTreeMap<TopicPartition, Result<(), AcknowledgeError>>,
}

impl ShareConsumer {
    /// Sets the outcome of a record. The next poll or commit sends it, and until then it can be changed.
    ///
    /// # Errors
    /// [`UsageError::ImplicitMode`] or [`UsageError::NotHeld`].
    pub fn acknowledge(&mut self, record: &ShareRecord, kind: AcknowledgeType) -> Result<(), UsageError> {
        if self.options.acknowledgement_mode == AcknowledgementMode::Implicit {
            return Err(UsageError::ImplicitMode);
        }
        let delivery = self.delivered.get_mut(&record.delivery).ok_or(UsageError::NotHeld)?;
        if (delivery.offset, &delivery.partition) != (record.offset, &record.partition) {
            return Err(UsageError::NotHeld);
        }
        delivery.record = (kind == AcknowledgeType::Renew).then(|| Box::new(record.clone()));
        delivery.state = State::Acknowledged(kind);
        Ok(())
    }

    /// In implicit mode, accepts the records of the previous poll. Returns how many remain unacknowledged.
    pub(super) fn accept_implicitly(&mut self) -> usize {
        let open = self.delivered.values_mut().filter(|delivery| delivery.state == State::Unacknowledged);
        if self.options.acknowledgement_mode == AcknowledgementMode::Explicit || self.concurrent.is_some() {
            return open.count();
        }
        open.for_each(|delivery| delivery.state = State::Acknowledged(AcknowledgeType::Accept));
        0
    }

    /// Returns renewed records, and then prefetched ones.
    pub(super) fn deliver(&mut self, records_max: usize) -> Vec<ShareRecord> {
        let mut records = Vec::new();
        let renewed = self.delivered.values_mut().filter(|delivery| delivery.state == State::Renewed);
        for delivery in renewed.take(records_max) {
            delivery.state = State::Unacknowledged;
            records.extend(delivery.record.take().map(|record| *record));
        }
        while records.len() < records_max
            && let Some(mut acquisition) = self.prefetched.pop_front()
        {
            let mut skipped = Skipped::default();
            while records.len() < records_max
                && let Some((record, delivery_count)) = acquisition.take(&mut skipped)
            {
                let (source, partition) = (acquisition.source, acquisition.partition.clone());
                let (delivery, offset, state) = (self.metrics.records, record.offset, State::Unacknowledged);
                self.metrics.records += 1;
                records.push(ShareRecord { partition: partition.clone(), delivery_count, record, delivery });
                self.delivered.insert(delivery, Delivery { source, partition, offset, state, record: None });
            }
            self.skip(&acquisition, skipped);
            if !acquisition.is_empty() {
                self.prefetched.push_front(acquisition);
            }
        }
        records
    }

    /// Starts a commit of all acknowledgements so far, and returns its number.
    pub(super) fn start_commit(&mut self) -> u64 {
        let number = self.next_commit;
        self.next_commit += 1;
        let submissions = self.collect_acknowledgements(Some(number));
        if submissions.is_empty() {
            self.events.push_back(ShareEvent::Committed { number, results: BTreeMap::new() });
        } else {
            self.commits.insert(number, Commit { pending: submissions.len(), ..Commit::default() });
        }
        submissions.into_iter().for_each(|submission| self.submit(submission));
        number
    }

    /// Groups the acknowledged records by purpose and partition. Only those being renewed stay with the application.
    pub(super) fn collect_acknowledgements(&mut self, commit: Option<u64>) -> Vec<Submission> {
        let mut submissions = BTreeMap::new();
        self.delivered.retain(|_, delivery| {
            let State::Acknowledged(kind) = delivery.state else { return true };
            let purpose = if kind == AcknowledgeType::Renew { Purpose::Renew } else { Purpose::Settle };
            let submission = submissions.entry((purpose, delivery.source)).or_insert_with(|| Submission {
                source: delivery.source,
                partition: delivery.partition.clone(),
                purpose,
                ranges: Vec::new(),
                commit,
                submitted_at: self.now,
            });
            let range = OffsetRange { first: delivery.offset, last: delivery.offset, kind: Some(kind) };
            range.append_to(&mut submission.ranges);
            delivery.state = State::Renewing;
            purpose == Purpose::Renew
        });
        submissions.into_values().collect()
    }

    /// Queues acknowledgements in the session that acquired their records.
    pub(super) fn submit(&mut self, submission: Submission) {
        let source = submission.source;
        match self.sessions.get_mut(&source.node).filter(|session| session.id == source.session) {
            Some(session) => session.queue.push_back(submission),
            None => self.complete(submission, Err(AcknowledgeError::SessionLost)),
        }
    }

    /// Reports the result of the application's acknowledgements.
    pub(super) fn complete(&mut self, submission: Submission, result: Result<(), AcknowledgeError>) {
        let Submission { source, partition, purpose, ranges, commit, .. } = submission;
        if matches!(purpose, Purpose::Skip | Purpose::RenewPrefetched) {
            return;
        }
        let offsets: Vec<Offset> = ranges.iter().flat_map(|range| range.first.0..=range.last.0).map(Offset).collect();
        if purpose == Purpose::Renew {
            self.finish_renewal(source, &offsets, result.is_ok());
        }
        match result {
            Ok(()) => self.metrics.acknowledgements += offsets.len() as u64,
            Err(_) => self.metrics.acknowledgements_failed += offsets.len() as u64,
        }
        let outcome = Acknowledged { partition: partition.clone(), offsets, result: result.clone() };
        self.events.push_back(ShareEvent::Acknowledged { outcome, commit });
        if let Some(number) = commit {
            self.advance_commit(number, partition, result);
        }
    }

    /// After a failed renewal the application no longer holds the record, and polls do not wait for it.
    fn finish_renewal(&mut self, source: Source, offsets: &[Offset], is_renewed: bool) {
        self.delivered.retain(|_, delivery| {
            let is_renewing = delivery.state == State::Renewing && delivery.source == source;
            if !is_renewing || offsets.binary_search(&delivery.offset).is_err() {
                return true;
            }
            delivery.state = State::Renewed;
            is_renewed
        });
    }

    fn advance_commit(&mut self, number: u64, partition: TopicPartition, result: Result<(), AcknowledgeError>) {
        let Some(commit) = self.commits.get_mut(&number) else { return };
        let combined = commit.results.entry(partition).or_insert(Ok(()));
        if combined.is_ok() {
            *combined = result;
        }
        commit.pending -= 1;
        if commit.pending == 0 {
            let results = std::mem::take(&mut commit.results);
            self.commits.remove(&number);
            self.events.push_back(ShareEvent::Committed { number, results });
        }
    }
}
