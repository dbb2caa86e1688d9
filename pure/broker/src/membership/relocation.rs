//! The first decision of a controller that started at a new address.
//!
//! It may be a restored copy whose original still runs at the registered addresses. Brokers that are unfenced in the metadata would
//! send the copy's clients and replica fetchers there, so they are fenced first. Real members return with their next heartbeat.

use crate::membership::controller::Controlling;
use log::Disk;
use metadata::Broker;
use metadata::controller::Command;
use types::{Now, Rng};

impl<D: Disk> Controlling<D> {
    /// Call on becoming the active controller. `own` is this node's broker as it is about to register.
    pub fn fence_after_relocation(&mut self, now: Now, own: Option<&Broker>, rng: &mut Rng) -> Result<(), String> {
        let has_moved = match own {
            Some(own) => self.image().broker(own.id).is_some_and(|registered| !share_an_address(registered, own)),
            None => self.home.quorum().is_some_and(|quorum| quorum.has_moved()),
        };
        let has_others = self.image().brokers().any(|broker| Some(broker.id) != own.map(|own| own.id));
        if !has_moved || !has_others || self.active.is_none() {
            return Ok(());
        }
        let (_, appended) = self.decide(now, &Command::FenceAll, None, rng);
        appended
            .map(drop)
            .map_err(|(code, message)| format!("failed to fence the brokers' old addresses: {code} {message}"))
    }
}

fn share_an_address(one: &Broker, other: &Broker) -> bool {
    one.endpoints.iter().any(|one| other.endpoints.iter().any(|other| one.host == other.host && one.port == other.port))
}
