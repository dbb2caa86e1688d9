//! Sends the probes of other brokers' listeners, on shard 0.

use crate::interface::rpc::{API_VERSIONS_TAGGED, ECHO_TAG, Rpc, RpcChannel, software_request};
use crate::interface::security::PeerListener;
use crate::shard::Shard;
use bytes::Bytes;
use wire::ApiVersionsRequest;

/// More than a jumbo frame, so that a path that drops only full packets fails.
const PADDING: &[u8] = &[0; 10_000];
/// It includes connecting and authenticating.
const TIMEOUT_MS_MIN: u64 = 3_000;

impl Shard {
    pub(super) fn probe_listeners(&mut self) {
        if self.context.stopping || !self.membership.knows_image() {
            return;
        }
        for probe in self.conditions.probes.begin(&self.context) {
            let ((_, to), _) = &probe.clone();
            let timeout_ms = self.demotion_policy().timeout_ms.max(TIMEOUT_MS_MIN);
            let finish = move |shard: &mut Shard, has_responded| {
                shard.conditions.probes.finish(shard.context.now.at, &probe, has_responded);
            };
            if to.side == PeerListener::Clients {
                let then = Box::new(move |shard: &mut Shard, result: Result<_, _>| finish(shard, result.is_ok()));
                self.peers.connect(&mut self.context, to, timeout_ms, then);
            } else {
                let (channel, request) = (RpcChannel::Listeners, &padded_request());
                let rpc = Rpc { to, channel, version: API_VERSIONS_TAGGED, request, timeout_ms };
                self.send_rpc(&rpc, move |shard, result| finish(shard, result.is_ok()));
            }
        }
    }
}

fn padded_request() -> ApiVersionsRequest {
    let mut request = software_request(Default::default());
    request.unknown_tagged_fields.push(ECHO_TAG, Bytes::from_static(PADDING));
    request
}
