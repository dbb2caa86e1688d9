//! `vltava mirror create` and `alter`: check a link's settings against its source, and store them.

use super::settings::{Settings, unset};
use super::{Selection, fields, lines, set_aside};
use clap::{ArgGroup, Args};
use operations::mirror::{self, Finding, Report, Spec};
use serde_json::json;
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::output::some;
use terminal::selectors::moment;
use terminal::session::{DryRun, Session};
use terminal::table::{count, size};
use vltava_client::Timestamp;

/// Check a source cluster, and start copying from it.
///
/// Point --bootstrap at the cluster that receives the copy. Only its brokers contact the source. The command waits up
/// to 10 s for the link's topics.
///
/// It exits with 1 if a broker lacks the source's file or cannot reach a source broker, or if the source is this
/// cluster or too old. It does so too if the principal cannot read a selected topic, its settings, a group's offsets or
/// the ACLs, or if a topic exists here or cannot have its settings here.
///
/// Further problems are records older than Kafka 0.11, a registry that cannot be read or has a conflicting id, and
/// untiered replicas that exceed the free space. With --acls, so are a missing authorizer, and an ACL that would newly
/// apply to a topic here that is not a mirror.
///
/// It warns if a pattern matches nothing, if groups may be hidden, if not every first batch was read within 8 s, or if
/// the replicas need over 80 % of the free space. It also warns if delete.retention.ms is below 10 minutes, or below
/// twice the estimated time of the first copy.
///
/// Sizes leave out what the source keeps only in tiered storage. With --start-time or the link's own retention, too
/// little space is only a warning.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("from").args(["source", "source_bootstrap"]).required(true)))]
#[command(override_usage = "vltava mirror create [OPTIONS] <LINK> --source <NAME>
       vltava mirror create [OPTIONS] <LINK> --source-bootstrap <HOST:PORT>")]
#[command(after_help = "The source is only read. Its topics are read-only here until they are promoted.

Examples:
  vltava mirror create old --source-bootstrap kafka.example.com:9092 --dry-run")]
pub(super) struct Create {
    /// A name for the link
    link: String,
    #[command(flatten)]
    settings: Settings,
    /// Turn the topics that the source has promoted from this cluster into its mirrors
    #[arg(long)]
    reverse: bool,
    /// After a failover, save the records that only this cluster has in this directory, and remove them from the topics
    #[arg(long, value_name = "DIR", requires = "reverse")]
    set_aside: Option<PathBuf>,
    /// Skip older records, except in compacted topics: 2026-11-26T10:00:00, or -7d
    #[arg(long, value_name = "TIME", value_parser = moment, allow_hyphen_values = true)]
    start_time: Option<Timestamp>,
    #[command(flatten)]
    mode: DryRun,
}

/// Change a link's settings.
///
/// It refuses a change that adds a problem. Existing problems, such as a source that is down, are warnings.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").args([
    "source", "source_bootstrap", "source_registry", "topics", "exclude_topics", "groups", "exclude_groups", "allow_gaps",
    "acls", "no_schemas", "rate", "connections", "quiet_period", "replication_factor", "topic_config", "tiered", "unset",
]).required(true).multiple(true)))]
#[command(override_usage = "vltava mirror alter <OPTIONS> <LINK>")]
#[command(after_help = "--topics and --groups replace their lists. The other repeatable options add to theirs.")]
pub(super) struct Alter {
    /// The link's name
    link: String,
    #[command(flatten)]
    settings: Settings,
    /// Reset an option, such as rate, or remove one entry, such as exclude-topics=REGEX or topic-config=NAME; may be repeated
    #[arg(long, value_name = "OPTION[=ENTRY]")]
    unset: Vec<String>,
    #[command(flatten)]
    mode: DryRun,
}

impl Create {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let link = &self.link;
        Spec::validate_name("link", link).map_err(CliError::usage)?;
        let spec = Spec::new(self.settings.source().expect("the parser requires a source"));
        let spec = Spec { copies_schemas: true, is_reverse: self.reverse, start_time: self.start_time, ..spec };
        let spec = self.settings.apply(spec)?;
        if mirror::list(session).await?.iter().any(|it| it.name == *link) {
            return Err(CliError::failed(format!(
                "link `{link}` already exists: change it with `vltava mirror alter`"
            )));
        }
        let mut report = mirror::check(session, link, &spec).await?;
        for diverged in report.problems.extract_if(.., |it| it.check == "divergence" && self.set_aside.is_some()) {
            let message =
                "any diverged records would be saved and removed, and a compacted topic with some copied again";
            report.warnings.extend(self.mode.dry_run.then(|| Finding { message: message.to_owned(), ..diverged }));
        }
        if report.brokers > 0 {
            session.print_text(&inventory(&report))?;
        }
        accept(session, link, &report, "created")?;
        let spec = Spec { cluster_id: report.cluster_id.clone(), copies_schemas: report.schemas.is_some(), ..spec };
        let directory = self.set_aside.as_ref().filter(|_| !self.mode.dry_run);
        directory.map_or(Ok(()), |it| std::fs::create_dir_all(it).map_err(set_aside::cannot_write(it)))?;
        mirror::create(session, link, &spec, self.mode.dry_run).await?;
        if !self.mode.dry_run && !mirror::await_topics(session, link, &report.topics).await {
            session.warn(&format!("not every topic exists here yet: see `vltava mirror describe {link}`"));
        }
        let mut json = json!({ "link": link, "check": report });
        if let Some(directory) = directory {
            let selection = Selection { link: link.clone(), topics: report.topics };
            let outcome = set_aside::run(session, &selection, directory, self.mode).await.inspect_err(|_| {
                let command = format!("vltava mirror set-aside {link} --to {}", directory.display());
                session.warn(&format!("the link exists, and its topics are read-only here: continue with `{command}`"));
            })?;
            json["set_aside"] = outcome.json();
            session.print_text(&outcome.text())?;
        }
        session.report_change(self.mode, ["create", "created"], &format!("link {link}"), json)
    }
}

impl Alter {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let link = &self.link;
        let status = mirror::describe(session, link).await?;
        let old = mirror::spec_of(&status)?;
        let mut spec = old.clone();
        self.unset.iter().try_for_each(|given| unset(&mut spec, given))?;
        let spec = self.settings.apply(spec)?;
        let report = mirror::check_change(session, link, &old, &spec).await?;
        report.iter().try_for_each(|report| accept(session, link, report, "altered"))?;
        mirror::alter(session, &status, &spec, self.mode.dry_run).await?;
        let json = json!({ "link": link, "check": report });
        session.report_change(self.mode, ["alter", "altered"], &format!("link {link}"), json)
    }
}

/// Prints a check's warnings, and fails with its problems.
fn accept(session: &Session, link: &str, report: &Report, done: &str) -> Result<(), CliError> {
    let text = |it: &Finding| match it.topics.len() {
        0 => it.message.clone(),
        1 => format!("topic {}: {}", it.topics[0], it.message),
        _ => format!("topics {}: {}", some(it.topics.iter().cloned()), it.message),
    };
    eprint!("{}", lines("warning", &Vec::from_iter(report.warnings.iter().map(text))));
    if report.problems.is_empty() {
        return Ok(());
    }
    session.print(|| json!({ "link": link, "check": report, done: false }), String::new)?;
    let problems = lines("problem", &Vec::from_iter(report.problems.iter().map(text)));
    Err(CliError::failed(format!("link `{link}` cannot be {done}\n{}", problems.trim_end())))
}

fn inventory(report: &Report) -> String {
    let mut rows = vec![("source", format!("cluster {}, {}", report.cluster_id, count(report.brokers, "broker")))];
    if report.problems.iter().any(|it| it.check == "source") {
        return fields(&rows);
    }
    let bytes = |bytes: Option<u64>| bytes.map_or("unknown".to_owned(), size);
    let schemas =
        report.schemas.map(|it| format!("{}, {}", count(it.subjects, "subject"), count(it.versions, "version")));
    rows.extend([
        ("topics", format!("{}, with {}", report.topics.len(), count(report.partitions, "partition"))),
        ("groups", report.groups.to_string()),
        ("schemas", schemas.unwrap_or("not copied".to_owned())),
        ("ACLs", report.acls.map_or("not copied".to_owned(), |it| it.to_string())),
        ("size", bytes(report.source_bytes)),
        ("disk space", format!("{} needed, {} free", bytes(report.needed_bytes), bytes(report.free_bytes))),
    ]);
    fields(&rows)
}
