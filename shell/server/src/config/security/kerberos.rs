//! The Kerberos settings of a listener, for accepting tickets and for connecting to other nodes.
//!
//! The service name and the renewal settings apply to the connections that a node opens, so only the inter-broker and
//! controller listeners use them. A dynamic change of the login module, service name or user name with which the node
//! itself authenticates is refused, because it could cut the node off from the controller.

use super::acceptor::{self, RULES};
use super::{JAAS, ListenerSettings, OutboundSecurity};
use broker::NodeCredentials;
use broker::sasl::gssapi::Acceptor;
use broker::sasl::{KerberosRules, SaslMechanism};
use std::sync::Arc;
use vltava_client::kerberos::{Initiator, LOGIN_MODULE, LoginOptions, Renewal, ServiceKey, default_realm, qualified};
use vltava_client::stores::{Jaas, Secret};

const GSSAPI: SaslMechanism = SaslMechanism::Gssapi;
const SERVICE: &str = "sasl.kerberos.service.name";

impl ListenerSettings<'_> {
    pub(super) fn kerberos_acceptor(&self) -> Result<Arc<dyn Acceptor>, String> {
        let key = ServiceKey::new(&self.kerberos_login()?).map_err(|why| format!("{}: {why}", self.place(GSSAPI)))?;
        acceptor::start(key, self.kerberos_rules()?)
    }

    /// The user name is what other nodes with the same rules map this node's principal to.
    pub(super) fn kerberos_credentials(&self) -> Result<NodeCredentials, String> {
        let missing = || format!("{} has no principal, which inter-node connections need", self.place(GSSAPI));
        let principal = qualified(&self.kerberos_login()?.principal.ok_or_else(missing)?)?;
        // A broker need not have the rules of the controllers' listener.
        let username = self.kerberos_rules()?.user(&principal).unwrap_or(principal);
        Ok(NodeCredentials { mechanism: GSSAPI, username, password: String::new() })
    }

    pub(super) fn kerberos_initiator(&self) -> Result<Arc<Initiator>, String> {
        let fraction = |name| Renewal::fraction(&self.kerberos_setting(name)).map_err(|why| format!("{name}: {why}"));
        let renewal = Renewal {
            window_factor: fraction("sasl.kerberos.ticket.renew.window.factor")?,
            jitter: fraction("sasl.kerberos.ticket.renew.jitter")?,
            // A negative value means no minimum.
            interval_ms_min: self.kerberos_setting("sasl.kerberos.min.time.before.relogin").parse().unwrap_or(0),
        };
        let initiator = Initiator::new(self.kerberos_login()?, renewal);
        initiator.map(Arc::new).map_err(|why| format!("listener {}: {why}", self.listener))
    }

    /// The options of a client that authenticates as this node.
    pub(super) fn kerberos_client(&self) -> Result<[(String, Secret); 2], String> {
        let options = [(JAAS, self.kerberos_module()?.to_inline()), (SERVICE, self.kerberos_login()?.service)];
        Ok(options.map(|(name, value)| (name.to_owned(), Secret(value))))
    }

    fn kerberos_module(&self) -> Result<Jaas, String> {
        self.jaas(GSSAPI)?.ok_or_else(|| {
            format!(
                "GSSAPI needs {LOGIN_MODULE} in {}. It is the default mechanism: to use another, set sasl.enabled.mechanisms, \
                 sasl.mechanism.inter.broker.protocol and sasl.mechanism.controller.protocol",
                self.place(GSSAPI)
            )
        })
    }

    fn kerberos_login(&self) -> Result<LoginOptions, String> {
        let options = LoginOptions::new(&self.kerberos_module()?.options, &self.kerberos_setting(SERVICE));
        options.map_err(|why| format!("{}: {why}", self.place(GSSAPI)))
    }

    fn kerberos_rules(&self) -> Result<KerberosRules, String> {
        KerberosRules::parse(&self.kerberos_setting(RULES), &default_realm()?).map_err(|why| format!("{RULES}: {why}"))
    }

    fn kerberos_setting(&self, name: &str) -> String {
        self.of(Some(GSSAPI), name).or_else(|| self.text(name)).unwrap_or_default()
    }
}

impl OutboundSecurity {
    /// Whether the node would authenticate in the same way, and as the same user.
    pub fn has_credentials_of(&self, other: &OutboundSecurity) -> bool {
        let mut logins = self.link_kerberos.values().zip(other.link_kerberos.values());
        self.security.badges == other.security.badges && logins.all(|(own, other)| own.has_same_login(other))
    }

    /// Keeps the tickets whose settings have not changed, so that an unrelated change does not depend on the KDC.
    pub fn with_tickets_of(mut self, previous: &OutboundSecurity) -> OutboundSecurity {
        for (side, initiator) in &mut self.link_kerberos {
            if let Some(known) = previous.link_kerberos.get(side).filter(|known| known.has_same_settings(initiator)) {
                *initiator = known.clone();
            }
        }
        self
    }
}
