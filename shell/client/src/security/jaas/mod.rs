//! JAAS login configuration, from `sasl.jaas.config` or a file. Does not interpret the options of a login module.

mod file;
mod parser;
mod system_properties;
#[cfg(test)]
mod tests;

use super::kerberos::LOGIN_MODULE as KERBEROS;
use client::SaslMechanism;
pub use file::{JaasFile, Section};
use parser::{Entry, Parser, Syntax};
use std::collections::BTreeMap;
use std::fmt;
pub use system_properties::SystemProperties;

pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTHBEARER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";

/// One login module with its options.
#[derive(Clone, PartialEq, Eq)]
pub struct Jaas {
    /// The class name without its package.
    pub module: String,
    pub options: BTreeMap<String, String>,
}

/// Omits the options, which contain passwords.
impl fmt::Debug for Jaas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jaas").field("module", &self.module).finish_non_exhaustive()
    }
}

impl Jaas {
    /// The full class name of the mechanism's login module.
    #[must_use]
    pub fn class_of(mechanism: SaslMechanism) -> &'static str {
        match mechanism {
            SaslMechanism::Plain => PLAIN,
            SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => SCRAM,
            SaslMechanism::OAuthBearer => OAUTHBEARER,
            SaslMechanism::Gssapi => KERBEROS,
        }
    }

    /// The class name without its package.
    #[must_use]
    pub fn module_of(mechanism: SaslMechanism) -> &'static str {
        simple_name(Jaas::class_of(mechanism))
    }

    /// Parses a value of `sasl.jaas.config`. An error includes an example with the class `usual`.
    pub fn parse(text: &str, usual: &str) -> Result<Jaas, String> {
        Jaas::entry(text, usual).map(Jaas::from_entry)
    }

    /// As `parse`, but refuses a custom class, whose checks a broker would skip. The package may be omitted.
    pub fn parse_built_in(text: &str, usual: &str) -> Result<Jaas, String> {
        let entry = Jaas::entry(text, usual)?;
        let is_named = |class: &&str| entry.class == *class || entry.class == simple_name(class);
        if !file::supported_modules().iter().any(is_named) {
            return Err(format!(
                "this login module cannot be enforced, because Java plugins are not supported. Use {usual}"
            ));
        }
        Ok(Jaas::from_entry(entry))
    }

    fn entry(text: &str, usual: &str) -> Result<Entry, String> {
        let mut parser = Parser::new(text, Syntax::Inline);
        let entry = parser.entry().and_then(|entry| match parser.is_at_end()? {
            true => Ok(entry),
            false => Err(parser.error("text follows the `;`, and more than one login module is not allowed")),
        });
        entry.map_err(|why| format!("{why}; write it as in: {usual} required NAME=\"VALUE\";"))
    }

    fn from_entry(entry: Entry) -> Jaas {
        Jaas { module: simple_name(&entry.class).to_owned(), options: entry.options }
    }

    /// The equivalent value of `sasl.jaas.config`, passwords included.
    #[must_use]
    pub fn to_inline(&self) -> String {
        let quote = JaasFile::quote;
        let options = self.options.iter().map(|(name, value)| format!("{}={}", quote(name), quote(value)));
        format!("{} required {};", self.module, options.collect::<Vec<_>>().join(" "))
    }
}

fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}
