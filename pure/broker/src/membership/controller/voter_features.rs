//! Checks controller-only voters before feature levels change.
//!
//! Kafka checks their controller registrations. At a low `metadata.version`, a registration may be missing,
//! or stale after a rollback. The active controller therefore sends each an ApiVersions request.

use crate::context::Context;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::rpc::{Rpc, software_request};
use crate::membership::Membership;
use crate::membership::controller::ControllerHost;
use crate::probe;
use metadata::controller::{Command, FeatureUpdate};
use metadata::upgrade;
use std::collections::BTreeSet;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, NodeId};
use wire::ApiVersionsResponse;

const TIMEOUT_MS: u64 = 3_000;

/// An UpdateFeatures request that waits for the voters.
pub(super) struct PendingUpdate {
    pub updates: Vec<FeatureUpdate>,
    pub validate_only: bool,
    pub checked: BTreeSet<NodeId>,
    pub to: ReplyTo,
}

impl Membership {
    /// Checks the next voter, or decides once none is left. The voter set is read each time, since it may change meanwhile.
    pub(super) fn update_features(&mut self, context: &mut Context, mut pending: PendingUpdate) -> Poll<Outcome> {
        let Some(controller_host) = self.active_host() else {
            return Ready(Outcome::refused(ErrorCode::NOT_CONTROLLER, ""));
        };
        if let Err(reason) = controller_host.check_kraft_version(&pending.updates) {
            return Ready(Outcome::refused(ErrorCode::INVALID_UPDATE_VERSION, reason));
        }
        let image = controller_host.image();
        let is_raise = |update: &&FeatureUpdate| match update.name.as_str() {
            upgrade::FEATURE => update.level > image.format() || !image.is_native(),
            name => update.level > image.feature(name).unwrap_or(0),
        };
        let raised: Vec<FeatureUpdate> = pending.updates.iter().filter(is_raise).cloned().collect();
        // With ZooKeeper there are no voters, and every node is a broker.
        let voters =
            controller_host.store.describe(context.now).ok().flatten().map(|quorum| quorum.nodes).unwrap_or_default();
        let is_unchecked =
            |id: NodeId| id != context.node.id && image.broker(id).is_none() && !pending.checked.contains(&id);
        let Some((voter, endpoint)) = voters.into_iter().find(|(id, _)| !raised.is_empty() && is_unchecked(*id)) else {
            let PendingUpdate { updates, validate_only, to, .. } = pending;
            let outcome = self.decide_for(context, &Command::UpdateFeatures { updates, validate_only }, Some(to));
            self.drive_quorum(context);
            return outcome;
        };
        let request = software_request(Default::default());
        let address = context.node.voter_address(endpoint);
        let rpc = Rpc::to_controller(&address, probe::FEATURES_VERSION, &request, TIMEOUT_MS);
        pending.checked.insert(voter);
        self.send_rpc(context, &rpc, move |membership, context, response| {
            let (to, response) = (pending.to, response.map_err(|error| format!("is not reachable ({error})")));
            let outcome = match response.and_then(|response| check(&response, &raised)) {
                Ok(()) => membership.update_features(context, pending),
                Err(reason) => Ready(Outcome::refused(
                    ErrorCode::INVALID_UPDATE_VERSION,
                    format!(
                        "Cannot raise feature levels: controller {voter} {reason}. Upgrade and start every node; remove a \
                         controller that was decommissioned with `vltava cluster remove-voter`."
                    ),
                )),
            };
            context.reply(to, outcome);
        });
        Pending
    }
}

impl ControllerHost {
    /// The upgrade of a static quorum lists voters without their directory ids, which Kafka's voters do not expect.
    fn check_kraft_version(&mut self, updates: &[FeatureUpdate]) -> Result<(), String> {
        let is_raised = updates.iter().any(|update| update.name == "kraft.version" && update.level > 0);
        let Some(quorum) = self.store.quorum().filter(|quorum| is_raised && quorum.is_static()) else { return Ok(()) };
        match quorum.voters().iter().find(|voter| self.image.is_kafka_controller(voter.id)) {
            Some(voter) => Err(format!(
                "Cannot raise kraft.version: controller {} runs Apache Kafka. Finish the migration first.",
                voter.id
            )),
            None => Ok(()),
        }
    }
}

fn check(response: &ApiVersionsResponse, updates: &[FeatureUpdate]) -> Result<(), String> {
    if !response.error_code.is_ok() {
        return Err(format!("did not list its features ({})", response.error_code));
    }
    let max = |name: &str| probe::feature_max(response, name);
    for FeatureUpdate { name, level, .. } in updates {
        if name == upgrade::FEATURE && !upgrade::is_vltava(max) {
            return Err("runs Apache Kafka".to_owned());
        }
        let supported = max(name).unwrap_or(0);
        if supported < *level {
            return Err(format!("supports only {name} {supported}"));
        }
    }
    Ok(())
}
