//! Lists, creates and deletes ACLs, and explains why an operation is allowed or denied.

use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::params::Params;
use crate::reply::{Outcome, Reply};
use operations::acl::{self, Access};
use operations::error::Kind;
use serde_json::{Value, json};
use vltava_client::{Acl, AclFilter, AclOperation, AclPattern, AclPermission, AclResource, ErrorCode, Text};

pub async fn list(call: &Call) -> Outcome {
    let is_wanted = call.params.search()?;
    let mut acls = match call.client().acls(AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => {
            return Ok(Reply::Json(json!({ "authorizer": false, "total": 0, "acls": [] })));
        }
        result => result.doing("listing ACLs")?,
    };
    acls.retain(|acl| is_wanted(&acl.principal) || is_wanted(&acl.name));
    acls.sort_by(|one, other| (&one.principal, one).cmp(&(&other.principal, other)));
    Ok(Reply::Json(
        json!({ "authorizer": true, "total": acls.len(), "acls": call.params.page(&acls)?.iter().map(to_json).collect::<Value>() }),
    ))
}

pub async fn why(call: &Call) -> Outcome {
    let params = &call.params;
    let host = params.optional_text("host")?.map(acl::host).transpose().map_err(invalid_host)?;
    let (resource, name) = resource(params)?;
    let access = Access {
        user: params.text("principal")?,
        host: host.as_deref(),
        operation: operation(params)?,
        resource,
        name,
    };
    let explanation = match acl::explain(call, &access).await {
        // Users who were denied something can rarely read the ACLs. This tells them only what to ask for.
        Err(error) if error.kind == Kind::Denied => {
            let why = format!(
                "you may not read the ACLs. The operation needs an ACL that allows {} on {} `{name}` for `{}`, and none \
                 that denies it",
                access.operation.name(),
                resource.name(),
                acl::principal(access.user)
            );
            return Ok(Reply::Json(json!({ "allowed": null, "why": why, "acl": null })));
        }
        result => result?,
    };
    Ok(Reply::Json(
        json!({ "allowed": explanation.allowed, "why": explanation.why, "acl": explanation.rule.as_ref().map(to_json) }),
    ))
}

pub async fn create(call: &Call) -> Outcome {
    let host = acl::host_or_range(call.params.optional_text("host")?.unwrap_or("*")).map_err(invalid_host)?;
    let acl = read(&call.params, host)?;
    check_effective(&acl)?;
    call.client().create_acls(vec![acl.clone()]).await.doing("creating the ACL")?;
    Ok(Reply::Json(to_json(&acl)))
}

pub async fn delete(call: &Call) -> Outcome {
    // The host is taken as it is stored, which another tool may have written differently.
    let acl = read(&call.params, call.params.optional_text("host")?.unwrap_or("*").into())?;
    call.params.confirm(&acl.principal)?;
    match call.client().delete_acls(vec![(&acl).into()]).await.doing("deleting the ACL")?.is_empty() {
        true => Err(ApiError::missing("this ACL does not exist")),
        false => Ok(Reply::Json(to_json(&acl))),
    }
}

/// The cluster stores these mistakes, and a DENY with one of them protects nothing.
fn check_effective(acl: &Acl) -> Result<(), ApiError> {
    let (kind, user) = acl.principal.split_once(':').unwrap_or_default();
    let is_wildcard = acl.name.as_str() == "*" && acl.pattern == AclPattern::Literal;
    let problem = if kind != "User" && kind.eq_ignore_ascii_case("User") {
        "the principal's type is case-sensitive: write `User`"
    } else if [kind, user, acl.name.as_str()].iter().any(|text| text.trim() != *text) {
        "the principal or the resource name begins or ends with a space"
    } else if acl.name.ends_with('*') && !is_wildcard {
        "`*` is a wildcard only as a whole literal name: for a prefix, leave it out and choose the pattern PREFIXED"
    } else {
        return Ok(());
    };
    Err(ApiError::invalid(problem))
}

fn read(params: &Params, host: Text) -> Result<Acl, ApiError> {
    let (resource, name) = resource(params)?;
    let pattern = AclPattern::named(params.choice("pattern_type", &["LITERAL", "PREFIXED"])?);
    let permission = AclPermission::named(params.choice("permission", &["ALLOW", "DENY"])?);
    let (pattern, permission) = pattern.zip(permission).expect("each choice is a name");
    Ok(Acl {
        resource,
        name: name.into(),
        pattern,
        principal: acl::principal(params.text("principal")?),
        host,
        operation: operation(params)?,
        permission,
    })
}

fn resource(params: &Params) -> Result<(AclResource, &str), ApiError> {
    let names = || Vec::from_iter(AclResource::EACH.iter().map(|known| known.name())).join(", ");
    match AclResource::named(params.text("resource_type")?) {
        Some(AclResource::Cluster) => {
            Ok((AclResource::Cluster, params.optional_text("resource_name")?.unwrap_or(acl::CLUSTER)))
        }
        Some(resource) => Ok((resource, params.text("resource_name")?)),
        None => Err(ApiError::invalid(format!("`resource_type` must be one of {}", names()))),
    }
}

fn operation(params: &Params) -> Result<AclOperation, ApiError> {
    acl::operation(params.text("operation")?).map_err(ApiError::invalid)
}

fn invalid_host(why: String) -> ApiError {
    ApiError::invalid(format!("`host`: {why}"))
}

fn to_json(acl: &Acl) -> Value {
    json!({
        "principal": acl.principal.as_str(), "host": acl.host.as_str(), "operation": acl.operation.name(), "permission": acl.permission.name(),
        "resource_type": acl.resource.name(), "resource_name": acl.name.as_str(), "pattern_type": acl.pattern.name(),
    })
}
