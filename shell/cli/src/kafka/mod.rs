//! Kafka's command-line tools, with their options and output, so that existing scripts keep working. Each runs as
//! `vltava kafka-topics ..`, or through a link of that name, with or without `.sh`.
//!
//! `kafka-run-class kafka.tools.GetOffsetShell` runs `kafka-get-offsets`. Unlike in Kafka's tools, control characters
//! in names are escaped, lists in hash order are sorted, and deprecated options print no notice.

mod acls;
mod clients;
pub mod cluster;
mod configs;
mod election;
mod features;
mod groups;
mod json_input;
mod log_dirs;
mod offsets;
mod quorum;
mod reassign;
mod releases;
mod storage;
#[cfg(test)]
mod tests;
mod topics;
mod transactions;

use data_commands::kafka::{console_consumer, console_producer, console_share_consumer, consumer_perf, producer_perf};
use terminal::error::{CliError, nearest};
use terminal::kafka::arguments::{Arguments, Tool};
use terminal::output::write_out;

pub const TOOLS: [&Tool; 23] = [
    &acls::TOOL,
    &cluster::API_VERSIONS,
    &cluster::TOOL,
    &configs::TOOL,
    &console_consumer::TOOL,
    &console_producer::TOOL,
    &console_share_consumer::TOOL,
    &consumer_perf::TOOL,
    &election::TOOL,
    &features::TOOL,
    &groups::TOOL,
    &groups::consumer::TOOL,
    &groups::share::TOOL,
    &groups::streams::TOOL,
    &log_dirs::TOOL,
    &offsets::DELETE_RECORDS,
    &offsets::GET_OFFSETS,
    &producer_perf::TOOL,
    &quorum::TOOL,
    &reassign::TOOL,
    &storage::TOOL,
    &topics::TOOL,
    &transactions::TOOL,
];

/// Tools that are not provided, and what replaces them.
const OTHERS: [(&str, &str); 5] = [
    ("kafka-server-start", "`vltava serve --config server.properties` starts a broker"),
    ("kafka-server-stop", "SIGTERM stops a broker cleanly"),
    ("kafka-client-metrics", "`vltava config alter --client-metrics NAME` sets subscriptions"),
    ("kafka-run-class", "Java classes cannot be run, except for GetOffsetShell"),
    ("kafka-dump-log", "use Kafka's own tool, which can read Vltava's segment files"),
];

/// One line for each tool, for `vltava --help`.
pub fn tool_list() -> String {
    let mut lines = TOOLS.map(|tool| format!("  {:<26} {}\n", tool.name, tool.about));
    lines.sort();
    lines.concat()
}

/// Runs a tool if the binary, or its first argument, is named after one.
pub fn run(words: &[String]) -> Option<Result<(), CliError>> {
    let named = words.iter().take(2).enumerate().find_map(|(place, word)| {
        let name = word.rsplit('/').next()?;
        let name = name.strip_suffix(".sh").unwrap_or(name);
        name.starts_with("kafka-").then_some((place, name))
    });
    let (place, name) = named?;
    // It had no script before Kafka 3.0, so tutorials and monitoring scripts run its class.
    if name == "kafka-run-class"
        && words.get(place + 1).is_some_and(|class| class.ends_with("kafka.tools.GetOffsetShell"))
    {
        return Some(run_tool(&offsets::GET_OFFSETS, &words[place + 2..]));
    }
    match TOOLS.iter().find(|tool| tool.name == name) {
        Some(tool) => Some(run_tool(tool, &words[place + 1..])),
        None => Some(Err(unknown(name))),
    }
}

fn unknown(name: &str) -> CliError {
    let hint = match OTHERS.iter().find(|(other, _)| *other == name) {
        Some((_, instead)) => (*instead).to_owned(),
        None => match nearest(name, TOOLS.iter().map(|tool| tool.name)) {
            Some(suggestion) => format!("did you mean {suggestion}?"),
            None => "use Kafka's own tool, or see `vltava --help`".to_owned(),
        },
    };
    CliError::usage(format!("{name} is not a built-in tool: {hint}"))
}

fn run_tool(tool: &'static Tool, words: &[String]) -> Result<(), CliError> {
    let words = if tool.name == storage::TOOL.name { &storage::expand_files(words)? } else { words };
    let given = Arguments::read(tool, words)?;
    if given.has("version") {
        return write_out(concat!(env!("CARGO_PKG_VERSION"), "\n"));
    }
    if given.has("help") {
        return write_out(tool.help());
    }
    given.check()?;
    crate::effects::declare_tool(tool, &given);
    (tool.run)(&given)
}
