//! `vltava mirror`: manages the links that copy topics from another cluster.

mod create;
mod describe;
mod failover;
mod promote;
mod set_aside;
mod settings;
mod verify;

use clap::Args;
use operations::mirror;
use serde_json::json;
use terminal::error::CliError;
use terminal::output::listed;
use terminal::session::{DryRun, Session};
use terminal::table::{count, printable};

const APPLIED: DryRun = DryRun { dry_run: false };

actions! {
    /// Mirror another Kafka cluster with the same offsets.
    Mirror {
        Create(Box<create::Create>),
        Alter(Box<create::Alter>),
        List(describe::List),
        Describe(describe::Describe),
        Pause(Pause),
        Resume(Resume),
        Verify(verify::Verify),
        Promote(promote::Promote),
        Failover(failover::Failover),
        SetAside(set_aside::SetAside),
        Remove(Remove),
    }
}

impl Mirror {
    /// Deleting a large topic takes longer than other requests.
    pub fn with_default_timeout(mut self) -> Mirror {
        if matches!(self.action, Action::Remove(_)) {
            self.connection.timeout.get_or_insert(operations::session::STALL_LIMIT.as_secs());
        }
        self
    }
}

/// A link, or some of its topics.
#[derive(Debug, Args)]
struct Selection {
    /// The link's name
    link: String,
    /// Only this topic; may be repeated [default: all of the link's]
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
}

/// Stop copying; the topics stay read-only.
#[derive(Debug, Args)]
struct Pause {
    /// The link's name
    link: String,
}

/// Continue copying after a pause.
#[derive(Debug, Args)]
struct Resume {
    /// The link's name
    link: String,
}

/// Remove a link; its promoted topics stay.
///
/// It also deletes the link's checkpoint group, `__vltava_mirror.LINK`.
#[derive(Debug, Args)]
struct Remove {
    /// The link's name
    link: String,
    /// Also delete the link's topics here that are not promoted
    #[arg(long)]
    delete_topics: bool,
    /// Confirm --delete-topics
    #[arg(long, requires = "delete_topics")]
    yes: bool,
}

impl Pause {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        mirror::set_paused(session, &self.link, true).await?;
        session.report_named(APPLIED, ["pause", "paused"], "link", self.link.as_str())
    }
}

impl Resume {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        mirror::set_paused(session, &self.link, false).await?;
        session.report_named(APPLIED, ["resume", "resumed"], "link", self.link.as_str())
    }
}

impl Remove {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let link = &self.link;
        if self.delete_topics && !self.yes {
            let topics = mirror::describe(session, link).await?.topics;
            let names = topics.into_iter().filter(mirror::is_read_only).map(|it| it.name);
            let which = listed(names).unwrap_or("none at present".to_owned());
            return Err(CliError::usage(format!(
                "this deletes the link's mirrors here ({which}): add --yes to confirm"
            )));
        }
        let deleted = mirror::remove(session, link, self.delete_topics).await?;
        let also =
            if self.delete_topics { format!(" and deleted {}", count(deleted.len(), "topic")) } else { String::new() };
        let json = json!({ "link": link, "deleted_topics": deleted });
        session.report_change(APPLIED, ["remove", "removed"], &format!("link {link}{also}"), json)
    }
}

/// A labeled line for each of the first messages. They may quote the source.
fn lines(label: &str, messages: &[String]) -> String {
    const SHOWN: usize = 30;
    let more = (messages.len() > SHOWN).then(|| format!("and {} more, which --json shows", messages.len() - SHOWN));
    messages.iter().take(SHOWN).chain(&more).map(|it| format!("{label}: {}\n", printable(it))).collect()
}

/// Aligned names and values.
fn fields(rows: &[(&str, String)]) -> String {
    terminal::table::fields(16, rows)
}
