//! Chooses the cluster of a command. One source supplies it, so that nothing meant for one cluster reaches another.
//!
//! The first of these applies, also in Kafka's tools:
//!
//! - `--profile`, or an address: `--bootstrap`, or else `bootstrap.servers` in `-X` or `--command-config`. Giving both
//!   is an error.
//! - `VLTAVA_PROFILE` or `VLTAVA_BOOTSTRAP`. Setting both is an error.
//! - The current profile.
//! - `127.0.0.1:9092`.
//!
//! Security properties on the command line combine with a profile only if `--profile` names it.

use crate::error::CliError;
use crate::profile::{self, Access, BOOTSTRAP, Profile, Store};
use crate::session::Connection;
use operations::schemas::is_registry_property;
use vltava_client::sources::resolve_all;

pub const BOOTSTRAP_VARIABLE: &str = "VLTAVA_BOOTSTRAP";
pub const PROFILE_VARIABLE: &str = "VLTAVA_PROFILE";
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";

/// What named the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Flag,
    /// `bootstrap.servers` in `-X` or `--command-config`.
    Property,
    Profile(Box<Profile>),
    Variable,
    Default,
}

/// An environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()).filter(|value| !value.is_empty())
}

/// The profile of a command line that names no cluster.
pub fn default_profile() -> Result<Option<String>, CliError> {
    match (variable(PROFILE_VARIABLE), variable(BOOTSTRAP_VARIABLE)) {
        (Some(_), Some(_)) => Err(CliError::usage(format!(
            "both {PROFILE_VARIABLE} and {BOOTSTRAP_VARIABLE} are set: unset one, or use --profile or --bootstrap"
        ))),
        (Some(name), None) => Ok(Some(name)),
        (None, Some(_)) => Ok(None),
        (None, None) => Store::of_user().map_or(Ok(None), |store| store.current()),
    }
}

impl Connection {
    /// Chooses the cluster, merges its properties, and enforces its profile. Every connection starts here.
    pub fn gather(&mut self) -> Result<(), CliError> {
        self.read_command_config()?;
        let is_first = self.source.is_none();
        if is_first {
            self.source = Some(self.choose()?);
        }
        resolve_all(&mut self.options).map_err(|error| CliError::usage(error.to_string()))?;
        if self.chosen_profile().is_none() {
            crate::java_options::add_jaas_file(&mut self.options);
        }
        let servers = profile::take(&mut self.options, BOOTSTRAP);
        if self.bootstrap.is_empty() {
            self.bootstrap = servers.unwrap_or_default();
        }
        if is_first { self.admit_command() } else { Ok(()) }
    }

    /// Puts the properties of `--command-config` before those of `-X`.
    pub fn read_command_config(&mut self) -> Result<(), CliError> {
        if let Some(file) = self.command_config.take() {
            let options = vltava_client::read_properties(file).map_err(|error| CliError::usage(error.to_string()))?;
            self.options.splice(..0, options);
        }
        Ok(())
    }

    fn choose(&mut self) -> Result<Source, CliError> {
        if let Some(flag) = &self.bootstrap_flag {
            // Even an empty one, as from an unset shell variable, rules out the cluster of the environment.
            let is_default = flag.is_empty() && !self.given(BOOTSTRAP);
            self.bootstrap = if is_default { DEFAULT_BOOTSTRAP.to_owned() } else { flag.clone() };
        }
        if !self.bootstrap.is_empty() || self.given(BOOTSTRAP) {
            if self.profile.is_some() {
                return Err(CliError::usage("--profile and the bootstrap servers both name a cluster: remove one"));
            }
            return Ok(if self.bootstrap.is_empty() { Source::Property } else { Source::Flag });
        }
        if let Some(name) = self.profile.clone() {
            return self.use_profile(&name);
        }
        if let Some(name) = default_profile()? {
            if self.options.iter().any(|(name, _)| is_cluster_specific(name)) {
                return Err(CliError::usage(format!(
                    "the command line has security or registry properties, but names no cluster: add --profile {name} \
                     to combine them with that profile, or give the bootstrap servers"
                )));
            }
            return self.use_profile(&name);
        }
        let address = variable(BOOTSTRAP_VARIABLE);
        let source = if address.is_some() { Source::Variable } else { Source::Default };
        self.bootstrap = address.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
        Ok(source)
    }

    fn use_profile(&mut self, name: &str) -> Result<Source, CliError> {
        let mut profile = Store::of_user()?.load(name)?;
        let inherited = profile.properties.iter().filter(|(name, _)| !self.given(name)).cloned().collect();
        profile.properties = inherited;
        self.options.splice(..0, profile.properties.iter().cloned());
        self.options.push((BOOTSTRAP.to_owned(), profile.bootstrap.clone()));
        Ok(Source::Profile(Box::new(profile)))
    }

    /// The profile that `gather` chose, without the properties that the command line replaces.
    pub fn chosen_profile(&self) -> Option<&Profile> {
        if let Some(Source::Profile(profile)) = &self.source { Some(profile) } else { None }
    }

    pub fn access(&self) -> Access {
        self.chosen_profile().map_or(Access::Full, |profile| profile.access)
    }

    /// Whether the environment's variables are about this cluster.
    pub(crate) fn is_cluster_of_environment(&self) -> bool {
        let address = variable(BOOTSTRAP_VARIABLE).unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
        self.chosen_profile().is_none() && self.bootstrap == address
    }

    /// The cluster and what named it, for messages.
    pub fn cluster_name(&self) -> String {
        let bootstrap = &self.bootstrap;
        match &self.source {
            Some(Source::Profile(profile)) => format!("{bootstrap} (profile `{}`)", profile.name),
            Some(Source::Variable) => format!("{bootstrap} (from {BOOTSTRAP_VARIABLE})"),
            Some(Source::Property) => format!("{bootstrap} (from {BOOTSTRAP})"),
            Some(Source::Flag | Source::Default) | None => bootstrap.clone(),
        }
    }
}

fn is_cluster_specific(name: &str) -> bool {
    ["security.", "sasl.", "ssl."].iter().any(|prefix| name.starts_with(prefix)) || is_registry_property(name)
}
