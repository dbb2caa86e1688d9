//! Access control lists (ACLs), with the semantics of Kafka's StandardAuthorizer.
//!
//! Independent of requests: the broker decides which operation each API requires.

mod authorizer;
mod cidr;
mod filter;
mod index;

pub use authorizer::{AccessRequest, Authorizer, CLASS, CLASS_OF_ZOOKEEPER, OPTIONAL, Verdict, split};
pub use cidr::Cidr;
pub use filter::Filter;
pub use index::AclIndex;
pub use types::acl::{
    AclOperation as Operation, AclPattern as PatternType, AclPermission as Permission, AclResource as ResourceType,
};

use crate::generated::AccessControlEntryRecord;
use std::net::IpAddr;

/// An ACL as stored in the metadata log. A new one has no id yet.
pub type Acl = AccessControlEntryRecord;

/// The name of the only resource of type `Cluster`.
pub const CLUSTER: &str = "kafka-cluster";
/// The wildcard for a resource name, host or user.
pub const ANY: &str = "*";
/// The wildcard principal.
pub const WILDCARD_PRINCIPAL: &str = "User:*";
/// The principal of an unauthenticated client.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

/// An address as the host of an ACL. Kafka compares hosts as text, in Java's format, which does not shorten IPv6.
#[must_use]
pub fn host_of(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests;
