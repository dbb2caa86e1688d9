//! Logging, metrics, health checks and their HTTP endpoint.

pub mod diagnostics;
pub mod extension;
pub(crate) mod http;
mod http_listener;
mod http_memory;
pub(crate) mod log_limiter;
pub mod logging;
pub(crate) mod metrics;
mod metrics_page;
mod recent_log;
pub mod startup_task;
pub(crate) mod watchdog;
