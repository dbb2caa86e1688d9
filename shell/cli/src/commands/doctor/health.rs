//! Reads each broker's health issues over the Kafka protocol, and from `/health` those that only it has.

use super::advice::Finding;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use operations::conditions::Conditions;
use server::inspect::RETENTION_PAUSED;
use std::error::Error;
use std::time::Duration;
use terminal::session::{Session, all};
use tokio::net::TcpStream;
use tokio::time::timeout;
use vltava_client::{Broker, ClusterPlan, Config, ConfigSource, Quorum, Resource};

const SETTING: &str = "vltava.http.listen";
/// The default HTTP port is the first listener's port plus this.
const PORT_STEP: u16 = 10_000;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The health issues that other checks already report for the whole cluster.
const KNOWN: [&str; 15] = [
    "degraded",
    "maintenance",
    "catching_up",
    "no_controller",
    "fenced",
    "brokers_away",
    "leaderless",
    "under_min_isr",
    "under_replicated",
    "failed_directory",
    "open_transactions",
    "retention_paused",
    "mirror_failing",
    "mirror_link",
    "mirror_stopped",
];
/// Warnings that leave a broker ready, but need an operator or mean that a partition is unavailable.
const SEVERE: [&str; 11] = [
    "clock_skew",
    "damaged_replicas",
    "election_waiting",
    "foreign_cluster",
    "mirror_worker",
    "moves_blocked",
    "refused_client",
    "remote_catch_up",
    "remote_conflict",
    "remote_object_damaged",
    "remote_upload_failing",
];
/// The health issues that the server finds outside its shards.
const HTTP_ONLY: [&str; 6] =
    ["mirror_worker:", "slow_disk:", "memory_pressure:", "certificate:", "advertised_address:", "stuck:"];
/// The start of the obstacles that only mean that a migration or an upgrade is not finished.
const PLAN_PAUSED: &str = "nothing moves ";

/// Checks each Vltava broker of those that respond, and names the nodes whose warnings it cannot read.
pub async fn examine(
    session: &Session,
    brokers: &[Broker],
    quorum: Option<&Quorum>,
    conditions: &Conditions,
    time_limit: Duration,
) -> Vec<Finding> {
    let (mut findings, mut runs_vltava) = (Vec::new(), false);
    for (found, is_vltava) in all(brokers.iter().map(|broker| examine_broker(session, broker, time_limit))).await {
        findings.extend(found);
        runs_vltava |= is_vltava;
    }
    let Some(quorum) = quorum.filter(|_| runs_vltava) else { return findings };
    for voter in quorum.voters.iter().filter(|voter| !brokers.iter().any(|broker| broker.node == voter.node)) {
        if quorum.leader == Some(voter.node)
            && let Ok(plan) = session.with_short_timeout(session.client.cluster_plan()).await
        {
            findings.extend(of_plan(&format!("controller {}", voter.node), &plan));
        }
        if conditions.get(voter.node).is_none() {
            let what = "skipped the node's own health checks: this command asks only running brokers";
            findings.push(Finding::note(format!("node {}", voter.node), what));
        }
    }
    findings
}

/// Also returns whether the broker is Vltava.
async fn examine_broker(session: &Session, broker: &Broker, time_limit: Duration) -> (Vec<Finding>, bool) {
    let about = format!("broker {}", broker.node);
    let resource = Resource::Broker(broker.node.to_string().into());
    let configs = match session.with_short_timeout(session.client.configs(resource)).await {
        Ok(configs) => configs,
        Err(error) => {
            let what = format!("skipped the broker's health checks: cannot read its configs ({error})");
            return (vec![Finding::note(about, what)], false);
        }
    };
    let mut found = Vec::from_iter(configs.iter().find_map(|config| paused_retention(&about, config)));
    // Only Vltava brokers have this setting.
    let Some(setting) = configs.iter().find(|config| &*config.name == SETTING) else { return (found, false) };
    let (issues, page) = tokio::join!(
        session.with_short_timeout(session.client.health_issues(broker.node)),
        read_page(broker, setting.value.as_deref(), time_limit)
    );
    found.extend(issues.iter().flatten().filter_map(|it| finding(&about, &it.kind, &it.message, it.is_failure)));
    match (page, issues) {
        (Ok((status, text)), Ok(_)) => {
            let lines: Vec<&str> =
                text.lines().filter(|line| HTTP_ONLY.iter().any(|it| line.starts_with(it))).collect();
            let new: Vec<Finding> = read(&about, status, &lines.join("\n"));
            found.extend(new.into_iter().filter(|it| !found.contains(it)).collect::<Vec<_>>());
        }
        (Ok((status, text)), Err(_)) => found.extend(read(&about, status, &text)),
        (Err(why), Ok(_)) => {
            found.push(Finding::note(about, format!("did not check for slow disks or expiring certificates: {why}")));
        }
        (Err(why), Err(_)) => found.push(Finding::note(about, format!("skipped the broker's health checks: {why}"))),
    }
    (found, true)
}

/// The active controller's `moves_blocked` and `healing_advised`. Clients cannot reach a dedicated controller, but brokers forward
/// the request for its plan.
fn of_plan(about: &str, plan: &ClusterPlan) -> Vec<Finding> {
    let obstacle = plan.obstacles.iter().find(|obstacle| !obstacle.starts_with(PLAN_PAUSED));
    let blocked = obstacle.map(|first| Finding::problem(about, format!("{first}; see `vltava cluster plan`")));
    let is_advised = plan.moves.iter().any(|it| it.reason == "healing" && it.state == "advised");
    let advised = is_advised.then(|| {
        Finding::note(about, "replicas have been offline for vltava.healing.delay.ms, and could be restored elsewhere")
            .fix("see `vltava cluster plan`, and set vltava.healing.mode=on to do so")
    });
    blocked.into_iter().chain(advised).collect()
}

/// A broker's `/health`, or why it cannot be read.
async fn read_page(
    broker: &Broker,
    setting: Option<&str>,
    time_limit: Duration,
) -> Result<(StatusCode, String), String> {
    if setting.is_some_and(|set| set.starts_with("https://")) {
        return Err("/health uses HTTPS, which this command does not support".to_owned());
    }
    let (host, port) = health_address(&broker.host, broker.port, setting)
        .ok_or_else(|| format!("{SETTING} names no port for /health"))?;
    match timeout(time_limit, fetch_health(&host, port)).await.unwrap_or_else(|_| Err("timed out".into())) {
        Ok((StatusCode::UNAUTHORIZED, _)) => Err("/health requires vltava.http.password".to_owned()),
        page => page.map_err(|error| format!("cannot reach http://{host}:{port}/health ({error})")),
    }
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
    lines.filter_map(|(kind, text)| finding(about, kind, text, !status.is_success())).collect()
}

/// `None` if another check reports it.
fn finding(about: &str, kind: &str, text: &str, is_failure: bool) -> Option<Finding> {
    let is_problem = is_failure || SEVERE.contains(&kind);
    (!KNOWN.contains(&kind))
        .then(|| if is_problem { Finding::problem(about, text) } else { Finding::note(about, text) })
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
