//! `kafka-cluster` and `kafka-broker-api-versions`: the cluster id, broker registrations and supported API versions.

pub use super::releases::metadata_version;
use std::ops::RangeInclusive;
use std::time::Duration;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::{Connector, admin};
use terminal::kafka::output::{joined, say};
use terminal::output::write_out;
use terminal::session::{Session, all};
use terminal::table::printable;
use vltava_client::{ADMIN, Broker, NodeId};

pub const TOOL: Tool = Tool {
    name: "kafka-cluster",
    about: "Show the cluster id, list and unregister brokers",
    syntax: Syntax::Argparse,
    actions: "cluster-id unregister list-endpoints",
    options: "id|i= include-fenced-brokers bootstrap-server|b= bootstrap-controller|C= command-config|c|config=",
    rules: &[
        Needs("id", "unregister"),
        Needs("include-fenced-brokers", "list-endpoints"),
        Excludes("include-fenced-brokers", "bootstrap-controller"),
    ],
    run: |given| admin(given, run),
};

pub const API_VERSIONS: Tool = Tool {
    name: "kafka-broker-api-versions",
    about: "List the API versions of each broker",
    syntax: Syntax::Jopt,
    actions: "",
    options: "",
    rules: &[],
    run: |given| {
        // Health checks use this tool because it fails quickly.
        let mut connector = Connector::new(given, ADMIN)?;
        connector.wait = Some(Duration::ZERO);
        connector.set_default("request.timeout.ms", "5000");
        connector.run(api_versions)
    },
};

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    if given.has("unregister") {
        let id = NodeId(given.need_number("id")?);
        session.request(format!("unregistering broker {id}"), session.client.unregister_broker(id)).await?;
        return say(format!("Broker {id} is no longer registered."));
    }
    let roster = session.request("describing the cluster", session.client.describe_cluster()).await?;
    if given.has("cluster-id") {
        return say(format!("Cluster ID: {}", roster.cluster_id));
    }
    if session.client.uses_controllers() {
        let controllers = roster.brokers.into_iter().map(|known| (known.broker, "controller"));
        return print_endpoints("ENDPOINT_TYPE", controllers.collect());
    }
    if given.has("bootstrap-controller") {
        let quorum = session.request("describing the quorum", session.client.quorum()).await?;
        let controllers = quorum.listeners.iter().filter_map(|(node, listeners)| {
            let at = listeners.first()?;
            Some((Broker { node: *node, host: at.host.to_string(), port: at.port, rack: None }, "controller"))
        });
        return print_endpoints("ENDPOINT_TYPE", controllers.collect());
    }
    let shown = roster.brokers.into_iter().filter(|known| given.has("include-fenced-brokers") || !known.is_fenced);
    let shown =
        shown.map(|known| (known.broker, if known.is_fenced { "fenced     broker" } else { "unfenced   broker" }));
    print_endpoints("STATE      ENDPOINT_TYPE", shown.collect())
}

fn print_endpoints(last_titles: &str, nodes: Vec<(Broker, &str)>) -> Result<(), CliError> {
    let hosts = nodes.iter().map(|(node, _)| node.host.len()).max().unwrap_or(0);
    let racks = nodes.iter().filter_map(|(node, _)| Some(node.rack.as_ref()?.len())).max().unwrap_or(10);
    say(format!("{:<10} {:<hosts$} {:<10} {:<racks$} {last_titles}", "ID", "HOST", "PORT", "RACK"))?;
    for (Broker { node, host, port, rack }, last) in nodes {
        say(format!("{:<10} {host:<hosts$} {port:<10} {:<racks$} {last}", node.0, rack.as_deref().unwrap_or("null")))?;
    }
    Ok(())
}

/// Vltava lists later keys only in ApiVersions 5, which the client does not send. They may be supported although they are missing.
const ALWAYS_LISTED_MAX: i16 = 92;

async fn api_versions(session: &Session) -> Result<(), CliError> {
    let brokers = session.request("listing brokers", session.client.overview()).await?.brokers;
    if brokers.is_empty() {
        return Err(CliError::failed("the cluster has no unfenced broker yet"));
    }
    // An advertised address is often unreachable from inside the broker's own container; that is not a failure.
    let responses =
        all(brokers.iter().map(|broker| session.with_short_timeout(session.client.api_versions(broker.node)))).await;
    for (Broker { node, host, port, rack }, response) in brokers.iter().zip(responses) {
        let versions = match response {
            Ok(apis) => {
                let known = apis.into_iter().filter(|(key, api)| api.broker.is_some() || *key <= ALWAYS_LISTED_MAX);
                let lines = known.map(|(key, api)| api_line(key, api.client, api.broker));
                format!("(\n\t{}\n)", joined(lines, ",\n\t"))
            }
            Err(error) => format!("ERROR: {error}"),
        };
        let broker = format!("{host}:{port} (id: {node} rack: {} isFenced: false)", rack.as_deref().unwrap_or("null"));
        write_out(format!("{} -> {versions}\n", printable(&broker)))?;
    }
    Ok(())
}

fn api_line(key: i16, client: Option<(&str, RangeInclusive<i16>)>, broker: Option<RangeInclusive<i16>>) -> String {
    let name = client.as_ref().map_or("UNKNOWN", |(name, _)| name);
    let Some((min, max)) = broker.map(RangeInclusive::into_inner) else { return format!("{name}({key}): UNSUPPORTED") };
    let usable = match &client {
        None => String::new(),
        Some((_, known)) if *known.end() < min => " [unusable: node too new]".to_owned(),
        Some((_, known)) if max < *known.start() => " [unusable: node too old]".to_owned(),
        Some((_, known)) => format!(" [usable: {}]", max.min(*known.end())),
    };
    if min == max { format!("{name}({key}): {min}{usable}") } else { format!("{name}({key}): {min} to {max}{usable}") }
}
