//! Generates `docs/configuration.md`: `UPDATE_EXPECT=1 cargo test -p vltava-metadata reference`.

use super::{Definition, Impact, OUR_DEFAULTS, ResourceKind, Status, UpdateMode, definition::NULL, definitions};
use expect_test::expect_file;
use std::fmt::Write;

const HEAD: &str = "\
# Configuration

No setting is required: `vltava serve` starts in an empty directory. Names, types and defaults are Kafka's unless the tables
say otherwise, and Vltava's own settings start with `vltava.`. This page is generated from the broker's definitions.

## Sources and precedence

Later rows override earlier ones, except that `--join` overrides `--set`.

| Source | Example |
|---|---|
| Properties file | `vltava serve --config server.properties` |
| Environment variable: `VLTAVA_` and the name in upper case, with `_` for `.` | `VLTAVA_LOG_RETENTION_HOURS=72` |
| Command-line flag | `--node-id`, `--listen`, `--data-dir`, ... (`vltava serve --help`) |
| Any setting on the command line | `--set log.retention.hours=72` |
| Dynamic broker config, cluster-wide and then per broker | `vltava config alter --broker default log.retention.ms=259200000` |
| Topic config | `vltava config alter --topic rivers retention.ms=259200000` |

`vltava config describe --broker 1 --all` shows each effective value and its source.
The `zookeeper.*` settings are described in [ZooKeeper](zookeeper.md).

## Unknown and unsupported settings

- An unknown name in a properties file is logged at startup and ignored, because it may belong to a plugin or an older Kafka.
  A likely misspelling of a known name, or an unknown `listener.name.*` setting, is an error.
- An unknown name in `--set`, in a `VLTAVA_` variable or in a dynamic config change is an error. Service variables that
  Kubernetes or Docker inject are ignored.
- The settings listed as [without effect](#broker-settings-without-effect) are validated and stored. Some values are rejected because
  ignoring them would be unsafe, such as a custom `principal.builder.class`. `vltava migrate check` and `vltava takeover`
  name those that differ from Kafka and are not at their default.

## Update modes (dynamic configuration)

| Update mode | How a change takes effect |
|---|---|
| read-only | After a restart |
| per-broker | At run time, for one broker |
| cluster-wide | At run time, for one broker or as the default for all |
| cluster-wide only | At run time, for all brokers together |
| dynamic | At run time, for the topic or subscription |
";

/// A table's heading, its resource type, and whether it lists the active settings.
type Part = (&'static str, ResourceKind, bool);

const PARTS: [Part; 6] = [
    ("Broker settings", ResourceKind::Broker, true),
    ("Topic settings", ResourceKind::Topic, true),
    ("Group settings", ResourceKind::Group, true),
    ("Client metrics subscription settings", ResourceKind::ClientMetrics, true),
    ("Broker settings without effect", ResourceKind::Broker, false),
    ("Topic and group settings without effect", ResourceKind::Topic, false),
];

fn default(known: &Definition) -> String {
    let own = OUR_DEFAULTS.iter().find(|own| own.name == known.name);
    let value = own.map_or(known.kafka_default, |own| own.value);
    let shown = match value {
        NULL => "none".to_owned(),
        "" => "empty".to_owned(),
        value => format!("`{value}`"),
    };
    match own {
        Some(own) if own.value != NULL => format!("{shown} (Kafka: {})", plain(known.kafka_default)),
        Some(_) | None => shown,
    }
}

fn plain(value: &str) -> &str {
    if value == NULL || value.is_empty() { "none" } else { value }
}

fn update_mode(known: &Definition, of: ResourceKind) -> &'static str {
    match known.mode {
        UpdateMode::ReadOnly if of == ResourceKind::Broker => "read-only",
        UpdateMode::PerBroker => "per-broker",
        // All nodes must agree on these.
        UpdateMode::ClusterWide
            if ["min.insync.replicas", super::METADATA_HOME].contains(&known.name) && of == ResourceKind::Broker
                || known.name.starts_with(super::validate::DEMOTION_PREFIX) =>
        {
            "cluster-wide only"
        }
        UpdateMode::ClusterWide if of == ResourceKind::Broker => "cluster-wide",
        UpdateMode::ReadOnly | UpdateMode::ClusterWide => "dynamic",
    }
}

#[test]
fn the_reference_matches_the_definitions() {
    let mut page = HEAD.to_owned();
    for (title, of, is_active) in PARTS {
        // Vltava's own topic configs are internal only so that DescribeConfigs lists the same ones as Kafka.
        let is_public = |known: &Definition| !known.internal || super::is_extension(known.name);
        let is_part = |known: &&Definition| is_public(known) && (known.status == Status::Active) == is_active;
        let mut found: Vec<&Definition> = definitions(of).filter(is_part).collect();
        if !is_active && of == ResourceKind::Topic {
            found.extend(definitions(ResourceKind::Group).filter(is_part));
        }
        if found.is_empty() {
            continue;
        }
        found.sort_by_key(|known| known.name);
        let head = if is_active {
            "| Name | Type | Default | Update mode | Description |\n|---|---|---|---|---|"
        } else {
            "| Name | Differs from Kafka if set | Reason |\n|---|---|---|"
        };
        writeln!(page, "\n## {title}\n\n{head}").expect("writing to a string cannot fail");
        for known in found {
            let doc = known.doc.replace('|', "\\|");
            let row = match known.status {
                Status::Active => {
                    format!(
                        "| `{}` | {} | {} | {} | {doc} |",
                        known.name,
                        format!("{:?}", known.kind).to_lowercase(),
                        default(known),
                        update_mode(known, of)
                    )
                }
                Status::NotActive { why, impact } => {
                    let differs = if impact == Impact::ChangesBehavior { "yes" } else { "no" };
                    format!(
                        "| `{}` | {differs} | {} |",
                        known.name,
                        why.trim_start_matches("Not active: ").replace('|', "\\|")
                    )
                }
            };
            writeln!(page, "{row}").expect("writing to a string cannot fail");
        }
    }
    expect_file!["../../../../docs/configuration.md"].assert_eq(&page);
}
