//! `vltava cluster upgrade`: shows how far a rolling upgrade is, and finalizes it.

use clap::Args;
use operations::upgrade::{FEATURE, Status};
use serde_json::json;
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::Table;
use vltava_client::{Error, ErrorCode, FeatureChange, Text};

/// How long brokers may take to apply a level that the controller has committed.
const PROPAGATION: Duration = Duration::from_secs(5);

/// Show the state of a rolling upgrade, or finalize it.
///
/// The state is incomplete while some nodes are not upgraded or not running, ready when all are, and then finalized.
///
/// Finalizing needs Alter on the cluster. It changes none of Kafka's feature levels.
#[derive(Debug, Args)]
#[command(
    after_help = "Until an upgrade is finalized, the cluster writes only what the previous release can read, so every node \
can be rolled back. Finalizing enables the new release's features and cannot be undone.

Examples:
  vltava cluster upgrade
  vltava cluster upgrade --finalize"
)]
pub struct Upgrade {
    /// Enable the new release's features and give up rollback; every node must be upgraded and running
    #[arg(long)]
    finalize: bool,
}

impl Upgrade {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut status = Status::read(session).await?;
        let target = status.target();
        let blocker = match status.blocker(target) {
            // Beside Kafka, no format is stored, and a Kafka controller's refusal would not say why.
            None if status.finalized().is_none() => self
                .request(session, target)
                .await?
                .map(|reason| format!("the migration from Kafka has not ended; see `vltava migrate status`. {reason}")),
            None if status.finalized() < Some(target) => self.request(session, target).await?,
            blocker => blocker,
        };
        if self.finalize {
            if let Some(blocker) = blocker {
                return Err(CliError::failed(format!("cannot finalize the upgrade: {blocker}")));
            }
            // The operator's next command may use a new feature through any broker.
            let deadline = Instant::now() + PROPAGATION;
            while status.running().any(|levels| levels.finalized < target) && Instant::now() < deadline {
                tokio::time::sleep(Duration::from_millis(50)).await;
                status = Status::read(session).await?;
            }
        }
        print(&status, session, target, blocker.as_deref())
    }

    /// Sends the upgrade to the controller, which also checks controller-only nodes. Returns the reason if it is
    /// rejected.
    async fn request(&self, session: &Session, target: i16) -> Result<Option<String>, CliError> {
        let levels = vec![(Text::from_static(FEATURE), target)];
        match session.client.update_features(levels, FeatureChange::Upgrade, !self.finalize).await {
            Ok(()) => Ok(None),
            Err(Error::Refused(refused)) if refused.code == ErrorCode::INVALID_UPDATE_VERSION => {
                Ok(Some(refused.to_string()))
            }
            Err(error) if !self.finalize => Ok(Some(format!("the controllers could not be checked: {error}"))),
            Err(error) => Err(session.context("finalizing the upgrade")(error)),
        }
    }
}

fn print(status: &Status, session: &Session, target: i16, blocker: Option<&str>) -> Result<(), CliError> {
    let mut table = Table::new(">broker, >supports, running");
    for (node, levels) in &status.0 {
        table.row(json!([node.0, levels.map(|levels| levels.supported), levels.is_some()]));
    }
    let finalized = status.finalized();
    let (state, summary) = match blocker {
        Some(blocker) => ("incomplete", blocker),
        None if finalized >= Some(target) => ("finalized", "all features of this level are enabled"),
        None => {
            ("ready", "rollback to the previous release is possible until you run `vltava cluster upgrade --finalize`")
        }
    };
    let level = finalized.map_or("none yet".to_owned(), |level| level.to_string());
    session.print(
        || json!({ "state": state, "level": finalized, "target": target, "blocker": blocker, "brokers": table.json() }),
        || format!("{table}\ncluster level ({FEATURE}): {level}\n{state}: {summary}\n"),
    )
}
