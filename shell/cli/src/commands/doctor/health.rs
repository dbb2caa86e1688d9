//! Reads each broker's `/health` endpoint, which reports problems that the Kafka protocol does not expose.

use super::advice::Finding;
use crate::session::Session;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use server::inspect::RETENTION_PAUSED;
use std::error::Error;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use vltava_client::{Config, ConfigSource, Overview, Quorum, Resource};

const SETTING: &str = "vltava.http.listen";
/// The default HTTP port is the first listener's port plus this.
const PORT_STEP: u16 = 10_000;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The health issues that other checks already report for the whole cluster.
const KNOWN: [&str; 9] = [
    "no_controller",
    "fenced",
    "brokers_away",
    "leaderless",
    "under_min_isr",
    "under_replicated",
    "failed_directory",
    "open_transactions",
    "retention_paused",
];
/// Warnings that leave a broker ready, but need an operator or mean that a partition is unavailable.
const SEVERE: [&str; 6] = [
    "damaged_replicas",
    "election_waiting",
    "foreign_cluster",
    "remote_catch_up",
    "remote_conflict",
    "remote_object_damaged",
];

/// Checks each broker that has a health endpoint, and names the nodes whose warnings it cannot read.
pub async fn examine(
    session: &Session,
    overview: &Overview,
    quorum: Option<&Quorum>,
    time_limit: Duration,
) -> Vec<Finding> {
    let (mut findings, mut runs_vltava) = (Vec::new(), false);
    for broker in &overview.brokers {
        let about = format!("broker {}", broker.node);
        let result =
            session.with_short_timeout(session.client.configs(Resource::Broker(broker.node.to_string().into()))).await;
        if let Err(error) = &result {
            let what = format!("skipped the broker's health checks: cannot read its configs ({error})");
            findings.push(Finding::note(about, what));
            continue;
        }
        findings.extend(result.iter().flatten().find_map(|config| paused_retention(&about, config)));
        // Only Vltava brokers have this setting.
        let Some(setting) = result.iter().flatten().find(|config| &*config.name == SETTING) else { continue };
        runs_vltava = true;
        if setting.value.as_deref().is_some_and(|set| set.starts_with("https://")) {
            let what = "skipped the broker's health checks: /health uses HTTPS, which this command does not support";
            findings.push(Finding::note(about, what));
            continue;
        }
        let Some((host, port)) = health_address(&broker.host, broker.port, setting.value.as_deref()) else {
            let what = format!("skipped the broker's health checks: {SETTING} names no port for /health");
            findings.push(Finding::note(about, what).fix(format!("read the warnings in its log, or set {SETTING}")));
            continue;
        };
        let result = timeout(time_limit, fetch_health(&host, port)).await;
        match result.unwrap_or_else(|_| Err("timed out".into())) {
            Ok((StatusCode::UNAUTHORIZED, _)) => {
                let what = "skipped the broker's health checks: /health requires vltava.http.password";
                findings.push(Finding::note(about, what));
            }
            Ok((status, text)) => findings.extend(read(&about, status, &text)),
            Err(error) => {
                let what =
                    format!("skipped the broker's health checks: cannot reach http://{host}:{port}/health ({error})");
                findings.push(Finding::note(about, what));
            }
        }
    }
    for voter in quorum.iter().filter(|_| runs_vltava).flat_map(|quorum| &quorum.voters) {
        if !overview.brokers.iter().any(|broker| broker.node == voter.node) {
            let what = "skipped the node's health checks: this command reads /health only from running brokers";
            findings.push(Finding::note(format!("node {}", voter.node), what));
        }
    }
    findings
}

/// Read from the broker's settings, so that it is also found without `/health`.
fn paused_retention(about: &str, config: &Config) -> Option<Finding> {
    if config.name != RETENTION_PAUSED {
        return None;
    }
    let is_true = |value: &Option<String>| value.as_ref().is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let fix = if config.synonyms.iter().any(|(_, value, source)| *source == ConfigSource::BrokerFile && is_true(value))
    {
        format!("to resume them, restart the broker without {RETENTION_PAUSED}")
    } else if is_true(&config.value) {
        let broker = if config.source == ConfigSource::Broker { about } else { "broker default" };
        format!("to resume them, run `vltava config delete --{broker} {RETENTION_PAUSED}`")
    } else {
        return None;
    };
    Some(Finding::note(about, "retention and compaction are paused, so disk usage only grows").fix(fix))
}

/// The address of the health endpoint, given the value of `vltava.http.listen`.
fn health_address(host: &str, port: u16, setting: Option<&str>) -> Option<(String, u16)> {
    match setting {
        Some("none") => None,
        Some(set) => {
            let (at, port) = set.rsplit_once(':')?;
            let at = at.trim_matches(['[', ']']);
            let is_wildcard = at.is_empty() || at.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_unspecified());
            // With port 0, the actual port is unknown.
            let port = port.parse().ok().filter(|port| *port != 0)?;
            Some((if is_wildcard { host } else { at }.to_owned(), port))
        }
        None => Some((host.to_owned(), port.checked_add(PORT_STEP)?)),
    }
}

async fn fetch_health(host: &str, port: u16) -> Result<(StatusCode, String), Box<dyn Error + Send + Sync>> {
    let stream = TcpStream::connect((host, port)).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let driver = tokio::spawn(connection);
    let request = Request::get("/health").header(HOST, format!("{host}:{port}")).body(Empty::<Bytes>::new())?;
    let response = sender.send_request(request).await?;
    let status = response.status();
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await?.to_bytes();
    driver.abort();
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

/// A finding for each line `kind: text`.
fn read(about: &str, status: StatusCode, text: &str) -> Vec<Finding> {
    let lines = text.lines().filter_map(|line| line.split_once(": "));
    let unreported = lines.filter(|(kind, _)| !KNOWN.contains(kind));
    let finding = |(kind, text): (&str, &str)| match status.is_success() && !SEVERE.contains(&kind) {
        true => Finding::note(about, text),
        false => Finding::problem(about, text),
    };
    unreported.map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_address_follows_the_setting() {
        let of = |setting| health_address("host1", 9092, setting);
        assert_eq!(of(None), Some(("host1".to_owned(), 19092)));
        assert_eq!(of(Some("none")), None);
        assert_eq!(of(Some("127.0.0.1:0")), None);
        for wildcard in ["0.0.0.0:8080", "[::]:8080", ":8080"] {
            assert_eq!(of(Some(wildcard)), Some(("host1".to_owned(), 8080)), "{wildcard}");
        }
        assert_eq!(of(Some("10.0.0.1:8080")), Some(("10.0.0.1".to_owned(), 8080)));
    }

    #[test]
    fn health_lines_become_findings_unless_other_checks_report_them() {
        let page = "ready, with warnings:\nslow_disk: the disk of /data is slow: 10 calls\nbrokers_away: 3\n";
        let found = read("broker 1", StatusCode::OK, page);
        assert_eq!(found, [Finding::note("broker 1", "the disk of /data is slow: 10 calls")]);
        let found = read("broker 1", StatusCode::OK, "ready, with warnings:\nremote_conflict: uploads are stopped\n");
        assert_eq!(found, [Finding::problem("broker 1", "uploads are stopped")]);
        let found = read("broker 1", StatusCode::OK, "ready, with warnings:\nremote_catch_up: t-0 has no leader\n");
        assert_eq!(found, [Finding::problem("broker 1", "t-0 has no leader")]);
    }
}
