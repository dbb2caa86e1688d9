//! `vltava bucket undelete`: copies records within the bucket to a new topic id, and creates a topic with that id.

use super::source::{for_partitions, overview};
use super::{Source, deleted, time};
use clap::Args;
use serde_json::json;
use server::restore::{self, Damage, Depth, Restore, StoredPartition, StoredTopic, TopicState};
use std::ops::Range;
use terminal::error::CliError;
use terminal::output::joined;
use terminal::session::{Connection, DryRun, Session};
use terminal::table::{Table, count, printable};
use vltava_client::{
    ConfigEntry, ConfigResource, ErrorCode, NewTopic, Offset, OffsetSpec, Overview, PartitionIndex, Text,
    TopicPartition,
};

/// For a topic whose replication factor is lost. The cluster's default is usually 1, which one failed disk would lose again.
const REPLICAS_MIN: usize = 3;

/// Bring a deleted topic, or a topic's removed records, back as a new topic.
///
/// The records are copied through this machine into a topic with a new id. If the topic still exists, the copy has both
/// its removed and its remaining records. A copy with removed records is not compacted. Transactions keep their
/// outcomes, and a running producer can write to the new topic.
///
/// Only uploaded records come back, and only within vltava.remote.deletion.grace.ms. Notes name the offsets whose grace
/// period ends during the copy, and count the missing records that the last metadata backup knew about.
///
/// A topic that no metadata backup knows gets default configs, and partitions up to the last one with uploaded records.
/// Unless it still exists, it gets three replicas, or default.replication.factor if that is higher.
///
/// If an offset was uploaded twice, because the backup was disabled for a time and the leader changed, the later upload
/// wins, and a note says so.
#[derive(Debug, Args)]
#[command(after_help = "The records keep their partitions and offsets. The new topic has unlimited retention.

Examples:
  vltava bucket undelete rivers --config server.properties
  vltava bucket undelete rivers --as rivers-recovered --from s3://backups/kafka")]
pub struct Undelete {
    #[command(flatten)]
    request: Request,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
struct Request {
    /// The name or id of the topic, as in `vltava bucket deleted`
    #[arg(value_name = "TOPIC", allow_hyphen_values = true)]
    topic: String,
    /// The name of the new topic [default: the original's]
    #[arg(long = "as", value_name = "TOPIC")]
    name: Option<String>,
    /// For a deleted topic, include the records that were removed before its deletion
    #[arg(long)]
    with_removed: bool,
    /// The number of replicas [default: the original's, as far as there are brokers]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Leave out the records of missing or corrupt objects
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    mode: DryRun,
}

/// A partition's offsets, and what was left out of them.
type Copied = (Range<Offset>, Vec<Damage>);

type Candidate = (StoredTopic, Vec<StoredPartition>);

impl Undelete {
    pub fn run(self) -> Result<(), CliError> {
        let Undelete { request, connection } = self;
        let plan = request.source.open(&[], Depth::Listing)?;
        let read = |topic: StoredTopic| plan.stored_partitions(&topic).map(|partitions| (topic, partitions));
        let topics = deleted::select(plan.stored_topics().map_err(CliError::failed)?, &request.topic)?;
        let found = topics.into_iter().map(read).collect::<Result<Vec<_>, _>>().map_err(CliError::failed)?;
        connection.run(async |session| request.run(session, &plan, &found).await)
    }
}

impl Request {
    async fn run(&self, session: &Session, plan: &Restore, found: &[Candidate]) -> Result<(), CliError> {
        let overview = overview(session, plan).await?;
        let exists = |topic: &StoredTopic| overview.topics.iter().any(|it| it.id == topic.id);
        let (topic, partitions) = choose(found, &self.topic, &exists)?;
        let source_exists = exists(topic);
        let with_removed = self.with_removed || source_exists;
        let (name, id) = (
            self.name.as_deref().map_or(topic.name.clone(), Text::from),
            restore::new_topic_id().map_err(CliError::failed)?,
        );
        let replicas = match self.replication_factor {
            Some(replicas) => replicas,
            None => {
                let original = original_replicas(session, &overview, topic).await;
                original.min(overview.brokers.len()).try_into().unwrap_or(i16::MAX)
            }
        };
        let mut configs = topic.copy_configs(partitions, with_removed);
        configs.push((restore::TOPIC_ID.into(), id.to_string().into()));
        let new = NewTopic {
            name: name.clone(),
            partitions: Some(topic.partition_count),
            replication_factor: Some(replicas),
            configs,
            assignment: Vec::new(),
        };
        let refused = |error: vltava_client::Error| match error.code() {
            Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
                CliError::failed(format!("topic `{name}` exists; name the new topic with --as"))
            }
            _ => session.context(format!("creating topic `{name}`"))(error),
        };
        session.client.try_create_topic(new.clone(), true).await.map_err(refused)?;
        for it in partitions.iter().filter(|_| with_removed) {
            for offsets in it.never_uploaded() {
                eprintln!("note: {} were removed before their upload", offsets_of(it, &offsets));
            }
            if let Some(offsets) = &it.superseded {
                eprintln!(
                    "note: {} were also uploaded before the topic's backup was disabled; that \
                     upload is left out, so the copy lacks what compaction has removed or an election has replaced since",
                    offsets_of(it, offsets)
                );
            }
            if !it.doubtful.is_empty() {
                eprintln!(
                    "note: {} were uploaded before the topic's backup was disabled; an unclean \
                     election or a rollback of the disks may have replaced them since",
                    offsets_of(it, &it.doubtful)
                );
            }
        }
        partitions.iter().flat_map(|it| it.skipped(&topic.name)).for_each(|note| eprintln!("note: {note}"));
        for it in partitions.iter().filter(|it| it.missing_records > 0) {
            let (records, index) = (count(it.missing_records, "record"), it.partition.partition);
            eprintln!(
                "note: the copy lacks at least {records} at the end of partition {index}, which the bucket never received"
            );
        }
        if topic.replication_factor.is_none() {
            eprintln!(
                "note: the bucket lacks this topic's metadata, so the copy has {}, default configs, and no partitions after {}, \
                 the last with uploaded records. If the original had more, add them with `vltava topic alter --partitions` before producing",
                count(replicas, "replica"),
                topic.partition_count - 1
            );
        }
        if self.mode.dry_run {
            let planned = |it: &StoredPartition| {
                (if with_removed { it.first_offset } else { it.offsets.start }..it.offsets.end, it.damage.clone())
            };
            return self.report(session, topic, source_exists, &name, &Vec::from_iter(partitions.iter().map(planned)));
        }
        let copy = || {
            let now = vltava_client::Timestamp(jiff::Timestamp::now().as_millisecond());
            let copied = for_partitions("copied", partitions, |it| {
                let copied = plan.copy(it, with_removed, id, &name, now)?;
                for offsets in &copied.expired {
                    eprintln!("note: {} left the bucket during the copy", offsets_of(it, offsets));
                }
                Ok((copied.uploaded.start..copied.uploaded.end, copied.damage))
            });
            // If this fails too, `vltava bucket deleted` lists the remains.
            copied.and_then(|copied| self.accept(copied)).inspect_err(|_| drop(plan.discard_copy(id)))
        };
        // The bucket's requests cannot block on a thread that runs the client.
        let copied = std::thread::scope(|scope| scope.spawn(copy).join()).expect("the copy does not panic")?;
        session.client.create_topic(new).await.map_err(refused)?;
        check_adopted(session, &name, &copied).await?;
        self.report(session, topic, source_exists, &name, &copied)
    }

    fn accept(&self, copied: Vec<Copied>) -> Result<Vec<Copied>, CliError> {
        match copied.iter().flat_map(|(_, damage)| damage).next().filter(|_| !self.force) {
            Some(damage) => Err(CliError::failed(format!(
                "{}; no topic was created. Put it back, or add --force to undelete the rest",
                damage.reason
            ))),
            None => Ok(copied),
        }
    }

    fn report(
        &self,
        session: &Session,
        topic: &StoredTopic,
        exists: bool,
        name: &Text,
        copied: &[Copied],
    ) -> Result<(), CliError> {
        let mut table = Table::new(">partition, >start, >end, damage");
        for (index, (offsets, damage)) in copied.iter().enumerate() {
            table.row(json!([index, offsets.start.0, offsets.end.0, joined(damage.iter().map(|it| &it.reason), "; ")]));
        }
        let verb = if self.mode.dry_run { "would create" } else { "created" };
        let deleted_at = match topic.state {
            TopicState::Deleted { at } => Some(time(at)),
            TopicState::Live | TopicState::Unknown => None,
        };
        session.print(
            || json!({ "topic": name.as_str(), "source_id": topic.id.to_string(), "source_deleted_at": deleted_at, "dry_run": self.mode.dry_run, "partitions": table.json() }),
            || format!("{verb} topic {} with unlimited retention\nsource: topic id {}\n\n{table}\nRecords that were never uploaded are not included.\n", printable(name), describe(topic, exists)),
        )
    }
}

fn offsets_of(stored: &StoredPartition, offsets: &Range<Offset>) -> String {
    format!("offsets {} to {} of partition {}", offsets.start, offsets.end.plus(-1), stored.partition.partition)
}

/// The topic's replication factor in the bucket, or else in the cluster. If neither has it, a safe guess.
async fn original_replicas(session: &Session, overview: &Overview, topic: &StoredTopic) -> usize {
    let live = overview.topics.iter().find(|it| it.id == topic.id).and_then(|it| it.partitions.first());
    if let Some(replicas) = topic.replication_factor.or(live.map(|it| it.replicas.len())) {
        return replicas;
    }
    let Some(broker) = overview.brokers.first() else { return REPLICAS_MIN };
    // The user need not have the permission to describe configs.
    let configs = session.client.configs(ConfigResource::broker(broker.node)).await.unwrap_or_default();
    let default = ConfigEntry::value_of(&configs, "default.replication.factor");
    default.and_then(|it| it.parse::<usize>().ok()).unwrap_or(0).max(REPLICAS_MIN)
}

/// A copy of the bucket has the same cluster id, but the brokers do not read it.
async fn check_adopted(session: &Session, name: &Text, copied: &[Copied]) -> Result<(), CliError> {
    let partitions = Vec::from_iter((0..).zip(copied).map(|(index, _)| (name.clone(), PartitionIndex(index))));
    let Ok(ends) = session.client.list_offsets(partitions.clone(), OffsetSpec::Latest).await else {
        // A compacted partition gets its leader only after the download.
        eprintln!("note: the topic has no leaders yet; check its offsets later with `vltava topic describe`");
        return Ok(());
    };
    let is_adopted =
        |(partition, (offsets, _)): (&TopicPartition, &Copied)| ends.get(partition) >= Some(&Some(offsets.end));
    if partitions.iter().zip(copied).all(is_adopted) {
        return Ok(());
    }
    Err(CliError::failed(format!(
        "topic `{name}` was created without its records, because the brokers use another bucket. Delete it, copy the original \
         topic's objects into their bucket, and undelete it from there"
    )))
}

/// A topic that was created again under the same name, and still `exists` in the cluster, is a candidate only if it has removed records.
fn choose<'a>(
    found: &'a [Candidate],
    wanted: &str,
    exists: &dyn Fn(&StoredTopic) -> bool,
) -> Result<&'a Candidate, CliError> {
    let has_deleted = found.iter().any(|(topic, _)| topic.state != TopicState::Unknown && !exists(topic));
    let is_candidate = |(topic, partitions): &&Candidate| {
        !has_deleted || !exists(topic) || partitions.iter().any(StoredPartition::has_removed)
    };
    let candidates = Vec::from_iter(found.iter().filter(is_candidate));
    if let [only] = candidates[..] {
        return Ok(only);
    }
    Err(CliError::failed(format!(
        "several topics had the name `{wanted}`; name one by its id: {}",
        joined(candidates.iter().map(|(topic, _)| describe(topic, exists(topic))), ", ")
    )))
}

fn describe(topic: &StoredTopic, exists: bool) -> String {
    match topic.state {
        _ if exists => format!("{} (exists)", topic.id),
        TopicState::Live => format!("{} (deleted after the last metadata backup)", topic.id),
        TopicState::Deleted { at } => format!("{} (deleted at {})", topic.id, time(at)),
        TopicState::Unknown => format!("{} (not in the last metadata backup)", topic.id),
    }
}
