//! Keeps a starting node from running beside a release that is too old, on shard 0.
//!
//! Before the node publishes its first image, it sends ApiVersions to each peer whose registration does not show this
//! release, and exits if `upgrade::check_peer` refuses a response. It has not opened its partitions yet, so it can return
//! to its old release. A peer that does not respond is not refused: it stops by itself once the newer format is stored.

use crate::context::Context;
use crate::interface::Output;
use crate::interface::rpc::{Address, Rpc, RpcChannel, software_request};
use crate::membership::Membership;
use crate::probe;
use metadata::upgrade::{self, FEATURE, LATEST};
use metadata::{Image, Refused};
use types::NodeId;
use wire::ApiVersionsResponse;

const TIMEOUT_MS: u64 = 800;

#[derive(Default, PartialEq, Eq)]
pub(super) enum ReleaseCheck {
    #[default]
    Due,
    /// The number of probes without a response. The check has passed at 0.
    Awaiting(usize),
}

impl Membership {
    /// Whether this node may publish its first image. The first call begins the probes.
    pub(super) fn has_checked_releases(&mut self, context: &mut Context) -> bool {
        if self.release_check == ReleaseCheck::Due {
            let suspects = self.release_suspects(context);
            self.release_check = ReleaseCheck::Awaiting(suspects.len());
            suspects.into_iter().for_each(|(node, address)| self.probe_release(context, node, &address));
        }
        self.release_check == ReleaseCheck::Awaiting(0)
    }

    /// A registration migrates the data of an older release, which stops any of its nodes. So the active controller accepts
    /// none until it has checked that they are stopped.
    pub(super) fn must_delay_migration(&mut self, context: &mut Context) -> bool {
        let is_due = |image: &Image| image.has_run_vltava() && image.may_have_old_nodes();
        self.active_host().is_some_and(|host| is_due(host.image())) && !self.has_checked_releases(context)
    }

    /// The unfenced brokers and the voters that may run an old release.
    fn release_suspects(&mut self, context: &Context) -> Vec<(NodeId, Address)> {
        let peers = self.vltava_peers(context).into_iter();
        let image = self.controller_host.as_ref().map(|host| host.image()).filter(|image| image.may_have_old_nodes());
        let suspects = peers.filter(|(node, _)| image.is_some_and(|image| may_be_old(image, *node)));
        suspects.filter_map(|(node, address)| Some((node, address?))).collect()
    }

    fn probe_release(&mut self, context: &Context, node: NodeId, to: &Address) {
        let (name, request) = (format!("Node {node} at {to}"), &software_request(Default::default()));
        let (channel, version) = (RpcChannel::Release, probe::FEATURES_VERSION);
        let rpc = Rpc { to, channel, version, request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(context, &rpc, move |membership, context, response| {
            if let Ok(Err(refused)) = response.map(|response| check(&name, &response)) {
                return context.out.push(Output::Fatal { reason: refused.message });
            }
            if let ReleaseCheck::Awaiting(pending) = &mut membership.release_check {
                *pending -= 1;
            }
            membership.drive_quorum(context);
        });
    }
}

fn check(name: &str, response: &ApiVersionsResponse) -> Result<(), Refused> {
    let format = response.finalized_features.iter().find(|it| it.name == FEATURE).map(|it| it.max_version_level);
    upgrade::check_peer(name, |feature| probe::feature_max(response, feature), format)
}

/// A voter may have no registration.
fn may_be_old(image: &Image, node: NodeId) -> bool {
    match (image.broker(node), image.controller(node)) {
        (Some(broker), _) => broker.is_vltava() && broker.supported_format() < LATEST,
        (None, Some(controller)) => controller.feature_range(FEATURE).is_some_and(|(_, format)| format < LATEST),
        (None, None) => true,
    }
}
