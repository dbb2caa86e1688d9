//! `vltava broker verify-replica`: checks that a partition's leader serves the records of a replica directory.
//!
//! Each intact record and transaction marker must have the same offset, timestamp, key, value and headers there. The
//! leader may lack only records that were deleted (`retention`) or compacted (`compaction`). A key whose tombstone was
//! both written and removed while the replica was offline therefore counts as missing.
//!
//! The replica's log start offset and high watermark come from the checkpoints in the parent directory, unless those
//! describe a deleted topic. A `DeleteRecords` request that the replica missed looks the same as a lost first segment,
//! which is why `--deleted-before` exists.
//!
//! The command needs `Read` and `DescribeConfigs` on the topic and, with `retention.bytes`, `Describe` on the cluster.

mod compaction;
mod comparison;
mod directory;
mod leader;
mod record;
mod report;
mod retention;
mod segment;

pub use directory::parse_partition;

use clap::Args;
use comparison::Comparison;
use directory::ReplicaDirectory;
use leader::Leader;
use report::Report;
use retention::Retention;
use std::path::{Path, PathBuf};
use terminal::error::CliError;
use terminal::session::Session;
use vltava_client::Offset;

/// Check that the leader has every record of a stopped node's replica.
///
/// It compares the offset, timestamp, key, value and headers of each intact record and transaction marker. The leader
/// may lack records that are below the replica's own log start offset, that have expired by the topic's retention, or
/// that compaction may remove. A key whose tombstone was both written and removed while the replica was offline counts
/// as missing.
///
/// A batch with a later leader epoch than the leader's next batch means that the logs have diverged. Where the replica
/// is damaged, the leader must have records of the same leader epoch.
///
/// The result is inconclusive if, for example, the leader starts later for no known reason, or lacks records above the
/// replica's checkpointed high watermark or in its quarantined files.
///
/// The replica's offsets come from the checkpoint files in its parent directory. The command needs Read and
/// DescribeConfigs on the topic, and with retention.bytes Describe on the cluster.
#[derive(Debug, Args)]
#[command(
    after_help = "Run it before you remove a replica's directory. It changes nothing, and skips damaged batches and \
records that retention or compaction removed. The exit code is 0 only if the leader is complete: 1 means that it lacks \
records, and 5 that the comparison is inconclusive.

Examples:
  vltava broker verify-replica /mnt/first/rivers-0"
)]
pub struct VerifyReplica {
    /// The replica's directory, named TOPIC-PARTITION
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Skip the records below this offset, which you deleted while the replica was offline
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    deleted_before: Option<i64>,
}

impl VerifyReplica {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let report = compare(session, &self.directory, self.deleted_before).await?;
        session.print(|| report.json(), || report.text())?;
        report.result()
    }
}

pub async fn compare(session: &Session, directory: &Path, deleted_before: Option<i64>) -> Result<Report, CliError> {
    let replica = ReplicaDirectory::open(directory)?;
    let leader = Leader::find(session, &replica).await?;
    // A start above the leader's was not set by a deletion in this log.
    let own_start = Some(replica.log_start_offset).filter(|start| *start <= leader.log_start_offset);
    let start = own_start.unwrap_or(Offset::ZERO).max(deleted_offset(&leader, deleted_before)?);
    let retention = Retention::describe(session, &leader, start).await?;
    Comparison::new(&replica, leader, retention).run().await
}

fn deleted_offset(leader: &Leader<'_>, deleted_before: Option<i64>) -> Result<Offset, CliError> {
    let (offset, start) = (deleted_before.map_or(Offset::ZERO, Offset), leader.log_start_offset);
    if offset > start {
        return Err(CliError::usage(format!(
            "--deleted-before {offset} is above the leader's log start offset, {start}: those records were not deleted"
        )));
    }
    Ok(offset)
}

/// The error of a comparison that could not be completed.
fn inconclusive(why: impl std::fmt::Display) -> CliError {
    CliError::unknown(format!("cannot verify the replica: {why}. Keep its directory"))
}
