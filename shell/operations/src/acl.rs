//! Parses the parts of an ACL, and explains an authorization decision by evaluating the cluster's ACLs with the broker's authorizer.

use crate::error::OperationError;
use crate::session::AdminSession;
use metadata::acl::{self, AccessRequest, AclIndex, Authorizer, Verdict};
pub use metadata::acl::{CLUSTER, Cidr, host_of};
use std::collections::BTreeSet;
use std::net::IpAddr;
use vltava_client::{
    Acl as Rule, AclFilter, AclOperation, AclPattern, AclPermission, AclResource, ConfigEntry, ConfigResource,
    ErrorCode, Text, Uuid,
};

/// An operation that a principal attempts.
pub struct Access<'a> {
    /// A user name, or a principal such as `User:alice`.
    pub user: &'a str,
    /// Without it, host-specific ACLs do not decide, and the explanation names the hosts for which they would.
    pub host: Option<&'a str>,
    pub operation: AclOperation,
    pub resource: AclResource,
    pub name: &'a str,
}

pub struct Explanation {
    pub allowed: bool,
    pub why: String,
    /// The ACL that decides, if one does.
    pub rule: Option<Rule>,
    pub has_authorizer: bool,
}

pub async fn explain(session: &dyn AdminSession, access: &Access<'_>) -> Result<Explanation, OperationError> {
    let Access { operation, resource, .. } = *access;
    let listed = match session.client().acls(AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => {
            let why = "no authorizer is configured, so all operations are allowed";
            return Ok(Explanation { allowed: true, why: why.to_owned(), rule: None, has_authorizer: false });
        }
        listed => listed.map_err(session.context("listing ACLs"))?,
    };
    let (authorizer, has_super_users) = authorizer(session).await?;
    let rules = index(&listed);
    let principal = principal(access.user);
    let host = access.host.unwrap_or("an address that no rule names");
    let request = AccessRequest { principal: &principal, host, operation, resource, name: access.name };
    let verdict = authorizer.decide(&rules, &request);
    let rule = |id: Uuid| {
        let number = usize::try_from(u128::from_be_bytes(id.0)).ok();
        number.and_then(|number| listed.get(number))
    };
    let describe = |id| {
        rule(id).map_or_else(String::new, |rule| {
            let subject =
                if rule.principal == *acl::WILDCARD_PRINCIPAL { "everybody" } else { rule.principal.as_str() };
            let from = if rule.host == *acl::ANY { String::new() } else { format!(" from {}", rule.host) };
            let verb = if rule.permission == AclPermission::Allow { "allows" } else { "denies" };
            format!("an ACL {verb} {subject} {} on {}{from}", rule.operation.name(), resource_label(rule))
        })
    };
    let mut why = match verdict {
        Verdict::SuperUser => "the principal is in super.users".to_owned(),
        Verdict::Allowed(id) | Verdict::Denied(id) => describe(id),
        Verdict::NotAllowed => "the resource has ACLs, but none allows this operation for the principal".to_owned(),
        Verdict::Unnamed { allowed: true } => {
            "no ACL matches the resource, and allow.everyone.if.no.acl.found is true".to_owned()
        }
        Verdict::Unnamed { allowed: false } => "no ACL matches the resource".to_owned(),
    };
    if !has_super_users && matches!(verdict, Verdict::NotAllowed | Verdict::Unnamed { .. }) {
        why.push_str("; super.users was not checked, because the broker does not report it");
    }
    if access.host.is_none() {
        let hosts = BTreeSet::from_iter(listed.iter().map(|rule| rule.host.as_str()).filter(|host| *host != acl::ANY));
        let differs = |host: &&str| {
            // A CIDR range is tested with the address that it is written with.
            let address = host.split('/').next().unwrap_or_default();
            authorizer.decide(&rules, &AccessRequest { host: address, ..request }).is_allowed() != verdict.is_allowed()
        };
        if let Some(others) = crate::text::listed(hosts.into_iter().filter(differs)) {
            let outcome = if verdict.is_allowed() { "denied" } else { "allowed" };
            why.push_str(&format!("; but it is {outcome} from {others}"));
        }
    }
    let rule = match verdict {
        Verdict::Allowed(id) | Verdict::Denied(id) => rule(id).cloned(),
        Verdict::SuperUser | Verdict::NotAllowed | Verdict::Unnamed { .. } => None,
    };
    Ok(Explanation { allowed: verdict.is_allowed(), why, rule, has_authorizer: true })
}

/// The authorizer as the first broker configures it, and whether that broker reports `super.users`.
async fn authorizer(session: &dyn AdminSession) -> Result<(Authorizer, bool), OperationError> {
    let overview = session.request("describing the cluster", session.client().overview()).await?;
    let known = match overview.brokers.first() {
        Some(first) => session.client().configs(ConfigResource::broker(first.node)).await.unwrap_or_default(),
        None => Vec::new(),
    };
    Ok(authorizer_of(&known))
}

/// The authorizer of a broker with these settings, and whether they include `super.users`.
pub fn authorizer_of(known: &[ConfigEntry]) -> (Authorizer, bool) {
    let value = |name: &str| ConfigEntry::value_of(known, name);
    let has_super_users = value("super.users").is_some();
    let super_users = acl::split(value("super.users").unwrap_or_default()).map(Text::from).collect();
    let allows_unnamed = value("allow.everyone.if.no.acl.found").is_some_and(|value| value == "true");
    (Authorizer { super_users, allows_unnamed }, has_super_users)
}

/// The ACLs in the form that the authorizer evaluates, each with its index in the list as its id.
pub fn index<'a>(rules: impl IntoIterator<Item = &'a Rule>) -> AclIndex {
    let record =
        |number: u128, rule: &Rule| acl::Acl { id: Uuid(number.to_be_bytes()), ..mirror::acl_record(rule.clone()) };
    (0..).zip(rules).map(|(number, rule)| record(number, rule)).collect()
}

/// Normalizes an address to Java's format, because Kafka's brokers compare ACL hosts as text.
pub fn host(text: &str) -> Result<Text, String> {
    match text.parse::<IpAddr>() {
        Ok(address) => Ok(Text::from(host_of(address))),
        Err(_) if text == acl::ANY => Ok(Text::from(text)),
        Err(_) => Err("expected one IP address, such as 10.0.0.7, or `*`".to_owned()),
    }
}

/// As `host`, or a CIDR range.
pub fn host_or_range(text: &str) -> Result<Text, String> {
    if acl::Cidr::parse(text).is_some() {
        return Ok(Text::from(text));
    }
    host(text).map_err(|_| "expected an IP address, a range such as 10.0.0.0/8, or `*`".to_owned())
}

pub fn operation(text: &str) -> Result<AclOperation, String> {
    let names: Vec<&str> = AclOperation::EACH.iter().map(|known| known.name()).collect();
    AclOperation::named(text).ok_or_else(|| format!("unknown operation `{text}`: expected one of {}", names.join(", ")))
}

/// A trailing `*`, as in `orders.*`, makes a prefixed pattern.
pub fn pattern(name: &str) -> (AclPattern, Text) {
    match name.strip_suffix('*').filter(|prefix| !prefix.is_empty()) {
        Some(prefix) => (AclPattern::Prefixed, Text::from(prefix)),
        None => (AclPattern::Literal, Text::from(name)),
    }
}

/// `alice` is `User:alice`.
pub fn principal(user: &str) -> Text {
    if user.contains(':') { Text::from(user) } else { Text::from(format!("User:{user}")) }
}

/// Formats an ACL's resource for display.
pub fn resource_label(rule: &Rule) -> String {
    let kind = rule.resource.name().to_lowercase().replace('_', " ");
    match (rule.resource, rule.pattern, rule.name.as_str()) {
        (AclResource::Cluster, ..) => "the cluster".to_owned(),
        (_, AclPattern::Literal, acl::ANY) => format!("every {kind}"),
        (_, AclPattern::Literal, name) => format!("{kind} {name}"),
        (_, AclPattern::Prefixed, name) => format!("{kind} {name}*"),
    }
}
