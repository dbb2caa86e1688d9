//! ACL types, and the requests that describe, create and delete ACLs.

use super::request::{AdminRequest, ApiError};
use types::Text;
pub use types::acl::{AclOperation, AclPattern, AclPermission, AclResource};
use wire::create_acls_request::AclCreation;
use wire::delete_acls_request::DeleteAclsFilter;
use wire::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, Request, Response};

/// The wire code of ANY, in every field.
const ANY: i8 = 1;
/// The pattern type that selects every pattern that matches a name.
const MATCH: i8 = 2;

/// An access control entry and the resources that it applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The resource type.
    pub resource: AclResource,
    /// The resource name or prefix.
    pub name: Text,
    /// How `name` is matched.
    pub pattern: AclPattern,
    /// A principal such as `User:alice`, or `User:*` for all users.
    pub principal: Text,
    /// The client's IP address, or `*`.
    pub host: Text,
    /// The operation.
    pub operation: AclOperation,
    /// Whether the operation is allowed or denied.
    pub permission: AclPermission,
}

/// The pattern types that an [`AclFilter`] selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Any pattern type, with exactly the filter's name.
    #[default]
    Any,
    /// Every literal, wildcard or prefixed pattern that applies to the filter's name.
    Match,
    /// One pattern type.
    Only(AclPattern),
}

/// Selects ACLs by the fields of [`Acl`]. `None` matches any value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    pub resource: Option<AclResource>,
    pub name: Option<Text>,
    pub pattern: PatternFilter,
    pub principal: Option<Text>,
    pub host: Option<Text>,
    pub operation: Option<AclOperation>,
    pub permission: Option<AclPermission>,
}

impl From<&Acl> for AclFilter {
    /// Returns a filter that matches only this ACL.
    fn from(acl: &Acl) -> AclFilter {
        AclFilter {
            resource: Some(acl.resource),
            name: Some(acl.name.clone()),
            pattern: PatternFilter::Only(acl.pattern),
            principal: Some(acl.principal.clone()),
            host: Some(acl.host.clone()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}

impl AclFilter {
    fn pattern_code(&self) -> i8 {
        match self.pattern {
            PatternFilter::Any => ANY,
            PatternFilter::Match => MATCH,
            PatternFilter::Only(pattern) => pattern.code(),
        }
    }
}

/// Lists the ACLs that match a filter.
#[derive(Clone, Debug)]
pub struct DescribeAcls(pub AclFilter);

impl AdminRequest for DescribeAcls {
    type Answer = Vec<Acl>;

    fn request(&self) -> Request {
        let filter = &self.0;
        DescribeAclsRequest {
            resource_type_filter: filter.resource.map_or(ANY, AclResource::code),
            resource_name_filter: filter.name.clone(),
            pattern_type_filter: filter.pattern_code(),
            principal_filter: filter.principal.clone(),
            host_filter: filter.host.clone(),
            operation: filter.operation.map_or(ANY, AclOperation::code),
            permission_type: filter.permission.map_or(ANY, AclPermission::code),
            ..Default::default()
        }
        .into()
    }

    fn read(&self, response: Response) -> Result<Vec<Acl>, ApiError> {
        let Response::DescribeAcls(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let mut acls = Vec::new();
        for resource in &response.resources {
            for acl in &resource.acls {
                acls.push(Acl {
                    resource: AclResource::from_code(resource.resource_type).ok_or_else(ApiError::foreign)?,
                    name: resource.resource_name.detached(),
                    pattern: AclPattern::from_code(resource.pattern_type).ok_or_else(ApiError::foreign)?,
                    principal: acl.principal.detached(),
                    host: acl.host.detached(),
                    operation: AclOperation::from_code(acl.operation).ok_or_else(ApiError::foreign)?,
                    permission: AclPermission::from_code(acl.permission_type).ok_or_else(ApiError::foreign)?,
                });
            }
        }
        acls.sort();
        Ok(acls)
    }
}

/// Creates ACLs. Returns the first error, although other ACLs may have been created.
#[derive(Clone, Debug)]
pub struct CreateAcls(pub Vec<Acl>);

impl AdminRequest for CreateAcls {
    type Answer = ();

    fn request(&self) -> Request {
        let creation = |acl: &Acl| AclCreation {
            resource_type: acl.resource.code(),
            resource_name: acl.name.clone(),
            resource_pattern_type: acl.pattern.code(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
            ..Default::default()
        };
        CreateAclsRequest { creations: self.0.iter().map(creation).collect(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::CreateAcls(response) = response else { return Err(ApiError::foreign()) };
        let mut results = response.results.iter();
        results.try_for_each(|result| ApiError::check(result.error_code, result.error_message.as_ref()))
    }
}

/// Deletes the ACLs that match the filters, and returns them.
#[derive(Clone, Debug)]
pub struct DeleteAcls(pub Vec<AclFilter>);

impl AdminRequest for DeleteAcls {
    type Answer = Vec<Acl>;

    fn request(&self) -> Request {
        let filter = |filter: &AclFilter| DeleteAclsFilter {
            resource_type_filter: filter.resource.map_or(ANY, AclResource::code),
            resource_name_filter: filter.name.clone(),
            pattern_type_filter: filter.pattern_code(),
            principal_filter: filter.principal.clone(),
            host_filter: filter.host.clone(),
            operation: filter.operation.map_or(ANY, AclOperation::code),
            permission_type: filter.permission.map_or(ANY, AclPermission::code),
            ..Default::default()
        };
        DeleteAclsRequest { filters: self.0.iter().map(filter).collect(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Vec<Acl>, ApiError> {
        let Response::DeleteAcls(response) = response else { return Err(ApiError::foreign()) };
        let mut acls = Vec::new();
        for result in &response.filter_results {
            ApiError::check(result.error_code, result.error_message.as_ref())?;
            for acl in &result.matching_acls {
                ApiError::check(acl.error_code, acl.error_message.as_ref())?;
                acls.push(Acl {
                    resource: AclResource::from_code(acl.resource_type).ok_or_else(ApiError::foreign)?,
                    name: acl.resource_name.detached(),
                    pattern: AclPattern::from_code(acl.pattern_type).ok_or_else(ApiError::foreign)?,
                    principal: acl.principal.detached(),
                    host: acl.host.detached(),
                    operation: AclOperation::from_code(acl.operation).ok_or_else(ApiError::foreign)?,
                    permission: AclPermission::from_code(acl.permission_type).ok_or_else(ApiError::foreign)?,
                });
            }
        }
        acls.sort();
        acls.dedup();
        Ok(acls)
    }
}
