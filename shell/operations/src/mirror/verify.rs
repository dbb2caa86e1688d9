//! Compares a link's topics with its source, in queries of a few seconds each.

use super::{LinkStatus, Outcome, Progress, failure, query, select};
use crate::error::OperationError;
use crate::session::{self, AdminSession, Unit};
use crate::text::listed;
use ::mirror::requests::Query;
use ::mirror::verify::{Report, Request};
use std::collections::BTreeSet;
use std::time::Duration;
use vltava_client::Target;

const PARTITIONS_PER_QUERY: usize = 200;
/// They outlast an election.
const RETRIES_MAX: u32 = 4;
const RETRY_WAIT: Duration = Duration::from_millis(500);

/// Returns each partition of these topics, or of all, with its outcome.
pub async fn verify(
    session: &dyn AdminSession,
    status: &LinkStatus,
    topics: &[String],
) -> Result<Vec<Progress>, OperationError> {
    let deleted = status.partitions.iter().filter(|it| it.evidence.is_deleted && topics.is_empty());
    let deleted = BTreeSet::from_iter(deleted.map(|it| (it.topic.as_str(), it.partition)));
    if let Some(names) = listed(deleted.iter().map(|(topic, index)| format!("{topic}-{index}"))) {
        session.warn(&format!("skipping the partitions that the source does not have: {names}"));
    }
    let topics = select(status, topics)?.into_iter();
    let mut all = Vec::from_iter(topics.flat_map(|it| (0..it.partitions).map(|index| Progress::new(&it.name, index))));
    all.retain(|it| !deleted.contains(&(it.topic.as_str(), it.partition)));
    let bar = session.progress(Some(all.len() as u64), Unit::Items);
    let compared = compare(session, &status.name, &mut all, &*bar).await;
    bar.finish();
    compared.map(|()| all)
}

async fn compare(
    session: &dyn AdminSession,
    link: &str,
    all: &mut [Progress],
    bar: &dyn session::Progress,
) -> Result<(), OperationError> {
    let mut retries = 0;
    while let Some(first) = all.iter().position(|it| it.outcome.is_none()) {
        bar.set_position(first as u64);
        bar.set_message(format!("{}-{} at offset {}", all[first].topic, all[first].partition, all[first].next));
        let (end, position) = (all.len().min(first + PARTITIONS_PER_QUERY), all[first].next);
        let request = Request { link: link.to_owned(), partitions: all[first..end].to_vec() };
        match query::<Report>(session, Target::Any, Query::Verify(request)).await {
            Ok(report) => all[first..].iter_mut().zip(report.partitions).for_each(|(known, new)| *known = new),
            Err(_) if retries == 0 => all[first].outcome = Some(Outcome::Interrupted(String::new())),
            Err(error) => {
                return Err(OperationError::unknown(failure(session, "comparing with the source")(error).message));
            }
        }
        let is_interrupted = |it: &Progress| matches!(it.outcome, Some(Outcome::Interrupted(_)));
        if all[first].next > position || !is_interrupted(&all[first]) {
            retries = 0;
        }
        let will_retry = retries < RETRIES_MAX && all[first..end].iter().any(is_interrupted);
        for partition in &mut all[first..end] {
            if let Some(Outcome::Interrupted(why)) = &partition.outcome {
                partition.outcome = (!will_retry).then(|| Outcome::Unknown(why.clone()));
            }
        }
        if will_retry {
            tokio::time::sleep(RETRY_WAIT * (1 << retries)).await;
            retries += 1;
        }
    }
    Ok(())
}
