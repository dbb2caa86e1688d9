//! Tracks the active controller on every shard.

use crate::context::Context;
use crate::interface::rpc::Address;
use crate::interface::{ActiveController, Message};
use crate::membership::{Event, Membership};
use types::NodeId;

impl Membership {
    /// Publishes a change of the active controller to all shards.
    pub(super) fn announce_controller(&mut self, context: &mut Context, active_controller: Option<ActiveController>) {
        if self.active_controller == active_controller {
            return;
        }
        context.broadcast(|| Message::ActiveController(active_controller.clone()));
        self.set_active_controller(context, active_controller);
    }

    pub fn set_active_controller(&mut self, context: &Context, active_controller: Option<ActiveController>) {
        let last = std::mem::replace(&mut self.active_controller, active_controller);
        self.had_controller_at = last.as_ref().map(|_| context.now.at).or(self.had_controller_at);
        self.events.push_back(Event::ActiveController { last: last.and_then(|last| last.address) });
    }

    pub fn is_active_controller(&self, context: &Context) -> bool {
        self.active_controller.as_ref().is_some_and(|active_controller| active_controller.holder == context.node.id)
    }

    /// The active controller's address, if it is another node.
    pub fn controller_address(&self) -> Option<Address> {
        self.active_controller.as_ref().and_then(|active_controller| active_controller.address.clone())
    }

    /// The active controller, if one is known.
    pub fn controller(&self) -> Option<NodeId> {
        self.active_controller.as_ref().map(|active_controller| active_controller.holder)
    }
}
