//! Batches that are large on the wire, or only when they are decompressed.

use super::super::connection::{Connection, batch, now, produce};
use super::super::offenders::{Context, RETRY_PAUSE};
use super::requests::{all, read, within, write};
use crate::drills::{Outcome, ensure};
use std::ops::Range;
use std::time::Duration;
use tokio::time::sleep;
use types::Timestamp;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use vltava_client::batches::{Batches, Builder, HEADER_BYTES, Template, records};
use vltava_client::{Bytes, Codec};

const DOCUMENTS: i64 = 2500;
const DOCUMENT_BYTES: usize = 100_000;
const COMPACTION_MAX: Duration = Duration::from_secs(120);

/// Each client writes a batch to its own partition and reads it back.
pub async fn large(context: Context) -> Outcome {
    context.create_topic(context.partitions() + 1, 1, &[("max.message.bytes", "100000000")]).await?;
    let client = async |context: Context, partition: i32, batch: Bytes| {
        let mut connection = context.connect().await?;
        write(&mut connection, &produce(context.name, [(partition, batch.clone())])).await?;
        let stored = read(&mut connection, context.name, partition, 0).await?;
        ensure(stored.get(HEADER_BYTES..) == batch.get(HEADER_BYTES..), "a fetch did not return the batch")?;
        context.tally.add("MB written and read", batch.len() as u64 / 1_000_000);
        Ok(())
    };
    let usual = batch(now(), 20_000_000);
    all((1..=context.partitions()).map(|partition| client(context.clone(), partition, usual.clone()))).await?;
    client(context, 0, batch(now(), 90_000_000)).await
}

/// Overwrites one key of each partition's large batch, so that compaction must rewrite nearly all of it.
pub async fn compressible(context: Context) -> Outcome {
    context.create_topic(context.partitions(), 1, &[("cleanup.policy", "compact"), ("segment.ms", "600000")]).await?;
    let (mut connection, past) = (context.connect().await?, Timestamp(now().0 - 3_600_000));
    // The later timestamp rolls the segment, because the active one is not compacted.
    for batch in [documents(0..DOCUMENTS, past), documents(0..1, past), documents(DOCUMENTS..DOCUMENTS + 1, now())] {
        for partition in 0..context.partitions() {
            write(&mut connection, &produce(context.name, [(partition, batch.clone())])).await?;
        }
    }
    for partition in 0..context.partitions() {
        within(COMPACTION_MAX, "compaction", check_compaction(&mut connection, context.name, partition)).await?;
        context.tally.add("compacted and verified", 1);
    }
    Ok(())
}

fn documents(keys: Range<i64>, timestamp: Timestamp) -> Bytes {
    let template = Template { codec: Codec::Zstd, level: Codec::Zstd.default_level(), ..Template::default() };
    let (mut batch, document) = (Builder::new(template), document());
    keys.for_each(|key| batch.append(timestamp, Some(&key.to_be_bytes()), Some(&document), &[]));
    batch.finish()
}

fn document() -> Vec<u8> {
    let line = b"{\"status\":\"ok\",\"errors\":0}\n";
    line.repeat(DOCUMENT_BYTES / line.len())
}

/// Waits until offset 0 is removed, and requires the other records of the first segment to be intact.
async fn check_compaction(connection: &mut Connection, topic: &str, partition: i32) -> Outcome {
    let (document, mut next) = (document(), 1);
    'fetch: while next <= DOCUMENTS {
        sleep(RETRY_PAUSE).await;
        let batches = read(connection, topic, partition, next).await?;
        for (_, batch) in Batches::new(&batches).map_while(Result::ok) {
            let mut records = records(batch, DECOMPRESSED_BATCH_BYTES_MAX)?;
            while next <= DOCUMENTS
                && let Some(record) = records.next_record()?
            {
                if record.offset.0 == 0 {
                    continue 'fetch;
                }
                let key = (next % DOCUMENTS).to_be_bytes();
                let is_intact =
                    (record.offset.0, record.key, record.value) == (next, Some(&key[..]), Some(&document[..]));
                ensure(is_intact, format!("offset {next} is missing or changed"))?;
                next += 1;
            }
        }
    }
    Ok(())
}
