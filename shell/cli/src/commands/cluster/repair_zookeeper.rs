//! `vltava cluster repair-zookeeper`: writes the metadata that a restored ZooKeeper lacks back to it.

use super::recover::list;
use crate::commands::serve::read_config;
use clap::Args;
use serde_json::{Value, json};
use server::config::Options;
use server::inspect::repair::{self, Plan};
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::output::print;
use terminal::session::Connection;

/// Bring a ZooKeeper that was restored from a backup up to date, from this broker's copy of the metadata.
///
/// It restores the newest metadata, so a backup of ZooKeeper cannot undo a change. It advances leader epochs and
/// producer ids, so that none is issued twice. In the following cases it prints RISK, and repairs nothing without
/// --force.
///
/// Brokers have not reported their offsets: start them, or use --force if they are lost. If ZooKeeper is empty, --apply
/// creates the parent znodes and waits for reports, for at most the session timeout plus 10 s. Stopped brokers cannot
/// start then, so do the dry run on each, and use --force on the one with the highest offset.
///
/// Topics will be removed: use --force if they were deleted after the backup.
///
/// ZooKeeper holds Kafka's metadata: use --force only if the backup predates the takeover and Kafka has not run since.
/// If it has, move each broker's .vltava_zookeeper_metadata away and use `vltava takeover`.
///
/// A controller has changed the restored metadata: there are two versions. To keep the one from before the restore,
/// stop the brokers that run on the backup and use --force, which discards their changes. To keep ZooKeeper's, stop the
/// other brokers and move their .vltava_zookeeper_metadata away, which loses what only they knew.
///
/// The log has a gap: --force rebuilds it from the znodes in Kafka's layout. If release 0.1 or 0.2 has overwritten
/// those, only topics that were created after the restore are recovered. To keep a lost topic, first create two znodes
/// with zkCli.sh. /brokers/topics/NAME holds `{"topic_id":"ID","partitions":{"0":[BROKER]}}`, with the id from a
/// partition.metadata file and the broker that has the longest log. /config/topics/NAME holds
/// `{"version":1,"config":{"retention.ms":"-1"}}`. Rename the topic's `-stray` directories back, and after the repair
/// set its configuration and replication factor again.
#[derive(Debug, Args)]
#[command(
    after_help = "Run it on one broker's machine; the brokers may keep running. Without --apply this is a dry run.

Examples:
  vltava cluster repair-zookeeper --config server.properties
  vltava cluster repair-zookeeper --config server.properties --apply"
)]
pub struct RepairZookeeper {
    /// The broker's data directories, as given to `serve`
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The broker's configuration file, as given to `serve`
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting such as zookeeper.connect, as given to `serve`
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Write to ZooKeeper
    #[arg(long)]
    apply: bool,
    /// Accept the risks that the dry run lists
    #[arg(long, requires = "apply")]
    force: bool,
}

impl RepairZookeeper {
    pub fn run(&self, connection: &Connection) -> Result<(), CliError> {
        let (data_dir, config, set) = (self.data_dir.clone(), self.config.clone(), self.set.clone());
        let config = read_config(&Options { data_dir, config, set, ..Options::default() })?;
        let plan = if self.apply { repair::plan_with_reports(&config) } else { repair::plan(&config) };
        let Some(plan) = plan.map_err(CliError::failed)? else {
            let text = "nothing to repair: ZooKeeper has all metadata that this broker has applied\n";
            return print(connection.json, || json!({ "needed": false, "applied": false }), || text.to_owned());
        };
        let applies = self.apply && (self.force || plan.risks.is_empty());
        if applies {
            repair::apply(&config, &plan).map_err(CliError::failed)?;
        }
        print(connection.json, || to_json(&plan, applies), || to_text(&plan, applies))?;
        if self.apply && !applies {
            return Err(CliError::failed(
                "the repair may lose metadata: resolve the risks above, or accept them with --force",
            ));
        }
        Ok(())
    }
}

fn to_text(plan: &Plan, is_applied: bool) -> String {
    let mut lines = vec![
        format!("the log in ZooKeeper ends at offset {}", plan.zookeeper_offset),
        match plan.local_offset {
            Some(offset) => format!("source: this broker's copy, at offset {offset}"),
            None => "source: the znodes in Kafka's layout, and the readable part of the log".to_owned(),
        },
        format!("topics restored: {}", list(&plan.restored_topics)),
        format!("topics removed: {}", list(&plan.removed_topics)),
    ];
    lines.extend(plan.risks.iter().map(|risk| format!("RISK  {risk}")));
    let result = match is_applied {
        true => "ZooKeeper is repaired; running brokers resume by themselves",
        false => "the metadata is unchanged; --apply writes this to ZooKeeper",
    };
    format!("{}\n\n{result}\n", lines.join("\n"))
}

fn to_json(plan: &Plan, is_applied: bool) -> Value {
    json!({
        "needed": true,
        "applied": is_applied,
        "zookeeper_offset": plan.zookeeper_offset.0,
        "local_offset": plan.local_offset.map(|offset| offset.0),
        "restored_topics": plan.restored_topics,
        "removed_topics": plan.removed_topics,
        "risks": plan.risks,
    })
}
