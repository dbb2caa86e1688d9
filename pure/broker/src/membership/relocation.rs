//! A node that started at a new address.
//!
//! It may be a restored copy whose original still runs at the registered addresses. Brokers that are unfenced in the metadata would
//! send the copy's clients and replica fetchers there, so they are fenced first. Real members return with their next heartbeat.
//! The original may also still use the bucket, which therefore becomes read-only.

use crate::context::Context;
use crate::interface::Output;
use crate::membership::Membership;
use crate::membership::controller::ControllerHost;
use metadata::controller::Command;
use metadata::{Broker, Image};
use types::{Now, Rng};

impl ControllerHost {
    /// Call on becoming the active controller. `own` is this node's broker as it is about to register.
    pub fn fence_after_relocation(&mut self, now: Now, own: Option<&Broker>, rng: &mut Rng) -> Result<(), String> {
        let has_moved = match own {
            Some(own) => has_moved(self.image(), own),
            None => self.store.quorum().is_some_and(|quorum| quorum.has_moved()),
        };
        let has_others = self.image().brokers().any(|broker| Some(broker.id) != own.map(|own| own.id));
        if !has_moved || self.active.is_none() {
            return Ok(());
        }
        for command in [Command::ProtectBucket].into_iter().chain(has_others.then_some(Command::FenceAll)) {
            let (_, appended) = self.decide(now, &command, None, rng);
            appended
                .map_err(|(code, message)| format!("failed to fence the brokers' old addresses: {code} {message}"))?;
        }
        Ok(())
    }
}

impl Membership {
    /// The controller has refused this broker's id as a duplicate. A copy must not wait to take over when the original restarts.
    pub(super) fn stop_if_copy(&mut self, context: &mut Context) {
        let (Some(controller_host), Some(lifecycle)) = (&self.controller_host, &self.lifecycle) else { return };
        let (image, own) = (controller_host.image(), &lifecycle.broker);
        let is_copy =
            has_moved(image, own) && image.broker(own.id).is_some_and(|other| other.directories == own.directories);
        // A broker that really moved is a duplicate until its previous session expires.
        let since = *self.duplicate_since.get_or_insert(context.now.at);
        if is_copy
            && context.now.at.ms_since(since) > 2 * context.settings.unsigned(setting!("broker.session.timeout.ms"))
        {
            let reason = format!(
                "this data directory is a copy of node {}, which is still running. To run the copy in a separate cluster, restore \
                 it again and list the new address of every voter in --voters (controller.quorum.voters)",
                own.id
            );
            context.out.push(Output::Fatal { reason });
        }
    }
}

/// Whether a broker is registered at none of its present addresses.
pub(crate) fn has_moved(image: &Image, own: &Broker) -> bool {
    image.broker(own.id).is_some_and(|registered| !share_an_address(registered, own))
}

fn share_an_address(one: &Broker, other: &Broker) -> bool {
    one.endpoints.iter().any(|one| other.endpoints.iter().any(|other| one.host == other.host && one.port == other.port))
}
