//! Keeps this release from running beside one that is too old, on shard 0.
//!
//! While the cluster has an older format or none, a round of ApiVersions requests goes to each peer whose registration
//! does not show this release, and `upgrade::check_peer` judges the responses. A peer that does not respond passes.
//!
//! - A starting node runs a round before it publishes its first image, and exits if a peer is old. It has not opened its
//!   partitions yet, so it can return to its old release.
//! - The active controller runs one before it registers a broker of this release, and refuses that if a peer is old. The registration
//!   would migrate the cluster's data, which would stop the old nodes for good.

use crate::context::Context;
use crate::interface::operation::{ControllerOp, Outcome, ReplyTo};
use crate::interface::rpc::{Address, Rpc, RpcChannel, software_request};
use crate::interface::{Level, Output};
use crate::membership::Membership;
use crate::probe;
use metadata::controller::Reply;
use metadata::upgrade::{self, FEATURE, LATEST};
use metadata::{Image, Refused};
use std::task::Poll;
use types::{Instant, NodeId};
use wire::ApiVersionsResponse;

const TIMEOUT_MS: u64 = 800;
const LOG_INTERVAL_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct ReleaseCheck {
    /// The probes of the start that have no result yet. `None` before they are sent.
    start_probes: Option<usize>,
    /// The same for the registrations that wait.
    registration_probes: usize,
    registrations: Vec<(ControllerOp, ReplyTo)>,
    /// Names an old peer that those probes have found.
    refusal: Option<Refused>,
    logged_at: Option<Instant>,
}

impl Membership {
    /// Whether this node may publish its first image. The first call begins the probes.
    pub(super) fn has_checked_releases(&mut self, context: &mut Context) -> bool {
        if self.release_check.start_probes.is_none() {
            let count = self.probe_releases(context, |membership, context, result| {
                if let Err(refused) = result {
                    return context.out.push(Output::Fatal { reason: refused.message });
                }
                membership.release_check.start_probes.iter_mut().for_each(|count| *count -= 1);
                membership.drive_quorum(context);
            });
            self.release_check.start_probes = Some(count);
        }
        self.release_check.start_probes == Some(0)
    }

    /// Runs a registration on the active controller, once no old release is found running.
    pub(super) fn admit_broker(&mut self, context: &mut Context, register: ControllerOp, to: ReplyTo) -> Poll<Outcome> {
        let is_new =
            matches!(&register, ControllerOp::Register { broker, .. } if upgrade::migrates(broker, &context.given));
        if !is_new || !self.active_host().is_some_and(|host| host.image().has_run_vltava()) {
            return self.run_controller_op(context, register, to);
        }
        if self.release_check.registration_probes == 0 {
            self.release_check.registration_probes = self.probe_releases(context, Membership::on_registration_probe);
        }
        if self.release_check.registration_probes == 0 {
            return self.run_controller_op(context, register, to);
        }
        self.release_check.registrations.push((register, to));
        Poll::Pending
    }

    fn on_registration_probe(&mut self, context: &mut Context, result: Result<(), Refused>) {
        let check = &mut self.release_check;
        check.refusal = check.refusal.take().or(result.err());
        check.registration_probes -= 1;
        if check.registration_probes > 0 {
            return;
        }
        let refusal = check.refusal.take();
        if let Some(refused) = &refusal
            && check.logged_at.is_none_or(|at| context.now.at.ms_since(at) >= LOG_INTERVAL_MS)
        {
            check.logged_at = Some(context.now.at);
            context.log(Level::Error, format!("refusing to register an upgraded broker: {}", refused.message));
        }
        for (register, to) in std::mem::take(&mut check.registrations) {
            let outcome = match refusal.clone() {
                Some(refused) => Poll::Ready(Outcome::Controller(Reply::RegisterBroker(Err(refused)))),
                None => self.run_controller_op(context, register, to),
            };
            context.reply(to, outcome);
        }
    }

    /// Probes the unfenced brokers and the voters that may run an old release. Returns how often `then` will be called.
    fn probe_releases(
        &mut self,
        context: &Context,
        then: fn(&mut Membership, &mut Context, Result<(), Refused>),
    ) -> usize {
        if !self.controller_host.as_ref().is_some_and(|host| host.image().may_have_old_nodes()) {
            return 0;
        }
        let peers = self.vltava_peers(context).into_iter();
        let image = self.controller_host.as_ref().map(|host| host.image());
        let suspects = peers.filter(|(node, _)| image.is_some_and(|image| may_be_old(image, *node)));
        let suspects: Vec<(NodeId, Address)> = suspects.filter_map(|(node, address)| Some((node, address?))).collect();
        for (node, to) in &suspects {
            let (name, request) = (format!("Node {node} at {to}"), &software_request(Default::default()));
            let (channel, version) = (RpcChannel::Release, probe::FEATURES_VERSION);
            let rpc = Rpc { to, channel, version, request, timeout_ms: TIMEOUT_MS };
            self.send_rpc(context, &rpc, move |membership, context, response| {
                then(membership, context, response.map_or(Ok(()), |response| check(&name, &response)));
            });
        }
        suspects.len()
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
