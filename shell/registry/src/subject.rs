//! Subject names and their contexts.

use serde::Deserialize;
use std::fmt;
use std::sync::Arc;

pub const DEFAULT_CONTEXT: &str = ".";
/// Its configuration and mode apply to every context.
pub const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
const NAME_BYTES_MAX: usize = 1024;

/// `name` in the default context, and otherwise `:.context:name`. Without a name, it stands for its whole context.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(from = "String")]
pub struct Subject(Arc<str>);

impl Subject {
    pub fn new(text: &str) -> Subject {
        let (mut context, mut name) = split(text);
        // The result is stored and parsed again, and must then be the same subject.
        while context == DEFAULT_CONTEXT && name.starts_with(":.") {
            (context, name) = split(name);
        }
        if context == DEFAULT_CONTEXT { Subject(name.into()) } else { Subject(format!(":{context}:{name}").into()) }
    }

    /// Puts a name without a context of its own into this one.
    pub fn within(context: &str, text: &str) -> Subject {
        if text.starts_with(":.") { Subject::new(text) } else { Subject::new(&format!(":{context}:{text}")) }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// With its leading dot.
    pub fn context(&self) -> &str {
        split(&self.0).0
    }

    pub fn name(&self) -> &str {
        split(&self.0).1
    }

    /// Whether this is the subject `scope`, or in the context `scope`.
    pub fn is_in(&self, scope: &Subject) -> bool {
        self == scope
            || scope.name().is_empty() && scope.context() == self.context()
            || scope.as_str() == GLOBAL_CONTEXT
    }

    /// Checks a subject or a context before something is stored under it.
    pub fn check_scope(&self) -> Result<(), String> {
        if self.0.len() > NAME_BYTES_MAX {
            return Err(format!("a subject has at most {NAME_BYTES_MAX} bytes"));
        }
        if self.0.contains(char::is_control) {
            return Err("a subject cannot contain control characters".to_owned());
        }
        let is_reserved = ["__GLOBAL", "__EMPTY", "*"].contains(&self.name())
            || self.name().starts_with(":.")
            || self.name().starts_with(":*:")
            || self.0.starts_with(GLOBAL_CONTEXT) && !self.name().is_empty();
        if is_reserved { Err(format!("the subject '{self}' is reserved")) } else { Ok(()) }
    }
}

fn split(text: &str) -> (&str, &str) {
    match text.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, text),
    }
}

impl From<String> for Subject {
    fn from(text: String) -> Subject {
        Subject::new(&text)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
