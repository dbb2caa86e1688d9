//! `vltava schema compatibility` and `mode`: show or change a setting of a subject or of the registry.

use super::Context;
use clap::Args;
use operations::schemas::{COMPATIBILITY_LEVELS, During, Error, MODES, Setting};
use serde_json::json;
use terminal::error::CliError;

/// Show or set the compatibility level.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava schema compatibility
  vltava schema compatibility gauges-value --set FULL_TRANSITIVE
  vltava schema compatibility gauges-value --reset")]
pub struct Compatibility {
    /// The subject [default: the whole registry]
    subject: Option<String>,
    /// Set this level
    #[arg(long, value_name = "LEVEL", value_parser = COMPATIBILITY_LEVELS, ignore_case = true)]
    set: Option<String>,
    /// Remove the level, so that the default applies
    #[arg(long, conflicts_with = "set")]
    reset: bool,
}

/// Show or set the mode, which decides whether schemas may change.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava schema mode gauges-value --set READONLY
  vltava schema mode gauges-value --reset")]
pub struct Mode {
    /// The subject [default: the whole registry]
    subject: Option<String>,
    /// Set this mode
    #[arg(long, value_name = "MODE", value_parser = MODES, ignore_case = true)]
    set: Option<String>,
    /// Set IMPORT although there are schemas
    #[arg(long, requires = "set")]
    force: bool,
    /// Remove the subject's mode, so that the registry's applies
    #[arg(long, conflicts_with = "set", requires = "subject")]
    reset: bool,
}

impl Compatibility {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let (subject, level) = (self.subject.as_deref(), self.set.as_deref().map(str::to_ascii_uppercase));
        if self.reset || level.is_some() {
            let set = context.registry.set_compatibility(subject, level.as_deref()).await;
            changed(set, self.reset, "setting the compatibility level")?;
        }
        show(context, "compatibility", subject, context.registry.compatibility(subject).await)
    }
}

impl Mode {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let (subject, mode) = (self.subject.as_deref(), self.set.as_deref().map(str::to_ascii_uppercase));
        if self.reset || mode.is_some() {
            let set = context.registry.set_mode(subject, mode.as_deref(), self.force).await;
            changed(set, self.reset, "setting the mode")?;
        }
        show(context, "mode", subject, context.registry.mode(subject).await)
    }
}

/// Resetting what is not set succeeds.
fn changed(result: Result<(), Error>, is_reset: bool, doing: &str) -> Result<(), CliError> {
    result.or_else(|error| if is_reset && error.is_missing() { Ok(()) } else { Err(error.during(doing)) })
}

fn show(context: &Context, name: &str, subject: Option<&str>, read: Result<Setting, Error>) -> Result<(), CliError> {
    let Setting { value, is_inherited } = read.map_err(|error| error.during(&format!("reading the {name}")))?;
    let line = format!("{value}{}", if is_inherited { " (inherited)" } else { "" });
    context.print_line(json!({ "subject": subject, name: value, "inherited": is_inherited }), &line)
}
