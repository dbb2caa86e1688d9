//! Access control lists (ACLs), with the semantics of Kafka's StandardAuthorizer.
//!
//! Independent of requests: the broker decides which operation each API requires.

mod authorizer;
mod cidr;
mod filter;
mod index;

pub(crate) use authorizer::split;
pub use authorizer::{Authorizer, CLASS, CLASS_OF_ZOOKEEPER, OPTIONAL, Question, Verdict};
pub use cidr::Cidr;
pub use filter::Filter;
pub use index::Rules;

use crate::generated::AccessControlEntryRecord;

/// One rule as the metadata log has it. A new one has no id yet.
pub type Acl = AccessControlEntryRecord;

/// The name that the one resource of type `Cluster` has.
pub const CLUSTER: &str = "kafka-cluster";
/// A name, a host or a user that stands for any.
pub const ANY: &str = "*";
/// The principal whose rules are for everybody.
pub const EVERYBODY: &str = "User:*";
/// Who asks without having logged in.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

/// An enum with Kafka's numbers and names.
macro_rules! numbered {
    ($($(#[$about:meta])* $name:ident { $($variant:ident = $code:literal $text:literal,)* })*) => {
        $(
            $(#[$about])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            #[repr(i8)]
            pub enum $name { $($variant = $code,)* }

            impl $name {
                /// Each of them, in the order of their numbers.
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
    /// What a rule may be about.
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }

    /// How a rule names its resources.
    PatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }

    /// What may be done. A rule for `All` is about every one of them.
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
    /// What can be done to such a resource at all (KIP-430).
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
