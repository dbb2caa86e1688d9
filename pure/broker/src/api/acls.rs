//! DescribeAcls, CreateAcls and DeleteAcls 0 to 3.
//!
//! 1 has prefixed patterns (KIP-290), 2 is flexible, 3 has the User resource type (KIP-373).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::Refused;
use ::metadata::acl::{Acl, CLUSTER, Filter, Operation, ResourceType};
use ::metadata::controller::{Command, Reply};
use std::collections::BTreeMap;
use types::{ErrorCode, Text};
use wire::create_acls_request::AclCreation;
use wire::create_acls_response::AclCreationResult;
use wire::delete_acls_request::DeleteAclsFilter;
use wire::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use wire::describe_acls_response::{AclDescription, DescribeAclsResource};
use wire::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};

/// The error message when authorization is disabled.
const DISABLED: &str = "no authorizer is configured: set authorizer.class.name";

/// The UNKNOWN code of each numeric filter field.
const UNKNOWN: i8 = 0;

pub(crate) fn start_describe(shard: &mut Shard, request: Request, body: DescribeAclsRequest) -> Step {
    let filter = Filter {
        resource_type: body.resource_type_filter,
        resource_name: body.resource_name_filter,
        pattern_type: body.pattern_type_filter,
        principal: body.principal_filter,
        host: body.host_filter,
        operation: body.operation,
        permission_type: body.permission_type,
    };
    if let Err(refused) = enabled(shard).and_then(|()| known(&filter)) {
        let (error_code, error_message) = request.counted_error(shard, Err(refused));
        return request.reply(&DescribeAclsResponse { error_code, error_message, ..Default::default() });
    }
    let mut found: BTreeMap<(i8, &Text, i8), Vec<AclDescription>> = BTreeMap::new();
    for acl in shard.context.image.rules().matching(&filter) {
        let resource = (acl.resource_type, &acl.resource_name, acl.pattern_type);
        found.entry(resource).or_default().push(AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        });
    }
    let resource = |((resource_type, name, pattern_type), acls): ((i8, &Text, i8), _)| DescribeAclsResource {
        resource_type,
        resource_name: name.clone(),
        pattern_type,
        acls,
        ..Default::default()
    };
    let resources = found.into_iter().map(resource).collect();
    request.reply(&DescribeAclsResponse { error_message: None, resources, ..Default::default() })
}

fn enabled(shard: &Shard) -> Result<(), Refused> {
    let is_on = shard.authorization.authorizer().is_some();
    if is_on { Ok(()) } else { Err(Refused::new(ErrorCode::SECURITY_DISABLED, DISABLED)) }
}

fn known(filter: &Filter) -> Result<(), Refused> {
    let codes = [filter.resource_type, filter.pattern_type, filter.operation, filter.permission_type];
    if !codes.contains(&UNKNOWN) {
        return Ok(());
    }
    Err(Refused::new(
        ErrorCode::INVALID_REQUEST,
        "the ACL filter has an UNKNOWN resource type, pattern type, operation or permission type",
    ))
}

/// Checks that the caller may change ACLs, and that an authorizer is configured.
fn allowed(shard: &Shard, request: &Request) -> Result<(), Refused> {
    let may = Caller::of(shard, request).may_on_cluster(shard, Operation::Alter);
    may.map_err(|code| Refused::new(code, "changing ACLs requires the ALTER operation on the cluster"))?;
    enabled(shard)
}

pub(crate) fn start_create(shard: &mut Shard, request: Request, body: CreateAclsRequest) -> Step {
    if let Err(refused) = allowed(shard, &request) {
        let results = body.creations.iter().map(|_| Err(refused.clone())).collect();
        return created(shard, &request, results);
    }
    let checked: Vec<Result<Acl, Refused>> = body.creations.into_iter().map(acl).collect();
    let acls = checked.iter().flatten().cloned().collect();
    Step::one(ShardOp::controller(Command::CreateAcls { acls }), move |shard, outcome| {
        let mut results = match outcome {
            Outcome::Controller(Reply::CreateAcls(results)) => results.into_iter(),
            other => vec![Err(other.into_refused()); checked.len()].into_iter(),
        };
        let result = |checked: Result<Acl, Refused>| checked.and_then(|_| results.next().unwrap_or(Ok(())));
        let results = checked.into_iter().map(result).collect();
        created(shard, &request, results)
    })
}

fn acl(creation: AclCreation) -> Result<Acl, Refused> {
    let refused = |message: String| Err(Refused::new(ErrorCode::INVALID_REQUEST, message));
    if creation.resource_type == ResourceType::Cluster.code() && creation.resource_name != *CLUSTER {
        return refused(format!("A CLUSTER resource must be named {CLUSTER}."));
    }
    if !creation.principal.contains(':') {
        return refused(format!("invalid principal {:?}: expected TYPE:NAME, such as User:alice", creation.principal));
    }
    Ok(Acl {
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.detached(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.detached(),
        host: creation.host.detached(),
        operation: creation.operation,
        permission_type: creation.permission_type,
        ..Default::default()
    })
}

fn created(shard: &mut Shard, request: &Request, results: Vec<Result<(), Refused>>) -> Step {
    let result = |result| {
        let (error_code, error_message) = request.counted_error(shard, result);
        AclCreationResult { error_code, error_message, ..Default::default() }
    };
    let results = results.into_iter().map(result).collect();
    request.reply(&CreateAclsResponse { results, ..Default::default() })
}

pub(crate) fn start_delete(shard: &mut Shard, request: Request, body: DeleteAclsRequest) -> Step {
    let filters: Vec<Filter> = body.filters.into_iter().map(filter).collect();
    let count = filters.len();
    let allowed = allowed(shard, &request).and_then(|()| filters.iter().try_for_each(known));
    if let Err(refused) = allowed {
        return deleted(shard, &request, vec![Err(refused); count]);
    }
    Step::one(ShardOp::controller(Command::DeleteAcls { filters }), move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::DeleteAcls(results)) => results,
            other => vec![Err(other.into_refused()); count],
        };
        deleted(shard, &request, results)
    })
}

fn filter(requested: DeleteAclsFilter) -> Filter {
    Filter {
        resource_type: requested.resource_type_filter,
        resource_name: requested.resource_name_filter.as_ref().map(Text::detached),
        pattern_type: requested.pattern_type_filter,
        principal: requested.principal_filter.as_ref().map(Text::detached),
        host: requested.host_filter.as_ref().map(Text::detached),
        operation: requested.operation,
        permission_type: requested.permission_type,
    }
}

fn deleted(shard: &mut Shard, request: &Request, results: Vec<Result<Vec<Acl>, Refused>>) -> Step {
    let matching = |acl: Acl| DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name,
        pattern_type: acl.pattern_type,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    let result = |result: Result<Vec<Acl>, Refused>| {
        let (acls, result) = result.map_or_else(|refused| (Vec::new(), Err(refused)), |acls| (acls, Ok(())));
        let (error_code, error_message) = request.counted_error(shard, result);
        let matching_acls = acls.into_iter().map(matching).collect();
        DeleteAclsFilterResult { error_code, error_message, matching_acls, ..Default::default() }
    };
    let filter_results = results.into_iter().map(result).collect();
    request.reply(&DeleteAclsResponse { filter_results, ..Default::default() })
}
