//! `vltava user`: manages SCRAM credentials. Passwords come from a prompt or a file, because arguments are visible in
//! the process list.

use clap::Args;
use console::Term;
pub use operations::names::SCRAM_MECHANISMS as MECHANISMS;
use serde_json::json;
use std::io::IsTerminal;
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::Table;
use vltava_client::{ErrorCode, Text};

actions! {
    /// Manage SCRAM users and their passwords.
    User {
        List(List),
        Add(Add),
        Remove(Remove),
    }
}

/// List users and their SCRAM mechanisms.
#[derive(Debug, Args)]
struct List;

/// Add a user, or change a user's password.
#[derive(Debug, Args)]
#[command(after_help = "Prompts for the password unless --password-file is given. Only a salted hash is sent to the \
broker.

Examples:
  vltava user add alice
  vltava user add alice --password-file secret.txt
  vltava acl allow alice --consume orders --group orders")]
struct Add {
    /// The user name
    user: String,
    /// Read the password from the first line of this file; `-` is standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Only this mechanism [default: both]
    #[arg(long, value_name = "MECHANISM", value_parser = MECHANISMS, ignore_case = true)]
    mechanism: Option<String>,
    /// The PBKDF2 iteration count, from 4096 to 16384
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(4096..=16_384))]
    iterations: u32,
}

/// Delete a user's credentials; existing connections stay open.
#[derive(Debug, Args)]
struct Remove {
    /// The user name
    user: String,
    /// Only this mechanism [default: both]
    #[arg(long, value_name = "MECHANISM", value_parser = MECHANISMS, ignore_case = true)]
    mechanism: Option<String>,
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let users = session.request("listing users", session.client.users()).await?;
        let mut table = Table::new("user, mechanisms");
        for (user, mechanisms) in &users {
            let names: Vec<&str> = mechanisms.keys().map(Text::as_str).collect();
            table.row(json!([user.as_str(), names.join(", ")]));
        }
        session.show(&table, "no users found; add one with `vltava user add`")
    }
}

fn password(file: Option<&PathBuf>, user: &str) -> Result<String, CliError> {
    let text = match file {
        Some(file) if file.as_os_str() == "-" => std::io::read_to_string(std::io::stdin())?,
        Some(file) => std::fs::read_to_string(file)
            .map_err(|error| CliError::usage(format!("--password-file {}: {error}", file.display())))?,
        None if !std::io::stdin().is_terminal() => {
            return Err(CliError::usage(
                "cannot prompt for a password, because standard input is not a terminal: use --password-file FILE",
            ));
        }
        None => {
            let terminal = Term::stderr();
            let prompt = |what: &str| {
                terminal.write_str(what)?;
                terminal.read_secure_line()
            };
            let password = prompt(&format!("Password for {user}: "))?;
            if prompt("Confirm password: ")? != password {
                return Err(CliError::usage("the passwords do not match; nothing was changed"));
            }
            password
        }
    };
    match text.lines().next().unwrap_or_default() {
        "" => Err(CliError::usage("the password is empty")),
        password => Ok(password.to_owned()),
    }
}

/// The named mechanism, or all.
fn selected_mechanisms(mechanism: Option<&String>) -> Vec<&'static str> {
    MECHANISMS.into_iter().filter(|known| mechanism.is_none_or(|named| known.eq_ignore_ascii_case(named))).collect()
}

impl Add {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let password = password(self.password_file.as_ref(), &self.user)?;
        let mechanisms = selected_mechanisms(self.mechanism.as_ref());
        for mechanism in &mechanisms {
            let user = self.user.as_str();
            let request = session.client.set_password(user, mechanism, &password, Some(self.iterations));
            session.request(format!("adding user {user}"), request).await?;
        }
        let text = || format!("stored {} credentials for user {}\n", mechanisms.join(" and "), self.user);
        session.print(|| json!({ "user": self.user, "mechanisms": mechanisms, "added": true }), text)
    }
}

impl Remove {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut removed = Vec::new();
        for mechanism in selected_mechanisms(self.mechanism.as_ref()) {
            match session.client.remove_password(self.user.as_str(), mechanism).await {
                Err(error) if error.code() == Some(ErrorCode::RESOURCE_NOT_FOUND) => {}
                done => {
                    done.map_err(session.context(format!("removing user {}", self.user)))?;
                    removed.push(mechanism);
                }
            }
        }
        if removed.is_empty() {
            let user = &self.user;
            return Err(CliError::missing(format!(
                "user {user} has no matching SCRAM credential: see `vltava user list`"
            )));
        }
        let text = || format!("removed user {} ({})\n", self.user, removed.join(", "));
        session.print(|| json!({ "user": self.user, "mechanisms": removed, "removed": true }), text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_mechanisms_are_selected_unless_one_is_named() {
        assert_eq!(selected_mechanisms(None), MECHANISMS);
        assert_eq!(selected_mechanisms(Some(&"scram-sha-512".to_owned())), ["SCRAM-SHA-512"]);
    }
}
