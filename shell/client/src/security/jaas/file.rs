//! JAAS files: their sections, and how Kafka combines several login modules of one section.
//!
//! If a section lists a module twice, the first value of each option wins. Outgoing PLAIN and SCRAM connections use the
//! `username` and `password` of their own module, or else of the first module that has them. Modules after a
//! `sufficient` one do not count for this. Kafka picks arbitrarily if modules have different credentials.

use super::parser::{Entry, Parser, Syntax};
use super::{Jaas, KERBEROS, OAUTHBEARER, PLAIN, SCRAM, SystemProperties, simple_name};
use crate::options::properties;
use std::collections::BTreeMap;
use std::path::Path;

const PASSWORD_MODULES: [&str; 3] = [PLAIN, SCRAM, "org.apache.zookeeper.server.auth.DigestLoginModule"];
const OTHER_MODULES: [&str; 2] = [OAUTHBEARER, KERBEROS];

#[derive(Clone)]
pub struct JaasFile {
    path: String,
    sections: BTreeMap<String, Vec<Entry>>,
}

/// A section whose login modules are all supported.
pub struct Section<'a> {
    /// Names the section and its file in errors.
    pub place: String,
    entries: &'a [Entry],
}

impl JaasFile {
    /// Escapes a value and puts it in double quotes, for a JAAS file or `sasl.jaas.config`.
    #[must_use]
    pub fn quote(value: &str) -> String {
        let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
        format!("\"{escaped}\"")
    }

    pub fn read(path: &str, properties: &SystemProperties) -> Result<JaasFile, String> {
        let text = properties::read_properties_text(Path::new(path))
            .map_err(|why| format!("cannot read JAAS file {path}: {why}"))?;
        JaasFile::parse(path, &text, properties)
    }

    pub fn parse(path: &str, text: &str, properties: &SystemProperties) -> Result<JaasFile, String> {
        let sections = Parser::new(text, Syntax::File).sections();
        let mut sections = sections.map_err(|why| format!("JAAS file {path}, {why}"))?;
        for Entry { options, line, .. } in sections.values_mut().flatten() {
            for value in options.values_mut().filter(|value| !value.is_empty()) {
                *value = properties.expand(value).filter(|value| !value.is_empty()).ok_or_else(|| {
                    format!(
                        "JAAS file {path}, line {line}: an option of this login module refers to a ${{NAME}} that is unset \
                         or empty; add -DNAME=VALUE to KAFKA_OPTS"
                    )
                })?;
            }
        }
        Ok(JaasFile { path: path.to_owned(), sections })
    }

    /// The first of these sections that has a login module.
    pub fn section(&self, names: &[&str]) -> Result<Option<Section<'_>>, String> {
        let mut found = names.iter().filter_map(|name| self.sections.get_key_value(*name));
        let Some((name, entries)) = found.find(|(_, entries)| !entries.is_empty()) else { return Ok(None) };
        let supported = supported_modules();
        if let Some(Entry { line, .. }) = entries.iter().find(|entry| !supported.contains(&entry.class.as_str())) {
            return Err(format!(
                "JAAS file {}, line {line}: this login module cannot be enforced, because Java plugins are not supported. \
                 Use one of {}",
                self.path,
                supported.join(", ")
            ));
        }
        Ok(Some(Section { place: format!("section {name} of JAAS file {}", self.path), entries }))
    }
}

impl Section<'_> {
    /// The options of all login modules with this simple class name. The first value of an option wins.
    #[must_use]
    pub fn module(&self, module: &str) -> Option<Jaas> {
        let mut entries = self.entries.iter().rev().filter(|entry| simple_name(&entry.class) == module).peekable();
        entries.peek()?;
        Some(Jaas { module: module.to_owned(), options: entries.flat_map(|entry| entry.options.clone()).collect() })
    }

    /// The options to authenticate with. In Java, the modules up to the first sufficient one share their credentials, and
    /// different ones are picked in hash order. Here those of `module` are preferred, and then the first.
    #[must_use]
    pub fn credentials(&self, module: &str) -> BTreeMap<String, String> {
        let entries = self.entries.split_inclusive(|entry| entry.is_sufficient).next().unwrap_or_default();
        let has_user =
            |entry: &&Entry| PASSWORD_MODULES.contains(&entry.class.as_str()) && entry.options.contains_key("username");
        let chosen = entries.iter().filter(has_user).min_by_key(|entry| simple_name(&entry.class) != module);
        let options = chosen.into_iter().flat_map(|entry| entry.options.clone());
        options.filter(|(name, _)| ["username", "password", "tokenauth"].contains(&name.as_str())).collect()
    }
}

pub(super) fn supported_modules() -> Vec<&'static str> {
    [&PASSWORD_MODULES[..], &OTHER_MODULES].concat()
}
