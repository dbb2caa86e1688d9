//! Warns when transactions make an export differ from the committed contents of its topic.

use super::Offsets;
use terminal::output::name;
use terminal::session::Session;
use vltava_client::ActiveProducer;

/// Best effort: brokers forget idle producers after `producer.id.expiration.ms`, and older ones do not list them.
pub async fn warn_of_transactions(session: &Session, ends: &Offsets, read_committed: bool) {
    let partitions =
        session.with_short_timeout(session.client.producers(ends.keys().cloned())).await.unwrap_or_default();
    let matters = |producer: &ActiveProducer| {
        producer.transaction_start.is_some() || (!read_committed && producer.coordinator_epoch >= 0)
    };
    let affected = partitions.iter().find(|(_, producers)| producers.iter().flatten().any(matters));
    let Some(partition) = affected.map(|(topic_partition, _)| name(topic_partition)) else { return };
    if read_committed {
        eprintln!(
            "warning: {partition} has an open transaction; the output omits all records from its start on, even \
             committed ones. `vltava transaction list` shows open transactions"
        );
    } else {
        eprintln!(
            "warning: {partition} has transactional producers; the output includes any aborted records, and importing \
             it would commit them. Remove --read-uncommitted"
        );
    }
}
