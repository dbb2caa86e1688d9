//! `vltava takeover`: checks a stopped Kafka node for migration to Vltava, or a Vltava node for rollback. It is
//! read-only without `--apply`, which imports metadata from ZooKeeper or prepares it for the rollback.

use crate::kafka::cluster::metadata_version;
use crate::migration::rollback::{DISCARD_FIX, discarded_configs, missing_for_kafka, unpromoted_mirrors};
use clap::Args;
use serde_json::{Value, json};
use server::config::{Config, Options, has_authorizer};
use server::inspect::reimport::{self, Earlier};
use server::inspect::{KafkaRejection, RETENTION_PAUSED, Settings, stored_settings};
use server::{Found, LastUser};
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::output::{joined, listed, print, shell_words, some};
use terminal::table::{count, count_as, size};

/// An empty file, so that only the environment configures the node.
const NO_FILE: &str = "/dev/null";
const IMAGE: &str = "VLTAVA_KAFKA_ENV";
const ROLLING: &str = "\nThe other nodes can keep running, unless they run a Kafka release before 3.9. Before you stop the next one, run:\n  \
    vltava migrate status --wait 300\n";

/// Check a stopped node for migration from Kafka, or for rollback.
///
/// It names the settings that would behave differently, and what you must change first. Like `serve`, it refuses a
/// cluster with an unknown feature or feature level, a metadata.version outside 3.3-IV3 to 4.4-IV2, an unfinished
/// migration from ZooKeeper to KRaft, tiered topics, or records from before Kafka 0.11.
///
/// With --back, it names the oldest Kafka release that supports the cluster's feature levels: 3.9 at least, 4.3 after
/// an import from ZooKeeper, and 4.4 with share.version=2. It refuses during a move between disks, because Kafka could
/// replace a replica with its incomplete copy. It also refuses a dynamic broker config that Kafka would reject, such as
/// a value that conflicts with a static one, or a thread count above twice or below half the static one. It lists
/// dynamic metric reporters and key stores, which only Kafka can check.
///
/// With ZooKeeper, --back reports what Kafka's znodes lack, for example after a crash. A znode above 1 MiB, such as
/// that of a topic with about 8,000 ACLs, keeps its last value, and --back --apply fails until you reduce it or raise
/// jute.maxbuffer on ZooKeeper and Kafka. ACLs for a name that is not a valid znode name, such as `a/b`, must be
/// replaced, for example with prefixed ones. Dynamic broker passwords that were set through Vltava must go into the
/// configuration file.
///
/// If Kafka has run on ZooKeeper after an import, repeat --apply on every node. That loses the metadata changes made
/// under Vltava, and keeps the earlier metadata log in a directory whose name ends in `-stray`. It needs --force if it
/// would drop a topic, or if Vltava has served and Kafka was not the last to stop cleanly. A partition that both wrote
/// to can have leader epochs out of order. It is served, but a new replica refuses to copy it, so copy its records into
/// a new topic.
#[derive(Debug, Args)]
#[command(after_help = "Reads the configured log directories. Nothing is changed without --apply.
With KRaft, the other nodes can keep running: see `vltava migrate`.

Examples:
  vltava takeover /opt/kafka/config/server.properties
  vltava takeover --apply /opt/kafka/config/server.properties
  vltava takeover --back /opt/kafka/config/server.properties
  vltava takeover --back --apply /opt/kafka/config/server.properties")]
pub struct Takeover {
    /// Kafka's configuration file for this node. Leave it out in a drop-in image, to read the KAFKA_* variables
    #[arg(value_name = "SERVER.PROPERTIES")]
    config: Option<PathBuf>,
    /// Import the metadata from ZooKeeper, which keeps its copy. With --back, replay the journal, and write the latest
    /// metadata to Kafka's znodes or correct the controller listener name in the metadata log
    #[arg(long)]
    apply: bool,
    /// With --apply: keep using ZooKeeper instead of migrating to KRaft
    #[arg(long, requires = "apply", conflicts_with = "back")]
    in_zookeeper: bool,
    /// With --apply: replace an earlier import even if it has changes that ZooKeeper lacks
    #[arg(long, requires = "apply", conflicts_with = "back")]
    force: bool,
    /// Check that the node can be rolled back to Kafka
    #[arg(long)]
    back: bool,
    /// Print machine-readable JSON
    #[arg(long)]
    json: bool,
}

/// The findings for one node.
#[derive(Default)]
struct Report {
    /// The metadata has yet to be imported from ZooKeeper.
    in_zookeeper: bool,
    /// The node belongs to a KRaft cluster that can keep running without it.
    is_rolling: bool,
    /// Findings that need no action.
    notes: Vec<String>,
    /// Problems that must be fixed first.
    blockers: Vec<String>,
    /// What the first start will do with the log directories.
    plan: Vec<String>,
}

impl Takeover {
    pub fn run(self) -> Result<(), CliError> {
        let options = Options { config: Some(self.config.clone().unwrap_or(NO_FILE.into())), ..Options::default() };
        // Config providers need the environment, but the file alone says what Kafka was configured with.
        let mut environment = vltava_client::sources::environment();
        environment
            .retain(|(name, _)| !name.starts_with("VLTAVA_") && !["HOME", "XDG_DATA_HOME"].contains(&name.as_str()));
        if self.config.is_none() {
            let image = std::env::var(IMAGE).ok().filter(|image| !image.is_empty());
            let missing = || CliError::usage(format!("specify Kafka's server.properties, or set {IMAGE}"));
            environment.push((IMAGE.to_owned(), image.ok_or_else(missing)?));
        }
        let config =
            Config::read(&options, &environment).map_err(|problems| CliError::failed(problems.join("\nvltava: ")))?;
        let mirrors = if self.back { server::inspect::read_only_mirrors(&config) } else { Ok(Vec::new()) };
        let mirrors = mirrors.map_err(CliError::failed)?;
        if self.back && self.apply && mirrors.is_empty() {
            server::give_back(&config).map_err(CliError::failed)?;
        }
        let (found, mut report) = self.inspect(&config).map_err(CliError::failed)?;
        let has_peers = found.brokers > 1 || config.is_controller_alone || config.voters.len() > 1;
        // All nodes stop for an import from ZooKeeper, and for a correction of their metadata logs.
        report.is_rolling = has_peers && config.zookeeper.is_none() && !self.apply;
        if self.back {
            report.blockers.extend(unpromoted_mirrors(&mirrors));
            report.check_rollback(&config, &found, &self.command("takeover --back --apply"));
            // In ZooKeeper mode Kafka reads the dynamic configs before it starts anything that could reject them.
            if let Some(settings) = stored_settings(&config).map_err(CliError::failed)? {
                report.check_dynamic_configs(&settings, &found);
            }
        } else {
            report.check_migration(&config, &found)
        }
        if self.apply && !self.back && report.blockers.is_empty() {
            if report.in_zookeeper {
                let earlier = reimport::replace(&config, self.in_zookeeper).map_err(CliError::failed)?;
                report.notes.extend(earlier.map(|path| format!("the earlier import is kept in {path}")));
            }
            report.in_zookeeper = false;
        }
        if !self.back && !report.in_zookeeper && report.blockers.is_empty() {
            match server::describe_startup(&config) {
                Ok(plan) => report.plan = plan,
                Err(refusal) => report.blockers.push(refusal),
            }
        }
        print(self.json, || report.json(&found), || self.text(&report, &found))?;
        match report.blockers.len() {
            0 => Ok(()),
            blockers => Err(CliError::failed(format!("{} must be fixed first", count(blockers, "problem")))),
        }
    }

    /// The node with the metadata that it is to run on: its own, or ZooKeeper's if that is newer.
    fn inspect(&self, config: &Config) -> Result<(Found, Report), String> {
        let mut report = Report::default();
        match if self.back { Earlier::Current } else { reimport::compare(config)? } {
            Earlier::Current => {}
            Earlier::Unknown(why) => {
                let list = if self.apply { &mut report.blockers } else { &mut report.notes };
                list.push(format!("this node has an earlier import, which cannot be compared with {why}"));
            }
            Earlier::Outdated { found, notes, loss } => {
                (report.in_zookeeper, report.notes) = (true, notes);
                report.notes.push(
                    "--apply replaces this node's earlier import, and any metadata changes made to it, with what ZooKeeper has now. \
                     Run it on every node before starting any"
                        .to_owned(),
                );
                report.blockers.extend(loss.filter(|_| !self.force).map(|loss| {
                    format!(
                        "Kafka has run since the earlier import, but {loss}. `--apply --force` imports again regardless"
                    )
                }));
                return Ok((*found, report));
            }
        }
        let (found, in_zookeeper) = server::inspect(config)?;
        report.in_zookeeper = in_zookeeper.is_some();
        report.notes.extend(in_zookeeper.into_iter().flatten());
        if self.back
            && let Some(name) = server::inspect::wrong_listener(config)?
        {
            report.blockers.push(format!(
                "the metadata log calls the controller listener {name}, which is not the first of controller.listener.names, so Kafka \
                 would not start. Run this release on all voters, which corrects it, or stop all nodes and run `{}` on each",
                self.command("takeover --back --apply")
            ));
        }
        if self.in_zookeeper && !report.in_zookeeper {
            report.blockers.push("--in-zookeeper does not apply: this node's metadata is in a quorum".to_owned());
        } else if self.apply && !self.back && !report.in_zookeeper {
            report.notes.push("nothing was imported: this node already has its metadata".to_owned());
        }
        Ok((found, report))
    }

    fn text(&self, report: &Report, found: &Found) -> String {
        // Metadata from ZooKeeper has no metadata.version yet.
        let version = match found.metadata_version {
            0 => String::new(),
            level => format!(", metadata.version {}", metadata_version(level)),
        };
        let mut text = format!(
            "node {} of cluster {}{version}\n{} on this node, {}; {} in the cluster\n\n",
            found.node_id,
            found.cluster_id,
            count(found.replicas, "partition"),
            size(found.bytes),
            count(found.topics, "topic"),
        );
        report.blockers.iter().for_each(|blocker| text.push_str(&format!("TO CHANGE  {blocker}\n")));
        report.notes.iter().for_each(|note| text.push_str(&format!("note  {note}\n")));
        report.plan.iter().for_each(|line| text.push_str(&format!("plan  {line}\n")));
        if report.blockers.is_empty() {
            text.push_str(&format!("\n{}\n", self.next_steps(report, found)));
            if report.is_rolling {
                text.push_str(ROLLING);
            }
        }
        text
    }

    fn next_steps(&self, report: &Report, found: &Found) -> String {
        if self.back {
            return match &self.config {
                Some(file) => {
                    format!("ready for rollback. Start Kafka:\n  bin/kafka-server-start.sh {}", file.display())
                }
                None => "ready for rollback. Start Kafka's image with the same environment and volumes.".to_owned(),
            };
        }
        let serve = self.command(if self.config.is_some() { "serve --config" } else { "serve" });
        if report.in_zookeeper && found.is_kept && found.last_user == LastUser::Vltava {
            return format!("Vltava already stores its metadata in ZooKeeper. To start it:\n  {serve}");
        }
        if report.in_zookeeper {
            return format!(
                "the metadata is in ZooKeeper, so all brokers must be stopped. Import it on every node, then start all nodes:\n  \
                 {}\n  {serve} --voters 1@HOST1:PORT,2@HOST2:PORT,...\n\
                 A single node needs no --voters. ZooKeeper keeps its copy.\n\n\
                 To keep using ZooKeeper instead: {}",
                self.command("takeover --apply"),
                self.command("takeover --apply --in-zookeeper"),
            );
        }
        let back = self.command("takeover --back");
        format!(
            "topics, records, offsets, transactions and settings are preserved. To start Vltava:\n  {serve}\n\
             To roll back, stop Vltava and run `{back}`, which lists what Kafka needs."
        )
    }

    /// A command to suggest, followed by the configuration file if there is one.
    fn command(&self, arguments: &str) -> String {
        let mut words: Vec<String> = ["vltava"].into_iter().chain(arguments.split(' ')).map(str::to_owned).collect();
        words.extend(self.config.iter().map(|file| file.display().to_string()));
        shell_words(&words, &[])
    }
}

impl Report {
    fn check_migration(&mut self, config: &Config, found: &Found) {
        match found.last_user {
            LastUser::Kafka => {}
            LastUser::Vltava => self.notes.push("Vltava has already run on these log directories".to_owned()),
            // Kafka's dedicated controllers leave no clean-shutdown file.
            LastUser::Crashed if config.is_controller_alone => {}
            LastUser::Crashed => self.notes.push(
                "the last shutdown was unclean, so logs will be recovered at startup. Stop Kafka cleanly to \
                 avoid this"
                    .to_owned(),
            ),
        }
        self.blockers.extend(found.refuse_tiered().err());
        if !found.old_formats.is_empty() {
            let topics = joined(&found.old_formats, ", ");
            self.blockers.push(format!(
                "message formats from before Kafka 0.11 are not supported, but were found in {topics}: start \
                 Kafka, copy these topics to new ones and delete the originals"
            ));
        }
        if !found.encrypted_passwords.is_empty() {
            self.notes.push(format!(
                "dynamic passwords that Kafka has encrypted have NO EFFECT, and are not imported into a quorum. \
                 Set them in each broker's configuration file: {}",
                found.encrypted_passwords.join(", ")
            ));
        }
        let has_sasl = config.listeners.iter().any(|listener| listener.door.gate.is_some());
        if found.passwords + found.tokens > 0 && !has_sasl {
            self.notes.push(format!(
                "SCRAM credentials ({}) and delegation tokens ({}) have NO EFFECT until a listener uses SASL: \
                 unauthenticated clients connect as User:ANONYMOUS",
                found.passwords, found.tokens
            ));
        }
        if found.rules > 0 && !has_authorizer(&config.settings) {
            self.notes.push(format!(
                "{} NO EFFECT until authorizer.class.name is set: all operations are allowed",
                count_as(found.rules, ["ACL has", "ACLs have"])
            ));
        }
        let of_file = config.settings.differences().map(|it| (it, "this node".to_owned()));
        let dynamic = found.differences.iter().map(|(it, owners)| (it.clone(), some(owners.iter().cloned())));
        for (setting, owners) in of_file.chain(dynamic) {
            self.notes.push(format!("{setting} of {owners} has NO EFFECT, unlike in Kafka: {}", setting.instead));
        }
        self.notes.extend(config.notes.iter().cloned());
    }

    fn check_rollback(&mut self, config: &Config, found: &Found, fix_command: &str) {
        if found.last_user == LastUser::Crashed && !config.is_controller_alone {
            self.notes.push("the last shutdown was unclean, so Kafka will recover its logs at startup".to_owned());
        }
        let journals = config.data_dirs.iter().flat_map(|path| server::JOURNAL_FILES.map(|name| path.join(name)));
        if let Some(journal) = journals.into_iter().find(|path| found.last_user != LastUser::Kafka && path.exists()) {
            self.blockers.push(format!(
                "{} may have acknowledged records that Kafka would not find. Run `{fix_command}` to write them to their segments",
                journal.display()
            ));
        }
        self.blockers.extend(found.refuse_remote().err());
        self.blockers.extend(found.refuse_unfinished_moves().err());
        let damaged_in =
            |path: &PathBuf| server::stored_damaged_replicas(|name| std::fs::read(path.join(name)).unwrap_or_default());
        let damaged = Vec::from_iter(config.data_dirs.iter().flat_map(damaged_in)).join(" ");
        if !damaged.is_empty() && found.last_user != LastUser::Kafka {
            self.blockers.push(format!(
                "Kafka could skip damaged records without an error. Start Vltava, restore them or give them up with `vltava \
                 cluster elect-leaders {damaged} --unclean`, and stop it again"
            ));
        }
        if !found.tiered.is_empty() && found.last_user != LastUser::Kafka {
            self.notes.push(format!(
                "if an earlier release of Vltava has served the tiered topics {}, it has raised their log start offsets and KAFKA \
                 WILL DELETE THEIR REMOTE SEGMENTS: back up the remote storage first",
                joined(&found.tiered, ", ")
            ));
        }
        if self.in_zookeeper {
            self.notes.extend(found.unmirrored.iter().map(|what| format!("Kafka will NOT find {what} in ZooKeeper")));
            let mut outdated = Vec::new();
            if found.behind > 0 {
                outdated.push(format!(
                    "{} older than Vltava's metadata: RECORDS WOULD BE LOST",
                    count_as(found.behind, ["znode is", "znodes are"])
                ));
            }
            outdated.extend(
                found.begun_here.iter().map(|path| format!("Kafka in ZooKeeper mode requires version=0 in {path}")),
            );
            let fix = format!("Run `{fix_command}` to fix this");
            self.blockers.extend(outdated.into_iter().map(|what| format!("{what}. {fix}")));
            return;
        }
        self.blockers.extend(found.encrypted_passwords.iter().map(|name| {
            format!(
                "{name} is encrypted for ZooKeeper, and Kafka would use the ciphertext as the password: start Vltava, delete it with \
                 `vltava config delete`, and set it in the configuration file"
            )
        }));
        self.check_dead_letters(found);
        if let Some(configs) = listed(&found.own_configs) {
            self.notes.push(format!("these configs have NO EFFECT in Kafka, which may also drop them: {configs}"));
        }
        self.notes.push(format!("Apache Kafka {} or newer can read this metadata", found.oldest_kafka));
        let missing = missing_for_kafka(|name| config.settings.is_set(name));
        self.blockers.extend(missing.iter().map(|name| format!("Kafka requires {name}: add it to the configuration")));
    }

    fn check_dynamic_configs(&mut self, settings: &Settings, found: &Found) {
        if settings.pauses_retention() {
            self.blockers.push(format!(
                "Kafka ignores {RETENTION_PAUSED} and WOULD DELETE THE EXPIRED RECORDS: raise the retention of the topics \
                 that need them, then remove the setting"
            ));
        }
        if settings.protects_internal_topics() && settings.is_set("vltava.internal.topics.deletion.protection") {
            self.notes.push("vltava.internal.topics.deletion.protection has NO EFFECT in Kafka".to_owned());
        }
        for rejection in settings.kafka_rejections(found.metadata_version) {
            match rejection {
                KafkaRejection::Certain(_) => {
                    self.blockers.push(format!("{}. To fix it, {DISCARD_FIX}", discarded_configs(&rejection)));
                }
                KafkaRejection::Possible(_) => self.notes.push(discarded_configs(&rejection)),
            }
        }
    }

    fn check_dead_letters(&mut self, found: &Found) {
        if let Some(groups) = listed(found.archiving.iter().map(|(group, records)| format!("{group} ({records})"))) {
            self.notes.push(format!(
                "records of the share groups {groups} are in the state \"archiving\", and KAFKA 4.3 AND OLDER WOULD STALL on them. Start \
                 Vltava, fix their errors.deadletterqueue.topic.name or set it to \"\", and run their consumers until the metric \
                 vltava_share_group_archiving_records is 0 on every broker"
            ));
        }
        if let Some(topics) = listed(&found.default_dead_letter_topics).filter(|_| found.rules > 0) {
            self.notes.push(format!(
                "the dead-letter topics {topics} hold copies of records, and KAFKA DOES NOT APPLY THE ACLS OF THEIR SOURCE TOPICS to \
                 them. Delete them, or give them ACLs of their own"
            ));
        }
        if let Some(groups) = listed(&found.dead_letter_groups) {
            self.notes.push(format!(
                "Kafka writes NO DEAD LETTERS at share.version=1, but the share groups {groups} have a dead-letter topic. This check \
                 finds their \"archiving\" records only in this node's replicas of __share_group_state"
            ));
        }
    }

    fn json(&self, found: &Found) -> Value {
        let groups: Vec<_> = found.newer_groups.values().flatten().map(ToString::to_string).collect();
        json!({
            "cluster": found.cluster_id,
            "node": found.node_id,
            "metadata_version": metadata_version(found.metadata_version),
            "topics": found.topics,
            "partitions": found.replicas,
            "size_bytes": found.bytes,
            "newer_groups": groups,
            "tiered_topics": found.tiered,
            "archiving_records": found.archiving.values().copied().fold(0, i64::saturating_add),
            "notes": self.notes,
            "to_change": self.blockers,
            "plan": self.plan,
        })
    }
}
