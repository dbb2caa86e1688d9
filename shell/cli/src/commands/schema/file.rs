//! Reads a schema file, and determines its format and references.

use super::Context;
use clap::{Args, ValueEnum};
use operations::schemas::{Definition, Format, Reference, Version, in_context_of};
use operations::text_file::{SCHEMA_FILE_BYTES_MAX, format_of, read};
use std::path::Path;
use terminal::error::CliError;
use terminal::table::printable;

#[derive(Debug, Args)]
pub struct FileOptions {
    /// The file's format [default: from the extension .avsc, .proto or .json]
    #[arg(long, ignore_case = true)]
    format: Option<FormatName>,
    /// Where an imported file, Avro type or $ref is registered, by default in the latest version; may be repeated
    ///
    /// Register it first. Without a version, the reference is fixed to the one that is the latest at that time.
    #[arg(long, value_name = "NAME=SUBJECT[@VERSION]", value_parser = reference)]
    reference: Vec<(String, String, Version)>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatName {
    Avro,
    Protobuf,
    Json,
}

fn reference(text: &str) -> Result<(String, String, Version), String> {
    let parts = text.split_once('=').filter(|(name, target)| !name.is_empty() && !target.is_empty());
    let (name, target) = parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
    let versioned = target.rsplit_once('@').and_then(|(subject, version)| Some((subject, Version::parse(version)?)));
    let (subject, version) = versioned.unwrap_or((target, Version::Latest));
    Ok((name.to_owned(), subject.to_owned(), version))
}

impl FileOptions {
    /// The schema in `path`, as it is to be registered in `subject`.
    pub(super) async fn read(&self, context: &Context, path: &Path, subject: &str) -> Result<Definition, CliError> {
        let invalid = |why: String| CliError::usage(printable(&format!("{}: {why}", path.display())));
        let text = read(path, SCHEMA_FILE_BYTES_MAX).map_err(invalid)?;
        let format = match self.format {
            Some(FormatName::Avro) => Format::Avro,
            Some(FormatName::Protobuf) => Format::Protobuf,
            Some(FormatName::Json) => Format::Json,
            None => format_of(path, &text, "--format").map_err(invalid)?,
        };
        let mut references = Vec::new();
        for (name, target, version) in &self.reference {
            // A reference to `latest` would change its meaning with the next version.
            let found = super::listing::read(context, &in_context_of(subject, target), *version).await?;
            references.push(Reference { name: name.clone(), subject: target.clone(), version: found.version });
        }
        Ok(Definition { format, text, references })
    }
}
