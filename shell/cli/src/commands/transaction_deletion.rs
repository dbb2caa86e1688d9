//! `vltava transaction delete`: expires unused transactional ids early.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use operations::text::count;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use terminal::error::CliError;
use terminal::output::some;
use terminal::selectors::span;
use terminal::session::{DryRun, Session, all};
use terminal::table::printable;
use vltava_client::{DeleteTransactionalIds, Error, FoundTransactionalIds, IdDeletion, PartitionIndex, Text};

/// The size of one request, within the broker's limits.
const PAGE_IDS_MAX: usize = 1_000;
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Each result with its JSON field, and why the id was not deleted.
const RESULTS: [(IdDeletion, &str, Option<&str>); 5] = [
    (IdDeletion::Deleted, "transactional_ids", None),
    (IdDeletion::Open, "open", Some("open transaction")),
    (IdDeletion::Recent, "recent", Some("used within --idle")),
    (IdDeletion::Denied, "denied", Some("no Write permission")),
    (IdDeletion::NotFound, "not_found", Some("not found")),
];

type Results = BTreeMap<IdDeletion, BTreeSet<Text>>;

/// Delete idle transactional ids that have no open transaction.
///
/// It needs Write on each id, and fails if a coordinator does not respond. Kafka does not support it.
#[derive(Debug, Args)]
#[command(after_help = "As after expiry, a producer that still has a deleted id fails and must be restarted. \
For Flink, keep --idle above the age of any checkpoint or savepoint that you may restore.")]
pub struct Delete {
    /// Transactional ids
    #[arg(required_unless_present = "prefix", conflicts_with = "prefix", value_name = "TRANSACTIONAL_ID")]
    ids: Vec<String>,
    /// Select the ids that start with this text
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Only ids that have been unused for this long, such as 2h or 3d
    #[arg(long, value_name = "SPAN", default_value = "1d", value_parser = span)]
    idle: i64,
    #[command(flatten)]
    mode: DryRun,
}

impl Delete {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        if self.idle < 0 {
            return Err(CliError::usage("--idle must not be negative"));
        }
        let mut results = Results::new();
        let finished = match &self.prefix {
            Some(prefix) => self.delete_matching(session, prefix, &mut results).await,
            None => self.delete_named(session, &mut results).await,
        };
        if finished.is_ok() || !results.is_empty() {
            self.report(session, &results, finished.is_ok())?;
        }
        finished?;
        let (has, is_named) = (|result| results.contains_key(&result), self.prefix.is_none());
        if has(IdDeletion::Denied) {
            Err(CliError::failed("not authorized for some ids: check the principal's ACLs with `vltava acl why`"))
        } else if is_named && (has(IdDeletion::Open) || has(IdDeletion::Recent)) {
            Err(CliError::failed("some ids are in use: end their transactions, or lower --idle"))
        } else if is_named && has(IdDeletion::NotFound) {
            Err(CliError::missing("some ids do not exist: see `vltava transaction list --all`"))
        } else {
            Ok(())
        }
    }

    async fn delete_named(&self, session: &Session, results: &mut Results) -> Result<(), CliError> {
        for id in BTreeSet::from_iter(&self.ids) {
            self.delete(session, &[id.as_str().into()], results).await?;
        }
        Ok(())
    }

    /// Deletes what the responding coordinators have, and then fails if any is missing.
    async fn delete_matching(&self, session: &Session, prefix: &str, results: &mut Results) -> Result<(), CliError> {
        let brokers = session.request("listing brokers", session.client.overview_of(Vec::new())).await?.brokers;
        let responses = all(brokers.iter().map(|it| session.client.transactional_ids_on(it.node, prefix))).await;
        let mut found = FoundTransactionalIds::default();
        let mut failure = brokers.is_empty().then(|| CliError::failed("no broker is available: see `vltava doctor`"));
        for (broker, response) in brokers.iter().zip(responses) {
            match response {
                Ok(more) => {
                    found.partition_count = found.partition_count.max(more.partition_count);
                    found.by_partition.extend(more.by_partition);
                }
                Err(error) => failure = Some(explain(session, &format!("searching broker {}", broker.node), error)),
            }
        }
        for ids in found.by_partition.values() {
            self.delete(session, ids, results).await?;
        }
        check_complete(&found, failure)
    }

    /// Deletes ids that have the same coordinator.
    async fn delete(&self, session: &Session, ids: &[Text], results: &mut Results) -> Result<(), CliError> {
        let longest = ids.iter().map(|id| id.len()).fold(1, usize::max);
        for page in ids.chunks((PAGE_BYTES_MAX / longest).clamp(1, PAGE_IDS_MAX)) {
            let request =
                DeleteTransactionalIds { ids: page.to_vec(), idle_ms: self.idle, validate_only: self.mode.dry_run };
            let response = session.client.delete_transactional_ids(request).await;
            for (id, result) in response.map_err(|error| explain(session, "deleting transactional ids", error))? {
                results.entry(result).or_default().insert(id);
            }
        }
        Ok(())
    }

    fn report(&self, session: &Session, results: &Results, is_complete: bool) -> Result<(), CliError> {
        let json = || {
            let mut json = json!({ "deleted": !self.mode.dry_run, "complete": is_complete });
            for (result, field, _) in RESULTS {
                json[field] = results.get(&result).into_iter().flatten().map(Text::as_str).collect();
            }
            json
        };
        let verb = if self.mode.dry_run { "would delete" } else { "deleted" };
        let line = |(result, _, reason): (IdDeletion, &str, Option<&str>)| {
            let ids = results.get(&result)?;
            let (number, names) = (count(ids.len(), "transactional id"), some(ids.iter().map(|id| printable(id))));
            Some(match reason {
                None => format!("{verb} {number}: {names}\n"),
                Some(reason) => format!("skipped {number} ({reason}): {names}\n"),
            })
        };
        session.print(json, || match results.is_empty() {
            true => "no transactional ids found\n".to_owned(),
            false => RESULTS.into_iter().filter_map(line).collect(),
        })
    }
}

/// A broker's failure does not matter if the others searched every partition.
fn check_complete(found: &FoundTransactionalIds, failure: Option<CliError>) -> Result<(), CliError> {
    let total = found.partition_count;
    match (0..total).filter(|index| !found.by_partition.contains_key(&PartitionIndex(*index))).count() {
        0 if total == 0 => failure.map_or(Ok(()), Err),
        0 => Ok(()),
        missing => Err(CliError::failed(format!(
            "no coordinator responded for {missing} of {total} partitions of __transaction_state, so matching ids may \
             remain: {}",
            failure.as_ref().map_or("retry, or see `vltava doctor`", |failure| failure.message.as_str())
        ))),
    }
}

fn explain(session: &Session, doing: &str, error: Error) -> CliError {
    match error {
        Error::Unsupported => CliError::failed(format!(
            "{doing}: the broker runs Apache Kafka or an older release, which cannot delete transactional ids: \
             they expire after transactional.id.expiration.ms"
        )),
        error => session.context(doing)(error),
    }
}
