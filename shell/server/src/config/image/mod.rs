//! Translates the environment of Kafka's container images into settings, if `VLTAVA_KAFKA_ENV` names one of them.
//!
//! Each of these overrides the ones before it: the image's defaults, the configuration file, `KAFKA_*` variables,
//! `VLTAVA_*` variables and flags. `KAFKA_LOG_DIR` does not replace the default directory of the `confluent` and
//! `bitnami` images, whereas `VLTAVA_LOG_DIR` overrides `log.dirs` in a file. As in the original images, a backslash in
//! a value is a properties escape.
//!
//! Without `VLTAVA_KAFKA_ENV`, `KAFKA_*` variables are only named in a warning. If they ask for SASL or TLS and no
//! other source sets the listeners, the node refuses to start.
//!
//! With `zookeeper.connect`, the broker waits up to a minute for ZooKeeper to listen. No broker ids are generated:
//! without `broker.id`, a broker keeps the id in its data directory, and a new one is broker 1.

mod apache;
mod bitnami;
mod generated;
mod unescaped;

pub use apache::stands_for_variables;
pub(super) use generated::take_copied_variables;

use super::Options;
use super::address::parse_listener;
use super::sources::{Foreign, IMAGE_DEFAULT, RawSetting, from_file, is_service_link};
use broker::config::{LISTENER_PREFIX, ResourceKind, find, foreign, nearest};
use std::path::Path;
use vltava_client::sources::{Providers, parse_properties, read_properties_text};
use vltava_client::{ADMIN, definitions};

const SELECTOR: &str = "VLTAVA_KAFKA_ENV";
const INSTEAD: &str = "use VLTAVA_* variables, such as VLTAVA_LISTENERS, or a drop-in image";
/// Prefixes of settings whose loss could admit a client.
const SECURITY: [&str; 7] = ["ssl.", "sasl.", "authorizer.", "principal.", "super.", "listener.", "security."];
/// From Kafka's sample `server.properties`, which some images start from.
const SINGLE_NODE: [(&str, &str); 3] = [
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

/// What an image's start script would pass to Kafka.
#[derive(Default)]
pub struct Translation {
    /// In order of increasing precedence.
    pub settings: Vec<RawSetting>,
    pub environment: Vec<(String, String)>,
    pub warnings: Vec<String>,
    /// Variables that name no setting.
    unused: Vec<String>,
    /// The settings of `--config`, which an image's defaults must not replace.
    file: Vec<RawSetting>,
}

pub fn translate(options: &Options, environment: &[(String, String)]) -> Result<Translation, String> {
    let mut image = Translation { environment: environment.to_vec(), ..Translation::default() };
    let Some(selected) = image.variable(SELECTOR) else { return check_unread_variables(image, options) };
    image.environment.sort();
    image.file = options.config.as_deref().map_or(Ok(Vec::new()), from_file)?;
    match selected.as_str() {
        "apache" => apache::translate(&mut image)?,
        "confluent" => apache::translate_confluent(&mut image)?,
        "bitnami" => bitnami::translate(&mut image)?,
        other => return Err(format!("{SELECTOR}={other}: expected apache, confluent or bitnami")),
    }
    image.accept_kafka_3_syntax();
    // With host networking, the default port is often the next broker's: 19092, 29092, 39092.
    image.set_default("vltava.http.listen", "none");
    // Kafka advertises the container's host name, which its certificate may be issued for.
    if let Some(listeners) = image.setting("listeners").filter(|listeners| listeners.contains("://:")) {
        image.set_default("advertised.listeners", &listeners.replace("://0.0.0.0:", "://:"));
    }
    if !image.unused.is_empty() {
        image.warnings.push(format!("ignoring variables that match no broker setting: {}", image.unused.join(", ")));
    }
    Ok(image)
}

/// The default image reads no `KAFKA_*` variables, which must not leave a broker open or its volume empty unnoticed.
fn check_unread_variables(mut image: Translation, options: &Options) -> Result<Translation, String> {
    if image.variable(super::directories::IMAGE_DEFAULT).is_none() {
        return Ok(image);
    }
    let has_listeners = image.variable("VLTAVA_LISTENERS").is_some()
        || options.config.is_some()
        || options.listen.is_some()
        || options.set.iter().any(|it| it.starts_with("listeners="));
    let settings = ["LISTENERS", "ADVERTISED_LISTENERS", "LISTENER_SECURITY_PROTOCOL_MAP", "LOG_DIRS"];
    for name in settings.iter().flat_map(|it| [format!("KAFKA_{it}"), format!("KAFKA_CFG_{it}")]) {
        let Some(value) = image.variable(&name) else { continue };
        if !has_listeners && (value.contains("SASL") || value.contains("SSL")) {
            return Err(format!(
                "refusing to listen without authentication: this image does not read {name}; {INSTEAD}"
            ));
        }
    }
    let is_unread = |name: &str, value: &str| {
        let is_of_image = name.starts_with("KAFKA_") && name != "KAFKA_OPTS" || name == "CLUSTER_ID";
        is_of_image && !value.is_empty() && !is_service_link(name, value)
    };
    let mut unread =
        Vec::from_iter(image.environment.iter().filter(|it| is_unread(&it.0, &it.1)).map(|it| it.0.clone()));
    unread.sort();
    if !unread.is_empty() {
        image.warnings.push(format!("this image does not read {} as settings; {INSTEAD}", unread.join(", ")));
    }
    Ok(image)
}

/// An image derives its defaults from the sources that it reads. This removes those that a `VLTAVA_*` variable or a flag contradicts.
pub fn drop_outdated_defaults(given: &mut Vec<RawSetting>) {
    let socket = |entry: &str| parse_listener(entry.trim()).ok().map(|(name, at)| (name.to_uppercase(), at.port));
    let Some(listeners) = given.iter().rfind(|it| it.name == "listeners") else { return };
    let bound = Vec::from_iter(listeners.value.split(',').map(socket));
    let is_bound = |it: &RawSetting| it.value.split(',').all(|entry| bound.contains(&socket(entry)));
    given.retain(|it| !it.is_image_default() || it.name != "advertised.listeners" || is_bound(it));
}

/// A drop-in image treats the unknown names in a file like those of variables: only a misspelled security setting stops it.
pub(super) fn take_misspelled(given: &mut Vec<RawSetting>, environment: &[(String, String)]) -> Vec<Foreign> {
    if !environment.iter().any(|(variable, value)| variable == SELECTOR && !value.is_empty()) {
        return Vec::new();
    }
    let is_harmless = |meant: &str| !is_security(meant) && !meant.starts_with("vltava.");
    let misspelled = given.extract_if(.., |it| {
        !is_setting(&it.name)
            && is_harmless(&it.name)
            && nearest(ResourceKind::Broker, &it.name).is_some_and(is_harmless)
    });
    misspelled.map(|it| (it.name, "probably misspelled, and ignored by Kafka too")).collect()
}

impl Translation {
    /// As in the images' scripts, an empty variable counts as unset.
    fn variable(&self, name: &str) -> Option<String> {
        let found = self.environment.iter().find(|(variable, value)| variable == name && !value.is_empty());
        found.map(|(_, value)| value.clone())
    }

    fn export(&mut self, name: &str, value: String) {
        self.environment.retain(|(variable, _)| variable != name);
        self.environment.push((name.to_owned(), value));
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.file.iter().chain(&self.settings).rfind(|given| given.name == name).map(|given| given.value.clone())
    }

    fn set(&mut self, name: &str, value: &str, variable: &str) {
        self.settings.push(RawSetting::of_variable(name, value, variable));
    }

    fn set_default(&mut self, name: &str, value: &str) {
        if self.setting(name).is_none() {
            self.settings.push(RawSetting::new(name, value, IMAGE_DEFAULT));
        }
    }

    /// Published files for the images of Kafka 3 have trailing commas, and a single voter without a host.
    fn accept_kafka_3_syntax(&mut self) {
        for RawSetting { name, value, .. } in &mut self.settings {
            if name.ends_with("listeners") {
                value.truncate(value.trim_end_matches([',', ' ']).len());
            } else if name == "controller.quorum.voters" && !value.contains(',') {
                *value = value.replace("@0.0.0.0:", "@:").replace("@:", "@localhost:");
            }
        }
    }

    /// Reads a mounted `server.properties`, if there is one.
    fn mount(&mut self, path: &str) -> Result<(), String> {
        if Path::new(path).try_exists().map_err(|error| format!("cannot read {path}: {error}"))? {
            self.settings.extend(from_file(Path::new(path))?);
        }
        Ok(())
    }

    /// Adds a setting for each variable that `name_of` maps to one.
    fn import(&mut self, name_of: impl Fn(&str) -> Option<String>) -> Result<(), String> {
        for (variable, value) in self.environment.clone() {
            let Some(name) = name_of(&variable).filter(|_| !is_service_link(&variable, &value)) else { continue };
            let name = name.replace("clientcnxnsocket", "clientCnxnSocket");
            if !is_setting(&name) {
                self.skip(variable, &name)?;
                continue;
            }
            // The images copy the value into a properties file, so backslashes are escapes.
            let place = format!("the environment variable {variable}");
            let entries = parse_properties(&format!("{name}={value}")).map_err(|why| format!("{place}, {why}"))?;
            let [entry] = entries.as_slice() else {
                return Err(format!("{place} has several lines; end each but the last with a backslash"));
            };
            self.set(&name, entry.value.trim(), &variable);
        }
        self.resolve_listeners()
    }

    /// Kafka ignores unknown names, and published files have many. Only a misspelled security setting stops the start.
    fn skip(&mut self, variable: String, name: &str) -> Result<(), String> {
        if self.environment.iter().any(|(_, value)| value.contains(&format!(":{variable}}}"))) {
            return Ok(());
        }
        let is_client_option = definitions(ADMIN).any(|option| option.name == name);
        // A widely copied name that Kafka never had. Without SASL, it cannot stand for `sasl.enabled.mechanisms`.
        let files = self.file.iter().chain(&self.settings).map(|given| &given.value);
        let mut values = files.chain(self.environment.iter().map(|(_, value)| value));
        let is_harmless =
            name == "ssl.enabled.mechanisms" && !values.any(|value| value.to_ascii_uppercase().contains("SASL_"));
        if let Some(meant) = nearest(ResourceKind::Broker, name).filter(|meant| is_security(meant))
            && !is_client_option
            && !is_harmless
        {
            return Err(format!("the environment variable {variable}: unknown setting {name}; did you mean {meant}?"));
        }
        self.unused.push(variable);
        Ok(())
    }
}

fn is_setting(name: &str) -> bool {
    find(ResourceKind::Broker, name).is_some()
        || foreign(name).is_some()
        || name.starts_with(LISTENER_PREFIX)
        || Providers::owns(name)
}

fn is_security(name: &str) -> bool {
    SECURITY.iter().any(|prefix| name.starts_with(prefix))
}

/// The content of a file without its final line ends, as a shell reads it.
fn read_secret(path: &str, variable: &str) -> Result<String, String> {
    // The path is not quoted: a common mistake is to give the password in place of the file name.
    let text =
        read_properties_text(Path::new(path)).map_err(|why| format!("cannot read the file for {variable}: {why}"))?;
    Ok(text.trim_end_matches('\n').to_owned())
}
