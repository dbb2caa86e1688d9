//! The permissions that requests need.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Read,
    Write,
    Delete,
    /// Changing the compatibility level, another configuration value or the mode.
    Configure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Registry,
    /// With its context, as in `:.staging:orders-value`, unless that is the default one.
    Subject(&'a str),
}

/// The authenticated sender of a request.
pub trait Caller: Send + Sync {
    /// It also filters lists, so it is cheap and records nothing.
    fn is_allowed(&self, action: Action, resource: Resource<'_>) -> bool;
    /// Whether an ACL forbids reading the subject, as opposed to none allowing it.
    fn is_forbidden(&self, subject: &str) -> bool;
    /// Called for each change and each denial.
    fn audit(&self, event: AuditEvent<'_>);
}

#[derive(Clone, Copy, Debug)]
pub struct AuditEvent<'a> {
    pub method: &'a str,
    pub path: &'a str,
    pub action: Action,
    pub resource: Resource<'a>,
    pub status: u16,
}
