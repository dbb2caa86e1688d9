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
    /// 0 during a live migration from Kafka, and until the broker has loaded the metadata.
    pub finalized: i16,
}

/// All registered brokers; None for one that is fenced or does not respond.
pub struct Status(pub BTreeMap<NodeId, Option<Levels>>);

impl Levels {
    /// None for a broker that lacks the feature.
    fn of(described: &Features) -> Option<Levels> {
        described.features.get(FEATURE).map(|it| Levels { supported: it.supported.1, finalized: it.level })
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
            let foreign = || {
                OperationError::failed(format!(
                    "broker {node} runs Apache Kafka, or Vltava 0.2 or older: see `vltava migrate status`"
                ))
            };
            brokers.insert(node, response.map(|features| Levels::of(&features).ok_or_else(foreign)).transpose()?);
        }
        Ok(Status(brokers))
    }

    pub fn running(&self) -> impl Iterator<Item = &Levels> {
        self.0.values().flatten()
    }

    pub fn finalized(&self) -> Option<i16> {
        self.running().map(|levels| levels.finalized).max().filter(|format| *format > 0)
    }

    pub fn blocker(&self, target: i16) -> Option<String> {
        let reason = |(node, levels): (&NodeId, &Option<Levels>)| match levels {
            None if self.finalized() < Some(target) => Some(format!(
                "broker {node} is not running (start it, or run `vltava broker unregister {node}` if it was \
                 decommissioned)"
            )),
            Some(levels) if levels.supported < target => Some(format!("broker {node} is not upgraded")),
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
