//! Records API calls with the browser's address. The brokers' own events have the console's.

use crate::api::{Effect, Route};
use crate::params::Params;
use crate::worker::Console;
use axum::http::StatusCode;
use serde_json::json;
use std::net::IpAddr;

/// The parameters that name what a call is about. Others may hold secrets or records.
const SUBJECTS: [&str; 6] = ["topic", "group", "user", "principal", "id", "broker"];
const NAME_BYTES_MAX: usize = 1024;

#[derive(Default)]
pub struct Entry {
    category: Option<&'static str>,
    request: &'static str,
    principal: Option<String>,
    name: Option<String>,
}

impl Entry {
    pub fn sign_in(params: &Params) -> Entry {
        let principal = subject(params).map(|user| format!("User:{user}"));
        Entry { category: Some("logins"), request: "sign-in", principal, name: None }
    }

    pub fn call(route: &Route, principal: Option<String>, params: &Params) -> Entry {
        let category =
            if route.effect == Effect::Write { Some("changes") } else { route.has_records.then_some("access") };
        Entry { category, request: route.path, principal, name: subject(params) }
    }

    pub fn record(self, console: &Console, host: IpAddr, status: StatusCode) {
        // The other calls repeat while a page is open.
        let Some((node, category)) = console.options.node.as_ref().zip(self.category) else { return };
        let event = json!({
            "event": "console", "principal": self.principal, "host": host.to_string(), "client": "vltava-console",
            "request": self.request, "name": self.name, "status": status.as_u16(),
        });
        node.audit(&[category, if status == StatusCode::FORBIDDEN { "refusals" } else { category }], event);
    }
}

fn subject(params: &Params) -> Option<String> {
    let name = SUBJECTS.iter().find_map(|name| params.value(name)?.as_str())?;
    Some(name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned())
}
