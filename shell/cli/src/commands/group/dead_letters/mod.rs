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
#[derive(Debug, Args)]
#[command(
    after_help = "The group config errors.deadletterqueue.topic.name names the topic that is read. Letters stay \
in it. The consumer group vltava-redrive.GROUP records which ones were sent back, so a later run continues after them.

With --json, a listing has one object per line.

Examples:
  vltava group dead-letters workers
  vltava group dead-letters workers --redrive
  vltava group dead-letters workers --redrive --execute"
)]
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
