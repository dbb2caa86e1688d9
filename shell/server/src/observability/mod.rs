//! Logging, metrics, health checks and their HTTP endpoint.

pub mod extension;
pub(crate) mod http;
mod http_listener;
pub(crate) mod log_limiter;
pub mod logging;
pub(crate) mod metrics;
pub(crate) mod watchdog;
