//! The Java system properties that Kafka's scripts would pass to the JVM.

use std::collections::BTreeMap;

/// Weakest first.
const VARIABLES: [&str; 2] = ["JAVA_TOOL_OPTIONS", "KAFKA_OPTS"];
const PREDEFINED: [(&str, &str); 3] = [("user.home", "HOME"), ("user.name", "USER"), ("user.dir", "PWD")];

#[derive(Clone, Default)]
pub struct SystemProperties(BTreeMap<String, String>);

impl SystemProperties {
    /// Collects the `-DNAME=VALUE` options in these environment variables.
    pub fn new(variable: impl Fn(&str) -> Option<String>) -> SystemProperties {
        let mut properties = BTreeMap::from(["/", "file.separator"].map(|name| (name.to_owned(), "/".to_owned())));
        properties.extend(PREDEFINED.iter().filter_map(|(name, source)| Some(((*name).to_owned(), variable(source)?))));
        for options in VARIABLES.into_iter().filter_map(&variable) {
            for option in options.split_whitespace().filter_map(|option| option.strip_prefix("-D")) {
                let (name, value) = option.split_once('=').unwrap_or((option, ""));
                properties.insert(name.to_owned(), value.to_owned());
            }
        }
        SystemProperties(properties)
    }

    #[must_use]
    pub fn of_process() -> SystemProperties {
        SystemProperties::new(|name| std::env::var(name).ok())
    }

    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// `java.security.auth.login.config`, which Java also accepts after `==` and as a `file:` URL.
    #[must_use]
    pub fn jaas_path(&self) -> Option<&str> {
        let value = self.get("java.security.auth.login.config")?;
        let value = value.strip_prefix('=').unwrap_or(value);
        Some(value.strip_prefix("file://").or_else(|| value.strip_prefix("file:")).unwrap_or(value))
    }

    /// Replaces each `${NAME}`; none if a property is not set. As in Java, `${{...}}` and an unclosed `${` are literal.
    pub(super) fn expand(&self, mut text: &str) -> Option<String> {
        let mut expanded = String::new();
        while let Some((before, after)) = text.split_once("${") {
            let is_literal = after.starts_with('{');
            let Some((name, rest)) = after.split_once(if is_literal { "}}" } else { "}" }) else { break };
            match is_literal {
                true => expanded.push_str(&text[..text.len() - rest.len()]),
                false => expanded.extend([before, self.get(name)?]),
            }
            text = rest;
        }
        Some(expanded + text)
    }
}
