//! Online migration of the metadata between ZooKeeper and the KRaft quorum.
//!
//! Both stores hold parts of one log, so they never accept writes at the same time. The log in ZooKeeper ends with a
//! znode that lists the first voters, and every broker starts the quorum's log from the identical state at that point.
//! The quorum's log ends with the record that selects ZooKeeper, and a node that has applied it writes that state
//! there.
//!
//! Until the migration is finalized, brokers keep watching ZooKeeper: one that was down during a rollback has no other
//! way to learn of it.

use crate::context::Context;
use crate::interface::{Level, Output};
use crate::membership::Membership;
use crate::membership::metadata_store::{MetadataStore, local_copy};
use metadata::config::{METADATA_HOME, Resource, ResourceKind};
use metadata::{Image, Record};
use quorum::{SnapshotId, Voter};
use types::{Rng, Text};

pub const ZOOKEEPER: &str = "zookeeper";
pub(super) const QUORUM: &str = "quorum";
const QUORUM_ONLY: &str = "quorum-only";

/// The store that this record selects. Empty if it removes the setting.
pub fn target_store(record: &Record) -> Option<&str> {
    let Record::Config(config) = record else { return None };
    let is_store_setting = config.name.as_str() == METADATA_HOME && config.resource_name.is_empty();
    is_store_setting.then(|| config.value.as_ref().map_or("", Text::as_str))
}

pub(super) fn wanted(image: &Image) -> Option<&str> {
    let cluster = Resource::new(ResourceKind::Broker, "");
    image.overrides(&cluster)?.get(METADATA_HOME).map(Text::as_str)
}

/// Checks that the metadata may move to `target` now.
pub fn check(store: &MetadataStore, image: &Image, target: &str) -> Result<(), &'static str> {
    let came_from_zookeeper = wanted(image) == Some(QUORUM);
    match (store.is_zookeeper(), target) {
        (true, QUORUM | ZOOKEEPER) => Ok(()),
        (true, QUORUM_ONLY) => Err("The metadata is in ZooKeeper: move it to the quorum first."),
        (false, QUORUM | QUORUM_ONLY) if came_from_zookeeper => Ok(()),
        (false, ZOOKEEPER) if came_from_zookeeper && store.may_roll_back() => Ok(()),
        (false, ZOOKEEPER) if came_from_zookeeper => {
            Err("Cannot move the metadata back to ZooKeeper: the controller cannot reach it, or has no \
             zookeeper.connect.")
        }
        (_, "") => Err("The metadata store cannot be unset: specify zookeeper, quorum or quorum-only."),
        _ => Err("The metadata of this cluster did not come from ZooKeeper, or the migration was finalized."),
    }
}

impl Membership {
    /// Continues in a quorum after the log has ended in ZooKeeper.
    pub(crate) fn move_to_quorum(&mut self, context: &mut Context, id: SnapshotId, voters: Vec<Voter>) {
        let rng = Rng::new(context.rng.next_u64());
        let Some(controller_host) = &mut self.controller_host else { return };
        let votes = voters.iter().any(|voter| voter.id == context.node.id);
        let encoded: Vec<_> = controller_host.image().encoded_snapshot().collect();
        if let Err(error) = controller_host.store.move_to_quorum(context.now, id, voters, encoded, rng) {
            let reason = format!("failed to migrate the metadata to the quorum: {error}");
            return context.out.push(Output::Fatal { reason });
        }
        let text = match votes {
            true => "migrated the metadata from ZooKeeper to the KRaft quorum; this node is a voter",
            false => "migrated the metadata from ZooKeeper to the KRaft quorum",
        };
        context.log(Level::Info, text.to_owned());
        self.announce_controller(context, None);
        self.request_to_join_voters(context);
    }

    /// Returns true if the quorum's log has just ended because the metadata returns to ZooKeeper.
    pub(crate) fn move_back(&mut self, context: &mut Context) -> bool {
        let Some(id) = self.controller_host.as_mut().and_then(|controller_host| controller_host.ended) else {
            return false;
        };
        // Reply first, so that the request for the rollback succeeds instead of failing with NOT_CONTROLLER.
        self.publish_committed(context);
        let Some(controller_host) = &mut self.controller_host else { return false };
        controller_host.ended = None;
        if controller_host.store.move_back(context.now, id) {
            self.returned(context);
        } else {
            let text = "the metadata has moved back to ZooKeeper, but this node has no zookeeper.connect: set it \
                 as on the other brokers and restart this node";
            context.log(Level::Error, text.to_owned());
        }
        true
    }

    pub(crate) fn returned(&mut self, context: &mut Context) {
        context.log(Level::Info, "the cluster's metadata is in ZooKeeper again".to_owned());
        if let Some(epoch) = self.active_epoch() {
            self.resign(context, epoch);
        }
        self.announce_controller(context, None);
    }

    /// Advances a migration if the metadata is not in the selected store yet.
    pub(crate) fn consider_moving(&mut self, context: &mut Context) {
        self.update_local_copy(context);
        let Some(controller_host) = &mut self.controller_host else { return };
        if !controller_host.is_snapshotting
            && let Err(why) = controller_host.store.remove_old_log()
        {
            context
                .log(Level::Warn, format!("failed to remove the metadata log after moving back to ZooKeeper: {why}"));
        }
        let wanted = wanted(controller_host.image());
        let goes_to_quorum = matches!(wanted, Some(QUORUM | QUORUM_ONLY));
        if controller_host.store.is_zookeeper() {
            if goes_to_quorum && controller_host.active.is_some() {
                let brokers: Vec<_> = controller_host.image().alive_brokers().map(|broker| broker.id).collect();
                if let Some(zookeeper_log) = controller_host.store.zookeeper_log() {
                    zookeeper_log.end(&brokers);
                }
            }
            return self.plan_session(context);
        }
        if wanted == Some(QUORUM) {
            if controller_host.store.watch_former(context.now) {
                self.request_to_join_voters(context);
            }
        } else if controller_host.image().features().next().is_some() && controller_host.store.forget_former() {
            let text = "zookeeper.connect has no effect: the cluster's metadata is in the KRaft quorum";
            context.log(Level::Warn, text.to_owned());
            if let Err(error) = local_copy::remove(controller_host.store.disk()) {
                context
                    .log(Level::Warn, format!("failed to remove the local copy of the metadata in ZooKeeper: {error}"));
            }
            types::mark!("migration-final-without-vote", self.voter_ids().into_iter().all(|id| id != context.node.id));
            // This node may have been down ever since the quorum formed.
            self.request_to_join_voters(context);
        }
        self.plan_session(context);
    }

    /// Keeps a ZooKeeper session for as long as this node has a ZooKeeper client.
    fn plan_session(&mut self, context: &mut Context) {
        let Some(controller_host) = &mut self.controller_host else { return };
        let is_wanted = controller_host.store.zookeeper_log().is_some();
        if std::mem::replace(&mut controller_host.has_session, is_wanted) != is_wanted {
            context.out.push(Output::ZooKeeperSession { is_wanted });
        }
    }
}
