//! `vltava mirror promote`: makes mirrors writable once they equal the source, and says how that was checked.

use super::{APPLIED, Selection, lines};
use clap::Args;
use operations::mirror::{self, Promotion, SampleCheck};
use serde_json::json;
use terminal::error::CliError;
use terminal::session::{DryRun, Session};
use terminal::table::count;

/// Make mirrors writable once they equal the source.
///
/// The promotion is refused if, in the source, the topics have an open transaction or a group with members, or get a
/// record or a new group offset during the quiet period. It is also refused if a source broker does not respond, or if
/// the link does not catch up within 30 s.
///
/// It is refused if a group has yet to read records that the link's start time or own retention has left out. If those
/// have expired in the source too, that is only a warning. So is a source before Kafka 4.2, which does not tell whether
/// share groups would receive acknowledged records again.
///
/// A group that is in use here also refuses it. If its consumers have moved here for good, add it to --exclude-groups
/// with `vltava mirror alter`. Otherwise stop them and delete the group here, and the link copies it again.
///
/// The command compares about 16 KiB or one batch at five places of each partition, for up to 10 s in all, and refuses
/// if they differ or if it can read none. Only `vltava mirror verify` compares every record. A successful promotion
/// returns once every broker accepts writes.
///
/// With --topic, the link's other topics continue as mirrors. Once all are promoted, the link copies no new ones.
#[derive(Debug, Args)]
#[command(
    after_help = "Stop the source's producers and consumers first, or the promotion is refused with exit code 1. \
The brokers continue if the command is interrupted: run it again to wait for them."
)]
pub(super) struct Promote {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    mode: DryRun,
    /// Promote although the link does not copy the registry that the source's file names
    #[arg(long)]
    no_schemas: bool,
    /// Promote although share groups would receive records again that they have acknowledged
    #[arg(long)]
    allow_redelivery: bool,
}

impl Promote {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let Selection { link, topics } = &self.selection;
        let status = mirror::describe(session, link).await?;
        let mut selected = status.topics.iter().filter(|it| topics.is_empty() || topics.contains(&it.name));
        let is_new = selected.any(|it| it.phase == mirror::Phase::Mirroring.name());
        let mut reasons = Vec::new();
        if is_new && !self.no_schemas && mirror::omits_schemas(session, link, &mirror::spec_of(&status)?).await {
            reasons.push(format!(
                "the source names a registry whose schemas are not copied: run `vltava mirror alter {link} --unset \
                 no-schemas`, or promote with --no-schemas"
            ));
        }
        if is_new && !status.is_paused {
            reasons.extend(self.redeliveries(session).await);
        }
        if !self.mode.dry_run {
            if let Some(reason) = reasons.first() {
                return Err(CliError::failed(format!("the promotion was refused: {reason}")));
            }
            let topics = mirror::promote(session, &status, topics, Promotion::Planned).await?;
            let found = mirror::describe(session, link).await.ok().and_then(|it| it.supervisor).unwrap_or_default();
            let unread = found.unread.map(|it| format!("{it}. They are beyond the topic's retention"));
            eprint!("{}", lines("warning", unread.as_slice()));
            let check = found.sample_check;
            session.print_text(&coverage(link, check))?;
            let what = format!("{} of link {link}: restart the clients on this cluster", count(topics.len(), "topic"));
            return session.report_change(
                APPLIED,
                ["promote", "promoted"],
                &what,
                json!({ "link": link, "topics": topics, "check": check }),
            );
        }
        reasons.extend(mirror::plan_promotion(session, &status, topics).await?);
        session.print(
            || json!({ "link": link, "promoted": false, "can_promote": reasons.is_empty(), "reasons": reasons }),
            || if reasons.is_empty() { "the promotion would succeed\n".to_owned() } else { lines("problem", &reasons) },
        )?;
        if reasons.is_empty() { Ok(()) } else { Err(CliError::failed("the promotion would be refused")) }
    }

    /// Returns the redeliveries that refuse the promotion, and warns of the others.
    async fn redeliveries(&self, session: &Session) -> Vec<String> {
        let (mut reasons, mut warnings) = (Vec::new(), Vec::new());
        let found = mirror::redeliveries(session, &self.selection.link, &self.selection.topics).await;
        warnings.extend(
            found.as_ref().err().map(|error| format!("share groups may receive records again: {}", error.message)),
        );
        for it in found.unwrap_or_default() {
            let records = it.records.map_or("any records".to_owned(), |records| count(records, "record"));
            let what = format!(
                "share group {:?} has not finished offset {} of {}-{}, so {records} that it has acknowledged after that would be \
                 delivered again",
                it.group, it.start_offset, it.topic, it.partition
            );
            match it.records.is_some() && !self.allow_redelivery {
                true => {
                    reasons.push(format!("{what}: let it finish in the source, or promote with --allow-redelivery"))
                }
                false => warnings.push(what),
            }
        }
        eprint!("{}", lines("warning", &warnings));
        reasons
    }
}

fn coverage(link: &str, check: Option<SampleCheck>) -> String {
    let compared = match check {
        None => "it is unknown which records were compared with the source".to_owned(),
        Some(SampleCheck { samples, skipped_samples, partitions }) => {
            let skipped = if skipped_samples > 0 {
                format!(", and {skipped_samples} could not be read in time")
            } else {
                String::new()
            };
            format!("no difference in {} of {}{skipped}", count(samples, "sample"), count(partitions, "partition"))
        }
    };
    format!("{compared}; `vltava mirror verify {link}` compares every record\n")
}
