//! The settings of a link, and their text form: one `name=value` per line.

use crate::config::{self, Overrides, ResourceKind};
use regex_lite::Regex;
use std::fmt;
use std::str::FromStr;
use types::{Text, Timestamp};

/// A stored link must fit into a config record, together with the reason of a refusal.
const TEXT_BYTES_MAX: usize = 24_000;
const NAME_BYTES_MAX: usize = 100;
const CONNECTIONS_MAX: u16 = 64;
const QUIET_MS_MAX: u64 = 3_600_000;
/// Stands for all topics whose records Kafka Streams deletes once it has processed them.
const REPARTITION_TOPICS: &str = ".*-repartition";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    pub source: Source,
    /// The link copies from no other cluster, whatever the address leads to later.
    pub cluster_id: String,
    pub topics: Patterns,
    pub excluded_topics: Patterns,
    pub groups: Patterns,
    pub excluded_groups: Patterns,
    /// Topics whose copy continues after records that the source has deleted too early.
    pub gaps_allowed: Patterns,
    pub copies_acls: bool,
    pub copies_schemas: bool,
    /// The source's registry, unless its file names one. It has no credentials.
    pub registry_url: Option<String>,
    /// The source was promoted from this cluster, whose topics now continue as its mirrors.
    pub is_reverse: bool,
    /// For each broker.
    pub bytes_per_second_max: Option<u64>,
    /// From each broker to each source broker, for live partitions, and as many again for those that are behind.
    pub connections: u16,
    /// How long the source must stay unchanged before a planned promotion.
    pub quiet_ms: u64,
    /// Older records are not copied, except those of compacted topics.
    pub start_time: Option<Timestamp>,
    pub replication_factor: Option<i16>,
    /// Topic settings that replace the source's.
    pub configs: Overrides,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The name, without `.properties`, of a client properties file on every broker.
    File(String),
    /// The bootstrap servers of a source without TLS and authentication.
    Address(String),
}

/// Regular expressions, of which one must match a whole name.
#[derive(Clone, Debug, Default)]
pub struct Patterns(Vec<(String, Regex)>);

impl Spec {
    /// A link for all topics and groups.
    #[must_use]
    pub fn new(source: Source) -> Spec {
        let patterns = |pattern| Patterns::new([pattern]).expect("it is a valid expression");
        Spec {
            topics: patterns(".*"),
            groups: patterns(".*"),
            gaps_allowed: patterns(REPARTITION_TOPICS),
            ..Spec::without_patterns(source)
        }
    }

    fn without_patterns(source: Source) -> Spec {
        Spec {
            source,
            cluster_id: String::new(),
            topics: Patterns::default(),
            excluded_topics: Patterns::default(),
            groups: Patterns::default(),
            excluded_groups: Patterns::default(),
            gaps_allowed: Patterns::default(),
            copies_acls: false,
            copies_schemas: false,
            registry_url: None,
            is_reverse: false,
            bytes_per_second_max: None,
            connections: 4,
            quiet_ms: 3_000,
            start_time: None,
            replication_factor: None,
            configs: Overrides::new(),
        }
    }

    /// The topics of brokers, registries and managed services are never selected.
    #[must_use]
    pub fn selects_topic(&self, name: &str) -> bool {
        let is_of_platform = crate::names::is_flagged_internal(name)
            || ["_schemas", "__remote_log_metadata", "__consumer_timestamps"].contains(&name)
            || ["__amazon_msk_canary", "__confluent", "_redpanda."].iter().any(|prefix| name.starts_with(prefix))
            || name.starts_with("_confluent") && !name.starts_with("_confluent-ksql-");
        !is_of_platform && self.topics.matches(name) && !self.excluded_topics.matches(name)
    }

    #[must_use]
    pub fn allows_gaps(&self, topic: &str) -> bool {
        let has_default = || self.gaps_allowed.iter().any(|pattern| pattern == REPARTITION_TOPICS);
        self.gaps_allowed.matches(topic) || types::streams_topics::is_repartition(topic) && has_default()
    }

    /// Whether mirrors keep the records that the source has deleted.
    #[must_use]
    pub fn has_own_retention(&self) -> bool {
        self.configs.keys().any(|name| name.starts_with("retention."))
    }

    /// Whether its topics may have older records that exist nowhere else. The link then never shortens their retention.
    #[must_use]
    pub fn keeps_history(&self) -> bool {
        self.is_reverse && self.has_own_retention()
    }

    /// Whether the link sets this topic setting, so that nobody else may.
    #[must_use]
    pub fn controls(&self, setting: &str) -> bool {
        is_followed(setting) || self.configs.contains_key(setting)
    }

    /// Reads the text that `Display` writes, and validates it.
    pub fn parse(text: &str) -> Result<Spec, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("the link's settings are longer than {TEXT_BYTES_MAX} bytes: use fewer patterns"));
        }
        let mut spec = Spec::without_patterns(Source::File(String::new()));
        for line in text.split_terminator('\n') {
            let (name, value) = line.split_once('=').ok_or("a setting of the link contains a line break")?;
            spec.set(name, value).map_err(|why| format!("{name}: {why}"))?;
        }
        spec.validate().map(|()| spec)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        fn read<T: FromStr>(value: &str) -> Result<T, String> {
            value.parse().map_err(|_| format!("invalid value {value:?}"))
        }
        match name {
            "source.file" => self.source = Source::File(value.to_owned()),
            "source.address" => self.source = Source::Address(value.to_owned()),
            "cluster.id" => self.cluster_id = value.to_owned(),
            "topic" => self.topics.add(value)?,
            "exclude.topic" => self.excluded_topics.add(value)?,
            "group" => self.groups.add(value)?,
            "exclude.group" => self.excluded_groups.add(value)?,
            "allow.gaps" => self.gaps_allowed.add(value)?,
            "acls" => self.copies_acls = read(value)?,
            "schemas" => self.copies_schemas = read(value)?,
            "registry.url" => self.registry_url = Some(value.to_owned()),
            "reverse" => self.is_reverse = read(value)?,
            "rate" => self.bytes_per_second_max = Some(read(value)?),
            "connections" => self.connections = read(value)?,
            "quiet.ms" => self.quiet_ms = read(value)?,
            "start.time" => self.start_time = Some(Timestamp(read(value)?)),
            "replication.factor" => self.replication_factor = Some(read(value)?),
            _ => {
                let setting = name.strip_prefix("config.").ok_or("unknown setting")?;
                self.configs.insert(Text::from(setting), Text::from(value));
            }
        }
        Ok(())
    }

    fn validate(&self) -> Result<(), String> {
        let require = |holds: bool, message: &str| if holds { Ok(()) } else { Err(message.to_owned()) };
        match &self.source {
            Source::File(name) => Spec::validate_name("source", name)?,
            Source::Address(servers) => require(
                servers.contains(':') && !servers.contains(['@', '/', '=']),
                "the source's address must have the form HOST:PORT",
            )?,
        }
        require(
            self.registry_url.as_ref().is_none_or(|url| !url.contains(['@', '?'])),
            "the registry's URL must not contain credentials: put it into the source's properties file",
        )?;
        // Otherwise a client could have the file's credentials sent to a server of its choice.
        require(
            self.registry_url.is_none() || matches!(self.source, Source::Address(_)),
            "set schema.registry.url in the source's properties file instead",
        )?;
        require(self.bytes_per_second_max != Some(0), "the rate must be positive")?;
        require((1..=CONNECTIONS_MAX).contains(&self.connections), "the number of connections must be from 1 to 64")?;
        require(self.quiet_ms <= QUIET_MS_MAX, "the quiet period must be at most an hour")?;
        require(self.start_time.is_none_or(|time| time.0 >= 0), "the start time must not be before 1970")?;
        require(self.replication_factor.is_none_or(|it| it > 0), "the replication factor must be positive")?;
        for (name, value) in &self.configs {
            let definition = config::find(ResourceKind::Topic, name).ok_or(format!("{name} is not a topic setting"))?;
            definition.accept(value).map_err(|why| format!("{name}: {why}"))?;
            // They tell whether the source may have removed a tombstone.
            let is_fixed = *name == "cleanup.policy" || *name == "delete.retention.ms";
            require(!is_fixed, &format!("a mirror must have the source's {name}"))?;
        }
        Ok(())
    }

    /// Checks the name of a link or a source. It is safe as a file name.
    pub fn validate_name(kind: &str, name: &str) -> Result<(), String> {
        let is_valid = name.len() <= NAME_BYTES_MAX
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        is_valid.then_some(()).ok_or_else(|| {
            format!("a {kind} name has up to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-', and starts with a letter or digit")
        })
    }
}

impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Source::File(name) => writeln!(f, "source.file={name}")?,
            Source::Address(servers) => writeln!(f, "source.address={servers}")?,
        }
        writeln!(f, "cluster.id={}", self.cluster_id)?;
        for (name, patterns) in [
            ("topic", &self.topics),
            ("exclude.topic", &self.excluded_topics),
            ("group", &self.groups),
            ("exclude.group", &self.excluded_groups),
            ("allow.gaps", &self.gaps_allowed),
        ] {
            patterns.iter().try_for_each(|pattern| writeln!(f, "{name}={pattern}"))?;
        }
        writeln!(f, "acls={}\nschemas={}\nreverse={}", self.copies_acls, self.copies_schemas, self.is_reverse)?;
        writeln!(f, "connections={}\nquiet.ms={}", self.connections, self.quiet_ms)?;
        self.registry_url.iter().try_for_each(|url| writeln!(f, "registry.url={url}"))?;
        self.bytes_per_second_max.iter().try_for_each(|rate| writeln!(f, "rate={rate}"))?;
        self.start_time.iter().try_for_each(|time| writeln!(f, "start.time={time}"))?;
        self.replication_factor.iter().try_for_each(|factor| writeln!(f, "replication.factor={factor}"))?;
        self.configs.iter().try_for_each(|(name, value)| writeln!(f, "config.{name}={value}"))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Source::File(text) | Source::Address(text)) = self;
        f.write_str(text)
    }
}

impl Patterns {
    pub fn new(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Patterns, String> {
        let mut all = Patterns::default();
        patterns.into_iter().try_for_each(|pattern| all.add(pattern.as_ref())).map(|()| all)
    }

    pub fn add(&mut self, pattern: &str) -> Result<(), String> {
        if pattern.contains('\n') {
            return Err(format!("the pattern {pattern:?} contains a line break"));
        }
        let whole = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?s:{pattern})$")));
        let whole = whole.map_err(|why| format!("{pattern:?} is not a regular expression such as orders.*: {why}"))?;
        self.0.push((pattern.to_owned(), whole));
        Ok(())
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|(text, whole)| text == ".*" || whole.is_match(name))
    }

    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(text, _)| text.as_str())
    }
}

impl PartialEq for Patterns {
    fn eq(&self, other: &Patterns) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Patterns {}

/// Whether a topic setting is copied from the source. Replication, placement and tiering belong to each cluster.
#[must_use]
pub fn is_followed(setting: &str) -> bool {
    let local = ["follower.", "leader.", "local.", "min.insync.", "remote.", "unclean.", "vltava.", "flush."];
    let is_validation =
        [crate::schema_validation::KEY_PAYLOAD, crate::schema_validation::VALUE_PAYLOAD].contains(&setting);
    config::find(ResourceKind::Topic, setting).is_some()
        && (is_validation || !local.iter().any(|prefix| setting.starts_with(prefix)))
}
