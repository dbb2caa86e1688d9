//! Reloads key and trust stores that change on disk, and warns before a certificate expires. Runs off the shard
//! threads.

use super::{Client, Server};
use crate::runtime::clock;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// How often the files are checked for changes.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often an expiry warning is logged again.
const REMINDER: Duration = Duration::from_secs(24 * 3600);
const DAY_S: i64 = 24 * 3600;
/// How long before a certificate's expiry the warnings start.
const WARNED_S: i64 = 30 * DAY_S;

/// A listener that uses TLS.
#[derive(Clone)]
pub struct TlsListener {
    pub listener: String,
    pub server: Arc<Server>,
}

/// Returns the current listeners, which a dynamic configuration change replaces.
pub type Listeners = Arc<dyn Fn() -> Vec<TlsListener> + Send + Sync>;

/// The TLS metrics of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsMetrics {
    pub listener: String,
    pub ends: i64,
    pub made: u64,
    pub failed: u64,
}

pub fn certificates(listeners: &Listeners) -> Vec<TlsMetrics> {
    let metrics = |named: &TlsListener| TlsMetrics {
        listener: named.listener.clone(),
        ends: named.server.loaded.now().ends,
        made: named.server.made.load(Relaxed),
        failed: named.server.failed.load(Relaxed),
    };
    listeners().iter().map(metrics).collect()
}

/// Polls the stores until the process exits.
pub async fn keep(listeners: Listeners, clients: impl Fn() -> Vec<Arc<Client>>) {
    if listeners().is_empty() && clients().is_empty() {
        return;
    }
    let (mut reminded, mut logged) = (None, Vec::new());
    loop {
        logged = log_warnings(&listeners(), &logged);
        if reminded.is_none_or(|at: Instant| at.elapsed() >= REMINDER) {
            reminded = Some(Instant::now());
            expiry_warnings(&listeners).iter().for_each(|line| tracing::warn!("{line}"));
        }
        tokio::time::sleep(INTERVAL).await;
        let (listeners, clients) = (listeners(), clients());
        // File system calls may be slow or hang.
        let reloaded = tokio::task::spawn_blocking(move || reload(&listeners, &clients)).await;
        if reloaded.is_ok_and(|has_changed| has_changed) {
            reminded = None;
        }
    }
}

/// Logs the warnings that are new, and returns all current ones.
pub(super) fn log_warnings(listeners: &[TlsListener], logged: &[String]) -> Vec<String> {
    let mut current = Vec::new();
    for TlsListener { listener, server } in listeners {
        let loaded = server.loaded.now();
        current
            .extend(server.warnings.iter().chain(&loaded.warnings).map(|text| format!("listener {listener}: {text}")));
    }
    for warning in current.iter().filter(|warning| !logged.contains(warning)) {
        tracing::warn!("{warning}");
    }
    current
}

/// Reloads the stores that have changed. Returns whether a listener's have.
fn reload(listeners: &[TlsListener], clients: &[Arc<Client>]) -> bool {
    let mut has_changed = false;
    for TlsListener { listener, server } in listeners {
        match server.reload() {
            Some(Ok(())) => {
                has_changed = true;
                tracing::info!("listener {listener} reloaded its certificate and trust store");
            }
            Some(Err(why)) => tracing::error!(
                "listener {listener} failed to reload its TLS stores and keeps the previous ones: {why}"
            ),
            None => {}
        }
    }
    for client in clients {
        if let Some(Err(why)) = client.reload() {
            tracing::error!(
                "failed to reload the TLS stores for connections to other nodes; keeping the previous ones: {why}"
            );
        }
    }
    has_changed
}

/// A warning for each certificate that expires soon or has expired.
pub fn expiry_warnings(listeners: &Listeners) -> Vec<String> {
    let now = clock::wall().0 / 1000;
    certificates(listeners).iter().filter_map(|metrics| reminder(&metrics.listener, metrics.ends, now)).collect()
}

/// The warning for a certificate that expires soon or has expired.
fn reminder(listener: &str, ends: i64, now: i64) -> Option<String> {
    let left = ends.saturating_sub(now);
    let when = match left {
        WARNED_S.. => return None,
        ..0 => "has expired: clients reject it".to_owned(),
        0..DAY_S => "expires within a day".to_owned(),
        _ => format!("expires in {} days", left / DAY_S),
    };
    Some(format!(
        "the certificate of listener {listener} {when}. Replace the file at ssl.keystore.location; it is reloaded \
         without a restart. A certificate that is given as text in the configuration needs one"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_warnings_start_30_days_ahead() {
        let warning = |left: i64| reminder("SSL", 1_000_000_000, 1_000_000_000 - left).unwrap_or_default();
        assert_eq!(warning(WARNED_S), "");
        assert!(warning(WARNED_S - 1).starts_with("the certificate of listener SSL expires in 29 days. Replace"));
        assert!(warning(1).contains(" expires within a day"));
        assert!(warning(-1).contains(" has expired: clients reject it"));
    }
}
