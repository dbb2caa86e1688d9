//! `vltava cluster upgrade`: shows how far a rolling upgrade is, and finalizes it.

use crate::error::CliError;
use crate::session::{Session, all};
use crate::table::Table;
use clap::Args;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use vltava_client::{Error, ErrorCode, FeatureChange, Features, NodeId, Registered, Text};

const FEATURE: &str = "vltava.version";
/// How long brokers may take to apply a level that the controller has committed.
const PROPAGATION: Duration = Duration::from_secs(5);

/// Show the state of a rolling upgrade, or finalize it.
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

/// What one broker reports.
#[derive(Clone, Copy, Debug)]
struct Levels {
    supported: i16,
    /// None for a release that predates the upgrade gate.
    finalized: Option<i16>,
}

/// All registered brokers; None for one that is fenced or does not respond.
struct Status(BTreeMap<NodeId, Option<Levels>>);

impl Upgrade {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut status = Status::read(session).await?;
        let target = status.running().map(|levels| levels.supported).max().unwrap_or(0);
        let blocker = match status.blocker(target) {
            None if status.finalized() < Some(target) => self.request(session, target).await?,
            blocker => blocker,
        };
        if self.finalize {
            if let Some(blocker) = blocker {
                return Err(CliError::failed(format!("cannot finalize the upgrade: {blocker}")));
            }
            // The operator's next command may use a new feature through any broker.
            let deadline = Instant::now() + PROPAGATION;
            while status.running().any(|levels| levels.finalized < Some(target)) && Instant::now() < deadline {
                tokio::time::sleep(Duration::from_millis(50)).await;
                status = Status::read(session).await?;
            }
        }
        status.print(session, target, blocker.as_deref())
    }

    /// Asks the controller, which also checks controller-only nodes. Returns its reason if it refuses.
    async fn request(&self, session: &Session, target: i16) -> Result<Option<String>, CliError> {
        let levels = vec![(Text::from_static(FEATURE), target)];
        match session.client.update_features(levels, FeatureChange::Upgrade, !self.finalize).await {
            Ok(()) => Ok(None),
            Err(Error::Refused(refused)) if refused.code == ErrorCode::INVALID_UPDATE_VERSION => {
                let reason = refused.to_string();
                let is_old = reason.contains("Local controller");
                Ok(Some(if is_old {
                    "the active controller runs an older release: upgrade it".to_owned()
                } else {
                    reason
                }))
            }
            Err(error) if !self.finalize => Ok(Some(format!("the controllers could not be checked: {error}"))),
            Err(error) => Err(session.context("finalizing the upgrade")(error)),
        }
    }
}

impl Levels {
    /// None for a broker that is not Vltava. Releases without the gate advertise `group.version` with only level 0,
    /// which Kafka never does.
    fn of(described: &Features) -> Option<Levels> {
        if let Some(gate) = described.features.get(FEATURE) {
            return Some(Levels { supported: gate.supported.1, finalized: Some(gate.level) });
        }
        let lacks = |name: &str| described.features.get(name).is_some_and(|feature| feature.supported == (0, 0));
        let supported = if lacks("transaction.version") { 1 } else { 2 };
        lacks("group.version").then_some(Levels { supported, finalized: None })
    }
}

impl Status {
    async fn read(session: &Session) -> Result<Status, CliError> {
        let roster = session.request("listing the brokers", session.client.roster()).await?;
        let describe = async |registered: &Registered| match registered.is_fenced {
            true => None,
            false => session.with_short_timeout(session.client.broker_features(registered.broker.node)).await.ok(),
        };
        let responses = all(roster.brokers.iter().map(describe)).await;
        let mut brokers = BTreeMap::new();
        for (node, response) in roster.brokers.iter().map(|registered| registered.broker.node).zip(responses) {
            let foreign =
                || CliError::failed(format!("broker {node} does not run Vltava: use `vltava cluster features`"));
            brokers.insert(node, response.map(|features| Levels::of(&features).ok_or_else(foreign)).transpose()?);
        }
        Ok(Status(brokers))
    }

    fn running(&self) -> impl Iterator<Item = &Levels> {
        self.0.values().flatten()
    }

    fn finalized(&self) -> Option<i16> {
        self.running().filter_map(|levels| levels.finalized).max()
    }

    fn blocker(&self, target: i16) -> Option<String> {
        let reason = |(node, levels): (&NodeId, &Option<Levels>)| match levels {
            None if self.finalized() < Some(target) => Some(format!(
                "broker {node} is not running (start it, or run `vltava broker unregister {node}` if it was \
                 decommissioned)"
            )),
            Some(levels) if levels.supported < target || levels.finalized.is_none() => {
                Some(format!("broker {node} is not upgraded"))
            }
            None | Some(_) => None,
        };
        let reasons: Vec<String> = self.0.iter().filter_map(reason).collect();
        (!reasons.is_empty()).then(|| reasons.join(", "))
    }

    fn print(&self, session: &Session, target: i16, blocker: Option<&str>) -> Result<(), CliError> {
        let mut table = Table::new(">broker, >supports, running");
        for (node, levels) in &self.0 {
            table.row(json!([node.0, levels.map(|levels| levels.supported), levels.is_some()]));
        }
        let finalized = self.finalized();
        let (state, summary) = match blocker {
            Some(blocker) => ("incomplete", blocker),
            None if finalized >= Some(target) => ("finalized", "all features of this level are enabled"),
            None => ("ready", "rollback is possible until you run `vltava cluster upgrade --finalize`"),
        };
        let level = finalized.map_or("unknown until a broker is upgraded".to_owned(), |level| level.to_string());
        session.print(
            || json!({ "state": state, "level": finalized, "target": target, "blocker": blocker, "brokers": table.json() }),
            || format!("{table}\ncluster level ({FEATURE}): {level}\n{state}: {summary}\n"),
        )
    }
}
