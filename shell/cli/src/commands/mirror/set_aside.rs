//! `vltava mirror set-aside`: saves the records that only this cluster has, and removes them so that a reversed link can copy.

use super::{Selection, lines};
use clap::Args;
use operations::mirror::{self, DivergedTopic};
use operations::record_json;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::session::{DryRun, Session};
use terminal::table::Table;
use vltava_client::{AutoOffsetReset, ConsumerOptions, Offset, PartitionIndex, TopicPartition};

const TOPICS_PER_QUERY: usize = 20;
const STALL_LIMIT: Duration = Duration::from_secs(60);

/// Save and remove the records that a reversed link's source lacks.
///
/// It saves the committed records that only this cluster has as DIR/TOPIC.jsonl, and truncates each partition to where
/// both clusters agree. It never replaces other files. If the failover aborted transactions, the files begin with the
/// first of those, and so may repeat records that the source has.
///
/// It needs Read on the topics, no open transactions or running consumers in them, and brokers newer than 0.5.0 in both
/// clusters. --dry-run shows what remains to do. Until that is done, the source refuses to remove its link.
#[derive(Debug, Args)]
#[command(
    after_help = "`mirror create --reverse --set-aside DIR` does this too. Run this command if that was interrupted. \
`vltava produce --from-json` imports the files."
)]
pub(super) struct SetAside {
    #[command(flatten)]
    selection: Selection,
    /// The directory for the records, with one file for each topic
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    mode: DryRun,
}

/// What was set aside.
pub(super) struct Outcome {
    table: Table,
    notes: Vec<String>,
}

impl SetAside {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let outcome = run(session, &self.selection, &self.to, self.mode).await?;
        let json = || json!({ "link": self.selection.link, "dry_run": self.mode.dry_run, "set_aside": outcome.json() });
        session.print(json, || outcome.text())
    }
}

impl Outcome {
    pub fn json(&self) -> Value {
        self.table.json()
    }

    pub fn text(&self) -> String {
        match self.table.is_empty() {
            true => "no topic has diverged records\n".to_owned(),
            false => format!("{}{}", self.table, lines("note", &self.notes)),
        }
    }
}

pub(super) async fn run(
    session: &Session,
    selection: &Selection,
    directory: &Path,
    mode: DryRun,
) -> Result<Outcome, CliError> {
    let Selection { link, topics } = selection;
    let all = Vec::from_iter(mirror::describe(session, link).await?.topics.into_iter().map(|it| it.name));
    let (mut table, mut notes) =
        (Table::new("topic, >diverged_offsets, >saved_records, file, -copied_again, -partitions"), Vec::new());
    for names in if topics.is_empty() { &all } else { topics }.chunks(TOPICS_PER_QUERY) {
        let plans = mirror::plan_set_aside(session, link, names).await?;
        for plan in &plans {
            let offsets: i64 = plan.partitions.iter().map(|it| it.end - it.cut).sum();
            let has_records = plan.partitions.iter().any(|it| it.first < it.end);
            let saved = if has_records && !mode.dry_run { Some(save(session, plan, directory).await?) } else { None };
            let (records, path) = saved.map(|(records, path)| (records, path.display().to_string())).unzip();
            if offsets > 0 || plan.copied_again.is_some() {
                table.row(json!([plan.name, offsets, records, path, plan.copied_again, plan.partitions]));
            }
            notes.extend(
                plan.copied_again.iter().map(|why| format!("{} is copied again in full, because {why}", plan.name)),
            );
        }
        if !plans.is_empty() && !mode.dry_run {
            mirror::set_aside(session, link, &plans).await?;
        }
    }
    Ok(Outcome { table, notes })
}

pub(super) fn cannot_write(path: &Path) -> impl Fn(std::io::Error) -> CliError {
    move |error| CliError::failed(format!("cannot write to {}: {error}", path.display()))
}

/// Returns the number of committed records and their file, which is durable.
async fn save(session: &Session, plan: &DivergedTopic, directory: &Path) -> Result<(u64, PathBuf), CliError> {
    let partial = directory.join(format!(".partial-{}", std::process::id()));
    let create = |()| File::options().write(true).create(true).truncate(true).mode(0o600).open(&partial);
    let mut file = std::fs::create_dir_all(directory).and_then(create).map_err(cannot_write(directory))?;
    let records = export(session, plan, &mut |bytes| file.write_all(bytes).map_err(cannot_write(directory))).await;
    let saved = records.and_then(|records| {
        let path = file.sync_all().and_then(|()| publish(&partial, directory, &plan.name));
        Ok((records, path.map_err(cannot_write(directory))?))
    });
    // It is gone if it was published.
    let _ = std::fs::remove_file(&partial);
    saved
}

/// Never replaces other records, which may be the only copy from an earlier failback.
fn publish(partial: &Path, directory: &Path, topic: &str) -> std::io::Result<PathBuf> {
    let (mut path, mut number) = (directory.join(format!("{topic}.jsonl")), 1);
    while path.try_exists()? && !has_same_lines(partial, &path)? {
        number += 1;
        path = directory.join(format!("{topic}+{number}.jsonl"));
    }
    std::fs::rename(partial, &path)?;
    [directory, &directory.join("..")].into_iter().try_for_each(|it| File::open(it)?.sync_all())?;
    Ok(path)
}

fn has_same_lines(one: &Path, other: &Path) -> std::io::Result<bool> {
    let lines = |path| File::open(path).map(|file| BufReader::new(file).split(b'\n'));
    let mut others = lines(other)?;
    for line in lines(one)? {
        if others.next().transpose()? != Some(line?) {
            return Ok(false);
        }
    }
    Ok(others.next().is_none())
}

/// One partition after another, so that a repeated export is the same file.
async fn export(
    session: &Session,
    plan: &DivergedTopic,
    write: &mut dyn FnMut(&[u8]) -> Result<(), CliError>,
) -> Result<u64, CliError> {
    let options = ConsumerOptions {
        read_committed: true,
        reset: AutoOffsetReset::None,
        fetch_wait_ms: 10,
        ..ConsumerOptions::default()
    };
    let (consumer, mut records) = (session.client.consumer(options), 0);
    let reading = || session.context(format!("reading the diverged records of `{}`", plan.name));
    for log in plan.partitions.iter().filter(|it| it.first < it.end) {
        let name: TopicPartition = (plan.name.as_str().into(), PartitionIndex(log.partition));
        consumer.assign([(name.clone(), Some(Offset(log.first)))]).await.map_err(reading())?;
        let (mut position, mut advanced_at) = (Offset(log.first), Instant::now());
        while position < Offset(log.end) {
            let mut out = Vec::new();
            for (partition, record) in consumer.poll(Duration::from_millis(100)).await.map_err(reading())?.iter() {
                record_json::json_line(partition, record, &mut out);
                records += 1;
            }
            write(&out)?;
            match consumer.positions().await.map_err(reading())?.get(&name) {
                Some(next) if *next > position => (position, advanced_at) = (*next, Instant::now()),
                _ if advanced_at.elapsed() > STALL_LIMIT => {
                    return Err(CliError::failed(format!(
                        "{}-{} returns no records at offset {position}",
                        name.0, name.1
                    )));
                }
                _ => {}
            }
        }
    }
    consumer.close().await.map_err(reading())?;
    Ok(records)
}
