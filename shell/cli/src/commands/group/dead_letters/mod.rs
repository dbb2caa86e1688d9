//! `vltava group dead-letters`: lists the records that a share group gave up on, and sends them back.

mod letter;
mod listing;
mod originals;
mod redrive;

use super::offsets::GroupOffsets;
use crate::error::CliError;
use crate::output::name;
use crate::session::Session;
use crate::table::printable;
use clap::Args;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use vltava_client::{ErrorCode, Offset, OffsetAt, Resource, Spot, Text};

/// With a share group's id, names the consumer group whose committed offsets say which letters were sent back.
pub const POSITION_GROUP_PREFIX: &str = "vltava-redrive.";
const TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";
const OPT_IN_CONFIG: &str = "errors.deadletterqueue.group.enable";
const POLL_WAIT: Duration = Duration::from_millis(100);
const STALL_SECONDS: u64 = 30;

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

/// A group's dead-letter topic as it was when the command started. Later letters are left for the next run, so that a
/// record which fails again is not sent in a loop.
struct Queue<'a> {
    group: &'a str,
    topic: Text,
    position_group: String,
    /// Each partition's offsets from its log start to its end. Empty if the topic has not been created yet.
    retained: BTreeMap<Spot, Range<Offset>>,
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

impl<'a> Queue<'a> {
    async fn open(session: &Session, group: &'a str) -> Result<Queue<'a>, CliError> {
        let doing = format!("describing the configuration of group `{group}`");
        let configs = session.request(doing, session.client.configs(Resource::Group(group.into()))).await?;
        let topic = configs.into_iter().find(|config| config.name == TOPIC_CONFIG).and_then(|config| config.value);
        let Some(topic) = topic.filter(|topic| !topic.is_empty()).map(Text::from) else {
            return Err(CliError::missing(format!(
                "group `{group}` has no dead-letter topic: set one with `vltava config alter --group {group} \
                 {TOPIC_CONFIG}=TOPIC`"
            )));
        };
        let partitions = match session.client.topic(topic.clone()).await {
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Vec::new(),
            result => result.map_err(session.context(format!("describing topic `{topic}`")))?.partitions,
        };
        warn_of_invalid_target(session, &topic, !partitions.is_empty()).await;
        let list = async |at| {
            let spots = partitions.iter().map(|partition| (topic.clone(), partition.index));
            session
                .request(format!("listing the offsets of topic `{topic}`"), session.client.list_offsets(spots, at))
                .await
        };
        let (starts, ends) = (list(OffsetAt::Earliest).await?, list(OffsetAt::Latest).await?);
        let range = |(spot, end): (Spot, Option<Offset>)| Some((spot.clone(), (*starts.get(&spot)?)?..end?));
        let retained = ends.into_iter().filter_map(range).collect();
        Ok(Queue { group, topic, position_group: format!("{POSITION_GROUP_PREFIX}{group}"), retained })
    }

    /// The offsets that no redrive has processed, in the partitions that have any.
    async fn pending(&self, session: &Session) -> Result<BTreeMap<Spot, Range<Offset>>, CliError> {
        let positions = GroupOffsets { id: &self.position_group, is_share: false }.read(session).await?;
        let pending = self.retained.iter().map(|(spot, range)| {
            let position = positions.get(spot).and_then(|position| position.offset);
            (spot.clone(), position.map_or(range.start, |position| position.max(range.start))..range.end)
        });
        Ok(pending.filter(|(_, range)| !range.is_empty()).collect())
    }
}

/// Otherwise an empty listing would suggest that no record has failed.
async fn warn_of_invalid_target(session: &Session, topic: &Text, exists: bool) {
    let problem = if exists {
        // The command does not require the permission to describe the topic's configuration.
        let configs = session.client.configs(Resource::Topic(topic.clone())).await.unwrap_or_default();
        let opt_in = configs.into_iter().find(|config| config.name == OPT_IN_CONFIG).and_then(|config| config.value);
        if opt_in.is_none_or(|value| value.trim().eq_ignore_ascii_case("true")) {
            return;
        }
        format!("does not have {OPT_IN_CONFIG}=true")
    } else {
        "does not exist yet".to_owned()
    };
    let warning = format!("topic `{topic}` {problem}, so failed records may be waiting for it: see `vltava doctor`");
    eprintln!("warning: {}", printable(&warning));
}

/// How long reading or sending may make no progress.
fn stall_limit(session: &Session) -> Duration {
    Duration::from_secs(session.connection.timeout.unwrap_or(STALL_SECONDS))
}

/// As `jobs-2@17`.
fn location(spot: &Spot, offset: Offset) -> String {
    format!("{}@{offset}", name(spot))
}
