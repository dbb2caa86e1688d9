//! `vltava migrate`: read-only checks for a live migration between Kafka and Vltava.

mod check;
mod status;

use crate::migration::inspection::Access;
use crate::migration::{Node, Software};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use server::inspect::compatibility::KafkaRelease;
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::session::Connection;
use vltava_client::NodeId;

/// The columns of `node_cells`.
const NODE_COLUMNS: &str = ">id=node, roles, software, release";

/// Check a running cluster before and during a live migration from Kafka.
#[derive(Debug, Args)]
pub struct Migrate {
    #[command(subcommand)]
    action: Action,
    /// Client properties for controller listeners [default: those for brokers]
    #[arg(long, value_name = "FILE", global = true)]
    controller_config: Option<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Action {
    Check(check::Check),
    Status(status::Status),
}

/// The cluster to inspect.
struct Target {
    connection: Connection,
    access: Access,
}

impl Migrate {
    pub fn run(self) -> Result<(), CliError> {
        let Migrate { action, controller_config, mut connection } = self;
        connection.gather()?;
        let brokers = connection.admin_config()?;
        let controllers = match controller_config {
            None => brokers.clone(),
            command_config => {
                let mut own = Connection { command_config, options: Vec::new(), ..connection.clone() };
                own.gather()?;
                own.admin_config()?
            }
        };
        let target = Target { connection, access: Access { brokers, controllers } };
        match action {
            Action::Check(check) => check.run(&target),
            Action::Status(status) => status.run(&target),
        }
    }
}

fn node_cells(id: NodeId, node: &Node) -> Vec<Value> {
    let roles = [("broker", node.broker.is_some()), ("controller", node.is_controller)];
    let roles: Vec<&str> = roles.into_iter().filter(|(_, has)| *has).map(|(role, _)| role).collect();
    let (software, release) = match node.report.as_ref().map(|report| report.software()) {
        Ok(Software::Kafka(KafkaRelease::Known(release))) => ("kafka", Some(release)),
        Ok(Software::Kafka(KafkaRelease::Older | KafkaRelease::Newer)) => ("kafka", None),
        Ok(Software::Vltava) => ("vltava", None),
        Err(_) => ("unknown", None),
    };
    vec![json!(id.0), json!(roles), json!(software), json!(release)]
}
