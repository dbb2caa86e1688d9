//! Records API calls with the browser's address. The brokers' own events have the console's.

use crate::api::{Effect, Route};
use crate::params::Params;
use crate::worker::Console;
use axum::http::StatusCode;
use serde_json::json;
use std::net::IpAddr;

/// The parameters that name what a call is about. Others may hold secrets or records.
const SUBJECTS: [&str; 7] = ["topic", "subject", "group", "user", "principal", "id", "broker"];
const NAME_BYTES_MAX: usize = 1024;

#[derive(Clone)]
pub struct Entry {
    host: IpAddr,
    /// `None` for the calls that repeat while a page is open.
    category: Option<&'static str>,
    request: Option<&'static str>,
    principal: Option<String>,
    name: Option<String>,
}

impl Entry {
    pub fn new(host: IpAddr) -> Entry {
        Entry { host, category: None, request: None, principal: None, name: None }
    }

    pub fn sign_in(host: IpAddr, params: &Params) -> Entry {
        let principal = subject(params).map(|user| format!("User:{user}"));
        Entry { host, category: Some("logins"), request: Some("sign-in"), principal, name: None }
    }

    pub fn call(host: IpAddr, route: &Route, principal: Option<String>, params: &Params) -> Entry {
        let category =
            if route.effect == Effect::Write { Some("changes") } else { route.has_records.then_some("access") };
        Entry { host, category, request: Some(route.path), principal, name: subject(params) }
    }

    pub fn record(&self, console: &Console, status: StatusCode) {
        let refusal = (status == StatusCode::FORBIDDEN).then_some("refusals");
        let categories = Vec::from_iter(self.category.into_iter().chain(refusal));
        let Some((node, request)) = console.options.node.as_ref().zip(self.request) else { return };
        let event = json!({
            "event": "console", "principal": self.principal, "host": self.host.to_string(), "client": "vltava-console",
            "request": request, "name": self.name, "status": status.as_u16(),
        });
        node.audit(&categories, event);
    }
}

fn subject(params: &Params) -> Option<String> {
    let value = SUBJECTS.iter().find_map(|name| params.value(name))?;
    let Some(name) = value.as_str() else { return value.as_i64().map(|id| id.to_string()) };
    Some(name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned())
}
