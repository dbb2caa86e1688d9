//! Probes one address in the order that a client connects: DNS, TCP, ApiVersions, node identity. Interpreting a failure
//! is left to `advice`.

use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};
use terminal::session::Connection;
use tokio::net::{TcpStream, lookup_host};
use vltava_client::{Client, Error, NodeId};

/// The result of probing one address.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    pub host: String,
    pub port: u16,
    pub addresses: Vec<SocketAddr>,
    /// The resolved addresses that did not accept a connection, whether or not another one did.
    pub dead: Vec<(SocketAddr, String)>,
    pub cluster_id: Option<String>,
    /// A client that is connected only to this address.
    pub client: Option<Client>,
    failure: Option<Failure>,
    /// The durations of the DNS lookup, the TCP connect and the first request, as far as they succeeded.
    took: [Option<Duration>; 3],
}

/// The step at which a probe failed, with the error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Name(String),
    /// The TCP connection was refused.
    Refused(String),
    /// The TCP connection timed out, or there is no route.
    Unreachable(String),
    /// The port is open, but a Kafka request failed.
    Protocol(String),
    /// The port is open, but a Kafka request got no response.
    Silent(String),
    /// Authentication or the TLS handshake failed.
    Denied(String),
    /// The responding node has an unexpected id.
    OtherNode(String),
}

impl Failure {
    /// The value of `result` in JSON output. Scripts depend on it.
    pub fn json_name(&self) -> &'static str {
        match self {
            Failure::Name(_) => "name not found",
            Failure::Refused(_) => "refused",
            Failure::Unreachable(_) => "no answer",
            Failure::Protocol(_) | Failure::Silent(_) => "not Kafka's protocol",
            Failure::Denied(_) => "not let in",
            Failure::OtherNode(_) => "another node",
        }
    }

    /// The RESULT column.
    pub fn label(&self) -> &'static str {
        match self {
            Failure::Name(_) => "DNS failure",
            Failure::Refused(_) => "refused",
            Failure::Unreachable(_) => "unreachable",
            Failure::Protocol(_) => "protocol error",
            Failure::Silent(_) => "no response",
            Failure::Denied(_) => "authentication failed",
            Failure::OtherNode(_) => "wrong node",
        }
    }

    pub fn cause(&self) -> &str {
        match self {
            Failure::Name(cause)
            | Failure::Refused(cause)
            | Failure::Unreachable(cause)
            | Failure::Protocol(cause)
            | Failure::Silent(cause)
            | Failure::Denied(cause)
            | Failure::OtherNode(cause) => cause,
        }
    }
}

/// Probes an address, and verifies the node id if one is expected.
pub async fn probe(
    connection: &Connection,
    (host, port): (&str, u16),
    expected: Option<NodeId>,
    time_limit: Duration,
) -> Probe {
    let mut probe = Probe { host: host.to_owned(), port, ..Probe::default() };
    let connection = Connection { bootstrap: probe.address(), ..connection.clone() };
    probe.failure = probe.steps(&connection, expected, time_limit).await.err();
    probe
}

impl Probe {
    async fn steps(&mut self, via: &Connection, expected: Option<NodeId>, time_limit: Duration) -> Result<(), Failure> {
        let started = Instant::now();
        let found = tokio::time::timeout(time_limit, lookup_host((self.host.as_str(), self.port))).await;
        let found = found.map_err(|_| Failure::Name("the DNS lookup timed out".to_owned()))?;
        self.addresses = found.map_err(|error| Failure::Name(error.to_string()))?.collect();
        self.took[0] = Some(started.elapsed());
        self.connect(time_limit).await?;
        self.handshake(via, expected, time_limit).await
    }

    /// Tries every resolved address, because clients differ in which one they use.
    async fn connect(&mut self, time_limit: Duration) -> Result<(), Failure> {
        let mut first = Failure::Name("the DNS lookup returned no address".to_owned());
        for address in self.addresses.clone() {
            let started = Instant::now();
            let failure = match tokio::time::timeout(time_limit, TcpStream::connect(address)).await {
                Ok(Ok(_)) => {
                    self.took[1] = self.took[1].or(Some(started.elapsed()));
                    continue;
                }
                Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                    Failure::Refused(error.to_string())
                }
                Ok(Err(error)) => Failure::Unreachable(error.to_string()),
                Err(_) => Failure::Unreachable(format!("timed out after {} s", time_limit.as_secs())),
            };
            self.dead.push((address, failure.cause().to_owned()));
            if self.dead.len() == 1 {
                first = failure;
            }
        }
        if self.took[1].is_some() { Ok(()) } else { Err(first) }
    }

    async fn handshake(
        &mut self,
        via: &Connection,
        expected: Option<NodeId>,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        let ms = u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX);
        // The finding already names the address.
        let own = format!("{}:{}: ", self.host, self.port);
        let protocol = |error: Error| match &error {
            // A listener that speaks something else responds or disconnects at once.
            Error::Unreachable { .. } | Error::TimedOut { .. } if started.elapsed() >= time_limit.mul_f64(0.9) => {
                Failure::Silent(format!("no response within {} s", time_limit.as_secs()))
            }
            Error::Unreachable { problems } => {
                Failure::Protocol(problems.join("; ").trim_start_matches(&own).to_owned())
            }
            Error::Authentication(cause) => Failure::Denied(cause.trim_start_matches(&own).to_owned()),
            other => Failure::Protocol(other.to_string()),
        };
        let config = via.config("vltava-doctor", ms, via.options.clone()).map_err(protocol)?;
        let client = Client::new(config).await.map_err(protocol)?;
        self.took[2] = Some(started.elapsed());
        let overview = client.overview().await.map_err(protocol)?;
        self.cluster_id = overview.cluster_id.map(|id| id.to_string());
        if let Some(node) = expected
            // The node id cannot be verified if the principal may not describe configs.
            && let Ok(Err(cause)) = client.is_node(node).await
        {
            return Err(Failure::OtherNode(cause));
        }
        self.client = Some(client);
        Ok(())
    }

    pub fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    pub fn clone_if_failed(&self) -> Option<Probe> {
        self.failure.is_some().then(|| self.clone())
    }

    /// In whole seconds, so that healthy brokers are equal.
    pub fn response_seconds(&self) -> u64 {
        self.took.iter().flatten().sum::<Duration>().as_secs()
    }

    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Whether all resolved addresses are loopback addresses.
    pub fn is_loopback(&self) -> bool {
        !self.addresses.is_empty() && self.addresses.iter().all(|address| address.ip().is_loopback())
    }

    /// Whether the host is a wildcard address: `0.0.0.0` or `::`.
    pub fn is_unspecified(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }

    /// The DNS, connect and response times for the table.
    pub fn timings(&self) -> [String; 3] {
        self.took.map(|took| took.map_or("-".to_owned(), |took| format!("{:.1} ms", took.as_secs_f64() * 1000.0)))
    }

    pub fn json(&self) -> Value {
        let [name, connect, response] = self.took.map(|took| took.map(|took| took.as_secs_f64() * 1000.0));
        let dead = |(address, cause): &(SocketAddr, String)| json!({ "address": address.to_string(), "error": cause });
        json!({ "host": self.host, "port": self.port,
            "addresses": self.addresses.iter().map(ToString::to_string).collect::<Value>(),
            "dead_addresses": self.dead.iter().map(dead).collect::<Value>(),
            "name_ms": name, "connect_ms": connect, "answer_ms": response, "cluster": self.cluster_id,
            "result": self.failure.as_ref().map_or("ok", Failure::json_name),
            "error": self.failure.as_ref().map(Failure::cause) })
    }
}
