//! ACL filters of DescribeAcls and DeleteAcls.

use super::{ANY, Acl, PatternType};
use types::Text;

/// The wire code of ANY, in every field.
const ANY_CODE: i8 = 1;
/// The pattern type that selects every pattern that matches a name.
const MATCH: i8 = 2;

types::with_defaults! {
    /// Holds the raw wire codes. An unknown code matches nothing. The default matches all ACLs.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Filter {
        pub resource_type: i8 = ANY_CODE,
        pub resource_name: Option<Text> = None,
        pub pattern_type: i8 = ANY_CODE,
        pub principal: Option<Text> = None,
        pub host: Option<Text> = None,
        pub operation: i8 = ANY_CODE,
        pub permission_type: i8 = ANY_CODE,
    }
}

impl Filter {
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let code = |wanted: i8, actual: i8| wanted == ANY_CODE || wanted == actual;
        let text = |wanted: &Option<Text>, actual: &Text| wanted.as_ref().is_none_or(|wanted| wanted == actual);
        code(self.resource_type, acl.resource_type)
            && self.matches_pattern(acl)
            && text(&self.principal, &acl.principal)
            && text(&self.host, &acl.host)
            && code(self.operation, acl.operation)
            && code(self.permission_type, acl.permission_type)
    }

    fn matches_pattern(&self, acl: &Acl) -> bool {
        if ![ANY_CODE, MATCH, acl.pattern_type].contains(&self.pattern_type) {
            return false;
        }
        let Some(name) = &self.resource_name else { return true };
        if self.pattern_type != MATCH {
            return *name == acl.resource_name;
        }
        match PatternType::from_code(acl.pattern_type) {
            Some(PatternType::Literal) => *name == acl.resource_name || acl.resource_name == *ANY,
            Some(PatternType::Prefixed) => name.starts_with(acl.resource_name.as_str()),
            None => false,
        }
    }
}
