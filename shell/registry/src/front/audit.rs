//! The registry's events in the broker's audit log, with the client's address.
//!
//! They are changes, denials and logins. A user's successful login from one address is recorded every five minutes, and
//! a repeated failure every minute.

use super::Host;
use super::authorization::operation;
use crate::{Action, AuditEvent, Resource};
use metadata::acl::host_of;
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;
use vltava_client::text::escape_controls;

const CLIENT: &str = "vltava-schema-registry";
const TEXT_BYTES_MAX: usize = 1024;

#[derive(Clone)]
pub struct Audit {
    pub host: Arc<dyn Host>,
    pub address: IpAddr,
}

impl Audit {
    /// `refused` is the reason for a failure.
    pub fn login(&self, user: Option<&str>, mechanism: &str, refused: Option<&str>) {
        let (user, refused) = (user.map(shorten), refused.map(shorten));
        if let Some(reason) = refused {
            let line = format!("of {} from {} failed: {reason}", user.unwrap_or("a client"), self.address);
            tracing::info!("schema registry authentication {}", escape_controls(&line, &[]));
        }
        let event = json!({
            "event": "login", "principal": user.map(|user| format!("User:{user}")).unwrap_or_default(),
            "host": host_of(self.address), "client": CLIENT, "mechanism": mechanism, "allowed": refused.is_none(), "reason": refused,
        });
        self.host.audit(&["logins"], event);
    }

    pub fn request(&self, principal: &str, event: AuditEvent<'_>) {
        let is_denied = event.status == 403;
        let categories = [(event.action != Action::Read).then_some("changes"), is_denied.then_some("refusals")];
        let (resource, name) = match event.resource {
            Resource::Registry => ("REGISTRY", None),
            Resource::Subject(name) => ("SUBJECT", Some(shorten(name))),
        };
        let event = json!({
            "event": "schema-registry", "principal": principal, "host": host_of(self.address), "client": CLIENT,
            "request": format!("{} {}", shorten(event.method), shorten(event.path)),
            "operation": operation(event.action).name(), "resource": resource, "name": name,
            "allowed": !is_denied, "status": event.status,
        });
        self.host.audit(&Vec::from_iter(categories.into_iter().flatten()), event);
    }
}

fn shorten(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
