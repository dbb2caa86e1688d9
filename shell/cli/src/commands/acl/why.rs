//! `vltava acl why`: evaluates the cluster's ACLs with the broker's authorizer, and explains the decision.

use super::{host, operation, table};
use clap::Args;
use operations::acl::{self as acl_rules, Explanation, explain};
use serde_json::{Value, json};
use server::acl;
use terminal::error::CliError;
use terminal::session::Session;
use vltava_client::{Acl as Rule, AclOperation, AclResource, Text};

/// Check whether an operation is authorized, and by which ACL.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava acl why alice --write orders --host 10.0.0.7")]
#[command(override_usage = "vltava acl why [OPTIONS] <OPERATION> <USER>")]
pub struct Why {
    /// A user name, or a principal such as User:alice
    user: String,
    #[command(flatten)]
    access: Access,
    /// The client's IP address; without it, host-specific ACLs are ignored
    #[arg(long, value_name = "ADDRESS", value_parser = host)]
    host: Option<Text>,
}

/// The operation to check.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Access {
    /// Write to a topic
    #[arg(long, help_heading = HEADING, value_name = "TOPIC")]
    write: Option<String>,
    /// Read a topic
    #[arg(long, help_heading = HEADING, value_name = "TOPIC")]
    read: Option<String>,
    /// Describe a topic
    #[arg(long, help_heading = HEADING, value_name = "TOPIC")]
    see: Option<String>,
    /// Consume in a group
    #[arg(long, help_heading = HEADING, value_name = "GROUP")]
    group: Option<String>,
    /// Produce with a transactional id
    #[arg(long, help_heading = HEADING, value_name = "ID")]
    transaction: Option<String>,
    /// Perform a cluster operation, such as ALTER or CREATE
    #[arg(long, help_heading = HEADING, value_name = "OPERATION", value_parser = operation)]
    cluster: Option<AclOperation>,
}

const HEADING: &str = "Operation (exactly one)";

impl Access {
    fn read(&self) -> (AclOperation, AclResource, String) {
        let named = [
            (&self.write, AclOperation::Write, AclResource::Topic),
            (&self.read, AclOperation::Read, AclResource::Topic),
            (&self.see, AclOperation::Describe, AclResource::Topic),
            (&self.group, AclOperation::Read, AclResource::Group),
            (&self.transaction, AclOperation::Write, AclResource::TransactionalId),
        ];
        let named = named.into_iter().find_map(|(name, operation, kind)| Some((operation, kind, name.clone()?)));
        let on_cluster = self.cluster.map(|operation| (operation, AclResource::Cluster, acl::CLUSTER.to_owned()));
        named.or(on_cluster).expect("the command line has one of them")
    }
}

impl Why {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let (operation, resource, name) = self.access.read();
        let access =
            acl_rules::Access { user: &self.user, host: self.host.as_deref(), operation, resource, name: &name };
        let Explanation { allowed, why, rule, has_authorizer } = explain(session, &access).await?;
        let json = || match has_authorizer {
            true => json!({ "allowed": allowed, "why": why, "rule": rule.as_ref().map(as_json) }),
            false => json!({ "allowed": allowed, "why": why }),
        };
        session.print(json, || format!("{}: {why}\n", if allowed { "yes" } else { "no" }))
    }
}

fn as_json(rule: &Rule) -> Value {
    table([rule]).json()[0].clone()
}
