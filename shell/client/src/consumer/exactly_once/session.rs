//! The loop of exactly-once processing: polls, calls the handler, commits, and recovers from a failed transaction.
//!
//! The group's coordinator is what fences a former owner: it refuses offsets with the member id and generation of an
//! earlier assignment. The checks of ownership here only end such a transaction sooner.

use super::progress::Progress;
use super::transactions::{Outcome, Transactions, is_recoverable};
use crate::admin::RETRY_WAIT;
use crate::consumer::state::{ConsumerState, PollStep};
use crate::consumer::{Consumer, FailedRecord, ProcessError};
use crate::error::Error;
use crate::telemetry::ProcessSpan;
use client::{ConsumedRecord, GroupMetadata, Now, Offset, PartitionRecords, ProducerRecord, TopicPartition};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

pub(super) struct Session<'a> {
    consumer: &'a Consumer,
    is_stopping: &'a AtomicBool,
    transactions: Transactions,
    progress: Progress,
    /// The membership as of the last poll, under which all uncommitted records were owned.
    member: Option<GroupMetadata>,
    polled: VecDeque<Run>,
    /// Set while there is progress to commit.
    commit_at: Option<Instant>,
    /// The records in the open transaction.
    handled: usize,
    handled_max: usize,
}

/// The unhandled records of one partition.
struct Run {
    partition: TopicPartition,
    records: std::vec::IntoIter<ConsumedRecord>,
    end: Offset,
}

enum Step {
    Handle,
    Commit,
    Interrupt(Interruption),
}

enum Interruption {
    Revoked,
    TransactionFailed(Error),
    /// Commit, and return this.
    Stop(Result<(), ProcessError>),
}

impl<'a> Session<'a> {
    pub(super) fn new(consumer: &'a Consumer, transactions: Transactions, is_stopping: &'a AtomicBool) -> Self {
        Session {
            consumer,
            is_stopping,
            transactions,
            progress: Progress::default(),
            member: None,
            polled: VecDeque::new(),
            commit_at: None,
            handled: 0,
            handled_max: usize::MAX,
        }
    }

    pub(super) async fn run<F, O, E>(
        &mut self,
        mut handler: impl FnMut(TopicPartition, ConsumedRecord) -> F,
    ) -> Result<(), ProcessError>
    where
        F: Future<Output = Result<O, E>>,
        O: IntoIterator<Item = ProducerRecord>,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.transactions.init().await?;
        loop {
            let result = match self.next_step().await {
                Step::Handle => self.handle_polled(&mut handler).await,
                Step::Commit => self.commit().await,
                Step::Interrupt(interruption) => Err(interruption),
            };
            match result {
                Ok(()) => {}
                Err(Interruption::Revoked) => self.rewind().await?,
                Err(Interruption::TransactionFailed(error)) => self.recover(error).await?,
                Err(Interruption::Stop(result)) => return result.and(self.commit_last().await.map_err(Into::into)),
            }
        }
    }

    async fn next_step(&mut self) -> Step {
        let consumer = self.consumer;
        // Records without output must not keep the thread from its other tasks.
        tokio::task::consume_budget().await;
        let step = consumer.run_steps(|state, now| self.poll(state, now)).await;
        step.unwrap_or_else(|error| Step::Interrupt(Interruption::Stop(Err(error.into()))))
    }

    fn poll(&mut self, state: &mut ConsumerState, now: Now) -> PollStep<Step> {
        if let Some(step) = state.listener_step() {
            return step;
        }
        let has_new_partitions = self.progress.adopt(&state.engine);
        // A poll for no records only keeps the membership alive.
        let records_max = if self.polled.is_empty() && !has_new_partitions { usize::MAX } else { 0 };
        self.polled.extend(state.poll_engine(now, records_max).into_iter().map(Run::from));
        if let Some(interruption) = self.interruption(state) {
            return PollStep::Ready(Step::Interrupt(interruption));
        }
        self.member = state.engine.group_metadata();
        if self.polled.is_empty() && !state.events.is_empty() {
            return state.next_event();
        }
        if has_new_partitions || self.is_due() {
            return PollStep::Ready(Step::Commit);
        }
        if !self.polled.is_empty() {
            return PollStep::Ready(Step::Handle);
        }
        self.wake_for_commit(state, now);
        PollStep::Idle
    }

    fn interruption(&self, state: &ConsumerState) -> Option<Interruption> {
        match self.progress.is_owned(&state.engine) {
            true => self.is_stopping.load(Ordering::Relaxed).then_some(Interruption::Stop(Ok(()))),
            false => Some(Interruption::Revoked),
        }
    }

    fn is_due(&self) -> bool {
        self.handled >= self.handled_max || self.commit_at.is_some_and(|at| at <= Instant::now())
    }

    fn wake_for_commit(&self, state: &mut ConsumerState, now: Now) {
        let left_ms = |at: Instant| at.saturating_duration_since(Instant::now()).as_millis();
        let left_ms = self.commit_at.and_then(|at| u64::try_from(left_ms(at) + 1).ok());
        state.keep_waiting(now, left_ms.map(|ms| now.at.plus_ms(ms)));
    }

    /// Handles the records of one partition, until they end or a poll is due.
    async fn handle_polled<F, O, E>(
        &mut self,
        handler: &mut impl FnMut(TopicPartition, ConsumedRecord) -> F,
    ) -> Result<(), Interruption>
    where
        F: Future<Output = Result<O, E>>,
        O: IntoIterator<Item = ProducerRecord>,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let Some(mut run) = self.polled.pop_front() else { return Ok(()) };
        self.progress.advance(&run.partition, run.next_offset());
        while let Some(record) = run.records.next() {
            let span = ProcessSpan::start(self.consumer.group.as_deref(), &run.partition, &record);
            let mut call = pin!(span.in_scope(|| handler(run.partition.clone(), record.clone())));
            let mut call = poll_fn(|context| span.in_scope(|| call.as_mut().poll(context).map_err(Into::into)));
            let mut has_waited = false;
            let outputs = match poll_fn(|context| Poll::Ready(Pin::new(&mut call).poll(context))).await {
                Poll::Ready(result) => result,
                Poll::Pending => {
                    has_waited = true;
                    self.progress.advance(&run.partition, record.offset);
                    self.wait_for(call).await?
                }
            };
            let outputs = match outputs {
                Ok(outputs) => outputs,
                Err(error) => return Err(self.fail(run.partition, record, error, span)),
            };
            for output in outputs {
                let mut send = pin!(self.transactions.send(output));
                let send = poll_fn(|context| span.in_scope(|| send.as_mut().poll(context)));
                send.await.map_err(Interruption::TransactionFailed)?;
            }
            span.end(None);
            self.handled += 1;
            self.schedule_commit();
            if has_waited || self.is_due() {
                break;
            }
        }
        self.progress.advance(&run.partition, run.next_offset());
        self.schedule_commit();
        if run.records.len() > 0 {
            self.polled.push_front(run);
        }
        Ok(())
    }

    fn schedule_commit(&mut self) {
        self.commit_at.get_or_insert_with(|| Instant::now() + self.transactions.commit_interval);
    }

    fn fail(
        &mut self,
        partition: TopicPartition,
        record: ConsumedRecord,
        error: Box<dyn std::error::Error + Send + Sync>,
        span: ProcessSpan,
    ) -> Interruption {
        span.end(Some(&error));
        self.progress.advance(&partition, record.offset);
        let failed = FailedRecord { partition, record, error: error.into(), attempts: 1 };
        Interruption::Stop(Err(ProcessError::Handler(Box::new(failed))))
    }

    /// Waits for a handler, and meanwhile commits the records before its own.
    async fn wait_for<T>(&mut self, mut call: impl Future<Output = T> + Unpin) -> Result<T, Interruption> {
        let consumer = self.consumer;
        loop {
            let check = |state: &mut ConsumerState, now| match self.interruption(state) {
                Some(interruption) => PollStep::Ready(Err(interruption)),
                None if self.is_due() => PollStep::Ready(Ok(())),
                None => {
                    self.wake_for_commit(state, now);
                    PollStep::Wait
                }
            };
            tokio::select! {
                biased;
                checked = consumer.run_steps(check) => checked.map_err(|error| Interruption::Stop(Err(error.into())))??,
                output = &mut call => return Ok(output),
            }
            self.commit().await?;
        }
    }

    async fn commit(&mut self) -> Result<(), Interruption> {
        let Some(member) = self.member.clone() else { return Ok(()) };
        let offsets = self.progress.uncommitted();
        // `progress` has checked each assignment, and can also vouch for a new one that has returned no records yet.
        let member = GroupMetadata { partitions: Some(offsets.keys().cloned().collect()), ..member };
        let result = self.transactions.commit(offsets, member).await;
        result.map_err(Interruption::TransactionFailed)?;
        self.progress.on_commit();
        (self.commit_at, self.handled, self.handled_max) = (None, 0, usize::MAX);
        Ok(())
    }

    /// If a rebalance or a timeout fails it, the next owner handles the same records.
    async fn commit_last(&mut self) -> Result<(), Error> {
        match self.commit().await {
            Err(Interruption::TransactionFailed(error)) => self.recover(error).await,
            Ok(()) | Err(Interruption::Revoked | Interruption::Stop(_)) => Ok(()),
        }
    }

    async fn recover(&mut self, error: Error) -> Result<(), Error> {
        if !is_recoverable(&error) {
            return Err(error);
        }
        tracing::warn!(%error, "the transaction failed, so its records will be handled again");
        // A handler that blocks for the transaction's timeout was the last in it. Next time, it runs between two.
        self.handled_max = self.handled.saturating_sub(1).max(1);
        self.rewind().await?;
        self.consumer.shared.sleep(RETRY_WAIT).await;
        Ok(())
    }

    /// Aborts the transaction, and returns to the last commit.
    async fn rewind(&mut self) -> Result<(), Error> {
        if self.transactions.abort().await? == Outcome::Unknown && self.was_committed().await? {
            self.progress.on_commit();
        }
        self.polled.clear();
        (self.commit_at, self.handled) = (None, 0);
        self.consumer.act(|state, now| self.progress.rewind(state, now))
    }

    /// Whether the group has the offsets of the transaction that has just ended.
    async fn was_committed(&self) -> Result<bool, Error> {
        let sent = self.progress.uncommitted();
        loop {
            match self.consumer.committed(Vec::from_iter(sent.keys().cloned())).await {
                Err(error) if is_recoverable(&error) => self.consumer.shared.sleep(RETRY_WAIT).await,
                result => return result.map(|committed| committed == sent),
            }
        }
    }

    pub(super) async fn close_within(self, timeout: Duration) {
        self.transactions.close_within(timeout).await;
    }
}

impl Run {
    /// It passes the transaction markers and aborted records in between.
    fn next_offset(&self) -> Offset {
        self.records.as_slice().first().map_or(self.end, |record| record.offset)
    }
}

impl From<PartitionRecords> for Run {
    fn from(polled: PartitionRecords) -> Run {
        Run { partition: polled.spot, records: polled.records.into_iter(), end: polled.position }
    }
}
