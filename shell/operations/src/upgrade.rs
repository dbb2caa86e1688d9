//! Reads how far a rolling upgrade is.

use crate::error::OperationError;
use crate::session::{AdminSession, all};
pub use metadata::upgrade::is_vltava;
use std::collections::BTreeMap;
use vltava_client::{Features, NodeId, RegisteredBroker};

pub const FEATURE: &str = "vltava.version";

/// What one broker reports.
#[derive(Clone, Copy, Debug)]
pub struct Levels {
    pub supported: i16,
    /// None for a release that predates the upgrade gate.
    pub finalized: Option<i16>,
}

/// All registered brokers; None for one that is fenced or does not respond.
pub struct Status(pub BTreeMap<NodeId, Option<Levels>>);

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
    pub async fn read(session: &dyn AdminSession) -> Result<Status, OperationError> {
        let roster = session.request("listing the brokers", session.client().describe_cluster()).await?;
        let describe = async |registered: &RegisteredBroker| match registered.is_fenced {
            true => None,
            false => session.with_short_timeout(session.client().broker_features(registered.broker.node)).await.ok(),
        };
        let responses = all(roster.brokers.iter().map(describe)).await;
        let mut brokers = BTreeMap::new();
        for (node, response) in roster.brokers.iter().map(|registered| registered.broker.node).zip(responses) {
            let foreign =
                || OperationError::failed(format!("broker {node} does not run Vltava: use `vltava cluster features`"));
            brokers.insert(node, response.map(|features| Levels::of(&features).ok_or_else(foreign)).transpose()?);
        }
        Ok(Status(brokers))
    }

    pub fn running(&self) -> impl Iterator<Item = &Levels> {
        self.0.values().flatten()
    }

    pub fn finalized(&self) -> Option<i16> {
        self.running().filter_map(|levels| levels.finalized).max()
    }

    pub fn blocker(&self, target: i16) -> Option<String> {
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

    /// The highest level that a running broker supports.
    pub fn target(&self) -> i16 {
        self.running().map(|levels| levels.supported).max().unwrap_or(0)
    }
}
