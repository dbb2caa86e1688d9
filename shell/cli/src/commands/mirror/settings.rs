//! The options that `mirror create` and `mirror alter` share, and how they change a link's settings.

use crate::throttle::{Rate, rate};
use clap::Args;
use operations::mirror::{Patterns, Source, Spec};
use terminal::error::CliError;
use terminal::selectors::span;
use terminal::session::pair;

/// Old records leave the disks as soon as they are uploaded, because their timestamps are the source's.
const TIERED: [(&str, &str); 2] = [("remote.storage.enable", "true"), ("local.retention.ms", "3600000")];

#[derive(Debug, Args)]
pub(super) struct Settings {
    /// The client properties file NAME.properties in every broker's vltava.mirror.sources.dir
    ///
    /// It can have the options of the Java client or of librdkafka.
    #[arg(long, value_name = "NAME", value_parser = source_name, conflicts_with = "source_bootstrap")]
    source: Option<String>,
    /// The bootstrap servers of a source without TLS and authentication
    #[arg(long, value_name = "HOST:PORT", value_parser = servers)]
    source_bootstrap: Option<String>,
    /// The schema registry of --source-bootstrap
    #[arg(long, value_name = "URL", conflicts_with_all = ["source", "no_schemas"])]
    source_registry: Option<String>,
    /// Copy the topics whose whole name matches; may be repeated [default: all]
    #[arg(long, value_name = "REGEX", value_parser = topic_pattern)]
    topics: Vec<String>,
    /// Leave out these topics; may be repeated
    ///
    /// To exclude a topic that is already a mirror, pause the link, delete the topic here, add it to this list, and
    /// resume.
    #[arg(long, value_name = "REGEX", value_parser = topic_pattern)]
    exclude_topics: Vec<String>,
    /// Copy the offsets of these groups; may be repeated [default: all]
    #[arg(long, value_name = "REGEX")]
    groups: Vec<String>,
    /// Leave out these groups; may be repeated
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Vec<String>,
    /// Continue these topics, besides Kafka Streams' repartition topics, if the source deletes records before they are copied; may be repeated
    ///
    /// The subscription topics of Kafka Streams' foreign-key joins count as repartition topics.
    #[arg(long, value_name = "REGEX", value_parser = topic_pattern)]
    allow_gaps: Vec<String>,
    /// Copy the ACLs of the topics and groups
    ///
    /// Also copies those of transactional ids, and IdempotentWrite, but no others on the cluster. Removals follow. The
    /// literal ACLs of a promoted topic no longer change.
    #[arg(long)]
    acls: bool,
    /// Do not copy schemas, even if the source names a registry
    #[arg(long)]
    no_schemas: bool,
    /// The most that each broker copies per second, such as 50MB [default: no limit]
    ///
    /// Partitions that have caught up come first.
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    rate: Option<Rate>,
    /// Connections from each broker to each source broker, and as many for history [default: 4]
    #[arg(long, value_name = "N")]
    connections: Option<u16>,
    /// How long the source must stay unchanged before a promotion [default: 3s]
    #[arg(long, value_name = "SPAN", value_parser = period_ms)]
    quiet_period: Option<u64>,
    /// For new mirrors [default: the source's, if there are enough brokers]
    ///
    /// The default is at least default.replication.factor.
    #[arg(long, value_name = "N")]
    replication_factor: Option<i16>,
    /// A topic setting that replaces the source's; may be repeated
    ///
    /// It cannot be cleanup.policy or delete.retention.ms. With retention.ms or retention.bytes, the link has its own
    /// retention, and keeps the records that the source deletes.
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    topic_config: Vec<(String, String)>,
    /// Keep an hour on the disks and the rest in the bucket, except for compacted topics.
    ///
    /// It stands for the topic settings remote.storage.enable=true and local.retention.ms=3600000.
    #[arg(long)]
    tiered: bool,
}

impl Settings {
    pub fn source(&self) -> Option<Source> {
        self.source.clone().map(Source::File).or(self.source_bootstrap.clone().map(Source::Address))
    }

    pub fn apply(&self, mut spec: Spec) -> Result<Spec, CliError> {
        spec.source = self.source().unwrap_or(spec.source);
        // A file names its own registry.
        spec.registry_url = self.source_registry.clone().or(spec.registry_url.filter(|_| self.source.is_none()));
        for (patterns, given, replaces) in [
            (&mut spec.topics, &self.topics, true),
            (&mut spec.groups, &self.groups, true),
            (&mut spec.excluded_topics, &self.exclude_topics, false),
            (&mut spec.excluded_groups, &self.exclude_groups, false),
            (&mut spec.gaps_allowed, &self.allow_gaps, false),
        ] {
            let kept = patterns.iter().filter(|it| given.iter().all(|new| !replaces && new != it));
            *patterns = Patterns::new(kept.chain(given.iter().map(String::as_str))).map_err(CliError::usage)?;
        }
        spec.copies_acls |= self.acls;
        spec.copies_schemas = !self.no_schemas && (spec.copies_schemas || self.source_registry.is_some());
        spec.bytes_per_second_max = self.rate.map(|it| it.0).or(spec.bytes_per_second_max);
        spec.connections = self.connections.unwrap_or(spec.connections);
        spec.quiet_ms = self.quiet_period.unwrap_or(spec.quiet_ms);
        spec.replication_factor = self.replication_factor.or(spec.replication_factor);
        let given = self.topic_config.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let configs = TIERED.into_iter().filter(|_| self.tiered).chain(given);
        spec.configs.extend(configs.map(|(name, value)| (name.into(), value.into())));
        let parsed = Spec::parse(&spec.to_string()).map_err(CliError::usage)?;
        if parsed == spec { Ok(spec) } else { Err(CliError::usage("a setting of the link contains a line break")) }
    }
}

/// Applies `--unset OPTION` or `--unset OPTION=ENTRY`.
pub(super) fn unset(spec: &mut Spec, given: &str) -> Result<(), CliError> {
    let (option, entry) = given.split_once('=').map_or((given, None), |(option, entry)| (option, Some(entry)));
    let default = Spec::new(spec.source.clone());
    let absent = || CliError::missing(format!("the link has no {given}: `vltava mirror describe` shows its settings"));
    let without = |patterns: &Patterns, default| match entry {
        None => Ok(default),
        Some(entry) if patterns.iter().all(|it| it != entry) => Err(absent()),
        Some(entry) => Patterns::new(patterns.iter().filter(|it| *it != entry)).map_err(CliError::usage),
    };
    match (option, entry) {
        ("topics", _) => spec.topics = without(&spec.topics, default.topics)?,
        ("groups", _) => spec.groups = without(&spec.groups, default.groups)?,
        ("exclude-topics", _) => spec.excluded_topics = without(&spec.excluded_topics, default.excluded_topics)?,
        ("exclude-groups", _) => spec.excluded_groups = without(&spec.excluded_groups, default.excluded_groups)?,
        ("allow-gaps", _) => spec.gaps_allowed = without(&spec.gaps_allowed, default.gaps_allowed)?,
        ("topic-config", Some(name)) => drop(spec.configs.remove(name).ok_or_else(absent)?),
        ("topic-config", None) => spec.configs.clear(),
        ("tiered", None) => spec.configs.retain(|name, _| TIERED.iter().all(|(tiered, _)| name.as_str() != *tiered)),
        ("acls", None) => spec.copies_acls = false,
        ("no-schemas", None) => spec.copies_schemas = true,
        ("source-registry", None) => spec.copies_schemas &= spec.registry_url.take().is_none(),
        ("rate", None) => spec.bytes_per_second_max = None,
        ("connections", None) => spec.connections = default.connections,
        ("quiet-period", None) => spec.quiet_ms = default.quiet_ms,
        ("replication-factor", None) => spec.replication_factor = None,
        _ => {
            let expected = "expected an option without its dashes, such as rate or exclude-topics=REGEX";
            return Err(CliError::usage(format!("cannot unset {given:?}: {expected}")));
        }
    }
    Ok(())
}

/// The settings by the names of their options.
pub(super) fn options(spec: &Spec) -> serde_json::Value {
    let list = |patterns: &Patterns| Vec::from_iter(patterns.iter().map(str::to_owned));
    serde_json::json!({
        "topics": list(&spec.topics),
        "exclude_topics": list(&spec.excluded_topics),
        "groups": list(&spec.groups),
        "exclude_groups": list(&spec.excluded_groups),
        "allow_gaps": list(&spec.gaps_allowed),
        "acls": spec.copies_acls,
        "schemas": spec.copies_schemas,
        "source_registry": spec.registry_url,
        "reverse": spec.is_reverse,
        "rate": spec.bytes_per_second_max,
        "connections": spec.connections,
        "quiet_period_ms": spec.quiet_ms,
        "start_time_ms": spec.start_time.map(|it| it.0),
        "replication_factor": spec.replication_factor,
        "topic_config": Vec::from_iter(spec.configs.iter().map(|(name, value)| format!("{name}={value}"))),
    })
}

fn source_name(text: &str) -> Result<String, String> {
    match text.contains('/') {
        true => {
            Err("expected a name, not a path: put the file into vltava.mirror.sources.dir on every broker".to_owned())
        }
        false => Ok(text.strip_suffix(".properties").unwrap_or(text).to_owned()),
    }
}

/// MirrorMaker takes comma-separated lists, which would silently match nothing here.
fn topic_pattern(text: &str) -> Result<String, String> {
    match text.split(['{', '}']).step_by(2).any(|outside| outside.contains(',')) {
        true => Err("no topic name has a comma: repeat the option, or separate names with |".to_owned()),
        false => Ok(text.to_owned()),
    }
}

fn servers(text: &str) -> Result<String, String> {
    vltava_client::addresses(text).map(|_| text.to_owned()).map_err(|_| "expected HOST:PORT[,HOST:PORT]".to_owned())
}

fn period_ms(text: &str) -> Result<u64, String> {
    u64::try_from(span(text)?).map_err(|_| "expected a duration that is not negative".to_owned())
}
