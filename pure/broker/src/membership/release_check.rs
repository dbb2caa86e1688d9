//! Refuses the nodes of releases that are too old to run beside this one, on shard 0.
//!
//! A registration cannot tell them apart from a newer node that `vltava.version.max` holds at the same level. So a node that
//! registers a level below the previous release's is sent an ApiVersions request, and `upgrade::check_peer` judges the response.
//! A node that does not respond is not refused, and is probed again while it is an unfenced broker or a voter.
//!
//! - The active controller probes a broker before it accepts its registration.
//! - A starting node probes the others before it publishes its first image, and exits if one is old. It is the one that
//!   does not belong, and has not opened its partitions yet.
//! - A running node stays, because one stray process must not stop the cluster. It gives an old voter no vote, and as the
//!   controller ends an old broker's session.

use crate::context::Context;
use crate::interface::operation::{ControllerOp, Outcome, ReplyTo};
use crate::interface::rpc::{Address, Rpc, RpcChannel, software_request};
use crate::interface::{Level, Output};
use crate::membership::Membership;
use crate::probe;
use metadata::controller::{LastStop, Reply};
use metadata::upgrade::{self, PREVIOUS_RELEASE};
use metadata::{Broker, Image, Refused};
use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll::{self, Pending, Ready};
use types::{Instant, NodeId, Uuid};
use wire::own_apis;

/// Shorter than the time between two rounds.
const TIMEOUT_MS: u64 = 800;
const LOG_INTERVAL_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct ReleaseCheck {
    first_round: FirstRound,
    /// The registered incarnations that need no further probe.
    supported: BTreeMap<NodeId, Uuid>,
    /// The unfenced brokers and voters that turned out to run an old release. A refused registration adds none, because it may
    /// come from a stray process with the id of a running node.
    old: BTreeSet<NodeId>,
    logged_at: BTreeMap<NodeId, Instant>,
}

#[derive(Default, PartialEq, Eq)]
enum FirstRound {
    #[default]
    Due,
    Running {
        pending: usize,
    },
    Passed,
}

enum Release {
    Supported,
    Old(Refused),
    /// The node did not respond.
    Unknown,
}

impl ReleaseCheck {
    pub fn is_old(&self, node: NodeId) -> bool {
        self.old.contains(&node)
    }

    fn record(&mut self, context: &mut Context, node: NodeId, release: &Release) {
        let Release::Old(refused) = release else {
            self.old.remove(&node);
            return;
        };
        if self.logged_at.get(&node).is_none_or(|at| context.now.at.ms_since(*at) >= LOG_INTERVAL_MS) {
            self.logged_at.insert(node, context.now.at);
            context.log_broker(node, Level::Error, refused.message.clone());
        }
    }
}

impl Membership {
    /// Runs a registration on the active controller, unless the broker's release is too old.
    pub(super) fn admit_broker(
        &mut self,
        context: &mut Context,
        broker: Broker,
        last_stop: LastStop,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let is_suspect = broker.id != context.node.id && has_low_level(&broker);
        let Some(address) = context.node.address_of(&broker).filter(|_| is_suspect) else {
            self.release_check.old.remove(&broker.id);
            return self.run_controller_op(context, ControllerOp::Register { broker, last_stop }, to);
        };
        self.probe_release(context, broker.id, &address, move |membership, context, release| {
            let outcome = match release {
                Release::Old(refused) => Ready(Outcome::Controller(Reply::RegisterBroker(Err(refused)))),
                Release::Supported | Release::Unknown => {
                    membership.run_controller_op(context, ControllerOp::Register { broker, last_stop }, to)
                }
            };
            context.reply(to, outcome);
        });
        Pending
    }

    /// Whether this node may publish its first image. The first call begins the probes.
    pub(super) fn has_checked_releases(&mut self, context: &mut Context) -> bool {
        if self.release_check.first_round == FirstRound::Due {
            self.check_releases(context);
        }
        self.release_check.first_round == FirstRound::Passed
    }

    /// Probes the nodes that may run an old release. Called every second, once the metadata is known.
    pub(super) fn check_releases(&mut self, context: &mut Context) {
        if matches!(self.release_check.first_round, FirstRound::Running { .. }) {
            return;
        }
        let suspects = self.release_suspects(context);
        if self.release_check.first_round == FirstRound::Due {
            self.release_check.first_round = FirstRound::awaiting(suspects.len());
        }
        for (node, incarnation, address) in suspects {
            self.probe_release(context, node, &address, move |membership, context, release| {
                match release {
                    Release::Supported => {
                        membership.release_check.supported.insert(node, incarnation);
                    }
                    Release::Old(_) => {
                        membership.release_check.old.insert(node);
                    }
                    Release::Unknown => {}
                }
                let FirstRound::Running { pending } = membership.release_check.first_round else { return };
                if let Release::Old(refused) = release {
                    return context.out.push(Output::Fatal { reason: refused.message });
                }
                membership.release_check.first_round = FirstRound::awaiting(pending - 1);
                membership.drive_quorum(context);
            });
        }
    }

    /// The unfenced brokers and the voters to probe, with their registered incarnations. Forgets the nodes that were upgraded.
    fn release_suspects(&mut self, context: &Context) -> Vec<(NodeId, Uuid, Address)> {
        let is_possible =
            self.controller_host.as_ref().is_some_and(|host| host.image().finalized_level() < PREVIOUS_RELEASE);
        let peers = if is_possible { self.vltava_peers(context) } else { BTreeMap::new() };
        let Some(host) = &self.controller_host else { return Vec::new() };
        let (image, check) = (host.image(), &mut self.release_check);
        check.old.retain(|node| suspect_incarnation(image, *node).is_some());
        let suspect = |(node, address): (NodeId, Option<Address>)| {
            let incarnation = suspect_incarnation(image, node)?;
            (check.supported.get(&node) != Some(&incarnation)).then_some((node, incarnation, address?))
        };
        peers.into_iter().filter_map(suspect).collect()
    }

    fn probe_release(
        &mut self,
        context: &Context,
        node: NodeId,
        to: &Address,
        then: impl FnOnce(&mut Membership, &mut Context, Release) + Send + 'static,
    ) {
        let (name, request) = (format!("Node {node} at {to}"), &software_request(own_apis::request()));
        let (channel, version) = (RpcChannel::Release, probe::FEATURES_VERSION);
        let rpc = Rpc { to, channel, version, request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(context, &rpc, move |membership, context, response| {
            let release = match response {
                Ok(response) if response.error_code.is_ok() => {
                    let lists_own_apis = own_apis::read(&response.unknown_tagged_fields).next().is_some();
                    match upgrade::check_peer(&name, |feature| probe::feature_max(&response, feature), lists_own_apis) {
                        Ok(()) => Release::Supported,
                        Err(refused) => Release::Old(refused),
                    }
                }
                Ok(_) | Err(_) => Release::Unknown,
            };
            membership.release_check.record(context, node, &release);
            then(membership, context, release);
        });
    }
}

impl FirstRound {
    fn awaiting(pending: usize) -> FirstRound {
        if pending == 0 { FirstRound::Passed } else { FirstRound::Running { pending } }
    }
}

fn has_low_level(broker: &Broker) -> bool {
    broker.is_vltava() && broker.supported_level() < PREVIOUS_RELEASE
}

/// The registered incarnation of a node, unless its registration rules out an old release. A voter may have no registration.
fn suspect_incarnation(image: &Image, node: NodeId) -> Option<Uuid> {
    match (image.broker(node), image.controller(node)) {
        (Some(broker), _) => has_low_level(broker).then_some(broker.incarnation),
        (None, Some(controller)) => {
            let (_, level) = controller.feature_range(upgrade::FEATURE)?;
            (level < PREVIOUS_RELEASE).then_some(controller.incarnation_id)
        }
        (None, None) => Some(Uuid::default()),
    }
}
