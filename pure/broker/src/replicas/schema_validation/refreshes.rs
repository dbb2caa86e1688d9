//! Decides when a shard refreshes its snapshot of the registry. One refresh runs at a time, and only appends start one.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::interface::schemas::Validator;
use types::Instant;

/// An older snapshot is refreshed in the background, so that a deleted version stops passing.
const BACKGROUND_MS: u64 = 5_000;
/// After a pause this long, appends wait for the refresh.
const OUTDATED_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Refreshes {
    /// Refreshes are numbered from 1.
    started: u64,
    ended: u64,
    succeeded: u64,
    /// When the last one ended. A failure counts too, so that known schemas pass without delay during an outage.
    ended_at: Option<Instant>,
    failure: Option<String>,
}

/// What the snapshot proves about an append.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// It has everything that was registered before the append arrived.
    Current,
    /// It may lack a schema.
    Recent,
    /// It may also have versions that were deleted long ago.
    Outdated,
    /// No better one will come in time.
    Unavailable,
}

impl Refreshes {
    pub fn next(&self) -> u64 {
        self.started + 1
    }

    /// For an append that needs this refresh, and can wait `until` then.
    pub fn evidence(&self, context: &Context, refresh: u64, until: Instant) -> Evidence {
        if self.succeeded >= refresh {
            Evidence::Current
        } else if self.ended >= refresh || context.stopping || until <= context.now.at {
            Evidence::Unavailable
        } else if self.is_older_than(context, OUTDATED_MS) {
            Evidence::Outdated
        } else {
            Evidence::Recent
        }
    }

    /// Why the evidence is `Unavailable`.
    pub fn problem(&self) -> String {
        match &self.failure {
            Some(failure) => format!("failed to read the schema registry: {failure}"),
            None => "the schema registry did not respond in time".to_owned(),
        }
    }

    /// Starts a refresh if one is awaited or due.
    pub fn note_use(&mut self, context: &mut Context, validator: &dyn Validator, is_awaited: bool) {
        let is_wanted = is_awaited || self.is_older_than(context, BACKGROUND_MS);
        if is_wanted && self.started == self.ended && !context.stopping {
            self.started += 1;
            context.start_job(JobFor::Schemas, Job::RefreshSchemas(validator.refresh()));
        }
    }

    pub fn end(&mut self, context: &mut Context, result: Result<(), String>) {
        (self.ended, self.ended_at) = (self.started, Some(context.now.at));
        match &result {
            Ok(()) => self.succeeded = self.ended,
            Err(failure) if self.failure.is_none() => context.log(
                Level::Warn,
                format!("failed to read the schema registry, so validated topics accept only known schemas: {failure}"),
            ),
            Err(_) => {}
        }
        self.failure = result.err();
    }

    fn is_older_than(&self, context: &Context, ms: u64) -> bool {
        self.ended_at.is_none_or(|at| context.now.at.ms_since(at) >= ms)
    }
}
