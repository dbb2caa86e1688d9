//! A broker takes part in the cluster only once `/brokers/ids/ID` is its own. Otherwise a second process with the controller's id
//! would take `/controller` for a leftover of its own last run, and replace the live broker's registration.

use crate::interface::Output;
use crate::operation::Node;
use crate::purpose::Purpose;
use crate::state::{Registration, ZooKeeperLog};
use crate::znodes::{broker_path, voter};

const RETRY_MS: u64 = 500;
/// Longer than ZooKeeper's default maximum session timeout of 40 s. Waiting for ever would seize the id at its owner's next restart.
const CONFLICT_MAX_MS: u64 = 60_000;

impl ZooKeeperLog {
    /// Describes the other owner of this broker's id, while waiting for its session to expire.
    #[must_use]
    pub fn id_conflict(&self) -> Option<&str> {
        self.registration.conflict.as_ref().map(|(_, text)| text.as_str())
    }

    pub(crate) fn registered(&mut self) {
        let owned = Registration { owns_id: true, has_owned_id: true, conflict: None };
        if !std::mem::replace(&mut self.registration, owned).owns_id {
            self.follow();
        }
    }

    /// The registration could not be created; `node` is the existing one.
    pub(crate) fn on_registrant(&mut self, node: Option<&Node>) {
        self.send_later(Purpose::Register, RETRY_MS);
        let Some(node) = node else { return };
        let (own, other) = (self.as_voter(), voter(self.config.node, &node.data));
        // This process holds the directory's lock and the port, so that session is an earlier one of this broker.
        if other.as_ref() == Some(&own) {
            return self.registered();
        }
        let at = other.as_ref().map(|other| format!(" at {}:{}", other.endpoint.host, other.endpoint.port));
        let text = format!(
            "node id {} is in use by another broker{} ({} in ZooKeeper). Give a new broker an unused --node-id and an empty data \
             directory; to replace a broker, stop it and wait for zookeeper.session.timeout.ms",
            own.id,
            at.unwrap_or_default(),
            broker_path(own.id)
        );
        // With only a new disk, or only a new address, it is probably this broker's last run, whose session is about to expire.
        let is_unrelated =
            other.is_some_and(|other| other.directory != own.directory && other.endpoint != own.endpoint);
        let since = self.registration.conflict.as_ref().map_or(self.now.at, |(since, _)| *since);
        if !self.registration.has_owned_id && (is_unrelated || since.plus_ms(CONFLICT_MAX_MS) <= self.now.at) {
            self.outputs.push(Output::Fatal { reason: text.clone() });
        }
        self.registration.conflict = Some((since, text));
    }
}
