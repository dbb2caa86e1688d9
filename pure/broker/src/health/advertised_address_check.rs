//! Detects remote clients that are given a loopback address from `advertised.listeners`.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use crate::requests::connections::Peer;
use std::net::IpAddr;
use types::{Instant, is_loopback};

/// How long the warning lasts after the last such client.
const REPORT_MS: u64 = 10 * 60 * 1000;

#[derive(Default)]
pub(crate) struct AdvertisedAddressCheck {
    last: Option<(Instant, String)>,
}

impl AdvertisedAddressCheck {
    /// Called for each Metadata request.
    pub fn check(&mut self, context: &mut Context, peer: &Peer) {
        let (from, to) = (peer.address.ip().to_canonical(), peer.local.ip().to_canonical());
        let Some(listener) = context.node.listener_at(peer.local).filter(|_| !from.is_loopback() && from != to) else {
            return;
        };
        let Some((host, port)) = context.node.advertised.get(&listener.name) else { return };
        if is_loopback(host)
            && let Some(text) = self.note(context.now.at, from, &format!("{host}:{port}"))
        {
            context.log(Level::Warn, text);
        }
    }

    /// Records a client. Returns the line to log if no warning was active.
    fn note(&mut self, now: Instant, client: IpAddr, advertised: &str) -> Option<String> {
        let is_first = self.health_issue(now).is_none();
        let text = format!(
            "remote clients are told to connect to the loopback address {advertised} (most recently \
             {client}). Set advertised.listeners to an address that they can reach. Ignore this if they \
             run on this host and connect through a forwarded port, such as a container's"
        );
        self.last = Some((now, text.clone()));
        is_first.then_some(text)
    }

    pub fn health_issue(&self, now: Instant) -> Option<HealthIssue> {
        let (_, text) = self.last.as_ref().filter(|(at, _)| now.ms_since(*at) < REPORT_MS)?;
        Some(HealthIssue::note("advertised_address", text.clone()))
    }
}
