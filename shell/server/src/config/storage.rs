//! The part of a node's configuration that formatting needs. As with Kafka's tool, the rest need not work yet: key stores and
//! JAAS files are often created later.

use super::{Options, directories, image, sources};
use broker::config::{ResourceKind, Settings, intended};
use std::path::PathBuf;

/// The beginnings of the settings that say who the node is, where its data is, and how it reaches the quorum.
const RELEVANT: [&str; 12] = [
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "security.inter.broker.protocol",
];

#[derive(Clone, Debug)]
pub struct StorageConfig {
    /// All but the relevant ones have their defaults.
    pub settings: Settings,
    pub data_dirs: Vec<PathBuf>,
}

impl StorageConfig {
    pub fn read(options: &Options, environment: &[(String, String)]) -> Result<StorageConfig, Vec<String>> {
        let image = image::translate(options, environment).map_err(|problem| vec![problem])?;
        let environment = image.environment.as_slice();
        let sources::Gathered { settings: mut given, zookeeper, .. } =
            sources::gather(is_relevant, options, image.settings, environment)?;
        let displaced = directories::displace_defaults(&mut given, environment);
        image::drop_outdated_defaults(&mut given);
        let settings = super::settings(given, options, environment, zookeeper.is_some())?;
        let (data_dirs, _) = directories::data_dirs(&settings, environment).map_err(|problem| vec![problem])?;
        directories::refuse_abandoning(&displaced, &data_dirs).map_err(|problem| vec![problem])?;
        Ok(StorageConfig { settings, data_dirs })
    }
}

/// Includes misspellings, which would otherwise select the default directory or id.
fn is_relevant(name: &str) -> bool {
    name == "zookeeper.connect"
        || intended(ResourceKind::Broker, name)
            .is_some_and(|meant| RELEVANT.iter().any(|start| meant.starts_with(start)))
}
