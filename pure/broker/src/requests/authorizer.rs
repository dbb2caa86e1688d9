//! ACL authorization with a per-shard cache. Decisions are kept until the ACLs change, so a request costs one lookup
//! per resource.

use crate::context::Context;
use crate::interface::audit::{AuditAction, AuditEvent, AuditFilter};
use crate::interface::{Level, Output};
use crate::requests::cache::Cache;
use bytes::Bytes;
use metadata::Image;
use metadata::acl::{AccessRequest, Authorizer, Operation, ResourceType, host_of};
use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::Arc;
use types::Text;
use types::codec::{Reader, Writer};

/// The most denials that are logged per input. Further ones are only counted.
const LOGGED_DENIALS_MAX: usize = 20;

/// The principal and host that ACLs are matched against.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Requester {
    /// `User:alice`.
    pub principal: Text,
    /// The client's address, in Java's format.
    pub host: Text,
    /// It authenticated with a delegation token.
    pub by_token: bool,
}

impl Requester {
    pub fn new(principal: Text, ip: IpAddr) -> Requester {
        Requester { principal, host: Text::from(host_of(ip)), by_token: false }
    }

    /// Serializes the principal as Kafka does for an Envelope: the format version, then its type and name.
    pub fn encode_principal(&self) -> Bytes {
        let (kind, name) = self.principal.split_once(':').unwrap_or_default();
        let mut writer = Writer::default();
        writer.i16(0);
        writer.text(true, kind);
        writer.text(true, name);
        writer.bool(self.by_token);
        // No tagged fields.
        writer.uvarint(0);
        writer.buffer.freeze()
    }

    /// The original requester, from the principal and address in an Envelope.
    pub fn from_envelope(principal: Bytes, address: &[u8]) -> Option<Requester> {
        let mut reader = Reader::new(principal);
        if reader.i16().ok()? != 0 {
            return None;
        }
        let (kind, name, by_token) = (reader.text(true).ok()?, reader.text(true).ok()?, reader.bool().ok()?);
        let ip = match address.len() {
            4 => IpAddr::from(<[u8; 4]>::try_from(address).ok()?),
            _ => IpAddr::from(<[u8; 16]>::try_from(address).ok()?),
        };
        Some(Requester { by_token, ..Requester::new(Text::from(format!("{kind}:{name}")), ip) })
    }
}

/// An operation to authorize. Without a name it covers any resource of the type.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Action {
    pub operation: Operation,
    pub resource: ResourceType,
    pub name: Option<Text>,
}

/// The last field says whether the check was quiet: the result of a listing must not hide a later denial from the log.
type Check = (Arc<Requester>, Action, bool);

#[derive(Default)]
pub(crate) struct AuthorizationCache {
    /// `None` if authorization is disabled.
    authorizer: Option<Authorizer>,
    /// The events to audit.
    pub wanted: Option<AuditFilter>,
    events: RefCell<Vec<AuditEvent>>,
    known: RefCell<Cache<Check, bool>>,
    refused: RefCell<Vec<String>>,
    unlogged_denials: RefCell<usize>,
}

impl AuthorizationCache {
    pub fn new(authorizer: Option<Authorizer>, wanted: Option<AuditFilter>) -> AuthorizationCache {
        AuthorizationCache { authorizer, wanted, ..AuthorizationCache::default() }
    }

    /// Whether authorization or auditing is enabled.
    pub fn is_enabled(&self) -> bool {
        self.authorizer.is_some() || self.wanted.is_some()
    }

    /// Queues an audit event.
    pub fn note_event(&self, event: AuditEvent) {
        self.events.borrow_mut().push(event);
    }

    /// The events of the current input.
    pub fn events(&mut self) -> &mut [AuditEvent] {
        self.events.get_mut()
    }

    /// The event for a TLS handshake, if authentications are audited: the certificate's user, or the reason for a failure.
    pub fn tls_event(&self, ip: IpAddr, user: Result<&str, &str>) -> Option<AuditEvent> {
        self.wanted.filter(|wanted| wanted.logins)?;
        let principal = user.map(|user| Text::from(format!("User:{user}"))).unwrap_or_default();
        let Requester { principal, host, .. } = Requester::new(principal, ip);
        let deed = AuditAction::Login { mechanism: "SSL", refused: user.err().map(str::to_owned) };
        Some(AuditEvent { principal, host, client: None, deed })
    }

    /// Whether the principal is allowed everything, regardless of ACLs.
    pub fn trusts(&self, principal: &Text) -> bool {
        self.authorizer.as_ref().is_none_or(|known| known.super_users.contains(principal))
    }

    pub fn authorizer(&self) -> Option<&Authorizer> {
        self.authorizer.as_ref()
    }

    /// Clears the cache after an ACL change.
    pub fn forget(&mut self) {
        self.known.get_mut().clear();
    }

    /// Returns whether the action is allowed, and whether that was a cache miss. A denial is logged once, unless the
    /// client did not name the resource itself (`quietly`).
    pub fn allows(&self, image: &Image, requester: &Arc<Requester>, action: Action, quietly: bool) -> (bool, bool) {
        if !self.is_enabled() {
            return (true, false);
        }
        let key = (requester.clone(), action, quietly);
        if let Some(known) = self.known.borrow().get(&key) {
            return (known, false);
        }
        let (requester, action, _) = key;
        let access = |name| AccessRequest {
            principal: &requester.principal,
            host: &requester.host,
            operation: action.operation,
            resource: action.resource,
            name,
        };
        let allowed = match (&self.authorizer, &action.name) {
            (None, _) => true,
            (Some(authorizer), Some(name)) => authorizer.decide_in(image, &access(name)).is_allowed(),
            (Some(authorizer), None) => authorizer.allows_any(image.rules(), &access("")),
        };
        if !allowed && !quietly {
            self.note(&requester, &action);
        }
        let name_bytes = requester.principal.len() + action.name.as_ref().map_or(0, |name| name.len());
        // A name that is a slice of a request would keep the whole request in memory.
        let action = Action { name: action.name.as_ref().map(Text::detached), ..action };
        self.known.borrow_mut().insert((requester, action, quietly), allowed, name_bytes);
        (allowed, true)
    }

    fn note(&self, requester: &Requester, action: &Action) {
        let mut refused = self.refused.borrow_mut();
        if refused.len() >= LOGGED_DENIALS_MAX {
            *self.unlogged_denials.borrow_mut() += 1;
            return;
        }
        let name = action.name.as_deref().unwrap_or("(any)");
        let (operation, resource) = (action.operation.name(), action.resource.name());
        refused.push(format!(
            "authorization failed: {} at {} is denied {operation} on {resource} {name}",
            requester.principal, requester.host
        ));
    }

    /// Writes the queued denials and audit events.
    pub fn flush_logs(&mut self, context: &mut Context) {
        for text in self.refused.get_mut().drain(..) {
            context.log(Level::Info, text);
        }
        for event in self.events.get_mut().drain(..) {
            context.out.push(Output::Audit(Box::new(event)));
        }
        let unlogged_denials = std::mem::take(self.unlogged_denials.get_mut());
        if unlogged_denials > 0 {
            context.log(Level::Info, format!("{unlogged_denials} more authorization failures were not logged"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requester_round_trips_through_an_envelope() {
        let requester = Requester::new(Text::from("User:CN=a:b"), IpAddr::from([10, 1, 2, 3]));
        assert_eq!(Requester::from_envelope(requester.encode_principal(), &[10, 1, 2, 3]), Some(requester));
        assert_eq!(Requester::from_envelope(Bytes::new(), &[10, 1, 2, 3]), None);
    }

    #[test]
    fn a_host_is_formatted_as_in_java() {
        let host = |ip: &str| Requester::new(Text::default(), ip.parse().expect("an address")).host.to_string();
        assert_eq!(
            ["10.1.2.3", "::ffff:10.1.2.3", "::1", "2001:db8::a0"].map(host),
            ["10.1.2.3", "10.1.2.3", "0:0:0:0:0:0:0:1", "2001:db8:0:0:0:0:0:a0"]
        );
    }
}
