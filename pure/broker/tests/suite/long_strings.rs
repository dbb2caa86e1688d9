//! A string in a request can have 32,767 bytes, and so can one in a response or a stored record. Whatever quotes it must still fit.

use crate::brokers::Brokers;
use bytes::Bytes;
use log::MemoryDisk;
use types::Rng;
use types::codec::{DecodeError, Reader, Writer};
use wire::sample::MESSAGES;
use wire::{ApiKey, Request, Response, ResponseHeader};

const SAMPLES: usize = 4;

fn is_valid(key: ApiKey, version: i16, body: &Bytes) -> bool {
    let mut reader = Reader::new(body.clone());
    Request::decode(key, &mut reader, version).is_ok() && reader.finish().is_ok()
}

/// The variants of a request in which one of its strings has the maximum length.
fn with_longest_strings(key: ApiKey, version: i16, sample: Bytes) -> impl Iterator<Item = Bytes> {
    let (is_compact, longest) = (key.is_flexible(version), "a".repeat(32_767));
    let positions = 0..sample.len();
    let replace = move |at: usize| {
        let mut reader = Reader::new(sample.slice(at..));
        reader.text(is_compact).ok().filter(|text| !text.is_empty() && !text.contains(char::is_control))?;
        let mut writer = Writer::default();
        writer.slice(&sample[..at]);
        writer.text(is_compact, &longest);
        writer.slice(&sample[sample.len() - reader.remaining()..]);
        Some(writer.buffer.freeze())
    };
    positions.filter_map(replace).filter(move |body| is_valid(key, version, body))
}

#[test]
fn every_response_and_the_metadata_log_stay_readable() {
    let (mut rng, mut responses, mut unreadable) = (Rng::new(1), 0, Vec::new());
    for key in ApiKey::ALL.iter().copied() {
        let message = MESSAGES.iter().find(|it| it.name == format!("{key}Request")).expect("each key has a request");
        let mut world = Brokers::single(MemoryDisk::new(1), 1, &[]);
        let mut connections = 1..;
        for version in message.versions.clone().flat_map(|version| [version; SAMPLES]) {
            for body in with_longest_strings(key, version, message.sample(&mut rng, version).into()) {
                let tags = vec![0; usize::from(key.is_flexible(version))];
                let header =
                    [&key.number().to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 9, 0, 1, b't'], &tags];
                let connection = world.connect(connections.next().expect("there are enough"));
                world.send_raw(connection, &[&header.concat(), &body[..]].concat());
                if world.is_waiting(connection) {
                    continue;
                }
                let mut reader = Reader::new(world.take_raw(connection).slice(4..));
                ResponseHeader::decode(&mut reader, key.response_header_version(version)).expect("a header");
                let response = Response::decode(key, &mut reader, version).map(drop);
                // The response to a retired version has no decoder.
                let is_readable = matches!(response, Ok(()) | Err(DecodeError::UnknownVersion { .. }));
                unreadable.extend((!is_readable).then_some((key, version)));
                responses += 1;
            }
        }
        Brokers::single(world.shut_down(), 1, &[]);
    }
    assert_eq!(unreadable, []);
    assert!(responses > 1_000, "only {responses} requests got a response");
}
