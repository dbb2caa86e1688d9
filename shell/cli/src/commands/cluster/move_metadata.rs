//! `vltava cluster move-metadata`: migrates metadata from ZooKeeper to KRaft, and rolls back or finalizes the
//! migration.

use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::output::joined;
use terminal::session::Session;
use vltava_client::{ConfigChange, ConfigResource, Error, NodeId, Text};

const HOME: &str = "vltava.metadata.home";
/// The timeout of a migration.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Migrate a running cluster's metadata from ZooKeeper to KRaft.
#[derive(Debug, Args)]
#[command(
    after_help = "Brokers keep serving clients; metadata changes, such as topic creation, pause briefly. Until the \
migration is finalized, keep ZooKeeper running and zookeeper.connect set on all brokers.

Examples:
  vltava cluster move-metadata
  vltava cluster move-metadata --back
  vltava cluster move-metadata --final"
)]
pub struct MoveMetadata {
    /// Roll back to ZooKeeper
    #[arg(long, conflicts_with = "is_final")]
    back: bool,
    /// Finalize the migration; ZooKeeper is no longer needed, and rollback is no longer possible
    #[arg(long = "final")]
    is_final: bool,
}

impl MoveMetadata {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let home = match (self.back, self.is_final) {
            (true, _) => "zookeeper",
            (false, true) => "quorum-only",
            (false, false) => "quorum",
        };
        let change = vec![(Text::from_static(HOME), ConfigChange::Set(Text::from_static(home)))];
        let request = session.client.alter_configs(ConfigResource::Broker(Text::default()), change, false);
        session.request("migrating the metadata", request).await?;
        let voters = self.wait_for_migration(session).await?;
        let text = || match (home, &voters) {
            ("zookeeper", _) => "the metadata is in ZooKeeper again\n".to_owned(),
            ("quorum-only", _) => {
                "the migration is finalized: remove zookeeper.connect from all brokers; they no longer need \
                 ZooKeeper\n"
                    .to_owned()
            }
            (_, voters) => format!(
                "the metadata is in the KRaft quorum; voters: {}\nKeep ZooKeeper running until `--final`. To \
                 roll back, run `vltava cluster move-metadata --back`\n",
                joined(voters, ", ")
            ),
        };
        session.print(|| json!({ "home": home, "voters": voters.iter().map(|node| node.0).collect::<Vec<_>>() }), text)
    }

    /// Waits until the metadata is in its new store. Returns the voters, if that is a quorum.
    async fn wait_for_migration(&self, session: &Session) -> Result<Vec<NodeId>, CliError> {
        let deadline = Instant::now() + MIGRATION_TIMEOUT;
        loop {
            match session.with_short_timeout(session.client.quorum()).await {
                Err(Error::Unsupported) if self.back => return Ok(Vec::new()),
                Ok(quorum) if !self.back && quorum.leader.is_some() => {
                    return Ok(quorum.voters.iter().map(|voter| voter.node).collect());
                }
                _ if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
                _ => {
                    let text = "the migration was accepted, but timed out waiting for an active controller: check the \
                     broker logs and run `vltava doctor`";
                    return Err(CliError::failed(text.to_owned()));
                }
            }
        }
    }
}
