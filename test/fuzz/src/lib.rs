//! Fuzzes the protocol decoders with valid, mutated and random messages of every API version, and the parsers of
//! configuration and stored files. A case number determines its input.

mod allocations;
mod block_digests;
mod bucket_objects;
mod cidr;
mod client_metrics;
mod commit_metadata;
mod conditions;
mod console;
mod consumer_groups;
mod coordinator_records;
mod csv;
mod damage;
mod epoch_history;
mod journal;
mod legacy_messages;
mod local_copy;
mod log_directory;
mod manifests;
mod metadata_salvage;
mod mirror_specs;
mod placeholders;
mod progress_reports;
mod properties;
mod sasl;
mod schemas;
mod scram_users;
mod stores;
mod unread;

use bytes::Bytes;
use std::fmt;
use types::Rng;
use types::codec::{DecodeError, Reader, Writer};
use wire::sample::{MESSAGES, Message};
use wire::{ApiKey, Body, Request, RequestHeader, Response};

/// The most that decoding may allocate in total per input byte. The largest empty elements take about 35 times as much
/// in memory as on the wire. A list that has just doubled holds twice that, and its earlier allocations count too.
const ALLOCATED_BYTES_PER_BYTE: usize = 4 * 36;
const ALLOCATED_BYTES_FREE: usize = 1024;

/// Statistics of the cases run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    pub cases: u64,
    /// The cases that decoded successfully.
    pub valid: u64,
    /// The most that decoding allocated for each byte of a message of 256 bytes or more.
    pub worst: usize,
}

impl Tally {
    /// Runs one case, and panics if a property is violated.
    pub fn run(&mut self, case: u64) {
        if case.is_multiple_of(16) {
            sasl::run(&mut Rng::new(case));
            schemas::run(&mut Rng::new(case));
            scram_users::run(&mut Rng::new(case));
            legacy_messages::run(&mut Rng::new(case));
            unread::run(&mut Rng::new(case));
            journal::run(&mut Rng::new(case));
            block_digests::run(&mut Rng::new(case));
            epoch_history::run(&mut Rng::new(case));
            manifests::run(&mut Rng::new(case));
            cidr::run(&mut Rng::new(case));
            commit_metadata::run(&mut Rng::new(case));
            conditions::run(&mut Rng::new(case));
            client_metrics::run(&mut Rng::new(case));
            console::run(&mut Rng::new(case));
            consumer_groups::run(&mut Rng::new(case));
            coordinator_records::run(&mut Rng::new(case));
            csv::run(&mut Rng::new(case));
            stores::run(case);
            local_copy::run(case);
            metadata_salvage::run(case);
            log_directory::run(&mut Rng::new(case));
            bucket_objects::run(case);
            mirror_specs::run(&mut Rng::new(case));
            placeholders::run(&mut Rng::new(case));
            progress_reports::run(&mut Rng::new(case));
            properties::run(&mut Rng::new(case));
        }
        let mut rng = Rng::new(case);
        let subject = Subject::choose(&mut rng);
        let bytes = Bytes::from(subject.bytes(&mut rng));
        let (outcome, allocated) = allocations::count(|| subject.decode(bytes.clone()));
        let most = ALLOCATED_BYTES_PER_BYTE * bytes.len() + ALLOCATED_BYTES_FREE;
        assert!(allocated <= most, "{allocated} bytes allocated for {} bytes of {subject}", bytes.len());
        self.cases += 1;
        if bytes.len() >= 256 {
            self.worst = self.worst.max(allocated / bytes.len());
        }
        if let Ok((body, version)) = outcome {
            self.valid += 1;
            rewrite(body.as_ref(), version, &subject);
        }
    }
}

struct Subject {
    message: &'static Message,
    key: ApiKey,
    is_request: bool,
    version: i16,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} version {}", self.message.name, self.version)
    }
}

type Decoded = (Box<dyn Body>, i16);

impl Subject {
    fn choose(rng: &mut Rng) -> Subject {
        let key = pick(rng, ApiKey::ALL);
        let is_request = !rng.one_in(3);
        let name = format!("{key}{}", if is_request { "Request" } else { "Response" });
        let message = MESSAGES.iter().find(|message| message.name == name).expect("the schema has each key's messages");
        let versions: Vec<i16> = message.versions.clone().collect();
        Subject { message, key: *key, is_request, version: *pick(rng, &versions) }
    }

    fn bytes(&self, rng: &mut Rng) -> Vec<u8> {
        let mut bytes = Vec::new();
        if self.is_request {
            bytes.extend(self.key.number().to_be_bytes());
            // Occasionally an unsupported version.
            let version = if rng.one_in(50) { self.version.wrapping_add(100) } else { self.version };
            bytes.extend(version.to_be_bytes());
            bytes.extend([0, 0, 0, 9, 0, 2, b'm', b'e']);
            bytes.extend(vec![0; usize::from(self.key.is_flexible(version))]);
        }
        let kept = bytes.len();
        match rng.below(8) {
            0 => bytes.extend(damage::noise(rng)),
            _ => bytes.extend(self.message.sample(rng, self.version)),
        }
        // The header is rarely mutated, or decoding would seldom reach the body.
        let from = if rng.one_in(20) { 0 } else { kept };
        damage::damage(rng, &mut bytes, from);
        bytes
    }

    fn decode(&self, bytes: Bytes) -> Result<Decoded, DecodeError> {
        let mut reader = Reader::new(bytes);
        if !self.is_request {
            let body = Response::decode(self.key, &mut reader, self.version)?;
            return Ok((Box::new(body), self.version));
        }
        let (key, header) = RequestHeader::read(&mut reader)?;
        let version = header.request_api_version;
        Ok((Box::new(Request::decode(key, &mut reader, version)?), version))
    }
}

fn pick<'a, T>(rng: &mut Rng, among: &'a [T]) -> &'a T {
    let count = u64::try_from(among.len()).expect("a length fits 64 bits");
    &among[usize::try_from(rng.below(count)).expect("below a length")]
}

/// Checks that a decoded message encodes to its computed size, and that a second round trip gives the same bytes.
fn rewrite(body: &dyn Body, version: i16, subject: &Subject) {
    let first = encoded(body, version);
    let mut reader = Reader::new(first.clone());
    let again: Result<Box<dyn Body>, DecodeError> = if subject.is_request {
        Request::decode(body.key(), &mut reader, version).map(|body| Box::new(body) as _)
    } else {
        Response::decode(body.key(), &mut reader, version).map(|body| Box::new(body) as _)
    };
    let again = again.unwrap_or_else(|why| panic!("{subject} does not decode what it encoded: {why}"));
    assert_eq!(reader.finish(), Ok(()), "{subject}");
    assert_eq!(encoded(again.as_ref(), version), first, "{subject}");
}

fn encoded(body: &dyn Body, version: i16) -> Bytes {
    let mut writer = Writer::with_capacity(0);
    body.encode(&mut writer, version);
    assert_eq!(writer.buffer.len(), body.size(version), "{} {version}", body.key());
    writer.buffer.freeze()
}

#[cfg(test)]
mod tests {
    #[test]
    fn properties_hold_for_fixed_cases() {
        let mut tally = super::Tally::default();
        (0..20_000).for_each(|case| tally.run(case));
        assert!(tally.valid > 2_000, "too few cases are valid to try anything: {tally:?}");
        assert!(tally.valid < 18_000, "too few cases are damaged: {tally:?}");
    }
}
