//! Applies a search's filter and formats its matches, with `decode` on their decoded keys and values. It counts the records
//! that the filter could not be applied to, so that a search does not silently miss them.

use super::filter::{Filter, Verdict};
use super::view::{self, Limits};
use crate::call::Call;
use crate::error::ApiError;
use crate::reply::Sink;
use crate::schemas::converter::Converter;
use crate::schemas::decoding::{Contents, has_schema};
use operations::schemas::Part;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use vltava_client::{ConsumedRecord, TopicPartition};

/// The different reasons in one event.
const REASONS_MAX: usize = 8;

pub struct Scanner {
    pub filter: Arc<Filter>,
    /// `None` without `decode`.
    pub converter: Option<Converter>,
    /// The records that have not been reported yet, by the reason.
    undecoded: BTreeMap<String, u64>,
}

impl Scanner {
    pub fn read(call: &Call) -> Result<Scanner, ApiError> {
        let converter = call.params.flag("decode")?.then(|| Converter::new(call));
        Ok(Scanner { filter: Arc::new(Filter::read(&call.params)?), converter, undecoded: BTreeMap::new() })
    }

    pub async fn matches<'a>(
        &mut self,
        partition: &TopicPartition,
        records: &'a [ConsumedRecord],
    ) -> Result<Vec<&'a ConsumedRecord>, ApiError> {
        let (records, filter) = (Vec::from_iter(records), self.filter.clone());
        let parts = filter.parts();
        let verdicts = self.map(partition, &records, parts, move |record, contents| filter.judge(record, contents));
        let mut matches = Vec::new();
        for (verdict, record) in verdicts.await?.into_iter().zip(records) {
            match verdict {
                Verdict::Match => matches.push(record),
                Verdict::Mismatch => {}
                Verdict::NotJson => self.count("the value is not JSON, and has no schema id"),
                Verdict::Undecoded(reason) => self.count(&reason),
            }
        }
        Ok(matches)
    }

    /// Each record's event in a stream.
    pub async fn lines(
        &mut self,
        partition: &TopicPartition,
        records: &[&ConsumedRecord],
    ) -> Result<Vec<String>, ApiError> {
        let line = |mut event: Value| {
            event["type"] = "record".into();
            format!("{event}\n")
        };
        Ok(self.views(partition, records, &view::PREVIEW).await?.into_iter().map(line).collect())
    }

    pub async fn views(
        &mut self,
        partition: &TopicPartition,
        records: &[&ConsumedRecord],
        limits: &'static Limits,
    ) -> Result<Vec<Value>, ApiError> {
        let index = partition.1;
        self.map(partition, records, &Part::ALL, move |record, contents| view::decoded(index, record, contents, limits))
            .await
    }

    pub fn has_decoded(&self) -> bool {
        self.converter.as_ref().is_some_and(Converter::is_used)
    }

    /// Sends the counts since the last report, if there are any.
    pub async fn report(&mut self, sink: &Sink) {
        if self.undecoded.is_empty() {
            return;
        }
        let reasons = self.undecoded.iter().map(|(reason, records)| json!({ "reason": reason, "records": records }));
        let records: u64 = self.undecoded.values().sum();
        sink.event(json!({ "type": "undecoded", "records": records, "reasons": Value::from_iter(reasons) })).await;
        self.undecoded.clear();
    }

    /// Only one record's JSON is in memory at a time, so the results must be small.
    async fn map<T: Send + 'static>(
        &mut self,
        (topic, _): &TopicPartition,
        records: &[&ConsumedRecord],
        parts: &'static [Part],
        convert: impl Fn(&ConsumedRecord, &Contents) -> T + Send + 'static,
    ) -> Result<Vec<T>, ApiError> {
        let is_needed = || records.iter().any(|record| parts.iter().any(|part| has_schema(*part, record)));
        let Some(converter) = self.converter.as_mut().filter(|_| is_needed()) else {
            let plain = Contents::default();
            return Ok(records.iter().map(|record| convert(record, &plain)).collect());
        };
        let (topic, records) = (topic.to_string(), Vec::from_iter(records.iter().copied().cloned()));
        converter
            .run(async move |decoding| {
                let mut results = Vec::with_capacity(records.len());
                for record in &records {
                    results.push(convert(record, &decoding.contents(&topic, record, parts).await));
                }
                results
            })
            .await
    }

    fn count(&mut self, reason: &str) {
        if self.converter.is_none() {
            return;
        }
        let is_listed = self.undecoded.len() < REASONS_MAX || self.undecoded.contains_key(reason);
        let reason = if is_listed { reason } else { "other reasons" };
        match self.undecoded.get_mut(reason) {
            Some(records) => *records += 1,
            None => drop(self.undecoded.insert(reason.to_owned(), 1)),
        }
    }
}
