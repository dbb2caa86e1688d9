//! The enumerated fields of an ACL, with Kafka's codes and names. The client and the authorizer share them.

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

                /// Returns the code in the Kafka protocol.
                #[must_use]
                pub fn code(self) -> i8 {
                    self as i8
                }

                /// Returns the name that Kafka's tools print, such as `ALTER_CONFIGS`.
                #[must_use]
                pub fn name(self) -> &'static str {
                    match self { $($name::$variant => $text,)* }
                }

                /// Parses a name, ignoring case, underscores and hyphens.
                #[must_use]
                pub fn named(name: &str) -> Option<$name> {
                    let plain = |name: &str| name.replace(['_', '-'], "").to_ascii_uppercase();
                    $name::EACH.iter().copied().find(|one| plain(one.name()) == plain(name))
                }

                /// Returns the variant with this code in the Kafka protocol.
                #[must_use]
                pub fn from_code(code: i8) -> Option<$name> {
                    $name::EACH.iter().copied().find(|one| one.code() == code)
                }
            }
        )*
    };
}

numbered! {
    /// The resource type of an ACL.
    AclResource {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }

    /// How an ACL matches resource names: exactly (`*` matches all) or by prefix.
    AclPattern {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }

    /// The operation that an ACL allows or denies. `All` matches every operation.
    AclOperation {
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

    /// Whether an ACL allows or denies. Denial takes precedence.
    AclPermission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl AclResource {
    /// The operations that are valid for this resource type (KIP-430).
    #[must_use]
    pub fn operations(self) -> &'static [AclOperation] {
        use AclOperation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            AclResource::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            AclResource::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            AclResource::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            AclResource::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            AclResource::DelegationToken => &[Describe],
            AclResource::User => &[CreateTokens, DescribeTokens],
        }
    }
}
