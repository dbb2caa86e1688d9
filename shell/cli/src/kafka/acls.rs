//! `kafka-acls`: adds, removes and lists ACLs.

use crate::commands::acl::{matching, operation};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::admin;
use terminal::kafka::output::{joined, say};
use terminal::output::write_out;
use terminal::session::Session;
use terminal::table::printable;
use types::group_by;
use vltava_client::{Acl, AclFilter, AclOperation, AclPattern, AclPermission, AclResource, PatternFilter, Text};

pub const TOOL: Tool = Tool {
    name: "kafka-acls",
    about: "Add, remove and list ACLs",
    syntax: Syntax::Jopt,
    actions: "add remove list",
    options: "allow-principal+ deny-principal+ allow-host+ deny-host+ principal? operation+ topic+ group+ cluster \
        transactional-id+ delegation-token+ user-principal+ resource-pattern-type= producer consumer idempotent force",
    rules: &[
        Excludes("list", "producer consumer allow-host allow-principal deny-host deny-principal"),
        Excludes("producer consumer", "operation deny-principal deny-host"),
        Needs("principal", "list"),
        Needs("producer consumer", "topic"),
        Needs("idempotent", "producer"),
        Needs("consumer", "group"),
    ],
    run: |given| admin(given, run),
};

/// A resource pattern, as ACLs and filters have it.
type Chosen = (AclResource, Text, PatternFilter);
/// The rest of an ACL: principal, host, operation and permission.
type Entry = (Text, Text, AclOperation, AclPermission);

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    match given.action() {
        "add" => add(given, session).await,
        "remove" => remove(given, session).await,
        _ => list(given, session).await,
    }
}

fn pattern(given: &Arguments) -> Result<PatternFilter, CliError> {
    match given.one("resource-pattern-type").unwrap_or("literal").to_lowercase().as_str() {
        "any" => Ok(PatternFilter::Any),
        "match" => Ok(PatternFilter::Match),
        "literal" => Ok(PatternFilter::Only(AclPattern::Literal)),
        "prefixed" => Ok(PatternFilter::Only(AclPattern::Prefixed)),
        other => Err(CliError::usage(format!("Unknown resource-pattern-type: {other}"))),
    }
}

fn chosen(given: &Arguments) -> Result<Vec<Chosen>, CliError> {
    let pattern = pattern(given)?;
    let options = [
        ("topic", AclResource::Topic),
        ("group", AclResource::Group),
        ("transactional-id", AclResource::TransactionalId),
        ("delegation-token", AclResource::DelegationToken),
        ("user-principal", AclResource::User),
    ];
    let named = |(option, resource)| given.all(option).map(move |name| (resource, Text::from(name.trim()), pattern));
    let mut chosen: Vec<Chosen> = options.into_iter().flat_map(named).collect();
    let literal = PatternFilter::Only(AclPattern::Literal);
    if pattern == literal && given.has("cluster") || given.has("idempotent") {
        chosen.push((AclResource::Cluster, Text::from_static("kafka-cluster"), literal));
    }
    Ok(chosen)
}

fn principals(given: &Arguments, option: &str) -> Result<Vec<Text>, CliError> {
    let one = |name: &str| match name.contains(':') {
        true => Ok(Text::from(name.trim())),
        false => Err(CliError::usage(format!("invalid principal `{name}`: expected TYPE:NAME, such as User:alice"))),
    };
    given.all(option).map(one).collect()
}

fn entries(given: &Arguments, operations: &[AclOperation]) -> Result<BTreeSet<Entry>, CliError> {
    let mut entries = BTreeSet::new();
    for (word, permission) in [("allow", AclPermission::Allow), ("deny", AclPermission::Deny)] {
        let mut hosts: Vec<Text> = given.all(&format!("{word}-host")).map(|host| Text::from(host.trim())).collect();
        if hosts.is_empty() {
            hosts.push(Text::from_static("*"));
        }
        for principal in principals(given, &format!("{word}-principal"))? {
            for host in &hosts {
                let entry = |operation: &AclOperation| (principal.clone(), host.clone(), *operation, permission);
                entries.extend(operations.iter().map(entry));
            }
        }
    }
    Ok(entries)
}

/// The selected entries of each resource.
fn selected_entries(given: &Arguments) -> Result<Vec<(Chosen, BTreeSet<Entry>)>, CliError> {
    use AclOperation::{All, Create, Describe, IdempotentWrite, Read, Write};
    let chosen = chosen(given)?;
    if chosen.is_empty() {
        return Err(CliError::usage("name a resource, such as --topic, --group or --cluster"));
    }
    let (producer, consumer) = (given.has("producer"), given.has("consumer"));
    if consumer && !producer && (given.has("cluster") || given.has("transactional-id")) {
        return Err(given.usage("--consumer cannot be used with --cluster or --transactional-id"));
    }
    let mut operations: Vec<AclOperation> =
        given.all("operation").map(str::trim).map(operation).collect::<Result<_, _>>().map_err(CliError::usage)?;
    if operations.is_empty() {
        operations.push(All);
    }
    let mut selected_entries = Vec::new();
    for one in chosen {
        let mut wanted = BTreeSet::new();
        if producer {
            wanted.extend(match one.0 {
                AclResource::Topic => &[Write, Describe, Create][..],
                AclResource::TransactionalId => &[Write, Describe],
                AclResource::Cluster if given.has("idempotent") => &[IdempotentWrite],
                _ => &[],
            });
        }
        if consumer {
            wanted.extend(match one.0 {
                AclResource::Topic => &[Read, Describe][..],
                AclResource::Group => &[Read],
                _ => &[],
            });
        }
        if !producer && !consumer {
            check_operations(one.0, &operations)?;
            wanted.extend(&operations);
        }
        if !wanted.is_empty() {
            selected_entries.push((one, entries(given, &Vec::from_iter(wanted))?));
        }
    }
    Ok(selected_entries)
}

fn check_operations(resource: AclResource, operations: &[AclOperation]) -> Result<(), CliError> {
    let supported = match resource {
        AclResource::Topic => "ALL READ WRITE CREATE DESCRIBE DELETE ALTER DESCRIBE_CONFIGS ALTER_CONFIGS",
        AclResource::Group => "ALL READ DESCRIBE DELETE DESCRIBE_CONFIGS ALTER_CONFIGS",
        AclResource::Cluster => {
            "ALL CREATE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE ALTER DESCRIBE"
        }
        AclResource::TransactionalId => "ALL DESCRIBE WRITE TWO_PHASE_COMMIT",
        AclResource::DelegationToken => "ALL DESCRIBE",
        AclResource::User => "ALL CREATE_TOKENS DESCRIBE_TOKENS",
    };
    if operations.iter().all(|operation| supported.split(' ').any(|name| name == operation.name())) {
        return Ok(());
    }
    Err(CliError::usage(format!("ResourceType {} only supports operations {supported}", resource.name())))
}

fn pattern_text(acl: &Acl) -> String {
    let (resource, name, pattern) = (acl.resource.name(), printable(&acl.name), acl.pattern.name());
    format!("ResourcePattern(resourceType={resource}, name={name}, patternType={pattern})")
}

fn entry_text(Acl { principal, host, operation, permission, .. }: &Acl) -> String {
    let (operation, permission) = (operation.name(), permission.name());
    printable(&format!("(principal={principal}, host={host}, operation={operation}, permissionType={permission})"))
}

/// Prints ACLs under a heading for each resource.
fn print(heading: &str, acls: impl IntoIterator<Item = Acl>) -> Result<(), CliError> {
    let resources = group_by(acls.into_iter().map(|acl| ((acl.resource, acl.name.clone(), acl.pattern), acl)));
    // Kafka pads the line break everywhere but in listings.
    let gap = if heading.starts_with("Current") { "\n" } else { " \n " };
    resources.values().try_for_each(|acls| {
        let entries = joined(acls.iter().map(entry_text), "\n\t");
        write_out(format!("{heading} `{}`:{gap}\t{entries}\n\n", pattern_text(&acls[0])))
    })
}

async fn add(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let PatternFilter::Only(requested) = pattern(given)? else {
        return Err(CliError::usage("--resource-pattern-type must be literal or prefixed when adding acls"));
    };
    let mut rules = Vec::new();
    for (chosen, entries) in selected_entries(given)? {
        if entries.is_empty() {
            return Err(CliError::usage("--add needs --allow-principal or --deny-principal"));
        }
        let (resource, name) = (chosen.0, chosen.1.clone());
        let pattern = if resource == AclResource::Cluster { AclPattern::Literal } else { requested };
        let existing = session.request("listing ACLs", session.client.acls(filter(chosen))).await?;
        for (principal, host, operation, permission) in entries {
            let acl = Acl { resource, name: name.clone(), pattern, principal, host, operation, permission };
            if existing.contains(&acl) {
                write_out(format!(
                    "Acl (pattern={}, entry={}) already exists.\n",
                    pattern_text(&acl),
                    entry_text(&acl)
                ))?;
            } else {
                rules.push(acl);
            }
        }
    }
    if rules.is_empty() {
        return Ok(());
    }
    print("Adding ACLs for resource", rules.clone())?;
    session.request("creating ACLs", session.client.create_acls(rules)).await
}

fn filter((resource, name, pattern): Chosen) -> AclFilter {
    AclFilter { resource: Some(resource), name: Some(name), pattern, ..AclFilter::default() }
}

async fn remove(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let mut filters = Vec::new();
    for (chosen, entries) in selected_entries(given)? {
        let all = filter(chosen);
        if entries.is_empty() {
            filters.push(all);
            continue;
        }
        filters.extend(entries.into_iter().map(|(principal, host, operation, permission)| AclFilter {
            principal: Some(principal),
            host: Some(host),
            operation: Some(operation),
            permission: Some(permission),
            ..all.clone()
        }));
    }
    if !given.has("force") {
        let found = matching(session, &filters).await?;
        // Kafka's exact text: scripts parse this output.
        print("Are you sure you want to remove ACLs from resource", found)?;
        write_out("(y/n)\n")?;
        let mut answer = String::new();
        if std::io::stdin().read_line(&mut answer)? == 0 {
            return Err(given.usage("nothing was removed, because the prompt was not confirmed: add --force"));
        }
        if !answer.trim().eq_ignore_ascii_case("y") {
            return Ok(());
        }
    }
    session.request("deleting ACLs", session.client.delete_acls(filters)).await.map(drop)
}

async fn list(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let mut filters: Vec<AclFilter> = chosen(given)?.into_iter().map(filter).collect();
    if filters.is_empty() {
        filters.push(AclFilter::default());
    }
    let found = matching(session, &filters).await?;
    let wanted = principals(given, "principal")?;
    if wanted.is_empty() {
        return print("Current ACLs for resource", found);
    }
    for principal in wanted {
        say(format!("ACLs for principal `{principal}`"))?;
        print("Current ACLs for resource", found.iter().filter(|rule| rule.principal == principal).cloned())?;
    }
    Ok(())
}
