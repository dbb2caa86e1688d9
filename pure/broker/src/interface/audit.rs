//! Audit events: which principal performed or was denied which operation, and from where.

use metadata::acl::{Operation, ResourceType};
use metadata::config::Settings;
use types::{ErrorCode, Text};
use wire::ApiKey;

/// The setting that selects the event categories.
pub const EVENTS: &str = "vltava.audit.events";
/// The setting that names the audit log's destination.
pub const LOG: &str = "vltava.audit.log";

/// One entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    /// For example `User:alice`. A failed authentication has no principal.
    pub principal: Text,
    pub host: Text,
    pub client: Option<Text>,
    pub deed: AuditAction,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditAction {
    /// An authentication, with the reason if it failed.
    Login { mechanism: &'static str, refused: Option<String> },
    /// An authorization decision. Without a name it covers any resource of the type.
    Act {
        request: ApiKey,
        operation: Operation,
        resource: ResourceType,
        name: Option<Text>,
        is_allowed: bool,
        details: Option<Details>,
    },
    /// The response to a change.
    Result { request: ApiKey, details: Details },
}

/// The changes of a request, or their results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Details {
    pub correlation_id: i32,
    /// The request has `validate_only` set.
    pub is_dry_run: bool,
    pub items: Vec<Fields>,
}

pub type Fields = Vec<(&'static str, Field)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    Null,
    Text(Text),
    Number(i64),
    Numbers(Vec<i32>),
    Error(ErrorCode),
}

macro_rules! field_from {
    ($($value:ident: $type:ty => $field:expr,)*) => {
        $(impl From<$type> for Field {
            fn from($value: $type) -> Field {
                $field
            }
        })*
    };
}

field_from! {
    text: &'static str => Field::Text(Text::from_static(text)),
    text: &Text => Field::Text(text.clone()),
    text: &Option<Text> => text.as_ref().map_or(Field::Null, Field::from),
    number: i16 => Field::Number(number.into()),
    number: i32 => Field::Number(number.into()),
    number: i64 => Field::Number(number),
    numbers: &Vec<i32> => Field::Numbers(numbers.clone()),
    numbers: &Option<Vec<i32>> => numbers.as_ref().map_or(Field::Null, Field::from),
    code: ErrorCode => Field::Error(code),
}

/// The event categories that `vltava.audit.events` enables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AuditFilter {
    /// Requests that change the cluster, or would have.
    pub changes: bool,
    pub logins: bool,
    pub refusals: bool,
    /// A principal's first read or write of a resource.
    pub access: bool,
}

impl AuditFilter {
    /// `None` if no audit log is configured.
    pub fn of(settings: &Settings) -> Option<AuditFilter> {
        settings.get(setting!(LOG)).filter(|log| !log.is_empty() && **log != *"none")?;
        let has = |name: &str| settings.get(setting!(EVENTS)).iter().any(|event| **event == *name);
        Some(AuditFilter {
            changes: has("changes"),
            logins: has("logins"),
            refusals: has("refusals"),
            access: has("access"),
        })
    }

    /// `is_first`: this is the first such check since the ACLs last changed.
    pub fn takes(self, operation: Operation, is_allowed: bool, is_first: bool) -> bool {
        use Operation::{Alter, AlterConfigs, Create, CreateTokens, Delete, Read, Write};
        match (is_allowed, operation) {
            // Only the first denial is logged, because clients and misconfigured nodes keep retrying.
            (false, _) => self.refusals && is_first,
            (true, Create | Delete | Alter | AlterConfigs | CreateTokens) => self.changes,
            (true, Read | Write) => self.access && is_first,
            (true, _) => false,
        }
    }
}
