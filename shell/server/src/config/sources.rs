//! Collects settings in order of increasing precedence: the properties file, a Kafka image's variables, `VLTAVA_*`
//! variables, flags, `--set` and `--join`. Each setting records its source for error messages.

use super::Options;
use super::listener_variables::ListenerNames;
use super::security::{self, ListenerOverrides};
use super::zookeeper::{self, ZooKeeper};
use broker::config::{ResourceKind, Settings, find, foreign, nearest};
use std::path::Path;
use vltava_client::sources::{Providers, is_setting_name, parse_properties, read_properties_text};

const PREFIX: &str = "VLTAVA_";
/// The prefix of Vltava's own settings, which Kafka does not have.
const OWN: &str = "vltava.";

/// An unvalidated setting and its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawSetting {
    pub name: String,
    pub value: String,
    pub place: String,
}

/// The `place` of a setting that an image adds.
pub const IMAGE_DEFAULT: &str = "derived from the KAFKA_* variables";

impl RawSetting {
    pub fn new(name: impl Into<String>, value: impl Into<String>, place: impl Into<String>) -> RawSetting {
        RawSetting { name: name.into(), value: value.into(), place: place.into() }
    }

    pub fn of_variable(name: impl Into<String>, value: &str, variable: &str) -> RawSetting {
        RawSetting::new(name, value, format!("the environment variable {variable}"))
    }

    pub fn is_image_default(&self) -> bool {
        self.place == IMAGE_DEFAULT
    }

    /// Whether it comes from a variable whose name starts with `prefix`.
    pub fn is_variable(&self, prefix: &str) -> bool {
        self.place.strip_prefix("the environment variable ").is_some_and(|name| name.starts_with(prefix))
    }

    pub fn is_flag(&self) -> bool {
        self.place.starts_with("--")
    }
}

/// An unknown setting in a file, and the reason for ignoring it.
pub type Foreign = (String, &'static str);

/// The settings from all sources.
#[derive(Debug, Default)]
pub struct Gathered {
    /// In order of increasing precedence.
    pub settings: Vec<RawSetting>,
    /// The lines of the properties file, with their placeholders.
    pub file: Vec<RawSetting>,
    pub of_listeners: ListenerOverrides,
    pub providers: Providers,
    pub foreign: Vec<Foreign>,
    /// The ZooKeeper ensemble that holds the metadata, or held it before a migration.
    pub zookeeper: Option<ZooKeeper>,
}

/// Returns the wanted settings from all sources, or every problem found. The others are neither resolved nor checked.
pub fn gather(
    is_wanted: fn(&str) -> bool,
    options: &Options,
    of_image: Vec<RawSetting>,
    environment: &[(String, String)],
) -> Result<Gathered, Vec<String>> {
    let mut problems = Vec::new();
    let given = options.config.as_deref().map_or(Ok(Vec::new()), from_file);
    let mut given = given.map_err(|problem| problems.push(problem)).unwrap_or_default();
    let file = given.clone();
    given.extend(of_image);
    // A variable that a placeholder refers to is a value, not a setting.
    let values =
        || given.iter().map(|given| &given.value).chain(&options.set).chain(environment.iter().map(|(_, value)| value));
    let mut variables = environment.to_vec();
    variables.retain(|(variable, _)| !values().any(|value| value.contains(&format!(":{variable}}}"))));
    let mut overrides = from_environment(&variables);
    overrides.extend(from_flags(options));
    overrides.extend(from_sets(options, &mut problems));
    // Even over `--set`: after a restore, a node must not join the cluster that its usual command names instead.
    overrides.sort_by_key(|given| given.place == "--join");
    let all = given.iter().chain(&overrides).map(|given| (given.name.as_str(), given.value.as_str()));
    let providers = Providers::new(all, environment.iter().cloned());
    for settings in [&mut given, &mut overrides] {
        settings.retain(|given| is_wanted(&given.name));
        settings.retain(|given| given.name == "config.providers" || !Providers::owns(&given.name));
        settings.retain_mut(|given| {
            let is_taken = ["listener.name.", "zookeeper.", OWN].iter().any(|start| given.name.starts_with(start));
            if !is_taken && ignore_reason(given).is_some() {
                return true;
            }
            let resolved = providers.resolve(&given.value).map(|value| given.value = value);
            resolved.map_err(|why| problems.push(format!("{}: {}: {why}", given.place, given.name))).is_ok()
        });
    }
    let listeners = ListenerNames::of(given.iter().chain(&overrides));
    for setting in overrides.iter_mut().filter(|it| it.is_variable(PREFIX)) {
        if let Some(resolved) = listeners.resolve(&setting.name) {
            setting.name = resolved.name;
        }
    }
    let mut foreign = super::image::take_copied_variables(&mut given);
    foreign.extend(super::image::take_misspelled(&mut given, environment));
    let jaas = security::jaas_file(&given, &overrides, environment);
    let zookeeper = zookeeper::take(&mut given, &mut overrides, &jaas);
    let zookeeper = zookeeper.map_err(|problem| problems.push(problem)).unwrap_or_default();
    let of_listeners = security::take(&mut given, &mut overrides, &jaas);
    let of_listeners = of_listeners.map_err(|errors| problems.extend(errors)).unwrap_or_default();
    problems.extend(plugin_encryption(&given, &overrides));
    // Kafka's configuration files may contain settings of plugins and of older versions.
    given.retain(|given| match ignore_reason(given) {
        Some(why) => {
            // A line that continues a secret without a backslash is read as a name.
            let is_name = broker::config::foreign(&given.name).is_some()
                || is_setting_name(&given.name) && !given.value.is_empty();
            foreign.push((if is_name { given.name.clone() } else { given.place.clone() }, why));
            false
        }
        None => true,
    });
    given.extend(overrides);
    for RawSetting { name, value, place } in &given {
        problems.extend(validate(name, value).err().map(|problem| format!("{place}: {problem}")));
    }
    if problems.is_empty() {
        Ok(Gathered { settings: given, file, of_listeners, providers, foreign, zookeeper })
    } else {
        Err(problems)
    }
}

/// Aiven's tiered storage plugin encrypts what it uploads. Ignoring that setting would store the same records in plain text.
fn plugin_encryption(in_files: &[RawSetting], overrides: &[RawSetting]) -> Option<String> {
    let last = |name: &str| in_files.iter().chain(overrides).rfind(|setting| setting.name == name);
    last("vltava.remote.storage.url").filter(|url| !url.value.is_empty())?;
    let enabled = last("rsm.config.encryption.enabled").filter(|it| it.value.trim().eq_ignore_ascii_case("true"))?;
    Some(format!(
        "{}: {}=true, but Vltava does not encrypt objects. Enable the bucket's own encryption, and remove that setting",
        enabled.place, enabled.name
    ))
}

/// The reason for ignoring a setting in a file. A name that resembles a known setting is an error instead.
fn ignore_reason(given: &RawSetting) -> Option<&'static str> {
    let name = &given.name;
    if find(ResourceKind::Broker, name).is_some() {
        return None;
    }
    if name.starts_with("confluent.") {
        return Some("specific to Confluent Platform");
    }
    if name.starts_with("rsm.config.") || name.starts_with("rlmm.config.") {
        return Some("for Kafka's tiered storage plugins; Vltava uses vltava.remote.storage.url");
    }
    if name == "logs.dir" {
        return Some("written by Bitnami's Helm chart, and ignored by Kafka too");
    }
    let unknown = || nearest(ResourceKind::Broker, name).is_none().then_some("not a Kafka broker setting");
    foreign(name).or_else(unknown)
}

/// Fails unless `name` is a broker setting that accepts this value.
pub fn validate(name: &str, value: &str) -> Result<(), String> {
    let unknown = || match nearest(ResourceKind::Broker, name) {
        Some(meant) => format!("unknown setting {name}; did you mean {meant}?"),
        None => format!("unknown setting {name}"),
    };
    find(ResourceKind::Broker, name).ok_or_else(unknown)?.accept(value).map(drop)
}

pub fn from_file(path: &Path) -> Result<Vec<RawSetting>, String> {
    let shown = path.display();
    let text = read_properties_text(path).map_err(|error| format!("cannot read --config {shown}: {error}"))?;
    let properties = parse_properties(&text).map_err(|problem| format!("{shown}, {problem}"))?;
    let given = properties
        .into_iter()
        .map(|it| RawSetting::new(it.name, it.value.trim_end(), format!("{shown}, line {}", it.line)));
    Ok(given.collect())
}

/// `VLTAVA_LOG_RETENTION_MS` is `log.retention.ms`. Two underscores stand for one.
pub(super) fn from_environment(environment: &[(String, String)]) -> Vec<RawSetting> {
    let own =
        environment.iter().filter(|(variable, value)| variable.starts_with(PREFIX) && !is_foreign(variable, value));
    let given = own.map(|(variable, value)| {
        let plain = variable[PREFIX.len()..].to_ascii_lowercase().replace('_', ".").replace("..", "_");
        let ours = format!("{OWN}{plain}");
        let is_ours = find(ResourceKind::Broker, &plain).is_none() && find(ResourceKind::Broker, &ours).is_some();
        RawSetting::of_variable(if is_ours { ours } else { plain }, value, variable)
    });
    given.collect()
}

/// Whether a variable has our prefix but is not a setting: the log level, the clients' bootstrap servers or registry, or
/// one that Kubernetes injects for a service named `vltava` or `vltava-SOMETHING`.
fn is_foreign(variable: &str, value: &str) -> bool {
    let name = &variable[PREFIX.len()..];
    is_service_link(variable, value)
        || [
            "LOG",
            "APPLY",
            "REMOVE_SECURITY",
            "BOOTSTRAP",
            "PROFILE",
            "SCHEMA_REGISTRY",
            "PORT",
            "KAFKA_ENV",
            "IMAGE_DATA_DIR",
        ]
        .contains(&name)
        || name.starts_with("SERVICE_")
}

/// Whether Kubernetes or Docker has injected the variable for a service.
pub fn is_service_link(variable: &str, value: &str) -> bool {
    ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT_"].iter().any(|part| variable.contains(part))
        && !variable.contains("_LISTENER_NAME_")
        || variable.ends_with("_PORT") && value.contains("://")
}

fn from_flags(options: &Options) -> Vec<RawSetting> {
    let path = |path: &std::path::PathBuf| path.display().to_string();
    let flags = [
        ("node.id", "--node-id", options.node_id.map(|id| id.to_string())),
        ("listeners", "--listen", options.listen.as_ref().map(|address| format!("PLAINTEXT://{address}"))),
        ("controller.quorum.voters", "--voters", options.voters.clone()),
        ("controller.quorum.bootstrap.servers", "--join", options.join.clone()),
        ("log.dirs", "--data-dir", options.data_dir.as_ref().map(path)),
    ];
    flags.into_iter().filter_map(|(name, flag, value)| Some(RawSetting::new(name, value?, flag))).collect()
}

fn from_sets(options: &Options, problems: &mut Vec<String>) -> Vec<RawSetting> {
    let mut given = Vec::new();
    for set in &options.set {
        // After a wrong separator, the rest may be a password.
        let start = set.trim().split([':', ' ', '\t', '=']).next().unwrap_or_default();
        match set.split_once('=').filter(|(name, _)| name.trim() == start) {
            Some((_, value)) => given.push(RawSetting::new(start, value.trim(), format!("--set {start}"))),
            None => problems.push(format!("--set {start}: expected key=value")),
        }
    }
    given
}

pub fn parse(given: &[RawSetting]) -> Result<Settings, Vec<String>> {
    Settings::read(given.iter().map(|given| (given.name.as_str(), given.value.as_str())))
}
