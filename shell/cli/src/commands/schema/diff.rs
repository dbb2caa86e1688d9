//! `vltava schema diff`: compares two versions of a subject, or a version and a file.

use super::file::FileOptions;
use super::listing::read;
use super::{Context, version};
use clap::Args;
use operations::schemas::diff::{self, Change, Line};
use operations::schemas::{Definition, During, Version};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use terminal::error::CliError;
use terminal::table::printable;

const CONTEXT_LINES: usize = 3;

/// Show the difference between two versions, or a version and a file.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava schema diff gauges-value 1 latest
  vltava schema diff gauges-value --file gauge.avsc")]
#[command(mut_arg("format", |format| format.requires("file")), mut_arg("reference", |to| to.requires("file")))]
pub struct Diff {
    /// The subject
    subject: String,
    /// The old version [default: the one before the latest; with --file, the latest]
    #[arg(value_parser = version)]
    old: Option<Version>,
    /// The new version [default: latest]
    #[arg(value_parser = version, conflicts_with = "file")]
    new: Option<Version>,
    /// Compare with this schema file
    #[arg(long, short)]
    file: Option<PathBuf>,
    #[command(flatten)]
    options: FileOptions,
}

/// A schema and what the output calls it.
type Side = (String, Definition);

impl Diff {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let (old_name, old) = self.side(context, self.old_version(context).await?).await?;
        let (new_name, new) = match &self.file {
            Some(file) => self.file_side(context, file).await?,
            None => self.side(context, self.new.unwrap_or(Version::Latest)).await?,
        };
        let lines = diff::schemas(&old, &new);
        let is_same = lines.iter().all(|line| line.change == Change::Same);
        let line = |line: &Line| json!({ "change": line.change.name(), "text": line.text });
        let (old, new) = (printable(&old_name), printable(&new_name));
        context.print(
            || json!({ "old": old_name, "new": new_name, "same": is_same, "lines": Value::from_iter(lines.iter().map(line)) }),
            || match is_same {
                true => format!("{old} and {new} do not differ\n"),
                false => format!("--- {old}\n+++ {new}\n{}", diff::unified(&lines, CONTEXT_LINES)),
            },
        )
    }

    async fn old_version(&self, context: &Context) -> Result<Version, CliError> {
        if let Some(version) = self.old.or(self.file.as_ref().map(|_| Version::Latest)) {
            return Ok(version);
        }
        let versions = context.registry.versions(&self.subject, false).await;
        let mut versions = context.of_subject("reading", &self.subject, versions).await?;
        versions.sort_unstable();
        let only = || CliError::missing(format!("subject `{}` has one version: compare it with --file", self.subject));
        versions.into_iter().rev().nth(1).map(Version::Number).ok_or_else(only)
    }

    async fn side(&self, context: &Context, version: Version) -> Result<Side, CliError> {
        let found = read(context, &self.subject, version).await?;
        let mut definition = found.definition;
        // Registries lay schemas out differently from each other, and so from the file.
        if self.file.is_some()
            && let Ok(schema) = context.registry.resolve(&definition, &self.subject).await
        {
            definition.text = schema.canonical();
        }
        Ok((format!("{} version {}", self.subject, found.version), definition))
    }

    async fn file_side(&self, context: &Context, file: &Path) -> Result<Side, CliError> {
        let definition = self.options.read(context, file, &self.subject).await?;
        let name = file.display().to_string();
        let resolved = context.registry.resolve(&definition, &self.subject).await;
        let text = resolved.map_err(|error| error.during(&format!("parsing {name}")))?.canonical();
        Ok((name, Definition { text, ..definition }))
    }
}
