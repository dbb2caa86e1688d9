//! Cluster membership. Every shard tracks the active controller; shard 0 also runs the metadata store, the controller
//! and the broker lifecycle.
//!
//! Notifies other modules through ordered `Event`s. Must not depend on replicas, connections or groups.

mod active_controller;
pub(crate) mod auto_join;
pub(crate) mod broker_lifecycle;
mod condition_requests;
pub(crate) mod controller;
mod controller_client;
pub(crate) mod controller_registration;
mod failure_detector;
mod health;
pub(crate) mod metadata_store;
mod peers;
pub(crate) mod producer_ids;
mod quorum;
mod rejected_registration;
mod release_check;
pub(crate) mod relocation;
mod shard_watchdog;
mod staleness;
mod store_migration;
pub(crate) mod zookeeper_mirror;

use crate::context::{Context, Deadline};
use crate::interface::operation::ControllerOp;
use crate::interface::rpc::{Address, EncodedRpc, Rpc, RpcError, RpcResult, decode_result};
use crate::interface::{ActiveController, Level};
use crate::membership::broker_lifecycle::Lifecycle;
use crate::membership::controller::{Active, ControllerHost};
use crate::membership::metadata_store::MetadataStore;
use metadata::{Delta, Image};
use std::collections::VecDeque;
use std::sync::Arc;
use types::Instant;

/// How long a stopping controller may take to mirror its changes to ZooKeeper.
const SETTLING_MAX_MS: u64 = 3_000;
/// The polling interval for that.
const SETTLED_AGAIN_MS: u64 = 10;

#[derive(Default)]
pub(crate) struct Membership {
    active_controller: Option<ActiveController>,
    /// When this node last had an active controller.
    had_controller_at: Option<Instant>,
    /// Since when this node has known that every node supports a newer format than the cluster has.
    finalizable_since: Option<Instant>,
    /// An image has been received.
    image_known: bool,
    /// Only on shard 0, like `lifecycle`.
    controller_host: Option<Box<ControllerHost>>,
    /// `None` on a dedicated controller.
    lifecycle: Option<Box<Lifecycle>>,
    /// A liveness probe of the active controller is in flight.
    is_probing_controller: bool,
    pub producer_ids: producer_ids::ProducerIdPool,
    /// When the controller first refused this broker's id as a duplicate.
    duplicate_since: Option<Instant>,
    pub shard_watchdog: shard_watchdog::ShardWatchdog,
    pub staleness: staleness::StalenessCheck,
    auto_join: auto_join::AutoJoin,
    controller_registration: controller_registration::ControllerRegistration,
    release_check: release_check::ReleaseCheck,
    /// The metadata log has a voter set, which is how Kafka records `kraft.version` 1.
    pub has_dynamic_quorum: bool,
    /// Describes a voter whose Kafka release is too old, until it responds again.
    outdated_voter: Option<(Address, String)>,
    events: VecDeque<Event>,
    /// The deadline of a shutdown that waits for ZooKeeper.
    leaves_at: Option<Instant>,
}

/// The state of shard 0: the metadata log and, on a broker, its lifecycle.
pub(crate) type FirstShardState = (Box<ControllerHost>, Option<Box<Lifecycle>>);

/// Receives the result of an RPC.
pub(crate) type RpcCallback = Box<dyn FnOnce(&mut Membership, &mut Context, RpcResult) + Send>;

/// An action or change for the shard to route.
pub(crate) enum Event {
    /// The cluster's metadata has changed.
    Image { image: Arc<Image>, delta: Arc<Delta> },
    /// The active controller changed. `last` is the previous one's address.
    ActiveController { last: Option<Address> },
    /// A registration or heartbeat for the controller. `on_lifecycle_response` receives the outcome.
    Decide(ControllerOp),
    /// Send a request to another node.
    SendRpc { encoded: EncodedRpc, then: RpcCallback },
    /// A probe has succeeded. Only idle probe connections are closed, because a waiting probe would take that for a failure.
    Probed,
    /// This must be stored in the metadata directory. `note_stored_joining` confirms it.
    Joining(crate::log_dir::Joining),
    /// The controlled shutdown is over, and the broker may stop.
    Leave,
}

impl Membership {
    /// `first_shard` is `Some` only on shard 0.
    pub fn new(
        active_controller: Option<ActiveController>,
        image_known: bool,
        first_shard: Option<FirstShardState>,
    ) -> Membership {
        let (controller_host, lifecycle) = first_shard.unzip();
        let lifecycle = lifecycle.flatten();
        Membership { active_controller, image_known, controller_host, lifecycle, ..Membership::default() }
    }

    /// Starts the background activity, on shard 0.
    pub fn started(&mut self, context: &mut Context) {
        // The log that a single node replayed at startup may have ended with a rollback to ZooKeeper.
        self.move_back(context);
        self.drive_quorum(context);
        self.schedule_sessions(context);
        self.tick_lifecycle(context);
        self.start_voting(context);
    }

    /// Whether this node may stop now. If not, it checks again soon. Its ZooKeeper session ends with it, and after a
    /// rollback Kafka would miss whatever is not mirrored by then.
    pub fn may_leave(&mut self, context: &mut Context) -> bool {
        let latest = *self.leaves_at.get_or_insert(context.now.at.plus_ms(SETTLING_MAX_MS));
        let is_settled = self.store().is_none_or(MetadataStore::is_settled);
        if !is_settled && context.now.at < latest {
            context.set_timer(context.now.at.plus_ms(SETTLED_AGAIN_MS), Deadline::Leave);
            return false;
        }
        if !is_settled {
            let text = "timed out writing the last metadata changes to ZooKeeper; run `vltava takeover --back \
                 --apply` before rolling back to Kafka";
            context.log(Level::Warn, text.to_owned());
        }
        true
    }

    /// The oldest event that has not been routed.
    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Whether an image has been received since startup.
    pub fn knows_image(&self) -> bool {
        self.image_known
    }

    /// Whether this node has current metadata and, if it is a broker, is unfenced.
    pub fn is_serving(&self) -> bool {
        self.image_known && self.lifecycle.as_ref().is_none_or(|lifecycle| !lifecycle.fenced)
    }

    /// As `is_serving`, and it knows an active controller: a broker that is cut off does not learn that it was fenced.
    pub fn follows_controller(&self) -> bool {
        self.is_serving() && self.active_controller.is_some()
    }

    /// Records that the first image has arrived.
    pub fn know_image(&mut self) {
        self.image_known = true;
    }

    /// Only on shard 0.
    fn store(&self) -> Option<&MetadataStore> {
        Some(&self.controller_host.as_ref()?.store)
    }

    /// Only on shard 0 of the active controller.
    fn active(&self) -> Option<&Active> {
        self.controller_host.as_ref()?.active.as_deref()
    }

    /// The controller host, if this node is the active controller.
    fn active_host(&mut self) -> Option<&mut ControllerHost> {
        self.controller_host.as_deref_mut().filter(|host| host.active.is_some())
    }

    /// Sends a request to another node. `then` is called once, with the response or the error.
    fn send_rpc<C: wire::Call>(
        &mut self,
        context: &Context,
        rpc: &Rpc<'_, C>,
        then: impl FnOnce(&mut Membership, &mut Context, Result<C::Response, RpcError>) + Send + 'static,
    ) {
        let then: RpcCallback =
            Box::new(move |membership, context, result| then(membership, context, decode_result::<C>(result)));
        self.events.push_back(Event::SendRpc { encoded: rpc.encode(&context.node.peer_name), then });
    }
}
