//! Enforces each connection's listener policy: current security settings, and who counts as a node.

use crate::interface::ConnId;
use crate::interface::security::ListenerPolicy;
use crate::requests::authorizer::Requester;
use metadata::config::Settings;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct ListenerPolicies {
    policies: BTreeMap<ConnId, Arc<ListenerPolicy>>,
}

impl ListenerPolicies {
    pub fn open(&mut self, connection: ConnId, policy: Arc<ListenerPolicy>) {
        self.policies.insert(connection, policy);
    }

    pub fn close(&mut self, connection: ConnId) {
        self.policies.remove(&connection);
    }

    pub fn connections(&self) -> Vec<ConnId> {
        self.policies.keys().copied().collect()
    }

    /// Fails if the connection was accepted under other settings than the cluster has, such as a withdrawn trust store.
    pub fn check_current(&self, connection: ConnId, settings: &Settings) -> Result<(), String> {
        let Some(ListenerPolicy { name, overrides: Some(applied), .. }) =
            self.policies.get(&connection).map(Arc::as_ref)
        else {
            return Ok(());
        };
        match *applied == settings.dynamic_security(Some(name)) {
            true => Ok(()),
            false => Err(format!("listener {name} has not applied its dynamic security settings yet")),
        }
    }

    /// Nodes never authenticate with delegation tokens, which any user can create for any owner without an authorizer.
    pub fn may_be_node(&self, connection: ConnId, requester: &Requester) -> bool {
        let nodes = self.policies.get(&connection).and_then(|policy| policy.nodes.as_ref());
        nodes.is_none_or(|nodes| !requester.by_token && nodes.contains(&requester.principal))
    }
}
