//! One API call: its parameters and the user's client.

use crate::guard::Location;
use crate::params::Params;
use crate::report::Report;
use crate::sessions::{Connection, Session};
use crate::slots::Slot;
use crate::worker::Console;
use operations::session::{AdminSession, Frontend, Progress, STALL_LIMIT, Unit};
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use vltava_client::Client;

/// A stream or a job keeps a clone, and with it the slot.
#[derive(Clone)]
pub struct Call {
    pub console: Rc<Console>,
    pub location: Location,
    /// The browser's address, or else that of its proxy.
    pub peer: IpAddr,
    pub version: axum::http::Version,
    pub audit: crate::audit::Entry,
    pub session: Rc<Session>,
    pub connection: Rc<Connection>,
    pub params: Rc<Params>,
    pub report: Report,
    pub _slot: Option<Rc<Slot>>,
}

impl AdminSession for Call {
    fn client(&self) -> &Client {
        &self.connection.client
    }

    fn frontend(&self) -> Frontend {
        Frontend::Console
    }

    fn bootstrap(&self) -> &str {
        &self.connection.bootstrap
    }

    fn stall_limit(&self) -> Duration {
        STALL_LIMIT
    }

    fn warn(&self, warning: &str) {
        self.report.warn(warning);
    }

    fn progress(&self, total: Option<u64>, unit: Unit) -> Box<dyn Progress> {
        self.report.begin(total, unit);
        Box::new(self.report.clone())
    }

    fn stopped(&self) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(self.report.clone().stopped())
    }
}

/// So that handlers can use the session's methods without importing the trait.
impl std::ops::Deref for Call {
    type Target = dyn AdminSession;

    fn deref(&self) -> &Self::Target {
        self
    }
}
