//! `vltava config`: describes and alters the configuration of topics, brokers, groups and client metrics subscriptions.

use clap::Args;
use serde_json::{Value, json};
use terminal::error::{CliError, suggestion};
use terminal::session::{DryRun, Session, pair};
use terminal::table::Table;
use vltava_client::{ConfigChange, ConfigEntry as Setting, ConfigResource, ConfigSource, Text};

actions! {
    /// Configure topics, brokers, groups and client metrics.
    Config {
        List(List),
        Describe(Describe),
        Alter(Alter),
        Delete(Delete),
    }
}

/// List the resources that can be configured.
#[derive(Debug, Args)]
struct List;

/// The resource to configure.
#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = false)]
struct Entity {
    /// A topic
    #[arg(long, help_heading = HEADING, value_name = "TOPIC")]
    topic: Option<String>,
    /// A broker, or `default` for the cluster-wide default
    #[arg(long, help_heading = HEADING, value_name = "ID")]
    broker: Option<String>,
    /// The log levels of a broker
    #[arg(long, help_heading = HEADING, value_name = "ID")]
    broker_logger: Option<String>,
    /// A group
    #[arg(long, help_heading = HEADING, value_name = "GROUP")]
    group: Option<String>,
    /// A client metrics subscription (KIP-714)
    #[arg(long, help_heading = HEADING, value_name = "NAME")]
    client_metrics: Option<String>,
}

const HEADING: &str = "Resource (exactly one)";

/// Show non-default settings, or the named ones.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava config describe --topic rivers
  vltava config describe --broker 1 --all
  vltava config describe --topic rivers retention.ms")]
#[command(override_usage = "vltava config describe [OPTIONS] <RESOURCE> [NAME]...")]
struct Describe {
    #[command(flatten)]
    entity: Entity,
    /// Settings to show with their documentation
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Include default values
    #[arg(long, conflicts_with = "names")]
    all: bool,
}

/// Change settings, leaving the others unchanged.
#[derive(Debug, Args)]
#[command(after_help = "NAME+=VALUE appends to a list, and NAME-=VALUE removes from it.

Examples:
  vltava config alter --topic rivers retention.ms=3600000 \\
    cleanup.policy+=compact
  vltava config alter --broker default log.retention.ms=259200000 --dry-run")]
#[command(override_usage = "vltava config alter [OPTIONS] <RESOURCE> <NAME=VALUE>...")]
struct Alter {
    #[command(flatten)]
    entity: Entity,
    /// The settings and their new values
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    mode: DryRun,
}

/// Reset settings to their defaults.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava config delete --topic rivers retention.ms")]
#[command(override_usage = "vltava config delete [OPTIONS] <RESOURCE> <NAME>...")]
struct Delete {
    #[command(flatten)]
    entity: Entity,
    /// The settings to reset
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    mode: DryRun,
}

impl Entity {
    /// The selected resource. Fails if the topic or broker does not exist.
    async fn resource(&self, session: &Session) -> Result<ConfigResource, CliError> {
        let text = |name: &String| Text::from(name.as_str());
        if let Some(name) = &self.topic {
            return Ok(ConfigResource::Topic(session.topic(name).await?.name));
        }
        if let Some(id) = self.broker.as_ref().or(self.broker_logger.as_ref()) {
            if self.broker.is_some() && id == "default" {
                return Ok(ConfigResource::Broker(Text::default()));
            }
            let known = session.request("describing the cluster", session.client.overview()).await?;
            let ids: Vec<String> = known.brokers.iter().map(|broker| broker.node.to_string()).collect();
            if !ids.contains(id) {
                let ids = ids.join(", ");
                return Err(CliError::missing(format!(
                    "{id} is not a live broker id: use one of {ids}, or --broker default for all brokers"
                )));
            }
            return Ok(if self.broker.is_some() {
                ConfigResource::Broker(text(id))
            } else {
                ConfigResource::BrokerLogger(text(id))
            });
        }
        let metrics = self.client_metrics.as_ref().map(|name| ConfigResource::ClientMetrics(text(name)));
        let group = self.group.as_ref().map(|name| ConfigResource::Group(text(name)));
        Ok(metrics.or(group).expect("one of them is required"))
    }
}

/// The type and the name of a resource.
pub fn words(resource: &ConfigResource) -> (&'static str, &str) {
    match resource {
        ConfigResource::Topic(name) => ("topic", name),
        ConfigResource::Broker(name) if name.is_empty() => ("broker", "default"),
        ConfigResource::Broker(name) => ("broker", name),
        ConfigResource::BrokerLogger(name) => ("broker-logger", name),
        ConfigResource::ClientMetrics(name) => ("client-metrics", name),
        ConfigResource::Group(name) => ("group", name),
    }
}

/// The source of a value: a label for display, and Kafka's name.
pub fn sources(source: ConfigSource) -> (&'static str, &'static str) {
    match source {
        ConfigSource::Topic => ("topic", "DYNAMIC_TOPIC_CONFIG"),
        ConfigSource::Broker => ("broker", "DYNAMIC_BROKER_CONFIG"),
        ConfigSource::AllBrokers => ("all brokers", "DYNAMIC_DEFAULT_BROKER_CONFIG"),
        ConfigSource::BrokerFile => ("broker's file", "STATIC_BROKER_CONFIG"),
        ConfigSource::Default => ("default", "DEFAULT_CONFIG"),
        ConfigSource::BrokerLogger => ("broker's logger", "DYNAMIC_BROKER_LOGGER_CONFIG"),
        ConfigSource::ClientMetrics => ("client metrics", "DYNAMIC_CLIENT_METRICS_CONFIG"),
        ConfigSource::Group => ("group", "DYNAMIC_GROUP_CONFIG"),
        ConfigSource::Other(_) => ("other", "UNKNOWN"),
    }
}

pub fn source(source: ConfigSource) -> &'static str {
    sources(source).0
}

/// A value for display, hidden if it is sensitive.
pub fn shown(config: &Setting) -> &str {
    if config.sensitive { "(hidden)" } else { config.value.as_deref().unwrap_or("") }
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let resources = session.request("listing configuration resources", session.client.config_resources()).await?;
        let mut table = Table::new("kind, name");
        for (kind, name) in resources.iter().map(words) {
            table.row(json!([kind, name]));
        }
        session.show(&table, "no configuration resources found")
    }
}

impl Alter {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        alter(session, &self.entity, self.settings.iter().map(change).collect(), self.mode).await
    }
}

impl Delete {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let changes = self.names.iter().map(|name| (Text::from(name.as_str()), ConfigChange::Delete));
        alter(session, &self.entity, changes.collect(), self.mode).await
    }
}

impl Describe {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let resource = self.entity.resource(session).await?;
        let (kind, name) = words(&resource);
        let known =
            session.request(format!("describing {kind} `{name}`"), session.client.configs(resource.clone())).await?;
        if let Some(unknown) = self.names.iter().find(|name| !known.iter().any(|config| config.name == **name)) {
            return Err(no_setting(kind, unknown, &known));
        }
        let is_wanted = |config: &&Setting| match self.names.is_empty() {
            true => self.all || config.source != ConfigSource::Default,
            false => self.names.contains(&config.name),
        };
        let settings: Vec<&Setting> = known.iter().filter(is_wanted).collect();
        if !self.names.is_empty() && !session.connection.json {
            return session.print(|| Value::Null, || settings.iter().map(|config| explain(config)).collect());
        }
        let mut table = Table::new("name, value, source=FROM, -sensitive, -read_only, -synonyms");
        for config in settings {
            let synonym = |(name, value, from): &(String, Option<String>, ConfigSource)| json!({ "name": name, "value": value, "source": source(*from) });
            let (value, source) = (if config.sensitive { None } else { Some(shown(config)) }, source(config.source));
            let synonyms: Value = config.synonyms.iter().map(synonym).collect();
            table.row(json!([config.name, value, source, config.sensitive, config.read_only, synonyms]));
        }
        session.show(&table, &format!("{kind} {name} has no overrides; --all shows the defaults"))
    }
}

fn explain(config: &Setting) -> String {
    let mut text = format!("{}={}  ({})\n", config.name, shown(config), source(config.source));
    for (name, value, from) in config.synonyms.iter().skip(1) {
        text.push_str(&format!("  overrides {name}={}  ({})\n", value.as_deref().unwrap_or(""), source(*from)));
    }
    let meaning = config.documentation.iter().filter(|text| !text.is_empty());
    text.extend(meaning.map(|meaning| format!("  {meaning}\n")));
    text
}

fn change((name, value): &(String, String)) -> (Text, ConfigChange) {
    let value = Text::from(value.as_str());
    match (name.strip_suffix('+'), name.strip_suffix('-')) {
        (Some(name), _) => (Text::from(name), ConfigChange::Append(value)),
        (_, Some(name)) => (Text::from(name), ConfigChange::Subtract(value)),
        (None, None) => (Text::from(name.as_str()), ConfigChange::Set(value)),
    }
}

async fn alter(
    session: &Session,
    entity: &Entity,
    changes: Vec<(Text, ConfigChange)>,
    mode: DryRun,
) -> Result<(), CliError> {
    let resource = entity.resource(session).await?;
    let (kind, name) = words(&resource);
    alter_settings(session, &resource, changes, mode.dry_run).await?;
    session.report_change(mode, ["alter", "altered"], &format!("{kind} {name}"), json!({ "kind": kind, "name": name }))
}

/// Alters settings. Deleting an unknown setting is an error, and a setting without effect prints a note.
pub async fn alter_settings(
    session: &Session,
    resource: &ConfigResource,
    changes: Vec<(Text, ConfigChange)>,
    is_dry_run: bool,
) -> Result<(), CliError> {
    let (kind, name) = words(resource);
    let known =
        session.request(format!("describing {kind} `{name}`"), session.client.configs(resource.clone())).await?;
    // A setting that an older version stored can be deleted as long as it is still described.
    for (deleted, _) in changes.iter().filter(|(_, change)| *change == ConfigChange::Delete) {
        if !known.is_empty() && !known.iter().any(|config| config.name == **deleted) {
            return Err(no_setting(kind, deleted, &known));
        }
    }
    super::topic::internal::confirm_settings(session, resource, &changes, is_dry_run).await?;
    let names: Vec<Text> = changes.iter().map(|(name, _)| name.clone()).collect();
    let altered = session.client.alter_configs(resource.clone(), changes, is_dry_run);
    session.request(format!("altering {kind} `{name}`"), altered).await?;
    // The cluster-wide defaults are described only once they are set.
    let is_default = *resource == ConfigResource::Broker(Text::default());
    let known = if is_default { session.client.configs(resource.clone()).await.unwrap_or(known) } else { known };
    for config in known.iter().filter(|config| names.iter().any(|name| **name == config.name)) {
        if let Some(why) = config.documentation.as_ref().and_then(|text| text.strip_prefix("Not active: ")) {
            eprintln!("note: {} is accepted but has no effect: {why}", config.name);
        }
    }
    Ok(())
}

fn no_setting(kind: &str, name: &str, known: &[Setting]) -> CliError {
    let hint = suggestion(name, known.iter().map(|config| config.name.as_str()), "see `vltava config describe --all`");
    CliError::missing(format!("unknown {kind} setting `{name}`: {hint}"))
}
