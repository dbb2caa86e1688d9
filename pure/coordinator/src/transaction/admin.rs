//! DescribeTransactions, ListTransactions, FindTransactionalIds and transaction metrics.

use super::command::{Described, List, Listed};
use super::state::Metadata;
use super::{Coordinator, Transaction};
use types::{ErrorCode, Now, Text, Timestamp};

/// For metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub ids: usize,
    /// Transactions that have started but not completed.
    pub open: usize,
    /// The start time of the oldest open transaction.
    pub oldest: Option<Timestamp>,
}

impl Coordinator {
    /// The transactions that have started but not completed, with their start times.
    pub fn open(&self) -> impl Iterator<Item = (&Text, Timestamp)> {
        self.open.iter().map(|id| (id, self.transactions[id].metadata.started_at))
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        let oldest = self.open().map(|(_, started_at)| started_at).min();
        Counts { ids: self.transactions.len(), open: self.open.len(), oldest }
    }

    pub(super) fn describe(&self, id: &Text) -> Result<Described, ErrorCode> {
        let known = self.transactions.get(id).ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)?;
        let Metadata { state, timeout_ms, started_at, producer, partitions, .. } = &known.metadata;
        Ok(Described {
            state: *state,
            timeout_ms: *timeout_ms,
            started_at: *started_at,
            producer: *producer,
            partitions: partitions.iter().cloned().collect(),
            client: known.client.clone(),
        })
    }

    pub(super) fn find(&self, prefix: &Text) -> Vec<Text> {
        let ids = self.transactions.range(prefix.clone()..).map(|(id, _)| id);
        ids.take_while(|id| id.starts_with(prefix.as_str())).cloned().collect()
    }

    pub(super) fn list(&self, now: Now, list: &List) -> Vec<Listed> {
        let is_long = |known: &Metadata| match list.longer_than_ms {
            // As in Kafka, an id without a transaction has the start time -1, so it passes any duration filter.
            Some(ms) => now.wall.0.saturating_sub(known.started_at.0) > ms,
            None => true,
        };
        let is_selected = |known: &Metadata| {
            (list.states.is_empty() || list.states.contains(&known.state))
                && (list.producers.is_empty() || list.producers.contains(&known.producer.id))
                && is_long(known)
        };
        let all = self.transactions.iter().filter(|(_, known)| is_selected(&known.metadata));
        let listed = |(id, known): (&Text, &Transaction)| Listed {
            id: id.clone(),
            producer: known.metadata.producer.id,
            state: known.metadata.state,
        };
        all.map(listed).collect()
    }
}
