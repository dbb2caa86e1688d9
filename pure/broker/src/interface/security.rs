//! Security configuration of listeners and connections, and this node's credentials for other nodes.

use metadata::Image;
use metadata::config::{Overrides, Settings};
use sasl::gssapi::Acceptor;
use sasl::{Credential, Credentials, Digest, SaslMechanism, TokenValidator};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use types::Text;

/// The security state of an accepted connection.
#[derive(Clone, Debug, Default)]
pub struct ConnectionSecurity {
    /// The principal of the client certificate, if there is one.
    pub certified: Option<Text>,
    /// `None` if the listener requires no SASL authentication and serves all APIs.
    pub gate: Option<Arc<ListenerSecurity>>,
    /// The client was admitted although it does not use the listener's security protocol.
    pub is_stranger: bool,
    /// None on a node that has no secured listener.
    pub policy: Option<Arc<ListenerPolicy>>,
}

/// What the broker must know of the listener that accepted a connection.
#[derive(Clone, Default)]
pub struct ListenerPolicy {
    pub name: Text,
    /// The dynamic security settings that the listener was built from; none if it has neither TLS nor SASL.
    pub overrides: Option<Overrides>,
    /// Without an authorizer, the only principals that may use the controller's APIs for nodes. None: everyone who may connect.
    pub nodes: Option<Vec<Text>>,
}

/// The overrides hold passwords.
impl fmt::Debug for ListenerPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerPolicy").field("name", &self.name).field("nodes", &self.nodes).finish_non_exhaustive()
    }
}

/// What a service beside the broker needs to authenticate and authorize as a listener does.
#[derive(Clone)]
pub struct AccessState {
    pub node: types::NodeId,
    pub image: Arc<Image>,
    /// The SCRAM users of the nodes, which apply unless the image has the same user.
    pub node_credentials: Vec<(Digest, String, Credential)>,
    /// The dynamic security settings that the listener must have applied.
    pub overrides: Overrides,
}

/// Checks that the listeners could be built from changed settings, for example that a new key store can be read.
pub trait ListenerValidator: Send + Sync {
    fn validate(&self, settings: &Settings) -> Result<(), String>;

    /// Checks the listeners against the metadata that a sole voter has recovered, before it replaces its registration.
    fn validate_recovered(&self, _image: &Image) -> Result<(), String> {
        Ok(())
    }
}

/// The SASL configuration of a listener, or its restriction to controller APIs.
#[derive(Clone, Default)]
pub struct ListenerSecurity {
    /// The enabled mechanisms, each with its maximum session lifetime.
    pub mechanisms: Vec<(SaslMechanism, Option<u64>)>,
    /// The users of PLAIN.
    pub passwords: BTreeMap<String, String>,
    /// Validates the tokens of OAUTHBEARER.
    pub judge: Option<Arc<dyn TokenValidator>>,
    /// Validates the tickets of GSSAPI.
    pub acceptor: Option<Arc<dyn Acceptor>>,
    /// The maximum size of a SASL message.
    pub message_bytes_max: usize,
    /// The listener requires no authentication and serves only controller APIs.
    pub is_for_controllers: bool,
}

/// Omits the passwords.
impl fmt::Debug for ListenerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerSecurity").field("mechanisms", &self.mechanisms).finish_non_exhaustive()
    }
}

impl ListenerSecurity {
    /// The names of the enabled mechanisms.
    pub(crate) fn names(&self) -> Vec<Text> {
        self.mechanisms.iter().map(|(mechanism, _)| Text::from_static(mechanism.name())).collect()
    }
}

/// The listener through which another node is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerListener {
    /// `inter.broker.listener.name`
    #[default]
    Brokers,
    /// `controller.listener.names`, or `--peer-listen`
    Controllers,
    /// Any other. This node has no credentials for it, and only checks that it accepts a connection.
    Clients,
}

/// The SASL credentials with which this node authenticates to others.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeCredentials {
    pub mechanism: SaslMechanism,
    pub username: String,
    /// Empty for GSSAPI, whose credentials come with each link.
    pub password: String,
}

/// Omits the password.
impl fmt::Debug for NodeCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeCredentials").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

impl NodeCredentials {
    pub(crate) fn credentials(&self, nonce: String) -> Credentials {
        let NodeCredentials { username, password, .. } = self.clone();
        Credentials::Password { username, password, nonce, is_delegation_token: false }
    }
}

/// This node's credentials and secrets.
#[derive(Clone, Default)]
pub struct Security {
    pub badges: BTreeMap<PeerListener, NodeCredentials>,
    /// The listener that the voters' addresses belong to.
    pub voters: PeerListener,
    /// Secret random bytes from the operating system.
    pub secret: Vec<u8>,
    pub validator: Option<Arc<dyn ListenerValidator>>,
}

/// Omits the secret.
impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security").field("badges", &self.badges).finish_non_exhaustive()
    }
}

impl Security {
    /// The SCRAM credentials of the nodes' own users, with which nodes authenticate before the metadata has any users.
    pub(crate) fn node_credentials(&self) -> Vec<(Digest, String, Credential)> {
        let of = |own: &NodeCredentials| {
            let digest = own.mechanism.digest()?;
            let salt = Digest::Sha256.mac(&self.secret, own.username.as_bytes());
            let credential = Credential::of_password(digest, &own.password, salt, 4096);
            Some((digest, own.username.clone(), credential))
        };
        self.badges.values().filter_map(of).collect()
    }
}
