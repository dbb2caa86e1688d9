//! Relays queries from shard 0 to the mirror worker in the shell.

use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::{Output, Ticket};
use crate::shard::Shard;
use bytes::Bytes;
use std::task::Poll::{self, Pending, Ready};
use types::ErrorCode;

const PENDING_MAX: usize = 64;

impl Shard {
    pub(super) fn query_mirror(&mut self, query: Bytes, may_alter: bool, to: ReplyTo) -> Poll<Outcome> {
        if self.mirror_queries.len() >= PENDING_MAX {
            return Ready(Outcome::refused(
                ErrorCode::THROTTLING_QUOTA_EXCEEDED,
                "too many mirror queries are running",
            ));
        }
        let ticket = Ticket(self.context.next_id());
        self.mirror_queries.insert(ticket, to);
        self.context.out.push(Output::QueryMirror { ticket, query, may_alter });
        Pending
    }

    pub(super) fn mirror_reported(&mut self, ticket: Ticket, report: Result<Bytes, String>) {
        let outcome =
            report.map_or_else(|why| Outcome::refused(ErrorCode::INVALID_REQUEST, why), Outcome::MirrorReport);
        self.context.done.extend(self.mirror_queries.remove(&ticket).map(|to| (to, outcome)));
    }
}
