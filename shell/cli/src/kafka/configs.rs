//! `kafka-configs`: describes and alters dynamic configuration.
//!
//! Unlike in Kafka's tool, both SCRAM mechanisms can be set in one command, and brackets inside a value are kept.

use super::clients;
use crate::commands::config::sources;
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::admin;
use terminal::kafka::output::say;
use terminal::session::Session;
use vltava_client::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource, Error, ErrorCode, Text};

pub const TOOL: Tool = Tool {
    name: "kafka-configs",
    about: "Manage configuration, quotas and SCRAM credentials",
    syntax: Syntax::Jopt,
    actions: "describe alter",
    options: "all entity-type+ entity-name+ entity-default add-config+ add-config-file= delete-config+ topic= broker= \
        broker-defaults broker-logger= group= client-metrics= user= user-defaults client= client-defaults ip= ip-defaults",
    rules: &[
        Needs("alter", "add-config add-config-file delete-config"),
        Needs("add-config add-config-file delete-config", "alter"),
        AtMostOne("add-config add-config-file"),
        Excludes("entity-type entity-name entity-default", SHORTHANDS),
    ],
    run: |given| admin(given, run),
};

/// Options that give an entity's type and name at once, in the order in which Kafka reads them.
const SHORTHANDS: &str = "topic client user broker broker-logger ip client-metrics group client-defaults user-defaults \
    broker-defaults ip-defaults";

/// An entity type, and its name if one was given. The default entity's name is empty.
pub type Entity<'a> = (String, Option<&'a str>);

/// Kafka's plural and singular names of an entity type, and the constructor of its resource.
type Kind = (&'static str, &'static str, fn(Text) -> ConfigResource);

const KINDS: [Kind; 5] = [
    ("topics", "topic", ConfigResource::Topic),
    ("brokers", "broker", ConfigResource::Broker),
    ("broker-loggers", "broker-logger", ConfigResource::BrokerLogger),
    ("groups", "group", ConfigResource::Group),
    ("client-metrics", "client-metric", ConfigResource::ClientMetrics),
];

fn entities(given: &Arguments) -> Result<Vec<Entity<'_>>, CliError> {
    let named = given.options.iter().filter(|(option, _)| ["entity-name", "entity-default"].contains(option));
    let mut names = named.map(|(_, name)| name.as_deref().unwrap_or(""));
    let mut entities: Vec<Entity<'_>> = given.all("entity-type").map(|kind| (kind.to_owned(), names.next())).collect();
    for option in given.among(SHORTHANDS) {
        let kind = format!("{}s", option.trim_end_matches("-defaults").trim_end_matches('s'));
        entities.push((kind, given.one(option).or(Some(""))));
    }
    let kinds: Vec<&str> = entities.iter().map(|(kind, _)| kind.as_str()).collect();
    match kinds[..] {
        [] => Err(given.usage("--entity-type is missing")),
        _ if names.next().is_some() => Err(given.usage("there are more entity names than entity types")),
        [_] | ["users", "clients"] | ["clients", "users"] => Ok(entities),
        _ => Err(given.usage("only users and clients may be specified together")),
    }
}

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let entities = entities(given)?;
    let (many, name) = &entities[0];
    match (KINDS.iter().find(|kind| kind.0 == many), clients::about(&entities)) {
        (Some(kind), _) => {
            check_name(given, kind, *name)?;
            if given.has("describe") {
                return describe(given, session, kind, *name).await;
            }
            let name = name.ok_or_else(|| given.usage("--alter requires --entity-name or --entity-default"))?;
            let (resource, changes) = (kind.2(Text::from(name)), changes(given)?);
            crate::commands::topic::internal::confirm_settings(session, &resource, &changes, false).await?;
            let request = session.client.alter_configs(resource, changes, false);
            let shown = if name.is_empty() { "<default>" } else { name };
            session.request(format!("altering the configuration of {} `{shown}`", kind.1), request).await?;
        }
        (None, Some(about)) if given.has("describe") => return clients::describe(&about, session).await,
        (None, Some(about)) => clients::alter(given, &about, session).await?,
        (None, None) => {
            let known = "topics, brokers, broker-loggers, groups, client-metrics, users, clients, ips";
            return Err(given.usage(format!("--entity-type must be one of {known}")));
        }
    }
    // Kafka's exact text: scripts parse this output.
    say(match name.unwrap_or_default() {
        "" => format!("Completed updating default config for {many} in the cluster."),
        name => format!("Completed updating config for {} {name}.", many.trim_end_matches('s')),
    })
}

fn check_name(given: &Arguments, (many, ..): &Kind, name: Option<&str>) -> Result<(), CliError> {
    match (*many, name) {
        ("brokers", Some("")) => Ok(()),
        (_, Some("")) | ("broker-loggers", None) => Err(given.usage(format!("{many} need an entity name"))),
        ("brokers" | "broker-loggers", Some(id)) if id.parse::<i32>().is_err() => {
            Err(given.usage(format!("the entity name for {many} must be a broker id, not `{id}`")))
        }
        _ => Ok(()),
    }
}

/// The names of all entities of a type.
async fn existing(session: &Session, many: &str) -> Result<Vec<String>, Error> {
    if many == "topics" {
        return Ok(session.client.overview().await?.topics.iter().map(|topic| topic.name.to_string()).collect());
    }
    if many.starts_with("broker") {
        let brokers = session.client.describe_cluster().await?.brokers.into_iter().filter(|known| !known.is_fenced);
        return Ok(brokers.map(|known| known.broker.node.to_string()).chain([String::new()]).collect());
    }
    let mut names = BTreeSet::new();
    let mut configured = session.client.config_resources().await;
    if many == "groups" {
        names.extend(session.client.groups().await?.into_iter().map(|group| group.id));
        let is_denied = |error: &Error| error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
        if configured.as_ref().is_err_and(|error| *error == Error::Unsupported || is_denied(error)) {
            configured = Ok(Vec::new());
        }
    }
    for resource in configured? {
        if let ("groups", ConfigResource::Group(name)) | ("client-metrics", ConfigResource::ClientMetrics(name)) =
            (many, resource)
        {
            names.insert(name.to_string());
        }
    }
    Ok(names.into_iter().collect())
}

async fn describe(
    given: &Arguments,
    session: &Session,
    (many, one, make): &Kind,
    name: Option<&str>,
) -> Result<(), CliError> {
    let mut names = Vec::from_iter(name.map(ToOwned::to_owned));
    if name.is_none() || !given.has("all") {
        names = session.request(format!("listing {many}"), existing(session, many)).await?;
        names.retain(|known| name.is_none_or(|name| name == known));
    }
    if let Some(name) = name.filter(|_| names.is_empty()) {
        // Kafka's exact text: scripts parse this output.
        return say(format!("The {one} '{name}' doesn't exist and doesn't have dynamic config."));
    }
    for name in names {
        let resource = make(Text::from(name.as_str()));
        let doing = format!("describing the configuration of {one} `{name}`");
        let configs = session.request(doing, session.client.configs(resource.clone())).await?;
        say(match name.as_str() {
            "" => format!("Default configs for {many} in the cluster are:"),
            _ => format!("{} configs for {one} {name} are:", if given.has("all") { "All" } else { "Dynamic" }),
        })?;
        let shown = configs.iter().filter(|config| given.has("all") || is_own(&resource, config.source));
        shown.map(line).try_for_each(say)?;
    }
    Ok(())
}

fn is_own(resource: &ConfigResource, source: ConfigSource) -> bool {
    match resource {
        ConfigResource::Topic(_) => source == ConfigSource::Topic,
        ConfigResource::Broker(name) if name.is_empty() => source == ConfigSource::AllBrokers,
        ConfigResource::Broker(_) => source == ConfigSource::Broker,
        ConfigResource::BrokerLogger(_) => source == ConfigSource::BrokerLogger,
        ConfigResource::ClientMetrics(_) => source == ConfigSource::ClientMetrics,
        ConfigResource::Group(_) => source == ConfigSource::Group,
    }
}

fn line(config: &ConfigEntry) -> String {
    let value = |value: &Option<String>| value.clone().unwrap_or("null".to_owned());
    let synonym = |(name, of, source): &(String, Option<String>, ConfigSource)| {
        format!("{}:{name}={}", sources(*source).1, value(of))
    };
    let synonyms = config.synonyms.iter().map(synonym).collect::<Vec<_>>().join(", ");
    format!("  {}={} sensitive={} synonyms={{{synonyms}}}", config.name, value(&config.value), config.sensitive)
}

/// The changes in `--add-config a=1,b=[2,3]` and the related options.
pub fn changes(given: &Arguments) -> Result<Vec<(Text, ConfigChange)>, CliError> {
    let mut added = given.properties_file("add-config-file")?;
    for list in given.all("add-config") {
        let mut is_open = false;
        let pairs = list.trim_end_matches(',').split(|letter| {
            is_open = letter == '[' || is_open && letter != ']';
            letter == ',' && !is_open
        });
        for pair in pairs {
            // The text is not printed: it may be part of a password.
            let invalid =
                || given.usage("--add-config takes KEY=VALUE,..., with KEY=[A,B] for a value that has commas");
            let (name, value) =
                pair.split_once('=').map(|(name, value)| (name.trim(), value.trim())).ok_or_else(invalid)?;
            let value = value.strip_prefix('[').and_then(|value| value.strip_suffix(']')).unwrap_or(value);
            added.insert(name.to_owned(), value.trim().to_owned());
        }
    }
    if !added
        .keys()
        .flat_map(|name| name.chars())
        .all(|letter| letter.is_ascii_alphanumeric() || "$._-".contains(letter))
    {
        return Err(given.usage("a configuration key may contain only letters, digits and $._-"));
    }
    let deleted = given.list("delete-config").into_iter().map(|name| (Text::from(name), ConfigChange::Delete));
    Ok(deleted.chain(added.into_iter().map(|(name, value)| (name.into(), ConfigChange::Set(value.into())))).collect())
}
