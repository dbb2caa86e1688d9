//! `docs/configuration.md`, written from the tables: `UPDATE_EXPECT=1 cargo test -p vltava-metadata reference`.

use super::{Definition, Kind, OUR_DEFAULTS, ResourceKind, Status, UpdateMode, definition::NULL, definitions};
use expect_test::expect_file;
use std::fmt::Write;

const HEAD: &str = "\
# Configuration

None is required: `vltava serve` starts in an empty folder. Names, types and values are Kafka's, and so are defaults unless the table
says otherwise. This page is written from the tables that the broker itself uses.

| Where a setting is given | Example |
|---|---|
| a file of Kafka's names | `vltava serve --config server.properties` |
| the environment: `VLTAVA_`, the name in capitals, `_` for `.` | `VLTAVA_LOG_RETENTION_HOURS=72` |
| an option of its own | `--node-id`, `--listen`, `--data-dir`, ... (`vltava serve --help`) |
| any setting on the command line | `--set log.retention.hours=72` |
| while it runs, for one broker or for all | `vltava config alter --broker default log.retention.ms=259200000` |
| for a topic | `vltava config alter --topic rivers retention.ms=259200000` |

Later rows win, and a topic's own setting wins over the brokers'. A likely misspelling is an error that suggests the nearest
name. `vltava config describe --broker 1 --all` shows what holds and where it comes from.
";

/// What a table is headed by, of what it is, and which of its definitions are in it.
type Part = (&'static str, ResourceKind, bool);

const PARTS: [Part; 6] = [
    ("Brokers", ResourceKind::Broker, true),
    ("Topics", ResourceKind::Topic, true),
    ("Groups", ResourceKind::Group, true),
    ("Subscriptions to clients' metrics", ResourceKind::ClientMetrics, true),
    ("Known and without effect: brokers", ResourceKind::Broker, false),
    ("Known and without effect: topics and groups", ResourceKind::Topic, false),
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

fn kind(known: &Definition) -> &'static str {
    match known.kind {
        Kind::Boolean => "boolean",
        Kind::String => "text",
        Kind::Int | Kind::Short | Kind::Long => "number",
        Kind::Double => "fraction",
        Kind::List => "list",
        Kind::Class => "class",
        Kind::Password => "password",
    }
}

fn acts(known: &Definition, of: ResourceKind) -> &'static str {
    match known.mode {
        UpdateMode::ReadOnly if of == ResourceKind::Broker => "at the next start",
        UpdateMode::PerBroker => "at once, for one broker",
        // While leaders are chosen by it, nodes must agree on it.
        UpdateMode::ClusterWide if known.name == "min.insync.replicas" && of == ResourceKind::Broker => {
            "at once, for all"
        }
        UpdateMode::ClusterWide if of == ResourceKind::Broker => "at once, for one or all",
        UpdateMode::ReadOnly | UpdateMode::ClusterWide => "at once",
    }
}

#[test]
fn the_reference_is_what_the_tables_say() {
    let mut page = HEAD.to_owned();
    for (title, of, is_active) in PARTS {
        let is_part = |known: &&Definition| !known.internal && (known.status == Status::Active) == is_active;
        let mut found: Vec<&Definition> = definitions(of).filter(is_part).collect();
        if !is_active && of == ResourceKind::Topic {
            found.extend(definitions(ResourceKind::Group).filter(is_part));
        }
        if found.is_empty() {
            continue;
        }
        found.sort_by_key(|known| known.name);
        let head = if is_active {
            "| Name | Type | Default | Acts | Meaning |\n|---|---|---|---|---|"
        } else {
            "| Name | Why |\n|---|---|"
        };
        writeln!(page, "\n## {title}\n\n{head}").expect("a string takes all");
        for known in found {
            let doc = known.doc.replace('|', "\\|");
            let row = match known.status {
                Status::Active => {
                    format!("| `{}` | {} | {} | {} | {doc} |", known.name, kind(known), default(known), acts(known, of))
                }
                Status::NotActive { why } => {
                    format!("| `{}` | {} |", known.name, why.trim_start_matches("Not active: ").replace('|', "\\|"))
                }
            };
            writeln!(page, "{row}").expect("a string takes all");
        }
    }
    expect_file!["../../../../docs/configuration.md"].assert_eq(&page);
}
