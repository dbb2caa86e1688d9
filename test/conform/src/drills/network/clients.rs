//! The Java client, librdkafka and the CLI, each with nothing but its defaults, as command lines.

use crate::case;
use std::fmt;

#[derive(Clone, Copy)]
pub enum Client {
    Java,
    Librdkafka,
    Cli,
}

pub const CLIENTS: [Client; 3] = [Client::Java, Client::Librdkafka, Client::Cli];

/// What a client does. Consumers and workers print each value, and close cleanly on SIGTERM.
#[derive(Clone, Copy)]
pub enum Task<'a> {
    /// Writes each line of standard input, creating the topic if necessary.
    Produce {
        topic: &'a str,
    },
    /// The same, with the timestamp in milliseconds.
    Backfill {
        topic: &'a str,
        timestamp: u128,
    },
    Consume {
        topic: &'a str,
        group: &'a str,
    },
    /// A worker of a share group that accepts every job.
    Accept {
        topic: &'a str,
        group: &'a str,
    },
    /// One that releases every job.
    Release {
        topic: &'a str,
        group: &'a str,
    },
    Delete {
        topic: &'a str,
    },
    AddPartitions {
        topic: &'a str,
        total: usize,
    },
}

impl Client {
    #[must_use]
    pub fn line(self, bootstrap: &str, task: Task) -> String {
        let arguments = match task {
            _ if matches!(self, Client::Cli) => return format!("{} --bootstrap {bootstrap}", cli(task)),
            Task::Produce { topic } => format!("produce {topic}"),
            Task::Backfill { topic, timestamp } => format!("produce {topic} {timestamp}"),
            Task::Consume { topic, group } => format!("consume {topic} {group}"),
            Task::Accept { topic, group } => format!("accept {topic} {group}"),
            Task::Release { topic, group } => format!("release {topic} {group}"),
            Task::Delete { topic } => format!("delete {topic}"),
            Task::AddPartitions { topic, total } => format!("add-partitions {topic} {total}"),
        };
        program(if matches!(self, Client::Java) { JAVA } else { LIBRDKAFKA }, bootstrap, &arguments)
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Client::Java => "java",
            Client::Librdkafka => "librdkafka",
            Client::Cli => "cli",
        })
    }
}

const JAVA: &str = "java/Defaults.java";
const LIBRDKAFKA: &str = "librdkafka/defaults.py";

/// Writes each line of standard input in a transaction, which it aborts.
#[must_use]
pub fn abort(bootstrap: &str, topic: &str) -> String {
    program(LIBRDKAFKA, bootstrap, &format!("abort {topic}"))
}

fn program(case: &str, bootstrap: &str, arguments: &str) -> String {
    let command = case::command(case);
    let words = [command.get_program()].into_iter().chain(command.get_args());
    format!("{} {bootstrap} {arguments}", Vec::from_iter(words.map(|word| format!("'{}'", word.display()))).join(" "))
}

fn cli(task: Task) -> String {
    match task {
        Task::Produce { topic } => format!("vltava produce {topic} --create"),
        Task::Backfill { topic, timestamp } => {
            let record = format!(r#"{{"value":"&","timestamp":{timestamp}}}"#);
            format!("sed 's/.*/{record}/' | vltava produce {topic} --create --from-json")
        }
        Task::Consume { topic, group } => format!("vltava consume {topic} --group {group}"),
        Task::Accept { topic, group } => format!("vltava consume {topic} --share-group {group}"),
        Task::Release { topic, group } => format!("vltava consume {topic} --share-group {group} --release"),
        Task::Delete { topic } => format!("vltava topic delete {topic}"),
        Task::AddPartitions { topic, total } => format!("vltava topic alter {topic} --partitions {total}"),
    }
}
