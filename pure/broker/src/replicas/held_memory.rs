//! The request memory of the produce operations that wait on this shard, for a disk or for the schema registry.

use crate::context::Context;
use crate::interface::operation::{Acknowledge, CallId, ReplyTo};
use std::collections::BTreeMap;
use types::ShardId;

/// The memory of a queue entry.
const OVERHEAD_BYTES: u64 = 256;

#[derive(Default)]
pub(super) struct HeldMemory {
    /// The number of each request's entries, and the memory that it holds until the last is released.
    requests: BTreeMap<(ShardId, CallId), (usize, u64)>,
    /// The total of `requests`.
    bytes: u64,
}

/// The bytes that a queued produce operation keeps in memory.
#[derive(Clone, Copy)]
pub(super) enum Held {
    /// A whole request, which its operations share.
    Request(usize),
    /// Without a client that waits for a response, only the operation's own records are known.
    Records(usize),
}

impl Held {
    pub fn of(records: &[u8], acknowledge: Option<Acknowledge>) -> Held {
        acknowledge.and_then(|it| it.request_bytes).map_or(Held::Records(records.len()), Held::Request)
    }
}

impl HeldMemory {
    /// The other half of the request memory stays available for other requests.
    pub fn bytes_max(context: &Context) -> u64 {
        let memory =
            u64::try_from(context.settings.get(setting!("queued.max.request.bytes"))).ok().filter(|all| *all > 0);
        let pool = context.node.memory.max(types::memory::Pool::Requests) as u64;
        memory.unwrap_or(pool).min(pool) / 2 / u64::from(context.node.data_shard_count())
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn add(&mut self, to: ReplyTo, held: Held) {
        let (entries, bytes) = self.requests.entry((to.shard, to.call)).or_default();
        let more = OVERHEAD_BYTES
            + match held {
                Held::Records(bytes) => bytes as u64,
                Held::Request(bytes) if *entries == 0 => bytes as u64,
                Held::Request(_) => 0,
            };
        (*entries, *bytes) = (*entries + 1, *bytes + more);
        self.bytes += more;
    }

    pub fn remove(&mut self, to: ReplyTo) {
        let (entries, bytes) = self.requests.get_mut(&(to.shard, to.call)).expect("every queued request is counted");
        *entries -= 1;
        if *entries == 0 {
            self.bytes -= *bytes;
            self.requests.remove(&(to.shard, to.call));
        }
    }
}
