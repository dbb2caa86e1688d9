//! Selects the records of `vltava consume` by key and timestamp.
//!
//! Every partition is read to its end. A key can be in any of them, because partitioners differ and partitions get
//! added, and producers need not write timestamps in order.

use super::decode::Decoder;
use base64ct::{Base64, Encoding};
use clap::{ArgGroup, Args};
use serde_json::Value;
use terminal::error::CliError;
use terminal::selectors::moment;
use vltava_client::{Bytes, ConsumedRecord, Timestamp, TopicPartition};

/// From 1973 to 5138. Other numbers are more likely seconds, microseconds or a date without dashes.
pub const EPOCH_MS: std::ops::Range<i64> = 100_000_000_000..100_000_000_000_000;

#[derive(Debug, Args)]
#[command(next_help_heading = "Search")]
#[command(group(ArgGroup::new("any_key").args(["key", "key_base64"])))]
// A group would commit or acknowledge the records that are left out.
#[command(group(ArgGroup::new("search").multiple(true).args(["key", "key_base64", "since", "until"])
    .conflicts_with_all(["group", "share_group"])))]
pub struct SearchOptions {
    /// Print the committed records with this key, and exit; with --from-end, follow it instead
    #[arg(long, short, value_name = "TEXT")]
    key: Option<String>,
    /// The same for a binary key
    #[arg(long, value_name = "BASE64", value_parser = base64)]
    key_base64: Option<Bytes>,
    /// Print only the key's latest value; the exit code is 4 if it is deleted, and 5 if it cannot be determined
    #[arg(long, requires = "any_key", conflicts_with_all = ["from_end", "max_messages", "field", "matching", "idle_ms"])]
    pub latest: bool,
    /// Print records from this time on: 2026-11-26T10:00 (UTC), epoch milliseconds, or -90m
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["offset", "from_beginning", "from_end"])]
    pub since: Option<Timestamp>,
    /// Print the existing records before this time, and exit
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true, conflicts_with = "from_end")]
    pub until: Option<Timestamp>,
}

fn base64(text: &str) -> Result<Bytes, &'static str> {
    Base64::decode_vec(text).map(Bytes::from).map_err(|_| "expected Base64, as in the key_base64 that --json prints")
}

fn time(text: &str) -> Result<Timestamp, String> {
    if text.parse().is_ok_and(|number: i64| number != 0 && !EPOCH_MS.contains(&number)) {
        return Err("a number must be epoch milliseconds, such as 1795687200000; write a date as 2026-11-26".to_owned());
    }
    moment(text)
}

impl SearchOptions {
    pub fn key(&self) -> Option<&[u8]> {
        self.key.as_deref().map(str::as_bytes).or(self.key_base64.as_deref())
    }

    /// `None` if every record is to be printed.
    pub fn search(&self) -> Option<Search<'_>> {
        (self.key().is_some() || self.since.is_some() || self.until.is_some()).then(|| Search {
            options: self,
            key_json: self.key.as_deref().and_then(|key| serde_json::from_str(key).ok()),
            has_encoded_keys: false,
        })
    }
}

pub struct Search<'a> {
    options: &'a SearchOptions,
    key_json: Option<Value>,
    /// Whether a key that was not decoded began like one with a schema id.
    has_encoded_keys: bool,
}

impl Search<'_> {
    pub async fn matches(
        &mut self,
        partition: &TopicPartition,
        record: &ConsumedRecord,
        decoder: Option<&mut Decoder<'_>>,
    ) -> Result<bool, CliError> {
        let SearchOptions { since, until, .. } = *self.options;
        if since.is_some_and(|since| record.timestamp < since) || until.is_some_and(|until| record.timestamp >= until) {
            return Ok(false);
        }
        if self.options.key().is_some_and(|key| record.key.as_deref() != Some(key)) {
            let Some(decoder) = decoder.filter(|_| self.options.key.is_some()) else {
                self.has_encoded_keys |= record.key.as_ref().is_some_and(|key| key.starts_with(&[0]));
                return Ok(false);
            };
            if !decoder.key(partition, record).await?.is_some_and(|key| self.is_decoded_key(&key)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A string may be given without its quotes.
    fn is_decoded_key(&self, key: &Value) -> bool {
        self.key_json.as_ref() == Some(key) || key.as_str() == self.options.key.as_deref()
    }

    pub fn not_found(&self) -> CliError {
        let is_hinted = self.has_encoded_keys && self.options.key.is_some();
        let hint = if is_hinted { "; some keys are binary or have a schema: use --key-base64 or --decode" } else { "" };
        CliError::missing(format!("no committed record with this key matches{hint}"))
    }
}
