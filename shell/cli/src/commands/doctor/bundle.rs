//! `vltava doctor --bundle`: gathers the diagnostics of all nodes into one archive.
//!
//! Each node withholds its own secrets. Nothing from this machine is added but the report: no properties, no environment.

use flate2::Compression;
use flate2::write::GzEncoder;
use operations::diagnosis::{Cluster, Evidence};
use serde_json::{Value, json};
use server::diagnostics::without_url_secrets;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;
use terminal::error::CliError;
use terminal::session::{Connection, all};
use terminal::table::{count, printable, printable_lines};
use vltava_client::{Client, Error, Features, NodeDiagnostics, NodeId};

/// Above the time for which a broker waits for the node that it relays to.
const REQUEST_TIMEOUT_MS: u64 = 20_000;
const DIRECTORY: &str = "vltava-bundle";

/// A new file that only its owner can read. It is removed unless the archive is complete.
pub struct Bundle {
    path: PathBuf,
    file: File,
    is_complete: bool,
}

#[derive(Default)]
pub struct Contents {
    nodes: BTreeMap<NodeId, NodeDiagnostics>,
    /// By address. Every release reports them.
    features: BTreeMap<String, Features>,
    /// A line for each node or address without diagnostics, with the reason.
    missing: Vec<String>,
}

impl Contents {
    /// Asks each address, and then one of those nodes for the nodes that did not respond or have no address for clients.
    pub async fn gather(connection: &Connection, evidence: &Evidence, connect_max: Duration) -> Contents {
        let bootstrap = evidence.bootstrap.iter().map(|probe| ((probe.host.clone(), probe.port), None));
        let brokers = evidence.brokers.iter().map(|(node, probe)| ((probe.host.clone(), probe.port), Some(*node)));
        let addresses = BTreeMap::from_iter(bootstrap.chain(brokers));
        let mut cluster_id = super::report::cluster_id(evidence).map(str::to_owned);
        let (mut contents, mut relay) = (Contents::default(), None);
        let mut failures: BTreeMap<NodeId, String> = BTreeMap::new();
        let responses = all(addresses.keys().map(|address| request(connection, address, connect_max))).await;
        for (((host, port), node), (features, response)) in addresses.iter().zip(responses) {
            let address = format!("{host}:{port}");
            contents.features.extend(features.map(|features| (address.clone(), features)));
            let why = match response {
                Ok((client, it)) if *cluster_id.get_or_insert_with(|| it.cluster_id.clone()) == it.cluster_id => {
                    relay.get_or_insert(client);
                    contents.nodes.insert(it.node, it);
                    continue;
                }
                Ok((_, it)) => format!("it belongs to another cluster ({})", it.cluster_id),
                Err(error) => reason(&error),
            };
            match node {
                Some(node) => drop(failures.insert(*node, why)),
                None => contents.missing.push(format!("{address}: {why}")),
            }
        }
        let voters = evidence.cluster.iter().filter_map(Cluster::quorum).flat_map(|quorum| &quorum.voters);
        let mut others = BTreeSet::from_iter(voters.map(|voter| voter.node));
        others.extend(addresses.into_values().flatten());
        others.extend(contents.nodes.values().flat_map(|it| &it.known_nodes));
        others.retain(|node| !contents.nodes.contains_key(node));
        for node in others {
            let why = match &relay {
                Some(relay) => match relay.diagnostics(Some(node)).await {
                    Ok(it) if it.node == node && cluster_id.as_ref() == Some(&it.cluster_id) => {
                        contents.nodes.insert(node, it);
                        continue;
                    }
                    Ok(it) => format!("node {} of cluster {} responds at its address", it.node, it.cluster_id),
                    Err(error) => reason(&error),
                },
                None => "no other node could relay the request".to_owned(),
            };
            contents.missing.push(format!("node {node}: {}", failures.remove(&node).unwrap_or(why)));
        }
        Contents { missing: contents.missing.iter().map(|line| printable(line)).collect(), ..contents }
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    fn summary(&self, now: jiff::Timestamp) -> String {
        let mut text = format!("written at {now:.0} by vltava {}\n\n", crate::VERSION);
        text.extend(self.nodes.iter().map(|(node, it)| format!("node {node}: {}\n", printable(&it.version))));
        text.extend(self.missing.iter().map(|line| format!("missing: {line}\n")));
        for (address, Features { features, .. }) in &self.features {
            text += &format!("\nfeatures at {}:\n", printable(address));
            for (name, feature) in features {
                let (min, max) = feature.supported;
                text += &format!("  {name}: level {}, supports {min} to {max}\n", feature.level);
            }
        }
        text
    }
}

type Response = Result<(Client, NodeDiagnostics), Error>;

async fn request(
    connection: &Connection,
    address: &(String, u16),
    connect_max: Duration,
) -> (Option<Features>, Response) {
    let connect = async {
        let mut config = connection.config("vltava-doctor", REQUEST_TIMEOUT_MS, connection.options.clone())?;
        config.options.bootstrap = vec![address.clone()];
        tokio::time::timeout(connect_max, Client::direct(config))
            .await
            .unwrap_or(Err(Error::TimedOut { problem: None }))
    };
    match connect.await {
        Ok((client, versions)) => (Some(versions.features), client.diagnostics(None).await.map(|it| (client, it))),
        Err(error) => (None, Err(error)),
    }
}

fn reason(error: &Error) -> String {
    match error.code() {
        _ if *error == Error::Unsupported => "it runs Apache Kafka or an older release".to_owned(),
        Some(code) if operations::error::is_denial(code) => format!("this needs Alter on the cluster ({code})"),
        Some(_) | None => error.to_string(),
    }
}

impl Bundle {
    /// Fails if the file exists. The default name has the current time.
    pub fn create(path: Option<PathBuf>) -> Result<Bundle, CliError> {
        let dated = || format!("{DIRECTORY}-{}.tar.gz", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ")).into();
        let path = path.unwrap_or_else(dated);
        match File::options().write(true).create_new(true).mode(0o600).open(&path) {
            Ok(file) => Ok(Bundle { path, file, is_complete: false }),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                Err(CliError::failed(format!("{} already exists: remove it, or name another file", path.display())))
            }
            Err(error) => Err(CliError::failed(format!("cannot create {}: {error}", path.display()))),
        }
    }

    pub fn write(&mut self, report: &str, contents: &Contents) -> Result<(), CliError> {
        let written = self.write_archive(report, contents);
        self.is_complete = written.is_ok();
        written.map_err(|error| CliError::failed(format!("cannot write {}: {error}", self.path.display())))
    }

    fn write_archive(&self, report: &str, contents: &Contents) -> io::Result<()> {
        let now = jiff::Timestamp::now();
        let mut archive = tar::Builder::new(GzEncoder::new(&self.file, Compression::default()));
        let mut add = |name: &str, text: &str| {
            let (text, mut header) = (printable_lines(text), tar::Header::new_gnu());
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(now.as_second().unsigned_abs());
            archive.append_data(&mut header, format!("{DIRECTORY}/{name}"), text.as_bytes())
        };
        add("summary.txt", &without_url_secrets(&contents.summary(now)))?;
        add("doctor.txt", &without_url_secrets(report))?;
        for (node, it) in &contents.nodes {
            let files = [
                ("settings.txt", &it.settings),
                ("health.txt", &it.health),
                ("metrics.txt", &it.metrics),
                ("log.txt", &it.log),
            ];
            files.into_iter().try_for_each(|(name, text)| add(&format!("node-{node}/{name}"), text))?;
        }
        archive.into_inner()?.finish()?.sync_all()
    }

    pub fn text(&self, contents: &Contents) -> String {
        let missing = String::from_iter(contents.missing.iter().map(|line| format!("not in the bundle: {line}\n")));
        format!(
            "\n{missing}wrote {} with {}. It names hosts, users, topics and groups: read it before you share it\n",
            self.path.display(),
            count(contents.nodes.len(), "node")
        )
    }

    pub fn json(&self, contents: &Contents) -> Value {
        let nodes = Vec::from_iter(contents.nodes.keys().map(|node| node.0));
        json!({ "path": self.path.display().to_string(), "nodes": nodes, "missing": contents.missing })
    }
}

impl Drop for Bundle {
    fn drop(&mut self) {
        if !self.is_complete {
            // The error that led here is the one to report.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}
