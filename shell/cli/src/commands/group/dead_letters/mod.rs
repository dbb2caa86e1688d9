//! `vltava group dead-letters`: lists the records that a share group gave up on, and sends them back.

mod listing;
mod redrive;

use clap::Args;
use operations::dead_letters::Queue;
use terminal::error::CliError;
use terminal::session::Session;

/// List a share group's dead letters, or send them back to their source topics.
///
/// Every other group on a source topic receives the records that are sent back, too.
///
/// Letters of other groups are ignored. A letter is `pending` if --redrive will send it back, and `processed` once it
/// was sent or skipped. It is `undecided` while its original's transaction, or an earlier one, is open; --redrive stops
/// there. It is `gone` if it is not a copy, and its original was deleted or aborted, or its topic recreated. It is
/// `invalid` if its headers name no source.
///
/// --redrive --execute appends each record to its source partition with a new timestamp, and compresses one that is too
/// large. The headers decide what is read and where it is sent, so check the dry run if clients can write to the
/// dead-letter topic.
///
/// Letters that are gone or invalid, or name an internal topic, are skipped with exit code 1. If the source topic is
/// missing or rejects a record, the run stops, and shows the command that skips it. Letters that arrive during a run
/// are left for the next.
///
/// Concurrent or interrupted runs send no letter twice, except one after SIGKILL, a timeout or a failed commit. If the
/// position expires, as it does after an explicit offsets.retention.minutes without a run, retained letters are pending again.
///
/// It needs DescribeConfigs on the share group, Read on vltava-redrive.GROUP and on the dead-letter topic, and Write on
/// the source topics. For letters that are not copies, it also needs Read on the source topics.
#[derive(Debug, Args)]
#[command(after_help = "The group config errors.deadletterqueue.topic.name names the topic that is read. Without it, \
that is __dlq.TOPIC for each of the group's topics, and the command also needs Describe on the group. Letters stay there. The consumer group vltava-redrive.GROUP records which ones were sent back, so a later run continues after them.

With --json, a listing has one object per line.

Examples:
  vltava group dead-letters workers
  vltava group dead-letters workers --redrive
  vltava group dead-letters workers --redrive --execute")]
pub struct DeadLetters {
    /// The share group's id
    group: String,
    /// Also list the letters that --redrive has already processed
    #[arg(long, conflicts_with = "redrive")]
    all: bool,
    /// Stop after this many letters [default: 1000 for a table, otherwise all]
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max_messages: Option<u64>,
    /// Send the letters back without their error headers; a dry run without --execute
    #[arg(long)]
    redrive: bool,
    /// Send the records
    #[arg(long, requires = "redrive")]
    execute: bool,
}

impl DeadLetters {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let queue = Queue::open(session, &self.group).await?;
        match self.redrive {
            true => redrive::run(session, &queue, self.max_messages, self.execute).await,
            false => listing::run(session, &queue, self.max_messages, self.all).await,
        }
    }
}
