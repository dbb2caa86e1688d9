//! Replication between brokers: replica fetchers, ISR changes and suspected brokers.
//!
//! The shard polls it for requests to other nodes and the controller.

mod fetchers;
mod isr_changes;
mod suspected_brokers;

pub(crate) use fetchers::Range;

use crate::context::Context;
use crate::interface::Message;
use crate::interface::fetchers::FetcherMessage;
use crate::interface::repair::PeerRequest;
use fetchers::{Fetcher, Session};
use isr_changes::Proposals;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::{Instant, NodeId, ShardId};

#[derive(Default)]
pub(crate) struct Replication {
    /// By leader.
    fetchers: BTreeMap<NodeId, Fetcher>,
    wake_fetchers: BTreeSet<NodeId>,
    /// Those that this shard hosts, by leader.
    sessions: BTreeMap<NodeId, Session>,
    wake_sessions: BTreeSet<NodeId>,
    post: Post,
    /// Until these times, the sessions shorten their long polls.
    overdue_until: Instant,
    metadata_changes_until: Instant,
    /// See `is_active`.
    active_until: Instant,
    /// When a copier may have a request to send. `None` if only a response can change that.
    copy_at: Option<Instant>,
    ranges: Vec<Range>,
    /// For leaders whose records were rejected.
    scrubs: Vec<PeerRequest>,
    proposals: Proposals,
    /// Brokers that may be down, and until when they are not reported as leaders.
    suspected: BTreeMap<NodeId, Instant>,
    /// Brokers that were just fenced or began to shut down, and until when Metadata responses still list them.
    left: BTreeMap<NodeId, Instant>,
}

/// Carries messages between fetchers and sessions. Those within this shard are handled during the same input.
#[derive(Default)]
struct Post {
    local: VecDeque<FetcherMessage>,
}

impl Post {
    fn send(&mut self, context: &mut Context, to: ShardId, message: FetcherMessage) {
        match to == context.me {
            true => self.local.push_back(message),
            false => context.send_to_shard(to, Message::Fetcher(message)),
        }
    }
}
