//! Appends a coordinator's records in batches that its topic accepts.

use crate::context::Context;
use crate::replicas::Replicas;
use coordinator::machine::{Producer, Record};
use log::Disk;
use record::{Builder, Template};
use replica::{Acks, Origin};
use types::{ErrorCode, Offset, TopicPartition};

/// The header of a batch, and what a codec can add to incompressible records.
const BATCH_OVERHEAD_BYTES: usize = 1_024;

/// Appends the first records as one batch. Returns its offset and the number of records in it.
pub(super) fn append_batch<D: Disk>(
    context: &Context<D>,
    replicas: &mut Replicas<D>,
    partition: TopicPartition,
    producer: Option<Producer>,
    records: &[Record],
) -> Result<(Offset, usize), ErrorCode> {
    if replicas.is_held(partition) {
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
    let appended = replica.append(context.now, builder.finish(), Origin::Coordinator, Acks::All);
    replicas.touch(partition);
    appended.map(|appended| (appended.base_offset, count)).map_err(|rejected| rejected.code)
}

/// If one of the records is too large for any batch, they stay together, so that none of them is appended.
fn count_fitting(records: &[Record], batch_bytes_max: usize) -> usize {
    let mut room = batch_bytes_max.saturating_sub(BATCH_OVERHEAD_BYTES);
    if records.iter().any(|record| record.size_bytes() > room) {
        return records.len();
    }
    records.iter().take_while(|record| room.checked_sub(record.size_bytes()).map(|rest| room = rest).is_some()).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_split_unless_one_of_them_cannot_be_appended() {
        let record = |bytes: usize| Record { key: vec![0; bytes].into(), value: None };
        let count = |sizes: &[usize]| count_fitting(&sizes.iter().copied().map(record).collect::<Vec<_>>(), 10_000);
        assert_eq!(count(&[4_000, 4_000]), 2);
        assert_eq!(count(&[4_000, 4_000, 4_000, 1]), 2);
        assert_eq!(count(&[4_000, 4_000, 4_000, 10_000]), 4);
    }
}
