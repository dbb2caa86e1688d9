//! Finds how long the first unread record of each partition has been waiting.

use crate::commands::transaction::age_ms;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};
use terminal::session::Session;
use vltava_client::{AutoOffsetReset, Consumer, ConsumerOptions, Error, Offset, TopicPartition};

const POLL_WAIT: Duration = Duration::from_millis(50);

/// Milliseconds. A partition whose age is unknown is left out.
pub type Ages = BTreeMap<TopicPartition, i64>;
type Unread = (TopicPartition, Range<Offset>);

/// `unread` is sorted by topic. Topics are read in turn, because the principal may be allowed to read only some.
pub async fn of(session: &Session, unread: &[Unread]) -> Ages {
    let (mut ages, mut kept) = (Ages::new(), None);
    let deadline = Instant::now() + session.connection.request_timeout();
    let options = || ConsumerOptions {
        // The lag counts up to the high watermark.
        read_committed: false,
        reset: AutoOffsetReset::Earliest,
        fetch_wait_ms: 10,
        // A broker returns a larger first batch all the same.
        partition_bytes_max: 32 << 10,
        ..ConsumerOptions::default()
    };
    for topic in unread.chunk_by(|(one, _), (other, _)| one.0 == other.0) {
        let consumer = kept.take().unwrap_or_else(|| session.client.consumer(options()));
        if read(&consumer, topic, deadline, &mut ages).await.is_ok() {
            kept = Some(consumer);
        }
    }
    if let Some(consumer) = kept {
        // Without a group, there is no commit that could fail.
        let _ = consumer.close().await;
    }
    ages
}

async fn read(consumer: &Consumer, unread: &[Unread], deadline: Instant, ages: &mut Ages) -> Result<(), Error> {
    consumer.assign(unread.iter().map(|(partition, range)| (partition.clone(), Some(range.start)))).await?;
    let mut pending: BTreeMap<_, _> = unread.iter().map(|(partition, range)| (partition.clone(), range.end)).collect();
    while !pending.is_empty() && Instant::now() < deadline {
        for (partition, record) in consumer.poll(POLL_WAIT).await?.iter() {
            if pending.remove(partition).is_some() {
                consumer.pause([partition.clone()])?;
                ages.extend((record.timestamp.0 >= 0).then(|| (partition.clone(), age_ms(record.timestamp))));
            }
        }
        // The lag of these consists of transaction markers and compacted offsets.
        let positions = consumer.positions().await?;
        let passed = pending.extract_if(.., |partition, end| positions.get(partition).is_some_and(|at| *at >= *end));
        ages.extend(passed.map(|(partition, _)| (partition, 0)));
    }
    Ok(())
}
