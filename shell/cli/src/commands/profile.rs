//! `vltava profile`: manages the user's named clusters.

use clap::{Args, Subcommand};
use operations::schemas::{Settings as RegistrySettings, URL_PROPERTY};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use terminal::error::CliError;
use terminal::output::print;
use terminal::profile::{self, Access, BOOTSTRAP, Profile, Store, is_public};
use terminal::session::{Connection, pair};
use terminal::table::Table;
use terminal::target::{BOOTSTRAP_VARIABLE, PROFILE_VARIABLE, default_profile, variable};

/// Manage profiles: named clusters with their credentials and registry.
///
/// Each profile is a properties file with mode 600. Security properties on the command line combine with a profile only
/// if --profile names it.
///
/// With a profile, a destructive command prints its cluster on standard error. On a terminal, it also does so for an
/// address from a variable or property.
#[derive(Debug, Args)]
#[command(after_help = "Profiles are stored in $XDG_CONFIG_HOME/vltava/profiles, by default under ~/.config.

Examples:
  vltava profile create dev --bootstrap localhost:9092
  vltava profile alter dev --access confirm
  vltava profile list")]
pub struct Profiles {
    #[command(subcommand)]
    action: Action,
    /// Print machine-readable JSON
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a profile, without making it the current one.
    Create(Settings),
    /// Change some settings of a profile.
    Alter {
        #[command(flatten)]
        settings: Settings,
        /// Remove a property; may be repeated
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
    },
    /// List profiles, and mark the one that commands use by default.
    List,
    /// Show a profile without its secrets.
    Describe {
        /// The profile's name
        name: String,
    },
    /// Choose the profile of commands that name no cluster.
    Use {
        /// The profile's name
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile by default
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile.
    Delete {
        /// The profile's name
        name: String,
    },
}

#[derive(Debug, Args)]
struct Settings {
    /// The profile's name
    name: String,
    /// Comma-separated bootstrap servers
    #[arg(long, short, value_name = "HOST:PORT", alias = "bootstrap-server")]
    bootstrap: Option<String>,
    /// A Kafka client property, such as security.protocol=SSL; may be repeated
    #[arg(short = 'X', value_name = "NAME=VALUE", value_parser = pair)]
    options: Vec<(String, String)>,
    /// Copy the client properties of this file
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The schema registry, unless it is the cluster's own
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    /// What commands may do [default: full]
    #[arg(long)]
    access: Option<Access>,
}

impl Profiles {
    pub fn run(self) -> Result<(), CliError> {
        let store = Store::of_user()?;
        let done =
            |verb: &str, name: &str| (json!({ "profile": name, verb: true }), format!("{verb} profile {name}\n"));
        let (json, text) = match &self.action {
            Action::Create(settings) => create(&store, settings).map(|()| done("created", &settings.name)),
            Action::Alter { settings, unset } => {
                alter(&store, settings, unset).map(|()| done("altered", &settings.name))
            }
            Action::List => list(&store),
            Action::Describe { name } => describe(&store, name),
            Action::Use { name, .. } => select(&store, name.as_deref()),
            Action::Delete { name } => store.delete(name).map(|()| done("deleted", name)),
        }?;
        print(self.json, || json, || text)
    }
}

fn create(store: &Store, settings: &Settings) -> Result<(), CliError> {
    let name = settings.name.clone();
    if store.path(&name)?.exists() {
        return Err(CliError::failed(format!("profile `{name}` already exists: use `vltava profile alter`")));
    }
    store.save(&settings.applied_to(Profile { name, ..Profile::default() })?)
}

fn alter(store: &Store, settings: &Settings, unset: &[String]) -> Result<(), CliError> {
    let mut altered = store.load(&settings.name)?;
    for name in unset {
        let missing = || CliError::missing(format!("profile `{}` has no optional property {name}", settings.name));
        profile::take(&mut altered.properties, name).ok_or_else(missing)?;
    }
    store.save(&settings.applied_to(altered)?)
}

impl Settings {
    fn applied_to(&self, mut target: Profile) -> Result<Profile, CliError> {
        let (options, command_config) = (self.options.clone(), self.command_config.clone());
        let mut given = Connection { options, command_config, ..Connection::default() };
        given.read_command_config()?;
        given.options.extend(self.schema_registry.clone().map(|url| (URL_PROPERTY.to_owned(), url)));
        let servers = profile::take(&mut given.options, BOOTSTRAP);
        target.bootstrap = self.bootstrap.clone().or(servers).unwrap_or(target.bootstrap);
        target.access = self.access.unwrap_or(target.access);
        for (name, mut value) in given.options {
            // A profile is used from any directory.
            if matches!(name.rsplit('.').next(), Some("location" | "file")) && Path::new(value.trim()).exists() {
                value = std::path::absolute(value.trim())?.display().to_string();
            }
            target.properties.retain(|(known, _)| *known != name);
            target.properties.push((name, value));
        }
        validate(&target).map(|()| target)
    }
}

/// Checks the properties without connecting.
fn validate(profile: &Profile) -> Result<(), CliError> {
    if profile.bootstrap.is_empty() {
        return Err(CliError::usage("a profile needs an address: add --bootstrap HOST:PORT"));
    }
    let mut options = profile.properties.clone();
    options.push((BOOTSTRAP.to_owned(), profile.bootstrap.clone()));
    vltava_client::sources::resolve_all(&mut options).map_err(|error| CliError::usage(error.to_string()))?;
    let bootstrap = profile::take(&mut options, BOOTSTRAP).unwrap_or_default();
    let connection = Connection { bootstrap, options, ..Connection::default() };
    RegistrySettings::new(None, &connection.options, connection.request_timeout()).map_err(CliError::usage)?;
    connection.admin_config().map(drop)
}

fn list(store: &Store) -> Result<(Value, String), CliError> {
    let current = default_profile()?;
    let mut table = Table::new("profile, current, access, bootstrap");
    for name in store.names()? {
        let loaded = store.load(&name).inspect_err(|error| eprintln!("warning: {}", error.message));
        let (access, bootstrap) = loaded.ok().map(|profile| (profile.access.name(), profile.bootstrap)).unzip();
        table.row(json!([name, current.as_ref() == Some(&name), access, bootstrap]));
    }
    Ok((table.json(), table.text_or("no profiles found; create one with `vltava profile create`\n")))
}

fn describe(store: &Store, name: &str) -> Result<(Value, String), CliError> {
    let (profile, file) = (store.load(name)?, store.path(name)?.display().to_string());
    let mut table = Table::new("property, value");
    table.row(json!([BOOTSTRAP, profile.bootstrap]));
    for (name, value) in &profile.properties {
        table.row(json!([name, if is_public(name, value) { value.as_str() } else { "(hidden)" }]));
    }
    let access = profile.access.name();
    let json = json!({ "profile": name, "access": access, "file": file, "properties": table.json() });
    Ok((json, format!("profile  {name}\naccess   {access}\nfile     {file}\n\n{table}")))
}

fn select(store: &Store, name: Option<&str>) -> Result<(Value, String), CliError> {
    let mut text = "using no profile\n".to_owned();
    if let Some(name) = name {
        text = format!("using profile {name}: {}\n", store.load(name)?.bootstrap);
        // The next command would reach another cluster than the one that was just chosen.
        if let Some(set) = [PROFILE_VARIABLE, BOOTSTRAP_VARIABLE].into_iter().find(|it| variable(it).is_some()) {
            return Err(CliError::usage(format!("{set} overrides the current profile: run `unset {set}` first")));
        }
    }
    store.set_current(name)?;
    Ok((json!({ "profile": name }), text))
}
