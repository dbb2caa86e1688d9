//! Reads a broker's own state over the Kafka protocol, and from `/health` the issues that only it has.

use hyper::StatusCode;
use operations::diagnosis::{Issue, Node};
use std::time::Duration;
use terminal::session::Session;
use vltava_client::http::Get;
use vltava_client::{Broker, ConfigEntry, ConfigResource, host_and_port, is_wildcard};

const SETTING: &str = "vltava.http.listen";
/// The default HTTP port is the first listener's port plus this.
const PORT_STEP: u16 = 10_000;
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Fills in `node`. The error says what was left unchecked.
pub async fn read(session: &Session, broker: &Broker, node: &mut Node, time_limit: Duration) -> Result<(), String> {
    let (client, skipped) = (&session.client, "skipped the broker's health checks");
    let (configs, issues, dirs) = tokio::join!(
        session.with_short_timeout(client.configs(ConfigResource::broker(broker.node))),
        session.with_short_timeout(client.health_issues(broker.node)),
        session.with_short_timeout(client.log_dirs(broker.node, Some(vec![])))
    );
    (node.responds, node.dirs) = (true, dirs.unwrap_or_default());
    node.issues = issues.ok().map(|issues| issues.into_iter().map(Issue::from).collect());
    let skipped = if node.issues.is_some() { "did not check for slow disks or expiring certificates" } else { skipped };
    node.configs = configs.map_err(|error| format!("{skipped}: cannot read its configs ({error})"))?;
    // Only Vltava brokers have this setting.
    let Some(setting) = node.configs.iter().find(|config| config.name == SETTING) else { return Ok(()) };
    let first_port = first_listener_port(&node.configs, broker.port);
    let page = read_page(broker, first_port, setting.value.as_deref(), time_limit).await;
    let (status, page) = page.map_err(|why| format!("{skipped}: {why}"))?;
    let added = added_by(status, &page, node.issues.as_deref());
    node.issues.get_or_insert_default().extend(added);
    Ok(())
}

/// A broker's `/health`, or why it cannot be read.
async fn read_page(
    broker: &Broker,
    first_port: u16,
    setting: Option<&str>,
    time_limit: Duration,
) -> Result<(StatusCode, String), String> {
    if setting.is_some_and(|set| set.starts_with("https://")) {
        return Err("/health uses HTTPS, which this command does not support".to_owned());
    }
    let (host, port) = health_address(&broker.host, first_port, setting)
        .ok_or_else(|| format!("{SETTING} names no port for /health"))?;
    let url = format!("http://{}/health", host_and_port(&host, port));
    let get = Get { url: &url, tls: None, authorization: None, bytes_max: RESPONSE_BYTES_MAX, timeout: time_limit };
    let response = get.send().await.map_err(|error| format!("cannot reach {url} ({error})"))?;
    let responder = response.headers().get(server::NODE_ID_HEADER).and_then(|id| id.to_str().ok());
    match (response.status(), responder) {
        (StatusCode::UNAUTHORIZED, _) => Err("/health requires vltava.http.password".to_owned()),
        (_, Some(other)) if other != broker.node.to_string() => Err(format!("{url} is that of node {other}")),
        (status, _) => Ok((status, String::from_utf8_lossy(response.body()).into_owned())),
    }
}

/// The port of the first listener for clients. If `reached` is no listener's own port, then ports are forwarded, and it stands in.
fn first_listener_port(configs: &[ConfigEntry], reached: u16) -> u16 {
    let list = |name: &str| ConfigEntry::value_of(configs, name).unwrap_or_default().split(',').map(str::trim);
    let ports = Vec::from_iter(list("listeners").filter_map(|listener| {
        let (name, address) = listener.split_once("://")?;
        let is_for_clients = !list("controller.listener.names").any(|it| it.eq_ignore_ascii_case(name));
        address.rsplit_once(':')?.1.parse::<u16>().ok().filter(|_| is_for_clients)
    }));
    if ports.contains(&reached) { ports[0] } else { reached }
}

/// The address of the health endpoint, given the value of `vltava.http.listen`.
fn health_address(host: &str, port: u16, setting: Option<&str>) -> Option<(String, u16)> {
    match setting {
        Some("none") => None,
        Some(set) => {
            let (at, port) = set.rsplit_once(':')?;
            let at = at.trim_matches(['[', ']']);
            // With port 0, the actual port is unknown.
            let port = port.parse().ok().filter(|port| *port != 0)?;
            Some((if is_wildcard(at) { host } else { at }.to_owned(), port))
        }
        None => Some((host.to_owned(), port.checked_add(PORT_STEP)?)),
    }
}

/// The lines `kind: text` that are not `known`. Older releases do not escape the page, so a line may be part of an id.
fn added_by(status: StatusCode, page: &str, known: Option<&[Issue]>) -> Vec<Issue> {
    let (lines, is_failure) = (page.lines().filter_map(|line| line.split_once(": ")), !status.is_success());
    let issues = lines.map(|(kind, text)| Issue { kind: kind.to_owned(), text: text.to_owned(), is_failure });
    let has = |old: &Issue, new: &Issue| old.text == new.text || old.text.contains(&format!("\n{}: ", new.kind));
    issues.filter(|new| known.is_none_or(|all| new.is_http_only() && !all.iter().any(|old| has(old, new)))).collect()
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
    fn a_line_break_in_an_id_adds_no_issue() {
        let issue = |kind: &str, text: &str| Issue { kind: kind.to_owned(), text: text.to_owned(), is_failure: false };
        let page = "ready, with warnings:\nclient_state: a\ncertificate: forged, 2 s\nslow_disk: /data: 10 calls\n";
        let known = [issue("client_state", "a\ncertificate: forged, 1 s")];
        assert_eq!(added_by(StatusCode::OK, page, Some(&known)), [issue("slow_disk", "/data: 10 calls")]);
        assert_eq!(added_by(StatusCode::OK, "ready:\nlow_space: /data\n", None), [issue("low_space", "/data")]);
    }
}
