//! Fetches the direct and indirect references of a schema, within the limits of `schema::limits`.

use super::client::RegistryClient;
use super::error::Error;
use super::model::{Definition, Reference, Version};
use schema::limits::{REFERENCES_MAX, RESOLVED_BYTES_MAX};
use schema::{Import, Schema};
use std::collections::BTreeSet;

/// A schema whose references are being fetched.
struct Pending {
    name: String,
    subject: String,
    text: String,
    references: std::vec::IntoIter<Reference>,
}

impl RegistryClient {
    /// Parses a schema as leniently as a registry does one that it holds. Its references are in the context of `subject`, unless they name another.
    pub async fn resolve(&self, definition: &Definition, subject: &str) -> Result<Schema, Error> {
        let references = definition.references.clone().into_iter();
        let root = Pending { name: String::new(), subject: subject.to_owned(), text: String::new(), references };
        let (mut stack, mut done, mut names) = (vec![root], Vec::new(), BTreeSet::new());
        let mut text_bytes = definition.text.len();
        while let Some(parent) = stack.last_mut() {
            let Some(Reference { name, subject, version }) = parent.references.next() else {
                done.extend(stack.pop());
                continue;
            };
            // A name is imported once, which also ends a cycle.
            if !names.insert(name.clone()) {
                continue;
            }
            if names.len() > REFERENCES_MAX {
                return Err(Error::Invalid(format!(
                    "it has more than {REFERENCES_MAX} direct and indirect references"
                )));
            }
            let subject = in_context_of(&parent.subject, &subject);
            let version = if version == -1 { Version::Latest } else { Version::Number(version) };
            // Records outlive the soft deletion of their schemas.
            let found = self.version(&subject, version, version != Version::Latest).await;
            let found = found.map_err(|error| error.about(&format!("reference `{name}`")))?;
            text_bytes += found.definition.text.len();
            if text_bytes > RESOLVED_BYTES_MAX {
                return Err(Error::Invalid(format!("with its references it has more than {RESOLVED_BYTES_MAX} bytes")));
            }
            let Definition { text, references, .. } = found.definition;
            let subject = in_context_of(&subject, &found.subject);
            stack.push(Pending { name, subject, text, references: references.into_iter() });
        }
        // The last one is the root.
        done.pop();
        let imports: Vec<_> = done.iter().map(|done| Import { name: &done.name, text: &done.text }).collect();
        Ok(Schema::parse_lenient(definition.format, &definition.text, &imports)?)
    }
}

/// Gives a subject without a context prefix that of `parent`.
pub fn in_context_of(parent: &str, subject: &str) -> String {
    let context = parent.strip_prefix(":.").map(|rest| rest.split(':').next().unwrap_or(rest));
    match context {
        Some(context) if !context.is_empty() && !subject.starts_with(":.") => format!(":.{context}:{subject}"),
        Some(_) | None => subject.to_owned(),
    }
}
