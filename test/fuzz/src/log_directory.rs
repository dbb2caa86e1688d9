//! The files in the root of a log directory. A changed state file with a valid checksum does not crash its reader.

use crate::damage;
use log::SegmentList;
use server::{MetaProperties, stored_topic_ids};
use types::Rng;

const PROPERTIES: &str = "#comment\nversion=1\ncluster.id=a\\=b\nnode.id=3\ndirectory.id=AQEBAQEBAQEBAQEBAQEBAQ\n";
const SEGMENTS: &str = "1,0:7ffffffffffffff0:46:45:ffffffff:9a:0:0:3e9:1:0:0,7ffffffffffffff0:f:0:0:0:0:2:7:0:0:1:1";
const STATE: &str = "version 1\nowner AQEBAQEBAQEBAQEBAQEBAQ \"c\"\nrecovery takeover\njoining newcomer\nprevious 0000002a\n\
    directory AQEBAQEBAQEBAQEBAQEBAQ \"/data\"\nreplica t 0 AQEBAQEBAQEBAQEBAQEBAQ 1 2 3 0 closed -\n";

pub fn run(rng: &mut Rng) {
    let mut segments = SEGMENTS.as_bytes().to_vec();
    damage::damage(rng, &mut segments, 0);
    match SegmentList::decode(&String::from_utf8_lossy(&segments)) {
        Some(list) => assert_eq!(SegmentList::decode(&list.encode()), Some(list)),
        None => assert_ne!(segments, SEGMENTS.as_bytes()),
    }

    let mut properties = PROPERTIES.as_bytes().to_vec();
    damage::damage(rng, &mut properties, 0);
    let parsed = MetaProperties::parse(&properties);
    assert!(parsed.entries().all(|(name, value)| !name.contains('\n') && !value.contains('\n')));
    assert!(parsed.node_id().is_none() || parsed.entries().any(|(name, _)| name == "node.id" || name == "broker.id"));

    let topics = |state: &[u8]| {
        let read = |name: &str| Ok::<_, ()>(if name == ".vltava_state" { state.to_vec() } else { Vec::new() });
        stored_topic_ids(read).expect("reading does not fail")
    };
    let with_checksum = |body: &[u8]| [body, format!("crc32c {:08x}\n", record::crc32c(body)).as_bytes()].concat();
    let intact = with_checksum(STATE.as_bytes());
    assert_eq!(topics(&intact).len(), 1);
    let mut damaged = intact.clone();
    damage::damage(rng, &mut damaged, 0);
    assert!(damaged == intact || topics(&damaged).is_empty(), "a damaged state file was accepted");
    let mut body = STATE.as_bytes().to_vec();
    damage::damage(rng, &mut body, 0);
    assert!(topics(&with_checksum(&body)).len() <= body.len());
}
