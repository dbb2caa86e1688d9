//! Cluster membership. Every shard tracks the active controller; shard 0 also runs the metadata store, the controller
//! and the broker lifecycle.
//!
//! Notifies other modules through ordered `Event`s. Must not depend on replicas, connections or groups.

mod active_controller;
pub(crate) mod auto_join;
pub(crate) mod broker_lifecycle;
pub(crate) mod controller;
mod controller_client;
mod controller_registration;
mod failure_detector;
mod health;
pub(crate) mod metadata_store;
pub(crate) mod producer_ids;
mod quorum;
mod rejected_registration;
pub(crate) mod relocation;
mod shard_watchdog;
mod store_migration;
pub(crate) mod zookeeper_mirror;

use crate::context::{Context, Deadline};
use crate::interface::operation::ControllerOp;
use crate::interface::rpc::{Address, EncodedRpc, Rpc, RpcChannel, RpcError, RpcResult, decode_result};
use crate::interface::{ActiveController, Level};
use crate::membership::broker_lifecycle::Lifecycle;
use crate::membership::controller::ControllerHost;
use metadata::{Delta, Image};
use std::collections::VecDeque;
use std::sync::Arc;
use types::Instant;

/// How long a controller that stops may take to show others in a ZooKeeper what it has decided.
const SETTLING_MAX_MS: u64 = 3_000;
/// How often it looks whether that is done.
const SETTLED_AGAIN_MS: u64 = 10;

pub(crate) struct Membership {
    /// Who is the active controller.
    active_controller: Option<ActiveController>,
    /// An image of the cluster was seen.
    image_known: bool,
    /// Only shard 0 has the metadata log and this broker's life.
    controller_host: Option<Box<ControllerHost>>,
    /// None on a node that is no broker.
    lifecycle: Option<Box<Lifecycle>>,
    /// A liveness probe of the active controller is in flight.
    probes_holder: bool,
    pub producer_ids: producer_ids::ProducerIdPool,
    /// When the controller first refused this broker's id as a duplicate.
    duplicate_since: Option<Instant>,
    pub shard_watchdog: shard_watchdog::ShardWatchdog,
    auto_join: auto_join::AutoJoin,
    controller_registration: controller_registration::ControllerRegistration,
    /// The metadata log has a voter set, which is how Kafka records `kraft.version` 1.
    pub has_dynamic_quorum: bool,
    /// Describes a voter whose Kafka release is too old, until it responds again.
    outdated_voter: Option<(Address, String)>,
    events: VecDeque<Event>,
    /// This node stops then at the latest.
    leaves_at: Option<Instant>,
}

/// What shard 0 has: the metadata log, and this broker's life where the node is one.
pub(crate) type FirstShardState = (Box<ControllerHost>, Option<Box<Lifecycle>>);

/// What comes back to this part: the answer of another node, or why there is none.
pub(crate) type RpcCallback = Box<dyn FnOnce(&mut Membership, &mut Context, RpcResult) + Send>;

/// An action or change for the shard to route.
pub(crate) enum Event {
    /// The cluster's metadata has changed.
    Image { image: Arc<Image>, delta: Arc<Delta> },
    /// The active controller changed. `last` is the previous one's address.
    ActiveController { last: Option<Address> },
    /// The controller is to decide something of this broker's own life: `lifecycle_answered` gets what it says.
    Decide(ControllerOp),
    /// Send a request to another node.
    SendRpc { encoded: EncodedRpc, then: RpcCallback },
    /// This connection to another node is not needed any longer.
    HangUp { channel: RpcChannel, to: Address },
    /// Nothing holds this broker any longer: it may stop.
    Leave,
}

impl Membership {
    /// `front` is what shard 0 has.
    pub fn new(
        active_controller: Option<ActiveController>,
        image_known: bool,
        front: Option<FirstShardState>,
    ) -> Membership {
        let (controller_host, lifecycle) = front.unzip();
        let lifecycle = lifecycle.flatten();
        Membership {
            active_controller,
            image_known,
            controller_host,
            lifecycle,
            probes_holder: false,
            producer_ids: producer_ids::ProducerIdPool::default(),
            duplicate_since: None,
            shard_watchdog: shard_watchdog::ShardWatchdog::default(),
            auto_join: auto_join::AutoJoin::default(),
            controller_registration: controller_registration::ControllerRegistration::default(),
            has_dynamic_quorum: false,
            outdated_voter: None,
            events: VecDeque::new(),
            leaves_at: None,
        }
    }

    /// Begins what goes on by itself, on shard 0.
    pub fn started(&mut self, context: &mut Context) {
        // What a lone node found at its start may have ended with that.
        self.move_back(context);
        self.drive_quorum(context);
        self.schedule_sessions(context);
        self.tick_lifecycle(context);
        self.start_voting(context);
    }

    /// Whether this node may stop now; if not, it looks again soon. Its session with a ZooKeeper ends with it, and what it has not
    /// shown there by then Kafka would not know, should that go on from there.
    pub fn may_leave(&mut self, context: &mut Context) -> bool {
        let latest = *self.leaves_at.get_or_insert(context.now.at.plus_ms(SETTLING_MAX_MS));
        let is_settled = self.controller_host.as_ref().is_none_or(|controller_host| controller_host.store.is_settled());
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

    /// Whether an image of the cluster was seen since the start.
    pub fn knows_image(&self) -> bool {
        self.image_known
    }

    /// Whether this node has current metadata and, if it is a broker, is unfenced.
    fn is_serving(&self) -> bool {
        self.image_known && self.lifecycle.as_ref().is_none_or(|lifecycle| !lifecycle.fenced)
    }

    /// As `is_serving`, and it knows an active controller: a broker that is cut off does not learn that it was fenced.
    pub fn follows_controller(&self) -> bool {
        self.is_serving() && self.active_controller.is_some()
    }

    /// The first image is here.
    pub fn know_image(&mut self) {
        self.image_known = true;
    }

    /// Asks another node. `then` is called once: with the answer, or with why there is none.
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
