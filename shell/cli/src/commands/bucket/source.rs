//! The options that name a bucket, and the steps that `vltava bucket` and `vltava restore` share.

use crate::commands::serve::read_config;
use clap::Args;
use server::config::{Config, Options};
use server::restore::{self, Depth, PartitionReport, Restore, Selection, THREADS};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::count;
use vltava_client::{Overview, Timestamp};

const PLANS_MAX: usize = 5;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub struct Source {
    /// The bucket [default: vltava.remote.storage.url]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// The node's configuration file, as given to `serve`
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a broker setting, such as the bucket's endpoint; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// The cluster, if the bucket holds several
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub cluster_id: Option<String>,
}

impl Source {
    pub fn config(&self, node: Options) -> Result<Config, CliError> {
        let url = self.from.iter().map(|url| format!("vltava.remote.storage.url={url}"));
        read_config(&Options {
            config: self.config.clone(),
            set: self.set.iter().cloned().chain(url).collect(),
            ..node
        })
    }

    pub(super) fn open(&self, topics: &[String], depth: Depth) -> Result<Restore, CliError> {
        let selection = Selection {
            cluster_id: self.cluster_id.clone(),
            topics: topics.iter().cloned().collect(),
            ..Selection::default()
        };
        let options = restore::Options { depth, is_consistent: true, ..Default::default() };
        restore::open(&self.config(Options::default())?, selection, options).map_err(CliError::failed)
    }
}

/// Describes the cluster, which must be the bucket's.
pub(super) async fn overview(session: &Session, plan: &Restore) -> Result<Overview, CliError> {
    let overview = session.request("describing the cluster", session.client.overview()).await?;
    if overview.cluster_id.as_deref() != Some(&plan.cluster_id) {
        return Err(CliError::failed(format!(
            "the bucket belongs to cluster {}, and --bootstrap names another",
            plan.cluster_id
        )));
    }
    Ok(overview)
}

/// For a report. Beside a running cluster, some partitions may be judged by a newer metadata backup.
pub fn inspect(plan: &Restore) -> Result<Vec<PartitionReport>, CliError> {
    let mut reports = inspect_once(plan)?;
    plan.review(&mut reports).map_err(CliError::failed)?;
    Ok(reports)
}

/// For a restore, which needs all partitions as of one backup. It moves on to a newer one if the cluster has outdated `plan`.
pub fn inspect_to_apply(plan: &mut Restore) -> Result<Vec<PartitionReport>, CliError> {
    for _ in 1..PLANS_MAX {
        let mut reports = inspect_once(plan)?;
        match plan.review(&mut reports).map_err(CliError::failed)? {
            Some(newest) => *plan = newest,
            None => return Ok(reports),
        }
    }
    inspect_once(plan)
}

fn inspect_once(plan: &Restore) -> Result<Vec<PartitionReport>, CliError> {
    for_partitions("checked", &plan.partitions(), |partition| plan.inspect(*partition))
}

/// Runs in parallel, and reports the progress on standard error.
pub(super) fn for_partitions<T: Sync, R: Send + Sync>(
    verb: &str,
    partitions: &[T],
    task: impl Fn(&T) -> Result<R, String> + Sync,
) -> Result<Vec<R>, CliError> {
    let (done, total, (running, ended)) = (&AtomicUsize::new(0), partitions.len(), mpsc::channel::<()>());
    let results = std::thread::scope(|scope| {
        scope.spawn(move || {
            while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                eprintln!("{verb} {} of {}", done.load(Relaxed), count(total, "partition"));
            }
        });
        let _running = running;
        THREADS.map(partitions, |partition| task(partition).inspect(|_| _ = done.fetch_add(1, Relaxed)))
    });
    results.into_iter().collect::<Result<_, _>>().map_err(CliError::failed)
}

pub fn title(report: &PartitionReport) -> String {
    format!("{}-{}", report.topic, report.partition.partition)
}

pub fn time(at: Timestamp) -> String {
    jiff::Timestamp::from_second(at.0 / 1000).map_or_else(|_| at.0.to_string(), |time| time.to_string())
}
