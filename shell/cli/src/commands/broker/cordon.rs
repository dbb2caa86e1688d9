//! `vltava broker cordon` and `uncordon`.

use crate::cluster_snapshot::ClusterSnapshot;
use clap::Args;
use operations::cordon::{cordon, uncordon};
use operations::reassignment_plan::check_known;
use std::time::Duration;
use terminal::error::CliError;
use terminal::session::{DryRun, Session};
use vltava_client::NodeId;

const POLL: Duration = Duration::from_millis(100);
const POLLS_MAX: u32 = 50;

/// Keep new replicas off a broker.
///
/// It sets the broker's cordoned.log.dirs to `*`, until you uncordon or unregister it. New topics, `drain`, `balance`
/// and `set-replication-factor` then avoid the broker, and a topic that needs more brokers than remain is refused. An
/// explicit assignment can still name it.
#[derive(Debug, Args)]
pub(super) struct Cordon {
    #[command(flatten)]
    target: Target,
}

/// Allow new replicas on a cordoned or drained broker again.
#[derive(Debug, Args)]
pub(super) struct Uncordon {
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Target {
    /// The broker id
    #[arg(value_name = "ID")]
    broker: i32,
    #[command(flatten)]
    mode: DryRun,
}

impl Cordon {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        self.target.set(session, true).await
    }
}

impl Uncordon {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        self.target.set(session, false).await
    }
}

impl Target {
    async fn set(&self, session: &Session, is_cordoned: bool) -> Result<(), CliError> {
        let (snapshot, node) = (ClusterSnapshot::take(session).await?, NodeId(self.broker));
        let words = if is_cordoned { ["cordon", "cordoned"] } else { ["uncordon", "uncordoned"] };
        check_known(&snapshot, node)?;
        if !snapshot.live_brokers().contains(&node) {
            return Err(CliError::failed(format!(
                "cannot {} broker {node} while it is down: start it first",
                words[0]
            )));
        }
        if !self.mode.dry_run {
            if is_cordoned {
                cordon(session, node).await?
            } else {
                uncordon(session, node).await?
            }
            confirm(session, node, is_cordoned).await?;
        }
        session.report_named(self.mode, words, "broker", node.0)
    }
}

/// Waits until the broker has applied the change.
async fn confirm(session: &Session, node: NodeId, wanted: bool) -> Result<(), CliError> {
    for _ in 0..POLLS_MAX {
        let cordons = session.request("describing log directories", session.client.cordons(node)).await?;
        if cordons.iter().all(|(_, is_cordoned)| *is_cordoned == wanted) {
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
    Err(CliError::failed(match wanted {
        true => format!("broker {node} does not apply cordoned.log.dirs: upgrade it"),
        false => format!(
            "broker {node} is still cordoned: remove cordoned.log.dirs from its configuration file, or if it is being \
             decommissioned, run `vltava broker decommission {node} --cancel`"
        ),
    }))
}
