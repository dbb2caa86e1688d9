//! Enforces a profile's access, and names the cluster of a destructive command.
//!
//! The binary declares the effect of its command once, and `Connection::gather` checks it. A command therefore cannot
//! connect without the check, however it builds its `Connection`.
//!
//! A destructive command prints its cluster on standard error if it uses a profile. On a terminal, it also does so for
//! an address from a variable or a property.

use crate::error::CliError;
use crate::notice;
use crate::profile::{Access, Profile};
use crate::session::{Connection, Session};
use crate::table::printable;
use crate::target::{BOOTSTRAP_VARIABLE, Source, variable};
use std::fs::File;
use std::io::{BufRead, BufReader, IsTerminal};
use std::sync::OnceLock;

static COMMAND: OnceLock<(String, Effect)> = OnceLock::new();

/// What a command does to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Read,
    /// Adds or moves something, and can be undone.
    Change,
    /// Can lose or expose data, lock clients out, or cannot be undone.
    Destructive,
}

/// Declares the command of this process. Without a declaration, it counts as destructive.
pub fn declare(name: &str, effect: Effect) {
    COMMAND.get_or_init(|| (format!("`{name}`"), effect));
}

impl Connection {
    pub(crate) fn admit_command(&self) -> Result<(), CliError> {
        if let Some(name) = &self.confirm
            && self.chosen_profile().is_none_or(|profile| profile.name != *name)
        {
            return Err(CliError::usage(format!(
                "--confirm {name} does not match the cluster {}",
                self.cluster_name()
            )));
        }
        match COMMAND.get() {
            Some((name, effect)) => self.admit(name, *effect),
            None => self.admit("this command", Effect::Destructive),
        }
    }

    /// Checks an action against the profile. A command calls this only for an effect that its arguments do not show.
    pub fn admit(&self, action: &str, effect: Effect) -> Result<(), CliError> {
        if effect == Effect::Destructive && self.should_name_cluster() {
            notice!("{}", printable(&format!("{action} on cluster {}", self.cluster_name())));
        }
        self.enforce(action, effect)
    }

    /// Whether destructive changes need no further confirmation.
    pub fn is_unrestricted(&self) -> bool {
        match self.access() {
            Access::Full => true,
            Access::Confirm => self.confirm.is_some(),
            Access::ReadOnly => false,
        }
    }

    /// Scripts without a profile keep their output, unless they name two clusters.
    fn should_name_cluster(&self) -> bool {
        let is_terminal = std::io::stderr().is_terminal();
        match &self.source {
            Some(Source::Profile(profile)) => profile.access != Access::ReadOnly,
            Some(Source::Property) => {
                is_terminal || variable(BOOTSTRAP_VARIABLE).is_some_and(|it| it != self.bootstrap)
            }
            Some(Source::Variable) => is_terminal,
            Some(Source::Flag | Source::Default) | None => false,
        }
    }

    fn enforce(&self, action: &str, effect: Effect) -> Result<(), CliError> {
        let Some(profile) = self.chosen_profile().filter(|_| !self.is_unrestricted()) else { return Ok(()) };
        match (profile.access, effect) {
            (Access::Full, _) | (_, Effect::Read) | (Access::Confirm, Effect::Change) => Ok(()),
            (Access::Confirm, Effect::Destructive) => ask_for_name(profile),
            (Access::ReadOnly, Effect::Change | Effect::Destructive) => Err(CliError::failed(format!(
                "profile `{}` is read-only, and {action} would change the cluster: use another --profile",
                profile.name
            ))),
        }
    }
}

impl Session {
    /// After a warning: asks a user on a terminal whether to continue. A script continues.
    pub fn confirm_warning(&self) -> Result<(), CliError> {
        if !std::io::stdin().is_terminal() {
            return Ok(());
        }
        match ask(&format!("Continue on cluster {}? [y/N] ", self.connection.cluster_name()))? {
            Some(reply) if !["y", "yes"].contains(&reply.to_lowercase().as_str()) => Err(cancelled()),
            Some(_) | None => Ok(()),
        }
    }
}

fn ask_for_name(Profile { name, .. }: &Profile) -> Result<(), CliError> {
    match ask("Type the profile's name to continue: ")? {
        Some(reply) if reply == *name => Ok(()),
        Some(_) => Err(cancelled()),
        None => Err(CliError::failed(format!("profile `{name}` requires confirmation: add --confirm {name}"))),
    }
}

/// `None` without a terminal. Standard input is left alone, because it may hold records.
fn ask(prompt: &str) -> Result<Option<String>, CliError> {
    let Some(Ok(terminal)) = std::io::stderr().is_terminal().then(|| File::open("/dev/tty")) else { return Ok(None) };
    eprint!("{}", printable(prompt));
    let mut reply = String::new();
    BufReader::new(terminal).read_line(&mut reply)?;
    Ok(Some(reply.trim().to_owned()))
}

fn cancelled() -> CliError {
    CliError::failed("cancelled")
}
