//! Appends a coordinator's records in batches of at most its topic's `max.message.bytes`.

use crate::context::Context;
use crate::replicas::Replicas;
use coordinator::machine::{Producer, Record};
use record::{Builder, Template};
use replica::{Acks, Origin};
use types::{ErrorCode, Offset, TopicPartition};

/// The header of a batch, and what a codec can add to incompressible records.
const BATCH_OVERHEAD_BYTES: usize = 1_024;

/// Appends the first records as one batch. Returns its offset and the number of records in it.
pub(super) fn append_batch(
    context: &mut Context,
    replicas: &mut Replicas,
    partition: TopicPartition,
    producer: Option<Producer>,
    records: &[Record],
) -> Result<(Offset, usize), ErrorCode> {
    if replicas.is_held(partition) || !replicas.prepare_append(context, partition) {
        return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    }
    let replica = replicas.leader(partition).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    let config = replica.log().map(log::Log::config);
    let (template, count) = match producer {
        Some(Producer { id, epoch }) => {
            let template =
                Template { producer_id: id, producer_epoch: epoch, transactional: true, ..Template::default() };
            (template, records.len())
        }
        None => {
            let bytes_max = config.map_or(0, |config| config.max_message_bytes.min(config.segment_bytes));
            (Template::default(), count_fitting(records, bytes_max as usize))
        }
    };
    let (codec, level) = config.and_then(|config| config.compression).unwrap_or((template.codec, template.level));
    let mut builder = Builder::new(Template { codec, level, ..template });
    for record in &records[..count] {
        builder.append(context.now.wall, Some(&record.key), record.value.as_deref(), &[]);
    }
    let batch = builder.finish();
    let bytes = batch.len() as u64;
    let appended = replica.append(context.now, batch, Origin::Coordinator, Acks::All);
    match &appended {
        Ok(_) => context.metrics.appended(partition.topic, count as u64, bytes),
        Err(rejected) => context.metrics.append_refused(partition.topic, rejected.code),
    }
    replicas.touch(partition);
    appended.map(|appended| (appended.base_offset, count)).map_err(|rejected| rejected.code)
}

/// A record that is larger than the limit gets a batch of its own, which the replica accepts from a coordinator.
fn count_fitting(records: &[Record], batch_bytes_max: usize) -> usize {
    let mut bytes = BATCH_OVERHEAD_BYTES;
    let fits = |record: &&Record| {
        bytes += record.size_bytes();
        bytes <= batch_bytes_max
    };
    records.iter().take_while(fits).count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_split_at_the_limit() {
        let record = |bytes: usize| Record { key: vec![0; bytes].into(), value: None };
        let count = |sizes: &[usize]| count_fitting(&sizes.iter().copied().map(record).collect::<Vec<_>>(), 10_000);
        assert_eq!(count(&[4_000, 4_000]), 2);
        assert_eq!(count(&[4_000, 4_000, 4_000, 1]), 2);
        assert_eq!(count(&[10_000, 1]), 1);
    }
}
