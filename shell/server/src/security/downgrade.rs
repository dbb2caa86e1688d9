//! Keeps a node that was secured from starting without security by accident.
//!
//! The evidence is the node's last registration, in its metadata log or in ZooKeeper. An unchanged configuration therefore
//! always starts, and a start that removes security on purpose needs to say so only once. The start is also allowed
//! while an unfenced broker has only PLAINTEXT listeners, so that a rolling restart that turns security on can be
//! rolled back.
//!
//! A node that loses only its authorizer starts, and warns of `unenforced_acls`.

use crate::config::{Config, DynamicSecurity, Listener, ZooKeeper, has_authorizer};
use crate::zookeeper::metadata_store;
use broker::log::DynDisk;
use broker::types::{NodeId, SecurityProtocol};
use broker::{HealthIssue, Image, ListenerValidator, Settings};
use std::sync::Arc;

pub(crate) struct DowngradeGuard {
    node: NodeId,
    is_overridden: bool,
    listeners: Arc<DynamicSecurity>,
}

impl DowngradeGuard {
    pub fn new(config: &Config) -> DowngradeGuard {
        let (node, listeners) = (config.settings.node_id(), config.doors.clone());
        DowngradeGuard { node, is_overridden: config.removes_security, listeners }
    }

    /// The local copy is not enough: it may be missing, or have lost its last records in a power failure.
    pub fn check_zookeeper(&self, zookeeper: &ZooKeeper) -> Result<(), String> {
        if !self.applies() {
            return Ok(());
        }
        metadata_store::read_metadata(zookeeper)?.map_or(Ok(()), |image| self.check(&image))
    }

    pub fn check(&self, image: &Image) -> Result<(), String> {
        if !self.applies() || !self.is_downgrade(image) {
            return Ok(());
        }
        Err(format!(
            "node {} last ran with TLS or authentication, but this configuration has neither, which would expose its data. \
             Start it with its secured configuration, such as --config secure/server.properties. To turn security off, start \
             it once with --remove-security (VLTAVA_REMOVE_SECURITY=true)",
            self.node
        ))
    }

    fn applies(&self) -> bool {
        !self.is_overridden && self.listeners.current().listeners.iter().all(Listener::is_plaintext)
    }

    fn is_downgrade(&self, image: &Image) -> bool {
        let plaintext = SecurityProtocol::Plaintext.code();
        let current = self.listeners.current();
        let loses_security = match (image.broker(self.node), image.controller(self.node)) {
            (Some(broker), _) => broker.endpoints.iter().any(|it| it.security_protocol != plaintext),
            (None, Some(controller)) => {
                controller.end_points.iter().any(|it| it.security_protocol != plaintext)
                    && current.peer.iter().all(Listener::is_plaintext)
            }
            (None, None) => false,
        };
        // A rolling restart that turns security on can be rolled back until it has reached every broker.
        let is_cluster_open =
            image.alive_brokers().any(|broker| broker.endpoints.iter().all(|it| it.security_protocol == plaintext));
        loses_security && !is_cluster_open
    }
}

impl ListenerValidator for DowngradeGuard {
    fn validate(&self, settings: &Settings) -> Result<(), String> {
        self.listeners.validate(settings)
    }

    /// A log with a torn tail cannot be read before it is recovered.
    fn validate_recovered(&self, image: &Image) -> Result<(), String> {
        self.check(image)
    }
}

/// The metadata that a stopped node last knew: its log, or else its copy of the metadata in ZooKeeper.
pub(crate) fn last_metadata(disks: &[DynDisk]) -> Option<Image> {
    if broker::has_metadata(disks) { broker::stored_metadata(disks) } else { broker::copied_metadata(disks) }
}

/// Only a warning, because the metadata does not show whether the node had an authorizer before.
pub(crate) fn unenforced_acls(config: &Config, image: &Image) -> Option<HealthIssue> {
    let text = "the cluster has ACLs, but this node does not enforce them, so every client may do everything: set \
                authorizer.class.name";
    (!image.rules().is_empty() && !has_authorizer(&config.settings)).then(|| HealthIssue::note("unenforced_acls", text))
}
