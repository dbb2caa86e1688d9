//! Reports partitions that cannot be consumed, and repeats that for as long as it lasts.

use super::{Fetcher, PartitionState, State};
use crate::consumer::{ConsumerEvent, Context, TopicPartition};
use std::collections::VecDeque;
use types::{ErrorCode, Instant, Offset};

/// Measured up to the last poll, so that errors do not pile up for an application that does not take them.
const REPORT_INTERVAL_MS: u64 = 10_000;
/// How often a poll looks for stuck partitions.
const CHECK_INTERVAL_MS: u64 = 1000;

impl PartitionState {
    /// Stops the partition until the application moves its position.
    pub(super) fn stop(&mut self, context: &mut Context, error: ConsumerEvent) {
        self.state = State::Stuck;
        self.report_at = context.now.at.plus_ms(REPORT_INTERVAL_MS);
        self.error = Some(Box::new(error.clone()));
        context.events.push_back(error);
    }

    /// Stops the partition at an unreadable batch. It is fetched again later, because the broker may repair it.
    pub(super) fn suspend(&mut self, now: Instant) {
        self.state = State::Stuck;
        self.report_at = now.plus_ms(REPORT_INTERVAL_MS);
    }
}

impl Fetcher {
    /// Repeats the errors of stuck partitions that are not paused. Returns whether there is something to fetch again.
    pub fn begin_poll(&mut self, now: Instant, events: &mut VecDeque<ConsumerEvent>) -> bool {
        if now < self.checked_at.plus_ms(CHECK_INTERVAL_MS) {
            return false;
        }
        self.checked_at = now;
        let mut fetches_again = false;
        for stuck in
            self.states.values_mut().filter(|it| it.state == State::Stuck && !it.is_paused && it.report_at <= now)
        {
            if let Some(error) = &stuck.error {
                stuck.report_at = now.plus_ms(REPORT_INTERVAL_MS);
                events.push_back(ConsumerEvent::clone(error));
            } else {
                stuck.queue.clear();
                stuck.state = State::At;
                fetches_again = true;
            }
        }
        fetches_again
    }

    /// Reports an error that someone must fix, such as a missing ACL. The request is still retried.
    pub(super) fn report(&mut self, context: &mut Context, partition: &TopicPartition, code: ErrorCode) {
        let Some(partition_state) = self.states.get_mut(partition).filter(|it| it.report_at <= self.checked_at) else {
            return;
        };
        partition_state.report_at = context.now.at.plus_ms(REPORT_INTERVAL_MS);
        let position = partition_state.next().offset;
        context.events.push_back(match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED if position < Offset::ZERO => {
                ConsumerEvent::TopicRefused { topic: partition.0.clone(), code }
            }
            _ => ConsumerEvent::Stuck { partition: partition.clone(), position, code },
        });
    }
}
