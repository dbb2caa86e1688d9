//! Counts what one connection uses, until the ledger collects it.

use crate::interface::usage::{Counter, Counts, Origin};
use crate::requests::authorizer::Requester;
use types::{Instant, Text};

/// A longer name is cut, and ends with `ELLIPSIS`.
pub(super) const NAME_BYTES_MAX: usize = 200;
const ELLIPSIS: char = '…';
/// The time in which a connection usually authenticates and sends its client id.
const HANDSHAKE_MS: u64 = 1_000;

pub(crate) struct Meter {
    pub counts: Counts,
    /// The start of the client id in the latest request.
    client_id: Option<Text>,
    is_cut: bool,
    /// The bytes of incomplete requests that are in `counts` already.
    counted_early: u64,
    pub is_node: bool,
    opened_at: Instant,
}

impl Meter {
    pub fn new(now: Instant) -> Meter {
        let mut counts = Counts::default();
        counts[Counter::NewConnections] = 1;
        Meter { counts, client_id: None, is_cut: false, counted_early: 0, is_node: false, opened_at: now }
    }

    pub fn count_part(&mut self, bytes: u64) {
        self.counts[Counter::BytesIn] += bytes;
        self.counted_early += bytes;
    }

    #[inline]
    pub fn count_request(&mut self, bytes: u64) {
        self.counts[Counter::Requests] += 1;
        self.counts[Counter::BytesIn] += bytes.saturating_sub(self.counted_early);
        self.counted_early = self.counted_early.saturating_sub(bytes);
    }

    pub fn client_id(&self) -> Option<&str> {
        self.client_id.as_deref()
    }

    /// Has the next request identify the client again, because whether it is a node depends on its principal.
    pub fn forget_client_id(&mut self) {
        self.client_id = None;
    }

    #[inline]
    pub fn is_of(&self, client_id: &str) -> bool {
        self.client_id.as_deref() == Some(start_of(client_id))
    }

    pub fn set_client_id(&mut self, client_id: &str) {
        self.client_id = Some(Text::from(start_of(client_id)));
        self.is_cut = client_id.len() > NAME_BYTES_MAX;
    }

    /// Whether its counts might still be charged to the wrong user or client id.
    pub fn is_new(&self, now: Instant) -> bool {
        now.ms_since(self.opened_at) < HANDSHAKE_MS
    }

    pub(super) fn origin(&self, requester: &Requester) -> Origin {
        let cut = |name: &str| Text::from(format!("{}{ELLIPSIS}", start_of(name)));
        // As in quotas, the principal's type is not a part of the name.
        let user = requester.principal.split_once(':').map_or("", |(_, name)| name);
        let user = if user.len() > NAME_BYTES_MAX { cut(user) } else { Text::from(user) };
        let client_id = self.client_id.clone().unwrap_or_default();
        let client_id = if self.is_cut { cut(&client_id) } else { client_id };
        Origin([user, client_id, requester.host.clone()].map(Some))
    }
}

#[inline]
fn start_of(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}
