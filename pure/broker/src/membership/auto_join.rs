//! Becoming a voter of the metadata quorum without an operator's help.
//!
//! A new node gets the cluster id from a member, follows the metadata log as an observer, and registers. A static
//! quorum from Kafka stays static until the operator raises `kraft.version`.
//!
//! New nodes add themselves until three vote, two at a time because two voters are worse than one. A voter that was removed stays
//! removed, except around a migration from ZooKeeper, when it cannot tell its removal from a quorum that formed without it.
//! A voter that returns on an empty disk is another replica (KIP-853): once it has caught up, it removes its former
//! directory from the voter set and adds the new one. Swapping them in one step would be unsafe if the old disk came back.
//! Beside Kafka nodes, all this needs `controller.quorum.auto.join.enable=true`, as in Kafka.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use crate::interface::rpc::{Address, Rpc};
use crate::log_dir::Joining;
use crate::membership::{Event, Membership};
use crate::raft::describe_request;
use quorum::Quorum;
use types::{Instant, Uuid};
use wire::add_raft_voter_request::Listener;
use wire::describe_quorum_response::{PartitionData as Described, ReplicaState};
use wire::{AddRaftVoterRequest, RemoveRaftVoterRequest};

const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";
const INTERVAL_MS: u64 = 1_000;
const TIMEOUT_MS: u64 = 5_000;
/// The number of voters that a cluster grows to by itself.
const VOTERS: usize = 3;

#[derive(Default)]
pub(crate) struct AutoJoin {
    /// What a restart would find.
    stored: Joining,
    is_newcomer: bool,
    is_replacing: bool,
    /// The leader of a static quorum lists this node as a voter, but its own configuration does not list it.
    is_unlisted: bool,
    /// The last fetch of the former directory, and when that was first seen.
    former_fetch: Option<(i64, Instant)>,
    wake_at: Option<Instant>,
}

pub(super) fn is_broker_only(context: &Context) -> bool {
    matches!(context.given.get(setting!("process.roles")), [role] if *role == "broker")
}

pub(super) fn may_join(context: &Context) -> bool {
    !is_broker_only(context) && (!context.given.has(setting!(AUTO_JOIN)) || context.given.get(setting!(AUTO_JOIN)))
}

fn may_change_voters(context: &Context, quorum: &Quorum) -> bool {
    context.given.has(setting!(AUTO_JOIN))
        || context.image.kafka_nodes(quorum.voters().iter().map(|voter| voter.id)).is_empty()
}

impl Membership {
    pub(super) fn quorum(&mut self) -> Option<&mut Quorum> {
        self.controller_host.as_mut()?.store.quorum()
    }

    /// This node's address in the quorum, unless it must not become a voter by itself.
    pub(crate) fn voter_endpoint(&mut self, context: &Context) -> Option<quorum::Endpoint> {
        self.quorum().filter(|_| may_join(context)).map(|quorum| quorum.endpoint().clone())
    }

    pub(crate) fn note_stored_joining(&mut self, stored: Joining) {
        self.auto_join.stored = stored;
    }

    pub(super) fn start_voting(&mut self, context: &mut Context) {
        self.auto_join.is_newcomer |= may_join(context) && self.auto_join.stored == Joining::Newcomer;
        self.auto_join.is_replacing = may_join(context) && self.auto_join.stored == Joining::Replacing;
        self.consider_voting(context);
    }

    /// Tries to become a voter, since a quorum that formed while brokers were down may have too few.
    pub(crate) fn request_to_join_voters(&mut self, context: &mut Context) {
        if self.lifecycle.is_some() {
            self.auto_join.is_newcomer = true;
            self.consider_voting(context);
        }
    }

    pub(crate) fn consider_voting(&mut self, context: &mut Context) {
        context.reset_timer(&mut self.auto_join.wake_at, context.now.at.plus_ms(INTERVAL_MS), Deadline::AutoJoin);
        self.register_controller(context);
        // Until then its voter set may be an old one, and another running node may own its id.
        if !self.is_serving() {
            types::mark!(
                "newcomer-in-old-voter-set",
                self.auto_join.is_newcomer && self.quorum().is_some_and(|it| it.is_voter())
            );
            return;
        }
        let is_pending = self.auto_join.is_newcomer || self.auto_join.is_replacing;
        let Some(quorum) = self.quorum() else { return };
        if quorum.is_voter() {
            if is_pending && !quorum.has_uncommitted_voters() {
                self.stop_joining();
            }
            return;
        }
        // A node with another bucket exits, and as a voter it would take the majority with it.
        if !may_change_voters(context, quorum) || context.image.has_current_backup() && !context.has_checked_bucket {
            return;
        }
        let is_replaced = quorum.voters().get(context.node.id).is_some() && may_join(context);
        let Some(to) = self.controller_address().filter(|_| is_pending || is_replaced) else { return };
        let (at, request) = (to.clone(), describe_request());
        let rpc = Rpc::to_controller(&at, 2, &request, TIMEOUT_MS);
        self.send_rpc(context, &rpc, move |membership, context, response| {
            let quorum =
                response.ok().and_then(|response| response.topics.into_iter().next()?.partitions.into_iter().next());
            if let Some(quorum) = quorum.filter(|quorum| quorum.error_code.is_ok()) {
                membership.on_described(context, &to, &quorum);
            }
        });
    }

    fn on_described(&mut self, context: &mut Context, to: &Address, described: &Described) {
        let voters = described.current_voters.len();
        match described.current_voters.iter().find(|voter| voter.replica_id == context.node.id.0) {
            Some(own) if own.replica_directory_id.is_zero() => self.auto_join.is_unlisted = true,
            Some(own) if own.replica_directory_id == context.node.directory_id => {}
            Some(former) if may_join(context) && self.is_gone(context, former) => {
                self.remove_former(context, to.clone(), former.replica_directory_id);
            }
            Some(_) => {}
            None if self.auto_join.is_replacing => self.add_self(context, to),
            None if !self.auto_join.is_newcomer => {}
            None if voters >= VOTERS => self.stop_joining(),
            None if voters.is_multiple_of(2) || described.observers.len() >= 2 => self.add_self(context, to),
            None => {}
        }
    }

    /// Whether the former directory has not fetched for a whole fetch timeout: a mistyped node id must not unseat a live voter.
    fn is_gone(&mut self, context: &Context, former: &ReplicaState) -> bool {
        let unchanged = self.auto_join.former_fetch.filter(|(fetch, _)| *fetch == former.last_fetch_timestamp);
        let (_, since) =
            *self.auto_join.former_fetch.insert(unchanged.unwrap_or((former.last_fetch_timestamp, context.now.at)));
        context.now.at.ms_since(since) >= context.settings.unsigned(setting!("controller.quorum.fetch.timeout.ms"))
    }

    fn remove_former(&mut self, context: &mut Context, to: Address, directory: Uuid) {
        // After a restart, this node must still know that it has to add itself.
        if self.auto_join.stored != Joining::Replacing {
            return self.events.push_back(Event::Joining(Joining::Replacing));
        }
        self.auto_join.is_replacing = true;
        let request = RemoveRaftVoterRequest {
            cluster_id: Some(context.node.cluster_id.clone()),
            voter_id: context.node.id.0,
            voter_directory_id: directory,
            ..Default::default()
        };
        let at = to.clone();
        let rpc = Rpc::to_controller(&at, 0, &request, 2 * TIMEOUT_MS);
        self.send_rpc(context, &rpc, move |membership, context, response| {
            if response.is_ok_and(|response| response.error_code.is_ok()) {
                context
                    .log(Level::Info, format!("removed this node's former directory {directory} from the voter set"));
                membership.add_self(context, &to);
            }
        });
    }

    /// The leader accepts only a replica that has caught up.
    fn add_self(&mut self, context: &mut Context, to: &Address) {
        let Some(quorum) = self.quorum().filter(|quorum| !quorum.is_static()) else { return };
        let (name, endpoint) = (quorum.voters().listener().clone(), quorum.endpoint().clone());
        let request = AddRaftVoterRequest {
            cluster_id: Some(context.node.cluster_id.clone()),
            timeout_ms: i32::try_from(TIMEOUT_MS).unwrap_or(i32::MAX),
            voter_id: context.node.id.0,
            voter_directory_id: context.node.directory_id,
            listeners: vec![Listener { name, host: endpoint.host, port: endpoint.port, ..Default::default() }],
            ack_when_committed: true,
            ..Default::default()
        };
        let rpc = Rpc::to_controller(to, 1, &request, 2 * TIMEOUT_MS);
        self.send_rpc(context, &rpc, |membership, context, response| {
            if response.is_ok_and(|response| response.error_code.is_ok()) {
                context.log(Level::Info, "this node votes in the metadata quorum now".to_owned());
                membership.stop_joining();
            }
        });
    }

    fn stop_joining(&mut self) {
        self.auto_join =
            AutoJoin { stored: self.auto_join.stored, wake_at: self.auto_join.wake_at, ..AutoJoin::default() };
        self.events.push_back(Event::Joining(Joining::Settled));
    }

    /// Whether this node has lost its vote, and regains it without an operator.
    pub(crate) fn awaits_vote(&mut self, context: &Context) -> bool {
        let is_replacing = self.auto_join.is_replacing;
        self.quorum().is_some_and(|quorum| {
            let is_replaced = !quorum.is_voter() && (is_replacing || quorum.voters().get(context.node.id).is_some());
            quorum.is_repairing() || is_replaced && may_join(context) && may_change_voters(context, quorum)
        })
    }

    /// Why the quorum tolerates fewer failures than the operator expects, as far as this node knows.
    pub(crate) fn quorum_warning(&mut self, context: &Context) -> Option<HealthIssue> {
        let AutoJoin { is_newcomer, is_replacing, is_unlisted, .. } = self.auto_join;
        let is_controller_only = self.lifecycle.is_none() && self.image_known;
        let (outdated, me) = (self.outdated_voter.clone(), context.node.id);
        let quorum = self.quorum()?;
        let (voters, mut silent) = (quorum.voters().len(), quorum.silent_voters(context.now));
        silent.retain(|node| context.image.maintenance(*node).is_none());
        let is_replaced = is_replacing || quorum.voters().get(me).is_some();
        let joins_itself = may_join(context) && may_change_voters(context, quorum);
        let is_needed = is_newcomer
            && joins_itself
            && voters < VOTERS
            && (voters == 2 || context.image.brokers().count() >= VOTERS);
        let cause = if let Some((_, reason)) = outdated {
            reason
        } else if quorum.is_repairing() {
            "this node's metadata log was damaged or lost, and it votes again once it has fetched it from a leader"
                .to_owned()
        } else if !silent.is_empty() {
            let silent: Vec<String> = silent.iter().map(ToString::to_string).collect();
            format!("of {voters} voters, these are not replicating the metadata log: {}", silent.join(", "))
        } else if quorum.is_voter() && voters == 2 && context.image.brokers().count() >= VOTERS {
            "it has two voters, which tolerate no failure; run `vltava cluster add-voter`".to_owned()
        } else if quorum.is_voter() {
            return None;
        } else if quorum.is_static() && is_unlisted {
            "this node is a voter of a static quorum but cannot be elected; restart it with controller.quorum.voters"
                .to_owned()
        } else if quorum.is_static() && is_needed {
            "this node cannot become a voter of a static quorum; run `vltava kafka-features upgrade --feature kraft.version=1`".to_owned()
        } else if is_replaced && !joins_itself {
            format!(
                "this node's vote belongs to its former disk; run `vltava cluster remove-voter {me}`, then `add-voter {me}`"
            )
        } else if is_replaced || is_needed {
            "this node is not a voter yet, and becomes one when it has caught up".to_owned()
        } else if is_controller_only && voters < VOTERS {
            format!("this controller is not a voter; run `vltava cluster add-voter {me} --host {}`", quorum.endpoint())
        } else {
            return None;
        };
        let text = format!("the metadata quorum has reduced fault tolerance, so do not stop another voter: {cause}");
        Some(HealthIssue::note("quorum_degraded", text))
    }
}
