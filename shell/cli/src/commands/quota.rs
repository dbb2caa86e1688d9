//! `vltava quota`: lists, sets and removes client quotas.

use clap::Args;
pub use operations::names::QUOTA_LIMITS as LIMITS;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::output::joined;
use terminal::session::{DryRun, Session};
use terminal::table::Table;
use vltava_client::Text;

actions! {
    /// Manage client quotas.
    Quota {
        List(List),
        Set(Set),
        Remove(Remove),
    }
}

/// The name of the default entity.
const ALL: &str = "*";

/// The quota entity.
#[derive(Clone, Debug, Args)]
struct EntityOptions {
    /// A user, or `*` for the default user quota
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// A client.id, or `*` for the default; may be combined with --user
    #[arg(long, value_name = "CLIENT-ID")]
    client: Option<String>,
    /// An IP address, or `*` for the default
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "client"])]
    ip: Option<String>,
}

/// List quotas, optionally filtered by user, client id or IP address.
#[derive(Debug, Args)]
struct List {
    #[command(flatten)]
    target: EntityOptions,
}

/// Set quotas, leaving the others unchanged.
#[derive(Debug, Args)]
#[command(
    after_help = "A client that exceeds a quota is throttled; no records are lost. Each broker enforces the quota \
separately, across all connections of the user or client id.

Examples:
  vltava quota set --user alice --produce 10MB --consume 20MB
  vltava quota set --user '*' --client reports --cpu 25
  vltava quota set --ip 10.0.0.7 --connect 5"
)]
struct Set {
    #[command(flatten)]
    target: EntityOptions,
    /// Bytes produced per second, such as 10MB (producer_byte_rate)
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    produce: Option<f64>,
    /// Bytes fetched per second (consumer_byte_rate)
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    consume: Option<f64>,
    /// Request processing time, in percent of one core (request_percentage)
    #[arg(long, value_name = "PERCENT")]
    cpu: Option<f64>,
    /// Partitions created or deleted per second (controller_mutation_rate)
    #[arg(long, value_name = "PARTITIONS")]
    create: Option<f64>,
    /// New connections per second, with --ip (connection_creation_rate)
    #[arg(long, value_name = "CONNECTIONS", conflicts_with_all = ["produce", "consume", "cpu", "create"])]
    connect: Option<f64>,
    #[command(flatten)]
    mode: DryRun,
}

/// Remove all quotas of an entity, or the selected ones.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava quota remove --user alice --produce
  vltava quota remove --user alice")]
struct Remove {
    #[command(flatten)]
    target: EntityOptions,
    /// Remove producer_byte_rate
    #[arg(long)]
    produce: bool,
    /// Remove consumer_byte_rate
    #[arg(long)]
    consume: bool,
    /// Remove request_percentage
    #[arg(long)]
    cpu: bool,
    /// Remove controller_mutation_rate
    #[arg(long)]
    create: bool,
    /// Remove connection_creation_rate
    #[arg(long)]
    connect: bool,
    #[command(flatten)]
    mode: DryRun,
}

/// Parses a size such as `10MB`. Units are powers of 1000, or of 1024 with an `i`.
fn bytes(text: &str) -> Result<f64, String> {
    let end = text.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let unit = unit.trim().to_ascii_lowercase();
    let factor = match unit.trim_end_matches("/s").trim_end_matches('b') {
        "" => 1.0,
        "k" => 1e3,
        "m" => 1e6,
        "g" => 1e9,
        "ki" => 1024.0,
        "mi" => 1024.0 * 1024.0,
        "gi" => 1024.0 * 1024.0 * 1024.0,
        _ => return Err("expected a size such as 500KB, 10MB or 1.5GB".to_owned()),
    };
    let number: f64 = number.parse().map_err(|_| "expected a size such as 500KB, 10MB or 1.5GB".to_owned())?;
    Ok((number * factor).round())
}

/// Formats a size in the units that `bytes` parses.
fn shown(value: f64) -> String {
    let units = [(1e9, "GB"), (1e6, "MB"), (1e3, "KB")];
    match units.into_iter().find(|(unit, _)| value >= *unit && value % (unit / 100.0) == 0.0) {
        Some((unit, name)) => format!("{}{name}", value / unit),
        None => format!("{value}B"),
    }
}

/// As `produce 10MB/s, cpu 25%`.
fn limits_label(limits: &BTreeMap<Text, f64>) -> String {
    let labels = limits.iter().map(|(name, &value)| match name.as_str() {
        "producer_byte_rate" => format!("produce {}/s", shown(value)),
        "consumer_byte_rate" => format!("consume {}/s", shown(value)),
        "request_percentage" => format!("cpu {value}%"),
        "controller_mutation_rate" => format!("create {value}/s"),
        "connection_creation_rate" => format!("connect {value}/s"),
        other => format!("{other} {value}"),
    });
    joined(labels, ", ")
}

type Entity = BTreeMap<Text, Option<Text>>;

/// Formats a quota entity for display.
fn entity_label(entity: &Entity) -> String {
    let kinds = [
        ("user", "user", "default user"),
        ("client-id", "client", "default client"),
        ("ip", "address", "default address"),
    ];
    let parts = kinds.iter().filter_map(|(kind, one, others)| {
        let name = entity.get(*kind)?;
        Some(name.as_ref().map_or_else(|| (*others).to_owned(), |name| format!("{one} {name}")))
    });
    joined(parts, ", ")
}

impl EntityOptions {
    fn entity(&self) -> Entity {
        let kinds = [("user", &self.user), ("client-id", &self.client), ("ip", &self.ip)];
        let named = kinds.into_iter().filter_map(|(kind, name)| Some((kind, name.as_deref()?)));
        named.map(|(kind, name)| (Text::from_static(kind), (name != ALL).then(|| Text::from(name)))).collect()
    }

    fn needed(&self) -> Result<Entity, CliError> {
        let missing = || CliError::usage("no quota entity specified: use --user, --client, both, or --ip");
        Some(self.entity()).filter(|entity| !entity.is_empty()).ok_or_else(missing)
    }
}

fn json_of(entity: &Entity, limits: &BTreeMap<Text, f64>) -> Value {
    let entity: BTreeMap<&str, Option<&str>> =
        entity.iter().map(|(kind, name)| (kind.as_str(), name.as_ref().map(Text::as_str))).collect();
    let limits: BTreeMap<&str, f64> = limits.iter().map(|(name, value)| (name.as_str(), *value)).collect();
    json!({ "entity": entity, "limits": limits })
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let wanted = self.target.entity();
        let mut quotas = session.request("listing quotas", session.client.quotas()).await?;
        quotas.retain(|(entity, _)| wanted.iter().all(|(kind, name)| entity.get(kind) == Some(name)));
        let mut table = Table::new("+ENTITY, +QUOTAS");
        for (entity, limits) in &quotas {
            table.row(json!([entity_label(entity), limits_label(limits)]));
        }
        let json = || quotas.iter().map(|(entity, limits)| json_of(entity, limits)).collect();
        session.print(json, || table.text_or("no quotas found; add one with `vltava quota set`\n"))
    }
}

impl Set {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let entity = self.target.needed()?;
        let given = [self.produce, self.consume, self.cpu, self.create, self.connect];
        let given = LIMITS.into_iter().zip(given).filter_map(|(name, value)| Some((Text::from_static(name), value?)));
        let limits: BTreeMap<Text, f64> = given.collect();
        if limits.is_empty() {
            return Err(CliError::usage("no quota specified: use --produce, --consume, --cpu, --create or --connect"));
        }
        if self.connect.is_some() != self.target.ip.is_some() {
            return Err(CliError::usage("--connect requires --ip, and the other quotas require --user or --client"));
        }
        let wanted = limits.iter().map(|(name, value)| (name.clone(), Some(*value))).collect();
        let request = session.client.alter_quotas(entity.clone(), wanted, self.mode.dry_run);
        session.request("setting a quota", request).await?;
        let what = format!("a quota for {}: {}", entity_label(&entity), limits_label(&limits));
        session.report_change(self.mode, ["set", "set"], &what, json_of(&entity, &limits))
    }
}

impl Remove {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let entity = self.target.needed()?;
        let known = session.request("listing quotas", session.client.quotas()).await?;
        let named = [self.produce, self.consume, self.cpu, self.create, self.connect];
        let named: Vec<&str> =
            LIMITS.into_iter().zip(named).filter(|(_, given)| *given).map(|(name, _)| name).collect();
        let mut limits =
            known.into_iter().find(|(known, _)| *known == entity).map(|(_, limits)| limits).unwrap_or_default();
        limits.retain(|name, _| named.is_empty() || named.contains(&name.as_str()));
        if limits.is_empty() {
            let label = entity_label(&entity);
            return Err(CliError::missing(format!("no matching quota found for {label}: see `vltava quota list`")));
        }
        let removals = limits.keys().map(|name| (name.clone(), None)).collect();
        let request = session.client.alter_quotas(entity.clone(), removals, self.mode.dry_run);
        session.request("removing a quota", request).await?;
        let what = format!("the quota for {}: {}", entity_label(&entity), limits_label(&limits));
        session.report_change(self.mode, ["remove", "removed"], &what, json_of(&entity, &limits))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_parsed_and_formatted() {
        let read = ["10MB", "500 kb", "1.5g", "2MiB", "7", "3MB/s"].map(|text| bytes(text).ok());
        assert_eq!(read, [Some(1e7), Some(5e5), Some(1.5e9), Some(2_097_152.0), Some(7.0), Some(3e6)]);
        assert!(["", "MB", "10 apples", "1.2.3MB"].iter().all(|text| bytes(text).is_err()));
        assert_eq!([1e7, 1.5e9, 2_097_152.0, 7.0].map(shown), ["10MB", "1.5GB", "2097152B", "7B"]);
    }

    #[test]
    fn entity_labels_name_default_entities() {
        let target = |user: Option<&str>, client: Option<&str>| EntityOptions {
            user: user.map(ToOwned::to_owned),
            client: client.map(ToOwned::to_owned),
            ip: None,
        };
        assert_eq!(entity_label(&target(Some("alice"), Some("*")).entity()), "user alice, default client");
        assert_eq!(entity_label(&target(Some("*"), None).entity()), "default user");
    }
}
