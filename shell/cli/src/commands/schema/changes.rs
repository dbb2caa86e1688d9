//! `vltava schema register`, `check` and `delete`.

use super::file::FileOptions;
use super::{Context, version};
use clap::Args;
use operations::schemas::{During, Error, Verdict, Version};
use serde_json::json;
use std::path::PathBuf;
use terminal::error::{CliError, Kind};
use terminal::output::joined;
use terminal::session::DryRun;
use terminal::table::printable;

/// Register a schema as the next version of a subject.
///
/// If the subject has the schema already, nothing changes.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava schema register gauges-value gauge.avsc
  vltava schema register common/place.proto place.proto
  vltava schema register dams-value dam.proto \\
    --reference common/place.proto=common/place.proto@1")]
pub struct Register {
    /// The subject; serializers use TOPIC-key and TOPIC-value
    subject: String,
    /// The schema file; `-` is standard input
    file: PathBuf,
    #[command(flatten)]
    options: FileOptions,
    /// Disregard orders and spellings that have no meaning
    #[arg(long)]
    normalize: bool,
}

/// Check whether a schema is compatible with a subject.
///
/// The exit code is 1 if it is not.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava schema check gauges-value gauge.avsc")]
pub struct Check {
    /// The subject
    subject: String,
    /// The schema file; `-` is standard input
    file: PathBuf,
    #[command(flatten)]
    options: FileOptions,
    /// Compare with this version only [default: those that the compatibility level requires]
    #[arg(long, value_name = "VERSION", value_parser = version)]
    against: Option<Version>,
}

/// Delete a subject or one of its versions.
///
/// Records stay readable after a soft deletion, which is the default.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava schema delete dams-value 1
  vltava schema delete dams-value --permanent")]
pub struct Delete {
    /// The subject
    subject: String,
    /// Only this version
    #[arg(value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
    number: Option<i32>,
    /// Remove the schemas for good; records that use them can no longer be decoded
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    mode: DryRun,
}

impl Register {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let (subject, definition) = (&self.subject, self.options.read(context, &self.file, &self.subject).await?);
        let id = context.registry.register(subject, &definition, self.normalize).await;
        let id = id.map_err(|error| {
            rejection(&error, &format!("registering {} in subject `{subject}`", self.file.display()))
        })?;
        // The principal may be allowed to write only.
        let version =
            context.registry.lookup(subject, &definition, self.normalize).await.ok().map(|found| found.version);
        let named = version.map(|version| format!(" version {version}")).unwrap_or_default();
        let json = json!({ "subject": subject, "version": version, "id": id });
        context.print_line(json, &format!("registered {subject}{named} with id {id}"))
    }
}

impl Check {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let (subject, file) = (&self.subject, self.file.display());
        let definition = self.options.read(context, &self.file, subject).await?;
        let Verdict { is_compatible, messages } = match context.registry.check(subject, self.against, &definition).await
        {
            Err(error) if !error.is_missing() => return Err(rejection(&error, &format!("checking {file}"))),
            checked => context.of_subject("reading", subject, checked).await?,
        };
        // Any schema fits a new subject, and so also a misspelled one.
        if is_compatible && context.registry.versions(subject, false).await.is_err_and(|error| error.is_missing()) {
            eprintln!("warning: {}", context.missing(subject).await.message);
        }
        let lines = match is_compatible {
            true => vec![format!("{file} is compatible with {subject}")],
            false => messages.clone(),
        };
        context.print(
            || json!({ "subject": subject, "compatible": is_compatible, "messages": messages }),
            || lines.iter().map(|line| printable(line) + "\n").collect(),
        )?;
        let incompatible = || CliError::failed(printable(&format!("{file} is not compatible with {subject}")));
        is_compatible.then_some(()).ok_or_else(incompatible)
    }
}

/// An invalid schema is invalid input.
fn rejection(error: &Error, doing: &str) -> CliError {
    let problem = error.during(doing);
    if error.code() == Some(42201) { CliError { kind: Kind::Usage, ..problem } } else { problem }
}

impl Delete {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let (subject, dry_run) = (&self.subject, self.mode.dry_run);
        let versions = if dry_run { self.affected(context).await } else { self.delete(context).await };
        let versions = context.of_subject("deleting", subject, versions).await?;
        let numbers = joined(&versions, ", ");
        let verb = match (dry_run, self.permanent) {
            (true, true) => "would permanently delete",
            (true, false) => "would soft-delete",
            (false, true) => "permanently deleted",
            (false, false) => "soft-deleted",
        };
        let json =
            json!({ "subject": subject, "versions": versions, "permanent": self.permanent, "deleted": !dry_run });
        let plural = if versions.len() == 1 { "" } else { "s" };
        context.print_line(json, &format!("{verb} {subject} version{plural} {numbers}"))
    }

    async fn affected(&self, context: &Context) -> Result<Vec<i32>, Error> {
        let Some(number) = self.number else { return context.registry.versions(&self.subject, self.permanent).await };
        context.registry.version(&self.subject, Version::Number(number), self.permanent).await.map(|_| vec![number])
    }

    /// The registry permanently deletes only what is soft-deleted.
    async fn delete(&self, context: &Context) -> Result<Vec<i32>, Error> {
        let version = self.number.map(Version::Number);
        match context.registry.delete(&self.subject, version, false).await {
            Err(error) if !error.is_missing() => Err(error),
            _ if self.permanent => context.registry.delete(&self.subject, version, true).await,
            deleted => deleted,
        }
    }
}
