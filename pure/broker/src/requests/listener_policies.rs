//! Enforces each connection's listener policy: current security settings, and who counts as a node.

use crate::requests::rights::Asker;
use crate::seam::ConnId;
use crate::seam::security::ListenerPolicy;
use metadata::config::Settings;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct ListenerPolicies(BTreeMap<ConnId, Arc<ListenerPolicy>>);

impl ListenerPolicies {
    pub fn open(&mut self, connection: ConnId, policy: Arc<ListenerPolicy>) {
        self.0.insert(connection, policy);
    }

    pub fn close(&mut self, connection: ConnId) {
        self.0.remove(&connection);
    }

    pub fn connections(&self) -> Vec<ConnId> {
        self.0.keys().copied().collect()
    }

    /// Fails if the connection was accepted under other settings than the cluster has, such as a withdrawn trust store.
    pub fn check_current(&self, connection: ConnId, settings: &Settings) -> Result<(), String> {
        let Some(ListenerPolicy { name, overrides: Some(applied), .. }) = self.0.get(&connection).map(Arc::as_ref)
        else {
            return Ok(());
        };
        match *applied == settings.dynamic_security(Some(name)) {
            true => Ok(()),
            false => Err(format!("listener {name} has not applied its dynamic security settings yet")),
        }
    }

    pub fn may_be_node(&self, connection: ConnId, asker: &Asker) -> bool {
        let nodes = self.0.get(&connection).and_then(|policy| policy.nodes.as_ref());
        nodes.is_none_or(|nodes| nodes.contains(&asker.principal))
    }
}
