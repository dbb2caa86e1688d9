//! `vltava secure rotate`: replaces the secrets in generated directories. Each step checks all directories before it writes,
//! and can be repeated after an interruption.

use super::certificates::{self, Authority};
use super::credentials::{self, ADMIN, Credential, JAAS, NodeCredentials};
use super::directory::{CA, CA_KEY, CERTIFICATE, Directory, JAVA_CLIENT, LIBRDKAFKA_CLIENT, SERVER, read};
use crate::commands::user::MECHANISMS;
use clap::{Args, Subcommand, ValueEnum};
use std::path::{Path, PathBuf};
use terminal::error::CliError;
use terminal::output::write_out;
use terminal::session::{Connection, Session};

/// The new CA, until the rotation ends.
const NEXT_CA: &str = "next-authority.pem";
const NEXT_CA_KEY: &str = "next-authority.key";

/// Replace a secret in the directories that `vltava secure` generated.
#[derive(Debug, Subcommand)]
pub enum Rotate {
    /// Write the administrator's new password to the client files, and with --in-cluster also change it.
    #[command(override_usage = "vltava secure rotate admin-password [OPTIONS] --password-file <FILE>\n       <DIR>...")]
    AdminPassword {
        /// A file with the password in its first line
        #[arg(long, value_name = "FILE")]
        password_file: PathBuf,
        /// First change it in the cluster, connecting with the first directory's client.properties
        #[arg(long)]
        in_cluster: bool,
        /// Bootstrap servers for --in-cluster [default: those of client.properties]
        #[arg(long, short, value_name = "HOST:PORT")]
        bootstrap: Option<String>,
        /// The generated directories to update
        #[arg(value_name = "DIR", required = true)]
        directories: Vec<Directory>,
    },
    /// Replace the SCRAM credential of the nodes. Do a rolling restart after each step.
    NodeCredential(Staged),
    /// Issue a new key and certificate for the same host names. Brokers load them without a restart.
    Certificate {
        /// The directory with authority.key, if it is not among the others
        #[arg(long, value_name = "DIR")]
        like: Option<Directory>,
        /// The generated directories to update
        #[arg(value_name = "DIR", required = true)]
        directories: Vec<Directory>,
    },
    /// Replace the CA and all node certificates. Brokers load them without a restart.
    Ca(Staged),
}

#[derive(Debug, Args)]
pub struct Staged {
    /// The step of the rotation
    #[arg(long)]
    step: Step,
    /// The directories of all nodes. A new CA key is written to the first
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<Directory>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Step {
    /// Generate a new one, and accept both
    Add,
    /// Use the new one
    Switch,
    /// Stop accepting the old one
    Remove,
}

impl Rotate {
    pub fn run(self) -> Result<(), CliError> {
        let next = match self {
            Rotate::AdminPassword { password_file, in_cluster, bootstrap, directories } => {
                let cluster = in_cluster.then(|| Connection {
                    bootstrap: bootstrap.unwrap_or_default(),
                    command_config: Some(directories[0].0.join(JAVA_CLIENT)),
                    ..Connection::default()
                });
                admin_password(&password_file, &directories, cluster)?
            }
            Rotate::NodeCredential(Staged { step, directories }) => node_credential(step, &directories)?,
            Rotate::Certificate { like, directories } => {
                let holder = like.iter().chain(&directories).find(|directory| directory.has(CA_KEY));
                let missing =
                    || CliError::failed(format!("no directory has {CA_KEY}: name the one that does with --like"));
                reissue(&holder.ok_or_else(missing)?.read(CA_KEY)?, &directories)?;
                "Updated broker.pem. Install it on each node."
            }
            Rotate::Ca(Staged { step, directories }) => ca(step, &directories)?,
        };
        write_out(format!("{next}\n"))
    }
}

fn admin_password(
    file: &Path,
    directories: &[Directory],
    cluster: Option<Connection>,
) -> Result<&'static str, CliError> {
    let text = read(file)?;
    let password = text.lines().next().unwrap_or_default();
    if password.is_empty() || password != password.trim() || password.contains('\\') {
        return Err(CliError::usage(
            "the password must not be empty, contain a backslash, or start or end with a space",
        ));
    }
    let mut files = Vec::new();
    for directory in directories {
        if NodeCredentials::load(&directory.properties(SERVER)?, directory)?.all().any(|node| node.user == ADMIN) {
            return Err(CliError::failed(format!(
                "{directory}: the nodes authenticate as {ADMIN}; complete `vltava secure rotate node-credential` first"
            )));
        }
        let (mut java, mut librdkafka) = (directory.properties(JAVA_CLIENT)?, directory.properties(LIBRDKAFKA_CLIENT)?);
        java.set_for_java(JAAS, &credentials::jaas(ADMIN, password));
        librdkafka.set("sasl.password", password);
        files.extend([(directory, JAVA_CLIENT, java), (directory, LIBRDKAFKA_CLIENT, librdkafka)]);
    }
    let done = match cluster {
        Some(connection) => {
            change_password(connection, password)?;
            "Changed the password in the cluster, and updated client.properties and client.conf."
        }
        None => "Updated client.properties and client.conf.",
    };
    files.iter().try_for_each(|(directory, name, text)| directory.write(name, &text.0))?;
    Ok(done)
}

fn change_password(mut connection: Connection, password: &str) -> Result<(), CliError> {
    let change = async |session: &Session| {
        for mechanism in MECHANISMS {
            let request = session.client.set_password(ADMIN, mechanism, password, None);
            session.request(format!("changing the password of {ADMIN}"), request).await?;
        }
        Ok(())
    };
    connection.clone().run(change).or_else(|error| {
        // An interrupted run may have changed the password, but not the files.
        connection.options.push((JAAS.to_owned(), credentials::jaas(ADMIN, password)));
        connection.run(change).map_err(|_| error)
    })
}

fn node_credential(step: Step, directories: &[Directory]) -> Result<&'static str, CliError> {
    let mut nodes = Vec::new();
    for directory in directories {
        let settings = directory.properties(SERVER)?;
        nodes.push((directory, NodeCredentials::load(&settings, directory)?, settings));
    }
    let known = || nodes.iter().flat_map(|(_, credentials, _)| credentials.all());
    let mut newest = known().max_by_key(|credential| credential.generation()).expect("a directory is required").clone();
    if known().any(|other| other.generation() == newest.generation() && *other != newest) {
        return Err(CliError::failed(format!(
            "the directories have different passwords for {}: they belong to different clusters, or were not rotated together",
            newest.user
        )));
    }
    let is_rotating = known().any(|other| *other != newest);
    match step {
        Step::Add if !is_rotating => newest = Credential::generate(newest.generation().saturating_add(1))?,
        Step::Switch | Step::Remove if !is_rotating => return Err(not_started()),
        Step::Add | Step::Switch | Step::Remove => {}
    }
    for (directory, credentials, settings) in &mut nodes {
        // The administrator stops being defined by the nodes' configuration.
        if credentials.current.user == ADMIN {
            credentials::add_initial_admin(settings, &credentials.current.password)?;
        }
        advance(credentials, step, &newest).map_err(|needed| out_of_order(directory, needed))?;
        credentials.store(settings);
    }
    nodes.iter().try_for_each(|(directory, _, settings)| directory.write(SERVER, &settings.0))?;
    Ok(match step {
        Step::Add => "Updated server.properties. Install it, do a rolling restart, then run --step switch.",
        Step::Switch => "Updated server.properties. Install it, do a rolling restart, then run --step remove.",
        Step::Remove => "Updated server.properties. Install it and do a rolling restart to revoke the old credential.",
    })
}

/// The error is the step that must come first.
fn advance(node: &mut NodeCredentials, step: Step, new: &Credential) -> Result<(), &'static str> {
    let has_switched = node.current == *new;
    node.alternate = match step {
        Step::Add if has_switched => return Err("remove"),
        Step::Add => Some(new.clone()),
        Step::Switch if has_switched => return Ok(()),
        Step::Switch if node.alternate.as_ref() != Some(new) => return Err("add"),
        Step::Switch => Some(std::mem::replace(&mut node.current, new.clone())),
        Step::Remove if has_switched => None,
        Step::Remove => return Err("switch"),
    };
    Ok(())
}

fn ca(step: Step, directories: &[Directory]) -> Result<&'static str, CliError> {
    let trusted = directories.iter().map(|directory| Ok((directory, directory.read(CA)?)));
    let trusted: Vec<(&Directory, String)> = trusted.collect::<Result<_, CliError>>()?;
    let holder = match (directories.iter().find(|directory| directory.has(NEXT_CA)), step) {
        (Some(holder), _) => holder,
        (None, Step::Switch | Step::Remove) => return Err(not_started()),
        (None, Step::Add) => {
            let (holder, next) = (&directories[0], Authority::generate()?);
            holder.write(NEXT_CA_KEY, &next.key)?;
            holder.write(NEXT_CA, &next.certificate)?;
            holder
        }
    };
    let next = holder.read(NEXT_CA)?;
    let mut lacking = trusted.iter().filter(|(_, bundle)| !bundle.contains(&next));
    match step {
        Step::Add => {
            lacking
                .try_for_each(|(directory, bundle)| directory.write(CA, &format!("{}\n{next}", bundle.trim_end())))?;
            Ok("Added a CA to authority.pem. Install it on every node and client, then run --step switch.")
        }
        Step::Switch => {
            if let Some((directory, _)) = lacking.next() {
                return Err(out_of_order(directory, "add"));
            }
            reissue(&holder.read(NEXT_CA_KEY)?, directories)?;
            Ok("Updated broker.pem. Install it on every node, then run --step remove.")
        }
        Step::Remove => {
            retire_ca(holder, &next, directories)?;
            Ok("authority.pem now has only the new CA. Install it on every node and client.")
        }
    }
}

fn retire_ca(holder: &Directory, next: &str, directories: &[Directory]) -> Result<(), CliError> {
    for directory in directories {
        certificates::verify(&directory.0.join(CERTIFICATE), &holder.0.join(NEXT_CA), &hosts(directory)?[0])
            .map_err(|_| out_of_order(directory, "switch"))?;
    }
    for directory in directories {
        directory.write(CA, next)?;
        // Release 0.2 copied the key to every node.
        if holder.has(NEXT_CA_KEY) && directory.has(CA_KEY) {
            std::fs::remove_file(directory.0.join(CA_KEY))?;
        }
    }
    if holder.has(NEXT_CA_KEY) {
        std::fs::rename(holder.0.join(NEXT_CA_KEY), holder.0.join(CA_KEY))?;
    }
    Ok(std::fs::remove_file(holder.0.join(NEXT_CA))?)
}

/// Fails unless each directory trusts the CA with this key.
fn reissue(key: &str, directories: &[Directory]) -> Result<(), CliError> {
    let mut issued = Vec::new();
    for directory in directories {
        let certificate = Authority { certificate: directory.read(CA)?, key: key.to_owned() }.issue(&hosts(directory)?);
        issued.push((
            directory,
            certificate.map_err(|problem| CliError::failed(format!("{directory}: {}", problem.message)))?,
        ));
    }
    issued.iter().try_for_each(|(directory, certificate)| directory.write(CERTIFICATE, certificate))
}

fn hosts(directory: &Directory) -> Result<Vec<String>, CliError> {
    certificates::hosts(&directory.read(CERTIFICATE)?)
        .ok_or_else(|| CliError::failed(format!("{directory}/{CERTIFICATE} has no certificate with a host name")))
}

fn not_started() -> CliError {
    CliError::failed("no rotation is in progress in these directories: it starts with --step add")
}

fn out_of_order(directory: &Directory, needed: &str) -> CliError {
    CliError::failed(format!("{directory} is not ready for this step: complete --step {needed} for all nodes first"))
}
