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

#[deprecated(note = "renamed to `WILDCARD_PRINCIPAL`")]
pub const EVERYBODY: &str = WILDCARD_PRINCIPAL;
#[deprecated(note = "renamed to `AccessRequest`")]
pub type Question<'a> = AccessRequest<'a>;
#[deprecated(note = "renamed to `AclIndex`")]
pub type Rules = AclIndex;

/// Defines enums with Kafka's codes and names.
macro_rules! numbered {
    ($($(#[$about:meta])* $name:ident { $($variant:ident = $code:literal $text:literal,)* })*) => {
        $(
            $(#[$about])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            #[repr(i8)]
            pub enum $name { $($variant = $code,)* }

            impl $name {
                /// All variants, ordered by code.
                pub const EACH: &'static [$name] = &[$($name::$variant),*];

                #[must_use]
                pub fn from_code(code: i8) -> Option<$name> {
                    $name::EACH.iter().copied().find(|one| one.code() == code)
                }

                #[must_use]
                pub fn code(self) -> i8 {
                    self as i8
                }

                /// As Kafka's tools print it.
                #[must_use]
                pub fn name(self) -> &'static str {
                    match self { $($name::$variant => $text,)* }
                }
            }
        )*
    };
}

numbered! {
    /// The type of resource that an ACL applies to.
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }

    /// How an ACL's resource name is matched.
    PatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }

    /// An ACL operation. `All` matches every operation.
    Operation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }

    Permission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl ResourceType {
    /// The operations that are valid for this resource type (KIP-430).
    #[must_use]
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        }
    }
}

#[cfg(test)]
mod tests;
