//! Probes an address in the order that a client connects: DNS, TCP, ApiVersions, metadata, node identity.

use operations::diagnosis::{Fault, Probe};
use operations::session::SHORT_TIMEOUT;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::session::{Connection, Session};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use vltava_client::{AdminConfig, Cause, Client, ConnectError, Discovery, Error, NodeId};

pub struct Prober<'a> {
    pub connection: &'a Connection,
    pub time_limit: Duration,
    /// For each address that has responded, a client that uses no other, and its node's metadata offset.
    pub reached: RefCell<BTreeMap<String, (Client, Option<i64>)>>,
}

impl Prober<'_> {
    /// Also verifies the node id, if one is expected.
    pub async fn probe(&self, host: &str, port: u16, expected: Option<NodeId>) -> Probe {
        let mut probe = Probe { host: host.to_owned(), port, ..Probe::default() };
        probe.failure = match self.connect(&mut probe).await {
            Ok(()) => self.handshake(&mut probe, expected).await.err(),
            Err(failure) => Some(failure),
        };
        if probe.fault() == Some(Fault::Silent) && self.responds_without_sasl(&probe).await {
            probe.failure = Some((Fault::NoMetadata, "authentication did not finish".to_owned()));
        }
        probe
    }

    /// SCRAM waits for the metadata, which has the credentials. ApiVersions comes before authentication.
    async fn responds_without_sasl(&self, probe: &Probe) -> bool {
        let mut connection = self.connection.clone();
        connection.options.retain(|(name, _)| !name.starts_with("sasl."));
        let protocol = connection.options.iter_mut().rfind(|(name, _)| name == "security.protocol");
        let Some((_, protocol)) = protocol.filter(|(_, it)| it.to_uppercase().starts_with("SASL_")) else {
            return false;
        };
        *protocol = protocol.to_uppercase().replace("SASL_", "");
        let plain = Prober { connection: &connection, time_limit: Duration::from_secs(1), reached: RefCell::default() };
        async { Client::direct(plain.config(probe)?).await }.await.is_ok()
    }

    /// Tries every resolved address, because clients differ in which one they use.
    async fn connect(&self, probe: &mut Probe) -> Result<(), (Fault, String)> {
        let (started, timed_out) = (Instant::now(), || ErrorKind::TimedOut.into());
        let found = timeout(self.time_limit, lookup_host((probe.host.clone(), probe.port))).await;
        probe.addresses = found.unwrap_or(Err(timed_out())).map_err(|it| (Fault::Name, it.to_string()))?.collect();
        probe.took[0] = Some(started.elapsed());
        let mut first = None;
        for address in &probe.addresses {
            let started = Instant::now();
            let Err(error) = timeout(self.time_limit, TcpStream::connect(address)).await.unwrap_or(Err(timed_out()))
            else {
                probe.took[1].get_or_insert(started.elapsed());
                continue;
            };
            let fault = if error.kind() == ErrorKind::ConnectionRefused { Fault::Refused } else { Fault::Unreachable };
            first.get_or_insert((fault, error.to_string()));
            probe.dead.push((*address, error.to_string()));
        }
        probe.took[1].map(drop).ok_or(first.unwrap_or((Fault::Name, "the DNS lookup returned no address".to_owned())))
    }

    async fn handshake(&self, probe: &mut Probe, expected: Option<NodeId>) -> Result<(), (Fault, String)> {
        // The finding already names the address.
        let (started, own) = (Instant::now(), format!("{}: ", probe.address()));
        let protocol = |cause: Cause| if cause.may_lack_security() { Fault::Security } else { Fault::Protocol };
        let failure = |failed: ConnectError, silence| match failed.error {
            // A listener that speaks something else responds or disconnects at once.
            Error::Unreachable { .. } | Error::TimedOut { .. } if started.elapsed() >= self.time_limit.mul_f64(0.9) => {
                let missing = if silence == Fault::Silent { "response" } else { "metadata" };
                (silence, format!("no {missing} within {} s", self.time_limit.as_secs()))
            }
            Error::Unreachable { problems } => (protocol(failed.cause), problems.join("; ").replacen(&own, "", 1)),
            Error::Authentication(cause) => (Fault::Denied, cause.replacen(&own, "", 1)),
            other => (protocol(failed.cause), other.to_string()),
        };
        let connected = async { Client::direct_with_cause(self.config(probe)?).await };
        let (client, versions) = connected.await.map_err(|error| failure(error, Fault::Silent))?;
        probe.took[2] = Some(started.elapsed());
        // Unlike a request, which is retried, this fails at once if the listener disconnects a client without SASL.
        let bootstrapped = async { Client::bootstrap(self.config(probe)?, Discovery::Brokers).await };
        bootstrapped.await.map_err(|error| failure(error, Fault::NoMetadata))?;
        let overview =
            client.overview_of(vec![]).await.map_err(|error| ConnectError { error, cause: client.last_cause() });
        probe.cluster_id = overview.map_err(|failed| failure(failed, Fault::NoMetadata))?.cluster_id;
        if let Some(node) = expected
            // The node id cannot be verified if the principal may not describe configs.
            && let Ok(Err(cause)) = client.is_node(node).await
        {
            return Err((Fault::OtherNode, cause));
        }
        self.reached.borrow_mut().insert(probe.address(), (client, versions.features.epoch));
        Ok(())
    }

    fn config(&self, probe: &Probe) -> Result<AdminConfig, Error> {
        let via = Connection { bootstrap: probe.address(), ..self.connection.clone() };
        via.config("vltava-doctor", self.time_limit.as_secs() * 1000, via.options.clone())
    }

    /// A session that sends every request to this address, if its probe succeeded.
    pub fn direct(&self, probe: &Probe) -> Option<Session> {
        let (client, _) = self.reached.borrow().get(&probe.address()).filter(|_| probe.failure.is_none())?.clone();
        Some(Session { client, connection: self.connection.clone() })
    }

    /// Bootstraps from the first cluster's node with the newest metadata, unless it is seconds slower than another.
    pub async fn connect_to_best(&self, probes: &[&Probe]) -> Result<Option<Session>, CliError> {
        let sound = Vec::from_iter(probes.iter().filter(|probe| probe.failure.is_none()));
        let best = sound.iter().filter(|probe| probe.cluster_id == sound[0].cluster_id).min_by_key(|probe| {
            let offset = self.reached.borrow().get(&probe.address()).map(|(_, offset)| *offset);
            (probe.took.iter().flatten().sum::<Duration>().as_secs(), Reverse(offset))
        });
        let Some(best) = best else { return Ok(None) };
        let failed = |error| CliError::of("connecting", &best.address(), &error);
        let client = Client::new(self.config(best).map_err(failed)?).await.map_err(failed)?;
        Ok(Some(Session { client, connection: self.connection.clone() }))
    }

    /// The voters in the settings of a node without metadata. It has no ACLs yet, so it tells only a super user.
    pub async fn voters_of(&self, probe: &Probe) -> Option<Vec<(String, u16)>> {
        let (client, _) = Client::direct(self.config(probe).ok()?).await.ok()?;
        let own = timeout(SHORT_TIMEOUT, client.diagnostics(None)).await.ok()?.ok()?;
        let names = ["controller.quorum.voters=", "controller.quorum.bootstrap.servers="];
        let list = own.settings.lines().find_map(|line| names.iter().find_map(|name| line.strip_prefix(name)))?;
        let addresses = list.split(',').filter_map(|voter| vltava_client::addresses(voter.rsplit('@').next()?).ok());
        Some(addresses.flatten().collect())
    }
}
