//! Writes the process log to standard error, as text or JSON, with a level that can change at runtime.

use super::recent_log;
use broker::{Level, LogFields, LogLevel, Loggers};
use std::fmt::Debug;
use std::io::{self, IsTerminal};
use std::sync::{Arc, OnceLock};
use tracing::level_filters::LevelFilter;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::layer::{Context, Filter, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};
pub use vltava_client::text::escape_controls;

/// The target of the core's lines in a log filter. It does not follow the module path, so that filters keep working.
const CORE_TARGET: &str = "server::shard";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    #[default]
    Text,
    Json,
}

impl std::str::FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Format, String> {
        match text {
            "text" => Ok(Format::Text),
            "json" => Ok(Format::Json),
            other => Err(format!("invalid log format `{other}`: expected text or json")),
        }
    }
}

/// The process-wide log level, which admin clients can change at runtime.
static LOGGERS: OnceLock<Arc<Loggers>> = OnceLock::new();

pub(crate) fn loggers() -> Arc<Loggers> {
    LOGGERS.get().cloned().unwrap_or_default()
}

/// Initializes logging. `level` is a level, or a filter such as `info,server=debug`.
pub fn start(level: &str, format: Format) -> Result<(), String> {
    let is_word = !level.contains(['=', ',', '[', ':']);
    if is_word && level.trim().parse::<LevelFilter>().is_err() {
        return Err(format!("invalid log level `{level}`: expected error, warn, info, debug or trace"));
    }
    let given = EnvFilter::builder().parse(level).map_err(|error| format!("invalid log filter `{level}`: {error}"))?;
    let loggers = Arc::new(Loggers::new(given.max_level_hint().map_or(LogLevel::Trace, level_of)));
    let filter = Levels { given, loggers: loggers.clone() };
    let lines = fmt::layer().with_writer(std::io::stderr).with_target(false);
    // The message already contains what the other fields say.
    let message = || {
        debug_fn(|writer: &mut Writer<'_>, field, value: &dyn Debug| match field.name() {
            "message" => writer.write_str(&escape_controls(&format!("{value:?}"), &[])),
            _ => Ok(()),
        })
    };
    let recent = fmt::layer().with_writer(|| recent_log::Writer).with_target(false).with_ansi(false);
    let recent = recent.fmt_fields(message()).with_filter(filter_fn(recent_log::keeps));
    let lines = match format {
        Format::Text => {
            lines.fmt_fields(message()).with_ansi(std::io::stderr().is_terminal()).with_filter(filter).boxed()
        }
        Format::Json => lines.with_writer(|| JsonLines).json().flatten_event(true).with_filter(filter).boxed(),
    };
    tracing_subscriber::registry().with(lines).with(recent).try_init().map_err(|error| error.to_string())?;
    // Logging is process-wide, so the first call wins.
    let _ = LOGGERS.set(loggers);
    Ok(())
}

/// Logs a line from the core. The fields appear only in the JSON format.
pub(crate) fn log(level: Level, text: &str, about: &LogFields) {
    let (topic, client) = (about.topic.as_deref(), about.client.as_deref());
    let (partition, broker) = (about.partition.map(|partition| partition.0), about.broker.map(|broker| broker.0));
    match level {
        Level::Debug => tracing::debug!(target: CORE_TARGET, topic, partition, broker, client, "{text}"),
        Level::Info => tracing::info!(target: CORE_TARGET, topic, partition, broker, client, "{text}"),
        Level::Warn => tracing::warn!(target: CORE_TARGET, topic, partition, broker, client, "{text}"),
        Level::Error => tracing::error!(target: CORE_TARGET, topic, partition, broker, client, "{text}"),
    }
}

/// Standard error, for whole lines of JSON, whose encoder escapes only the ASCII control characters.
struct JsonLines;

impl io::Write for JsonLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(escape_controls(&String::from_utf8_lossy(line), &['\n']).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

fn level_of(filter: LevelFilter) -> LogLevel {
    match filter {
        LevelFilter::OFF => LogLevel::Off,
        LevelFilter::ERROR => LogLevel::Error,
        LevelFilter::WARN => LogLevel::Warn,
        LevelFilter::INFO => LogLevel::Info,
        LevelFilter::DEBUG => LogLevel::Debug,
        _ => LogLevel::Trace,
    }
}

/// Applies the startup filter until an admin client sets a log level.
struct Levels {
    given: EnvFilter,
    loggers: Arc<Loggers>,
}

impl Levels {
    /// Whether the level is debug or trace.
    fn is_detailed(&self) -> bool {
        let given = || self.given.max_level_hint().map_or(LogLevel::Trace, level_of);
        self.loggers.changed().unwrap_or_else(given) > LogLevel::Info
    }
}

impl<S: Subscriber> Filter<S> for Levels {
    fn enabled(&self, line: &Metadata<'_>, context: &Context<'_, S>) -> bool {
        // The broker reports the connection failures and retries of these libraries itself.
        let is_duplicate = ["zookeeper_client", "object_store"].iter().any(|name| line.target().starts_with(name));
        if is_duplicate && *line.level() > tracing::Level::ERROR && !self.is_detailed() {
            return false;
        }
        match self.loggers.changed() {
            Some(level) => level_of(LevelFilter::from_level(*line.level())) <= level,
            None => Filter::enabled(&self.given, line, context),
        }
    }
}
