//! Tracks clients whose requests are refused for their API key or version. Many of them retry silently, or report nothing
//! but a closed connection.
//!
//! A warning ends ten minutes after the client's last such request. Each shard keeps 32 warnings, at most 8 of them for
//! one address, and names one further client every 10 s. On a SASL listener, only authenticated clients are named.

use crate::interface::metrics::HealthIssue;
use crate::requests::unsupported::Unsupported;
use std::collections::BTreeMap;
use types::Instant;

/// How long a client's warning lasts after its last refused request.
const REPORT_MS: u64 = 10 * 60 * 1000;
/// The most warnings of a shard, and of one host, which must not crowd out the others.
const REPORTED_MAX: usize = 32;
const REPORTED_PER_HOST_MAX: usize = 8;
/// Beyond those limits, one more client is named this often.
const SAMPLE_MS: u64 = 10_000;
const CLIENT_ID_BYTES_MAX: usize = 100;

#[derive(Default)]
pub(crate) struct RefusedClients {
    /// The time of the last refusal, by host and warning.
    seen: BTreeMap<(String, String), Instant>,
    /// A recent warning for which there was no room.
    sample: Option<(String, Instant)>,
}

impl RefusedClients {
    /// Returns the line to log, unless it was logged recently.
    pub fn note(&mut self, now: Instant, host: &str, request: &Unsupported) -> Option<String> {
        self.seen.retain(|_, at| now.ms_since(*at) < REPORT_MS);
        let client = request.client_id.as_deref().unwrap_or_default();
        let client = &client[..client.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        let text = format!("client {client:?} at {} is refused: it sends {request}", host.trim_start_matches('/'));
        let key = (host.to_owned(), text.clone());
        let of_host = self.seen.keys().filter(|(known, _)| known == host).count();
        let has_room = self.seen.len() < REPORTED_MAX && of_host < REPORTED_PER_HOST_MAX;
        if !has_room && !self.seen.contains_key(&key) {
            if self.sample.as_ref().is_some_and(|(_, at)| now.ms_since(*at) < SAMPLE_MS) {
                return None;
            }
            let text = format!("more clients are refused than are listed; {text}");
            self.sample = Some((text.clone(), now));
            return Some(text);
        }
        self.seen.insert(key, now).is_none().then_some(text)
    }

    pub fn health_issues(&self, now: Instant) -> impl Iterator<Item = HealthIssue> {
        let all = self.seen.iter().map(|((_, text), at)| (text, at));
        let fresh = all
            .chain(self.sample.iter().map(|(text, at)| (text, at)))
            .filter(move |(_, at)| now.ms_since(**at) < REPORT_MS);
        fresh.map(|(text, _)| HealthIssue::note("refused_client", text.clone()))
    }
}
