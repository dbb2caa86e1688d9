//! The `vltava` binary: parses the arguments, runs a subcommand or Kafka tool, and reports its error.

mod commands;
mod effects;
mod kafka;
mod migration;
mod offsets_csv;
#[cfg(test)]
mod reference;
mod usage;

// Cargo would report it as unused; see `Cargo.toml`.
use anyhow as _;
use clap::{CommandFactory, Parser, Subcommand};
use operations::{cluster_snapshot, health, plan, reassign, throttle};
use std::process::ExitCode;
use terminal::{error, java_options, output};

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (build ", env!("CLI_BUILD"), ")");

/// A Kafka-compatible broker and its command-line tools.
///
/// A command uses the first cluster that is named by: --profile, or an address in --bootstrap, -X or --command-config;
/// VLTAVA_PROFILE or VLTAVA_BOOTSTRAP; `vltava profile use`. Naming both a profile and an address at the same level is
/// an error. The default is 127.0.0.1:9092.
///
/// Kafka's spellings work too: --bootstrap-server, `serve FILE --override KEY=VALUE`, and --topic or --group for a
/// command's only argument. `vltava version` is the same as --version.
#[derive(Debug, Parser)]
#[command(version = VERSION, propagate_version = true, after_help = after_help())]
// A fixed width: in a narrower terminal, clap would insert line breaks into the examples.
#[command(term_width = 80)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Serve(commands::serve::Serve),
    Takeover(commands::takeover::Takeover),
    Migrate(commands::migrate::Migrate),
    Mirror(commands::mirror::Mirror),
    Restore(commands::restore::Restore),
    #[command(subcommand)]
    Bucket(commands::bucket::Bucket),
    Profile(commands::profile::Profiles),
    Topic(commands::topic::Topic),
    Produce(Box<data_commands::produce::Produce>),
    Consume(Box<data_commands::consume::Consume>),
    Schema(commands::schema::Schema),
    Perf(data_commands::perf::Perf),
    Group(commands::group::Group),
    Transaction(commands::transaction::Transaction),
    Config(commands::config::Config),
    Secure(commands::secure::Secure),
    Acl(commands::acl::Acl),
    User(commands::user::User),
    Quota(commands::quota::Quota),
    Apply(commands::manifest::Apply),
    Diff(commands::manifest::Diff),
    Export(commands::manifest::Export),
    Broker(commands::broker::Broker),
    Cluster(commands::cluster::Cluster),
    Console(commands::console::Console),
    Top(commands::top::Top),
    Doctor(commands::doctor::Doctor),
    Completion(commands::completion::Completion),
    /// Check the node that the environment configures.
    #[command(hide = true)]
    HealthCheck(commands::health_check::HealthCheck),
    /// Print the version.
    #[command(hide = true)]
    Version,
}

fn after_help() -> String {
    format!(
        "Kafka tools (run as `vltava TOOL`, or through a link with the tool's name):
{}
Exit codes:
  0  Success
  1  The operation failed, or succeeded only in part
  2  Invalid arguments or input
  3  No broker or schema registry is reachable, or a request timed out
  4  The topic, partition, group, broker, subject, setting or key does not exist
  5  `migrate`, a verification or a search by key is inconclusive
  6  `diff` found changes
  7  `diff` found changes that `apply` would refuse",
        kafka::tool_list()
    )
}

fn main() -> ExitCode {
    server::config::hide_secret_arguments();
    server::disk::keep_new_files_private();
    java_options::export_krb5_config();
    vltava_client::sources::SystemProperties::of_process().use_for_tls();
    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let parse = || {
        let (arguments, matches) =
            usage::parse::<Arguments>(std::env::args_os().collect()).unwrap_or_else(|error| error.exit());
        effects::declare_command(&matches);
        arguments
    };
    match kafka::run(&words).unwrap_or_else(|| run(parse().command)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("vltava: {}", problem.message);
            problem.exit_code()
        }
    }
}

fn run(command: Command) -> Result<(), error::CliError> {
    match command {
        Command::Serve(serve) => serve.run(),
        Command::Takeover(takeover) => takeover.run(),
        Command::Migrate(migrate) => migrate.run(),
        Command::Mirror(mirror) => mirror.with_default_timeout().run(),
        Command::Restore(restore) => restore.run(),
        Command::Bucket(bucket) => bucket.run(),
        Command::Profile(profiles) => profiles.run(),
        Command::Topic(topic) => topic.with_default_timeout().run(),
        Command::Produce(produce) => produce.run(),
        Command::Consume(consume) => consume.run(),
        Command::Schema(schema) => schema.run(),
        Command::Perf(perf) => perf.run(),
        Command::Group(group) => group.run(),
        Command::Transaction(transaction) => transaction.run(),
        Command::Secure(secure) => secure.run(),
        Command::Acl(acl) => acl.run(),
        Command::User(user) => user.run(),
        Command::Quota(quota) => quota.run(),
        Command::Apply(apply) => apply.run(),
        Command::Diff(diff) => diff.run(),
        Command::Export(export) => export.run(),
        Command::Broker(broker) => broker.run(),
        Command::Cluster(cluster) => cluster.run(),
        Command::Console(console) => console.run(),
        Command::Top(top) => top.run(),
        Command::Doctor(doctor) => doctor.run(),
        Command::Config(config) => config.run(),
        Command::Completion(completion) => completion.run(&mut Arguments::command()),
        Command::Version => output::write_out(format!("vltava {VERSION}\n")),
        Command::HealthCheck(check) => check.run(|flags| {
            run(Arguments::parse_from(["vltava", "topic", "list", "--timeout", "4"].iter().chain(flags)).command)
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_and_argument_has_help() {
        let mut pending = vec![Arguments::command()];
        while let Some(command) = pending.pop() {
            assert!(command.get_about().is_some(), "{command}");
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{command}: {}", argument.get_id());
            }
            pending.extend(command.get_subcommands().cloned());
        }
    }
}
