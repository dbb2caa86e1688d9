//! Compatibility with the records that Kafka writes.

use super::script::{App, stored};
use crate::group::Record;
use crate::group::streams::records;
use bytes::Bytes;
use expect_test::expect;
use types::Rng;
use types::codec::Reader;

/// Serialized by Kafka 4.3.1: a static member with a warm-up task that has yet to revoke an active task.
const KAFKA: [(&str, &str); 6] = [
    ("0011000167", "000000000005fffffffffffffff902000400000000011902156e756d2e7374616e6462792e7265706c69636173023100"),
    ("0017000167", "00000000000002023003026102620102026300000000000302026b0276000001010203000000010101000000"),
    ("0014000167", "00000000000501000800000000000003e8"),
    ("001300016700016d", "00000269000263032f68000493e000000000027001026800500002057a6f6e6502610000"),
    ("001500016700016d", "00000202300300000000000000010002023002000000020002023002000000040000"),
    (
        "001600016700016d",
        "000000000004000000030202023003000000000000000101000903000000020000000402023002000000020002023002000000040002\
         023002000000030100050200000003010100",
    ),
];

fn record((key, value): (&str, &str)) -> Record {
    let bytes =
        |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    Record { key: bytes(key), value: Some(bytes(value)) }
}

fn loaded(log: impl IntoIterator<Item = (&'static str, &'static str)>) -> App {
    let mut app = App::new();
    app.fixture.log = log.into_iter().map(record).collect();
    app.fixture.reload();
    app
}

#[test]
fn records_are_kafkas_byte_for_byte() {
    let app = loaded(KAFKA);
    let (stored, group, member) = (stored(&app.fixture.coordinator).unwrap(), "g".into(), "m".into());
    let written = [
        records::metadata(&group, stored.metadata()),
        records::topology(&group, &stored.topology.as_ref().unwrap().value),
        records::target_metadata(&group, stored.target_metadata()),
        records::member(&group, &member, &stored.members["m"]),
        records::target(&group, &member, &stored.targets["m"]),
        records::current(&group, &member, &stored.current["m"]),
    ];
    assert_eq!(written, KAFKA.map(record));
}

#[test]
fn a_group_of_kafka_4_4_continues() {
    // With tags 2 and 3, the epochs of the topology description.
    let metadata = "000000000005fffffffffffffff903000400000000020400000000030400000001";
    let mut app = loaded(KAFKA.into_iter().chain([(KAFKA[0].0, metadata)]));
    app.clients.entry("m".to_owned()).or_default().epoch = 4;
    app.check(
        "topic a 5; topic b 5; topic c 5; describe; beat m; beat m; describe",
        expect![[r#"
        describe: Reconciling epoch=5 assigned=5 m@4[0_0 0_1 s0_2 w0_4]
        beat m: epoch=6 [0_0 0_1] h:{a:{0,1},b:{0,1}}/{}
        beat m: epoch=6 [0_0 0_1 0_2 0_3 0_4] h:{a:{0,1,2,3,4},b:{0,1,2,3,4}}/{}
        describe: Stable epoch=6 assigned=6 m@6[0_0 0_1 0_2 0_3 0_4]
    "#]],
    );
}

#[test]
fn a_member_in_an_unknown_state_has_to_rejoin() {
    let current = "000000000004000000030901010101010100";
    let mut app = loaded(KAFKA.into_iter().chain([(KAFKA[5].0, current)]));
    app.clients.entry("m".to_owned()).or_default().epoch = 4;
    app.check("topic a 1; topic b 1; topic c 1; beat m quiet lost; beat m", expect![[r#"
        beat m quiet lost: FENCED_MEMBER_EPOCH The member is in an unknown state. It must abandon all its tasks and rejoin.
        beat m: epoch=6 [0_0] h:{a:{0},b:{0}}/{}
    "#]]);
}

#[test]
fn any_subset_of_records_loads_and_leftover_members_expire() {
    for subset in 1..1 << KAFKA.len() {
        let mut app = loaded(KAFKA.into_iter().enumerate().filter(|(at, _)| subset >> at & 1 == 1).map(|(_, it)| it));
        app.clients.entry("m".to_owned()).or_default().epoch = 4;
        ["describe", "beat m", "commit m 3 0", "wait 45000"].iter().for_each(|line| _ = app.run(line));
        assert!(stored(&app.fixture.coordinator).unwrap().member_ids().is_empty(), "subset {subset:b}");
    }
}

#[test]
fn damaged_records_are_errors_and_never_panic() {
    let read = |key: &Bytes, value: &Bytes| records::read(key[1].into(), &mut Reader::new(key.slice(2..)), Some(value));
    let mut rng = Rng::new(1);
    for (index, Record { key, value }) in KAFKA.map(record).into_iter().enumerate() {
        let value = value.unwrap();
        (0..value.len()).for_each(|end| assert!(read(&key, &value.slice(..end)).is_err()));
        for _ in 0..300 {
            let mut damaged = value.to_vec();
            damaged[usize::try_from(rng.below(value.len() as u64)).unwrap()] = rng.next_u64().to_le_bytes()[0];
            let damaged = Bytes::from(damaged);
            if read(&key, &damaged).is_ok() {
                let mut app = loaded(KAFKA);
                app.fixture.log[index].value = Some(damaged);
                app.clients.entry("m".to_owned()).or_default().epoch = 4;
                let lines = ["reload", "topic a 5", "topic b 5", "topic c 5", "beat m", "beat m", "describe"];
                lines.iter().for_each(|line| _ = app.run(line));
            }
        }
    }
}
