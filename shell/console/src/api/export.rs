//! Exports records as a file. One that lacks any of the requested records fails.

use super::records::{JSON_LINES, while_wanted};
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::records::export::Layout;
use crate::records::reader::Reader;
use crate::records::scanner::Scanner;
use crate::records::selection::{self, Ranges};
use crate::reply::{self, Outcome, Reply, Sink};
use crate::schemas::converter::Converter;
use crate::schemas::decoding::{Contents, Decoding, has_schema};
use axum::http::Version;
use std::time::Duration;
use std::vec::IntoIter;
use tokio::time::timeout;
use vltava_client::{ConsumedRecord, PartitionRecords, TopicPartition};

const RECORDS_MAX: u32 = 100_000;
const BYTES_MAX: usize = 256 << 20;
const CHUNK_BYTES: usize = 64 << 10;
const TIME: Duration = Duration::from_secs(50);

struct Export {
    reader: Reader,
    layout: Layout,
    converter: Option<Converter>,
    limit: Option<u32>,
}

pub async fn export(call: &Call) -> Outcome {
    let is_csv = call.params.choice("format", &["jsonl", "csv"])? == "csv";
    let is_committed = call.params.choice("isolation", &["read_committed", "read_uncommitted"])? == "read_committed";
    let limit = call.params.optional_integer("limit", 1..=RECORDS_MAX.into())?;
    let Scanner { filter, converter, .. } = Scanner::read(call)?;
    if converter.is_none() && call.params.optional_text("content")?.is_some() {
        return Err(ApiError::invalid("`content` needs decode=true"));
    }
    let is_decoded = converter.is_some() && call.params.choice("content", &["decoded", "stored"])? == "decoded";
    let layout = Layout { filter, is_csv, is_decoded };
    let mut ranges = selection::select(call, call.params.choice("from", &["oldest", "offset", "time"])?).await?.ranges;
    if let Some(warning) = call.report.warnings().pop() {
        return Err(ApiError::unavailable(warning));
    }
    let mut reader = Reader::with_isolation(call, ranges.len(), 10, is_committed);
    let held_back = if is_committed { end_at_stable_offsets(&reader, &mut ranges).await? } else { 0 };
    reader.assign(ranges).await?;
    // Until the first records arrive, a failure such as a denial can still have its status.
    let mut polled = reader.next().await?;
    while polled.as_ref().is_some_and(Vec::is_empty) {
        polled = reader.next().await?;
    }
    let (sink, mut response) = reply::stream(if is_csv { "text/csv; charset=utf-8" } else { JSON_LINES });
    response.headers_mut().insert("x-console-held-back", held_back.into());
    let (export, call) = (Export { reader, layout, converter, limit }, call.clone());
    tokio::task::spawn_local(async move {
        let result = timeout(TIME, while_wanted(&call, &sink, export.write(polled, &sink))).await;
        if let Err(error) = result.unwrap_or_else(|_| Err(ApiError::unavailable("it took too long"))) {
            tracing::warn!("a console export was aborted: {}", error.message);
            sink.bytes(format!("\nINCOMPLETE EXPORT: {}\n", error.message)).await;
            // In HTTP/1.0, which nginx uses by default, a broken connection looks like the end and could drop that line.
            if call.version != Version::HTTP_10 {
                sink.abort(error.message).await;
            }
        }
    });
    Ok(Reply::Other(reply::attachment(response)))
}

/// Returns the number of offsets that open transactions hold back.
async fn end_at_stable_offsets(reader: &Reader, ranges: &mut Ranges) -> Result<i64, ApiError> {
    let stable = reader.consumer.end_offsets(ranges.keys().cloned().collect()).await.doing("listing offsets")?;
    let mut held_back = 0;
    for (partition, range) in ranges {
        let end = stable.get(partition).map_or(range.end, |stable| stable.0.clamp(range.start, range.end));
        held_back += std::mem::replace(&mut range.end, end) - end;
    }
    Ok(held_back)
}

impl Export {
    async fn write(mut self, mut polled: Option<Vec<PartitionRecords>>, sink: &Sink) -> Result<(), ApiError> {
        let (mut chunk, mut sent, mut count) = (self.layout.header(), 0, 0);
        'all: while let Some(batches) = polled {
            for PartitionRecords { spot: partition, records, .. } in batches {
                let mut records = records.into_iter();
                while !records.as_slice().is_empty() {
                    for line in self.next_lines(&partition, &mut records).await? {
                        chunk += &line;
                        count += 1;
                        if count > RECORDS_MAX || sent + chunk.len() > BYTES_MAX {
                            let why = format!("it exceeds {RECORDS_MAX} records or {BYTES_MAX} bytes");
                            return Err(ApiError::conflict(why));
                        }
                        if self.limit == Some(count) {
                            break 'all;
                        }
                    }
                    if chunk.len() >= CHUNK_BYTES {
                        sent += chunk.len();
                        sink.bytes(std::mem::take(&mut chunk)).await;
                    }
                }
            }
            polled = self.reader.next().await?;
        }
        sink.bytes(chunk).await;
        Ok(())
    }

    /// Takes records until their lines fill a chunk. Decoded, a small batch can have gigabytes.
    async fn next_lines(
        &mut self,
        partition: &TopicPartition,
        records: &mut IntoIter<ConsumedRecord>,
    ) -> Result<Vec<String>, ApiError> {
        let (layout, partition, mut rest) = (self.layout.clone(), partition.clone(), std::mem::take(records));
        let parts = layout.parts();
        let is_needed = rest.as_slice().iter().any(|record| parts.iter().any(|part| has_schema(*part, record)));
        let take = async move |mut decoding: Option<&mut Decoding>| {
            let (mut lines, mut bytes) = (Vec::new(), 0);
            while bytes < CHUNK_BYTES
                && let Some(record) = rest.next()
            {
                let contents = match &mut decoding {
                    Some(decoding) => decoding.contents(&partition.0, &record, parts).await,
                    None => Contents::default(),
                };
                lines.extend(layout.line(&partition, &record, contents).inspect(|line| bytes += line.len()));
            }
            (lines, rest)
        };
        let (lines, rest) = match self.converter.as_mut().filter(|_| is_needed) {
            Some(converter) => converter.run(async move |decoding| take(Some(decoding)).await).await?,
            None => take(None).await,
        };
        *records = rest;
        Ok(lines)
    }
}
