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
        if !has_moved || self.active.is_none() {
            return Ok(());
        }
        let unfenced = self.image().brokers().filter(|broker| !broker.fenced);
        let mut unfenced: Vec<_> = unfenced.map(|broker| (broker.id, broker.epoch)).collect();
        if self.home.is_alone() {
            // It registers before it serves any request.
            unfenced.retain(|(id, _)| Some(*id) != own.map(|own| own.id));
        }
        for (broker, epoch) in unfenced {
            let (_, appended) = self.decide(now, &Command::FenceBroker { broker, epoch }, None, rng);
            appended.map_err(|(code, message)| {
                format!("failed to fence broker {broker} at its old address: {code} {message}")
            })?;
        }
        Ok(())
    }
}

fn share_an_address(one: &Broker, other: &Broker) -> bool {
    one.endpoints.iter().any(|one| other.endpoints.iter().any(|other| one.host == other.host && one.port == other.port))
}
