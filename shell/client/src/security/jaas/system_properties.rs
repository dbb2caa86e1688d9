//! The Java system properties that Kafka's scripts would pass to the JVM.
//!
//! The broker and the CLI read them, but an application's client does not. The JVM's `java.security` file is not read.

use std::collections::BTreeMap;
use std::sync::OnceLock;

static FOR_TLS: OnceLock<SystemProperties> = OnceLock::new();

/// In order of increasing precedence. `EXTRA_ARGS` is meant for the broker, and must not override the `KAFKA_OPTS` of a
/// tool in its container.
const VARIABLES: [&str; 8] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "EXTRA_ARGS",
    "KAFKA_OPTS",
];
const PREDEFINED: [(&str, &str); 3] = [("user.home", "HOME"), ("user.name", "USER"), ("user.dir", "PWD")];

#[derive(Clone, Default)]
pub struct SystemProperties(BTreeMap<String, String>);

impl SystemProperties {
    /// Collects the `-DNAME=VALUE` options in these environment variables.
    pub fn new(variable: impl Fn(&str) -> Option<String>) -> SystemProperties {
        let mut properties = BTreeMap::from(["/", "file.separator"].map(|name| (name.to_owned(), "/".to_owned())));
        properties.extend(PREDEFINED.iter().filter_map(|(name, source)| Some(((*name).to_owned(), variable(source)?))));
        for source in VARIABLES {
            // The JVM interprets quotes in its own variables; Kafka's scripts do not.
            let options = split(&variable(source).unwrap_or_default(), source.contains("JAVA"));
            for option in options.iter().filter_map(|option| option.strip_prefix("-D")) {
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

    /// Applies the TLS properties to all trust stores of this process. Only the first call has an effect.
    pub fn use_for_tls(self) {
        FOR_TLS.get_or_init(|| self);
    }

    /// None unless the program has called `use_for_tls`.
    #[must_use]
    pub fn for_tls(name: &str) -> Option<&'static str> {
        FOR_TLS.get()?.get(name)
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

fn split(options: &str, has_quotes: bool) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for next in options.chars() {
        match quote {
            Some(open) if next == open => quote = None,
            None if has_quotes && matches!(next, '"' | '\'') => quote = Some(next),
            None if next.is_whitespace() => words.push(std::mem::take(&mut word)),
            Some(_) | None => word.push(next),
        }
    }
    words.push(word);
    words
}
