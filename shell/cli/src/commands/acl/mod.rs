//! `vltava acl`: lists, creates and deletes ACLs, selected by task instead of by operation.

mod why;

use clap::Args;
pub use operations::acl::operation;
use operations::acl::{host, host_or_range, pattern, principal, resource_label};
use registry::front::SUBJECT_PREFIX;
use serde_json::json;
use server::acl;
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::session::{DryRun, Session};
use terminal::table::{Table, count};
use vltava_client::{Acl as Rule, AclFilter, AclOperation, AclPermission, AclResource, Text};

actions! {
    /// Manage ACLs and explain authorization decisions.
    Acl {
        List(List),
        Allow(Allow),
        Deny(Deny),
        Remove(Remove),
        Why(why::Why),
    }
}

/// The operations and resources that a command selects.
#[derive(Debug, Args)]
struct Operations {
    /// WRITE on this topic; `orders.*` is a prefix and `*` is any topic
    #[arg(long, value_name = "TOPIC")]
    produce: Vec<String>,
    /// READ on this topic
    #[arg(long, value_name = "TOPIC")]
    consume: Vec<String>,
    /// READ on this group: consume in it, commit offsets and acknowledge records
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// WRITE on this transactional id
    #[arg(long, value_name = "ID")]
    transaction: Vec<String>,
    /// CREATE, ALTER, ALTER_CONFIGS and DELETE on this topic
    #[arg(long, value_name = "TOPIC")]
    manage: Vec<String>,
    /// Read this subject's schemas; `orders.*` is a prefix and `*` is any subject
    #[arg(long, value_name = "SUBJECT", value_parser = subject)]
    read_schemas: Vec<String>,
    /// Register schemas under this subject
    #[arg(long, value_name = "SUBJECT", value_parser = subject)]
    write_schemas: Vec<String>,
    /// Read, register and delete this subject's schemas, and set its compatibility level and mode
    #[arg(long, value_name = "SUBJECT", value_parser = subject)]
    manage_schemas: Vec<String>,
    /// All operations on topics, groups, transactional ids and the cluster, including changing ACLs
    #[arg(long)]
    everything: bool,
    /// Only for connections from this IP address, or from metadata.version 4.4-IV1 this CIDR range
    #[arg(long, value_name = "ADDRESS", value_parser = host_or_range)]
    host: Option<Text>,
}

#[derive(Debug, Args)]
struct Change {
    /// A user name, or a principal such as User:alice
    user: String,
    #[command(flatten)]
    operations: Operations,
    #[command(flatten)]
    mode: DryRun,
}

/// List all ACLs, or those of one user.
#[derive(Debug, Args)]
struct List {
    /// A user name, or a principal such as User:alice
    #[arg(value_name = "USER")]
    user: Option<String>,
}

/// Add ACLs that allow operations.
#[derive(Debug, Args)]
#[command(
    after_help = "READ and WRITE imply DESCRIBE. The user `*` matches every principal. An unauthenticated client \
is the user ANONYMOUS.

Examples:
  vltava acl allow alice --produce orders --consume 'orders.*' --group orders
  vltava acl allow operator --everything --host 10.0.0.7"
)]
struct Allow {
    #[command(flatten)]
    change: Change,
}

/// Add ACLs that deny operations; they override those that allow.
#[derive(Debug, Args)]
struct Deny {
    #[command(flatten)]
    change: Change,
}

/// Remove a user's allow and deny ACLs: all, or the selected ones.
#[derive(Debug, Args)]
struct Remove {
    #[command(flatten)]
    change: Change,
}

impl Operations {
    /// The ACLs for the selected operations and resources.
    fn rules(&self, user: &str, permission: AclPermission) -> BTreeSet<Rule> {
        use AclOperation::{All, Alter, AlterConfigs, Create, Delete, Read, Write};
        let all = [acl::ANY.to_owned()];
        let everything = if self.everything { &all[..] } else { &[] };
        let cluster = if self.everything { vec![acl::CLUSTER.to_owned()] } else { Vec::new() };
        let [read_schemas, write_schemas, manage_schemas] =
            [&self.read_schemas, &self.write_schemas, &self.manage_schemas]
                .map(|subjects| Vec::from_iter(subjects.iter().map(|subject| format!("{SUBJECT_PREFIX}{subject}"))));
        let wanted: [(AclResource, &[AclOperation], &[String]); 12] = [
            (AclResource::Topic, &[Write], &self.produce),
            (AclResource::Topic, &[Read], &self.consume),
            (AclResource::Topic, &[Create, Alter, AlterConfigs, Delete], &self.manage),
            (AclResource::Topic, &[Read], &read_schemas),
            (AclResource::Topic, &[Write], &write_schemas),
            (AclResource::Topic, &[Read, Write, Delete, AlterConfigs], &manage_schemas),
            (AclResource::Group, &[Read], &self.group),
            (AclResource::TransactionalId, &[Write], &self.transaction),
            (AclResource::Topic, &[All], everything),
            (AclResource::Group, &[All], everything),
            (AclResource::TransactionalId, &[All], everything),
            (AclResource::Cluster, &[All], &cluster),
        ];
        let host = self.host.clone().unwrap_or(Text::from_static(acl::ANY));
        let one = |resource, operation, name: &str| {
            let (pattern, name) = pattern(name);
            let (principal, host) = (principal(user), host.clone());
            Rule { resource, name, pattern, principal, host, operation, permission }
        };
        let mut rules = BTreeSet::new();
        for (resource, operations, names) in wanted {
            for name in names {
                rules.extend(operations.iter().map(|operation| one(resource, *operation, name)));
            }
        }
        rules
    }
}

fn table<'a>(rules: impl IntoIterator<Item = &'a Rule>) -> Table {
    let text_columns = "+USER, +RULE, +OPERATION, +ON, +FROM";
    let json_columns = "-principal, -permission, -operation, -resource_type, -pattern_type, -resource_name, -host";
    let mut table = Table::new(&format!("{text_columns}, {json_columns}"));
    for rule in rules {
        let (permission, operation) = (rule.permission.name(), rule.operation.name());
        table.row(json!([
            rule.principal.strip_prefix("User:").unwrap_or(&rule.principal),
            permission.to_lowercase(),
            operation.to_lowercase().replace('_', " "),
            resource_label(rule),
            if rule.host == *acl::ANY { "anywhere" } else { rule.host.as_str() },
            rule.principal.as_str(),
            permission,
            operation,
            rule.resource.name(),
            rule.pattern.name(),
            rule.name.as_str(),
            rule.host.as_str(),
        ]));
    }
    table
}

fn of_user(user: &str) -> AclFilter {
    AclFilter { principal: Some(principal(user)), ..AclFilter::default() }
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let filter = self.user.as_deref().map(of_user).unwrap_or_default();
        let mut rules = session.request("listing ACLs", session.client.acls(filter)).await?;
        rules.sort_by(|one, other| (&one.principal, one).cmp(&(&other.principal, other)));
        let empty = match &self.user {
            Some(user) => format!("no ACLs found for {user}"),
            None => "no ACLs found; add one with `vltava acl allow`".to_owned(),
        };
        session.show(&table(&rules), &empty)
    }
}

/// Reports the change, or the dry run, with its ACLs.
fn report(session: &Session, mode: DryRun, [verb, done]: [&str; 2], rules: &[Rule]) -> Result<(), CliError> {
    let head = if mode.dry_run { format!("would {verb}") } else { done.to_owned() };
    let table = table(rules);
    let json = || json!({ done: !mode.dry_run, "rules": table.json() });
    session.print(json, || format!("{head} {}\n{table}", count(rules.len(), "ACL")))
}

async fn add(session: &Session, change: &Change, permission: AclPermission) -> Result<(), CliError> {
    let Change { user, operations, mode } = change;
    let rules = Vec::from_iter(operations.rules(user, permission));
    if rules.is_empty() {
        return Err(CliError::usage(
            "no operation specified: use --produce, --consume, --group, --transaction, --manage or --everything",
        ));
    }
    if mode.dry_run {
        // A dry run should also fail if the cluster has no authorizer.
        session.request("listing ACLs", session.client.acls(of_user(user))).await?;
    } else {
        session.request("creating ACLs", session.client.create_acls(rules.clone())).await?;
    }
    report(session, *mode, ["add", "added"], &rules)
}

impl Allow {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        add(session, &self.change, AclPermission::Allow).await
    }
}

impl Deny {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        add(session, &self.change, AclPermission::Deny).await
    }
}

impl Remove {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let Change { user, operations, mode } = &self.change;
        let selected = operations.rules(user, AclPermission::Allow);
        let host = operations.host.clone();
        let filters: Vec<AclFilter> = match selected.is_empty() {
            true => vec![AclFilter { host, ..of_user(user) }],
            // Without --host, ACLs for all hosts match.
            false => {
                selected.iter().map(|rule| AclFilter { permission: None, host: host.clone(), ..rule.into() }).collect()
            }
        };
        let mut rules = Vec::from_iter(matching(session, &filters).await?);
        if rules.is_empty() {
            return Err(CliError::missing(format!("no matching ACL found for {user}: see `vltava acl list`")));
        }
        if !mode.dry_run {
            rules = session.request("deleting ACLs", session.client.delete_acls(filters)).await?;
        }
        report(session, *mode, ["remove", "removed"], &rules)
    }
}

/// The registry drops the default context from a name before it looks for ACLs.
fn subject(text: &str) -> Result<String, String> {
    match text.starts_with(":.:") {
        true => Err("a subject in the default context is named without `:.:`".to_owned()),
        false => Ok(text.to_owned()),
    }
}

/// The ACLs that match any of the filters.
pub async fn matching(session: &Session, filters: &[AclFilter]) -> Result<BTreeSet<Rule>, CliError> {
    let mut rules = BTreeSet::new();
    for filter in filters {
        rules.extend(session.request("listing ACLs", session.client.acls(filter.clone())).await?);
    }
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use super::*;
    use vltava_client::AclPattern;

    #[test]
    fn host_is_one_address_in_javas_format() {
        let host = |text| host(text).map(|host| host.to_string());
        assert_eq!(host("::1").as_deref(), Ok("0:0:0:0:0:0:0:1"));
        assert_eq!(host("10.0.0.7").as_deref(), Ok("10.0.0.7"));
        assert!(host("10.0.0.0/8").is_err());
        assert_eq!(host_or_range("10.0.0.0/8"), Ok("10.0.0.0/8".into()));
        assert!(host_or_range("10.0.0.0/33").is_err());
    }

    #[test]
    fn trailing_star_makes_a_prefixed_pattern() {
        let of = |name| pattern(name);
        assert_eq!(of("orders.*"), (AclPattern::Prefixed, Text::from("orders.")));
        assert_eq!(of("*"), (AclPattern::Literal, Text::from("*")));
    }
}
