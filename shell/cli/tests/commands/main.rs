//! End-to-end tests that run the binary as both broker and client, and compare its exact output.

mod acl;
mod admin;
mod cluster;
mod consume_share;
mod examples;
mod groups;
mod help;
mod kafka;
mod log;
mod manifest;
mod migrate;
mod mirror;
mod mirror_host;
mod mirror_schemas;
mod misconfiguration;
mod old_clients;
mod produce;
mod profiles;
mod quorum;
mod schema_validation;
mod schemas;
mod search;
mod secure;
mod security;
mod streams_member;
mod tiered;
mod transactions;
mod verify_replica;
mod world;

use expect_test::{Expect, expect};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;
use std::process::Child;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use vltava_client::{Client, ProducerOptions, ProducerRecord};
use vltava_process::Serve;
use world::{TIMEOUT_MAX, World};

/// Runs one command per line, with optional `< input`, and compares output and exit codes.
fn check(world: &World, script: &str, expected: Expect) {
    let lines = script.lines().map(str::trim).filter(|line| !line.is_empty());
    expected.assert_eq(&lines.map(|line| world.run(line)).collect::<String>());
}

#[test]
fn topics() {
    let world = World::start();
    check(
        &world,
        "topic list
        topic create rivers --partitions 2 --config retention.ms=1000
        topic create rivers
        topic create rivers --if-not-exists
        topic create rivers --json --if-not-exists
        topic create lakes --replication-factor 3
        topic create lakes --config retention.ms=long
        topic create lakes --config retentoin.ms=1
        topic create lakes --config oops
        topic list
        topic list --json
        topic describe rivers
        topic describe rivers --json
        topic describe rivres
        topic describe sea",
        expect![[r#"
            $ topic list
            no topics found; create one with `vltava topic create`
            $ topic create rivers --partitions 2 --config retention.ms=1000
            created topic rivers, 2 partitions, 1 replica
            $ topic create rivers
            vltava: creating topic `rivers`: Topic 'rivers' already exists. (TOPIC_ALREADY_EXISTS); use --if-not-exists to skip existing topics
            exit 1
            $ topic create rivers --if-not-exists
            already exists: topic rivers, 2 partitions, 1 replica
            $ topic create rivers --json --if-not-exists
            {"created":false,"partitions":2,"replication_factor":1,"topic":"rivers"}
            $ topic create lakes --replication-factor 3
            vltava: creating topic `lakes`: Unable to replicate the partition 3 time(s): The replication factor exceeds the 1 registered broker(s). (INVALID_REPLICATION_FACTOR)
            exit 1
            $ topic create lakes --config retention.ms=long
            vltava: creating topic `lakes`: Invalid value long for configuration retention.ms: Not a number of type LONG (INVALID_CONFIG)
            exit 1
            $ topic create lakes --config retentoin.ms=1
            vltava: creating topic `lakes`: Unknown topic config name: retentoin.ms (did you mean retention.ms?) (INVALID_CONFIG)
            exit 1
            $ topic create lakes --config oops
            error: invalid value 'oops' for '--config <KEY=VALUE>': expected KEY=VALUE

            For more information, try '--help'.
            exit 2
            $ topic list
            TOPIC   PARTITIONS  REPLICAS
            rivers           2         1
            $ topic list --json
            [{"id":"ID","internal":false,"partitions":2,"replication_factor":1,"topic":"rivers"}]
            $ topic describe rivers
            topic     rivers
            id        ID
            replicas  1
            size      0 B
            configs   retention.ms=1000

            PARTITION  LEADER  REPLICAS  ISR  START  END  SIZE
                    0       1  1         1        0    0   0 B
                    1       1  1         1        0    0   0 B
            $ topic describe rivers --json
            {"configs":[{"name":"retention.ms","sensitive":false,"source":"topic","value":"1000"}],"id":"ID","internal":false,"partitions":[{"end_offset":0,"isr":[1],"leader":1,"partition":0,"replicas":[1],"size_bytes":SIZE,"start_offset":0},{"end_offset":0,"isr":[1],"leader":1,"partition":1,"replicas":[1],"size_bytes":SIZE,"start_offset":0}],"replication_factor":1,"topic":"rivers"}
            $ topic describe rivres
            vltava: topic `rivres` does not exist: did you mean `rivers`?
            exit 4
            $ topic describe sea
            vltava: topic `sea` does not exist: see `vltava topic list`, or run `vltava topic create sea`
            exit 4
        "#]],
    );
    check(
        &world,
        "topic alter rivers --partitions 3 --config max.message.bytes=2000 --delete-config retention.ms
        topic describe rivers
        topic alter rivers --partitions 1
        topic alter rivers --config max.message.bytes=-5
        topic alter rivers
        topic alter river --partitions 4
        topic delete rivers
        topic delete rivers
        topic delete rivers --if-exists --json
        topic list --json",
        expect![[r#"
            $ topic alter rivers --partitions 3 --config max.message.bytes=2000 --delete-config retention.ms
            altered topic rivers
            $ topic describe rivers
            topic     rivers
            id        ID
            replicas  1
            size      0 B
            configs   max.message.bytes=2000

            PARTITION  LEADER  REPLICAS  ISR  START  END  SIZE
                    0       1  1         1        0    0   0 B
                    1       1  1         1        0    0   0 B
                    2       1  1         1        0    0   0 B
            $ topic alter rivers --partitions 1
            vltava: altering topic `rivers`: Topic rivers has 3 partition(s); the new count 1 must be higher. (INVALID_PARTITIONS)
            exit 1
            $ topic alter rivers --config max.message.bytes=-5
            vltava: altering topic `rivers`: Invalid value -5 for configuration max.message.bytes: Value must be at least 0 (INVALID_CONFIG)
            exit 1
            $ topic alter rivers
            vltava: nothing to alter: specify --config, --delete-config or --partitions
            exit 2
            $ topic alter river --partitions 4
            vltava: topic `river` does not exist: did you mean `rivers`?
            exit 4
            $ topic delete rivers
            deleted topic rivers
            $ topic delete rivers
            vltava: topic `rivers` does not exist: see `vltava topic list`, or run `vltava topic create rivers`
            exit 4
            $ topic delete rivers --if-exists --json
            {"deleted":false,"topic":"rivers"}
            $ topic list --json
            []
        "#]],
    );
}

#[test]
fn records() {
    let world = World::start();
    check(
        &world,
        r"topic create rivers --partitions 2
        produce rivers --partition 0 --key-separator = --null-marker NULL --header from=spring < a=1|b=2=2|plain|a=NULL|=
        produce rivers --partition 1 --compression zstd --json < only
        produce rivers --partition 2 < lost
        produce rivres < lost
        produce rivers --file /no/such/file
        consume rivers --partition 0 --from-beginning --exit-at-end --format '%p@%o [%k]=[%v] %h %t 100%%'
        consume rivers --partition 0 --offset 1 --max-messages 2
        consume rivers --partition 1 --from-beginning -n 1 --json
        consume rivers --offset 9 --partition 1
        consume rivers --exit-at-end
        consume rivers --from-beginning --offset 1
        consume rivers --format %x
        consume rivers --partition 7
        topic describe rivers --json",
        expect![[r#"
            $ topic create rivers --partitions 2
            created topic rivers, 2 partitions, 1 replica
            $ produce rivers --partition 0 --key-separator = --null-marker NULL --header from=spring
            sent 5 records (12 B) to rivers
            $ produce rivers --partition 1 --compression zstd --json
            {"bytes":4,"records":1,"seconds":SECONDS,"topic":"rivers"}
            $ produce rivers --partition 2
            vltava: topic `rivers` has no partition 2: valid partitions are 0 to 1
            exit 4
            $ produce rivres
            vltava: topic `rivres` does not exist: did you mean `rivers`?
            exit 4
            $ produce rivers --file /no/such/file
            vltava: --file /no/such/file: No such file or directory (os error NUMBER)
            exit 2
            $ consume rivers --partition 0 --from-beginning --exit-at-end --format '%p@%o [%k]=[%v] %h %t 100%%'
            0@0 [a]=[1] from=spring rivers 100%
            0@1 [b]=[2=2] from=spring rivers 100%
            0@2 []=[plain] from=spring rivers 100%
            0@3 [a]=[] from=spring rivers 100%
            0@4 []=[] from=spring rivers 100%
            $ consume rivers --partition 0 --offset 1 --max-messages 2
            2=2
            plain
            $ consume rivers --partition 1 --from-beginning -n 1 --json
            {"headers":[],"key":null,"offset":0,"partition":1,"timestamp":TIME,"topic":"rivers","value":"only"}
            $ consume rivers --offset 9 --partition 1
            vltava: offset 9 is out of range for partition 1 of topic `rivers`, whose end offset is 1: use a lower --offset or another --partition
            exit 1
            $ consume rivers --exit-at-end
            warning: printed no records, because consuming starts at the end by default: add --from-beginning
            $ consume rivers --from-beginning --offset 1
            error: the argument '--from-beginning' cannot be used with '--offset <START>'

            Usage: vltava consume --from-beginning <TOPIC>...

            For more information, try '--help'.
            exit 2
            $ consume rivers --format %x
            error: invalid value '%x' for '--format <TEMPLATE>': unknown placeholder %x: expected one of %k %v %K %S %h %H %t %p %o %T %% or \n \r \t \0 \xHH \\; see `vltava consume --help`

            For more information, try '--help'.
            exit 2
            $ consume rivers --partition 7
            vltava: topic `rivers` has no partition 7: valid partitions are 0 to 1
            exit 4
            $ topic describe rivers --json
            {"configs":[],"id":"ID","internal":false,"partitions":[{"end_offset":5,"isr":[1],"leader":1,"partition":0,"replicas":[1],"size_bytes":SIZE,"start_offset":0},{"end_offset":1,"isr":[1],"leader":1,"partition":1,"replicas":[1],"size_bytes":SIZE,"start_offset":0}],"replication_factor":1,"topic":"rivers"}
        "#]],
    );
}

#[test]
fn records_in_other_formats() {
    let world = World::start();
    check(
        &world,
        r#"topic create rivers --partitions 2
        produce rivers -p 0 -K :: -D ';' < a::1;b::2;;plain
        produce rivers -p 1 --headers-separator ~ --key-separator ~ < h:1,g:2~key~value|~~|none
        produce rivers -p 1 --headers-separator ~ < h~value
        produce rivers --from-json < {"key":"k","value_base64":"//4=","headers":[{"name":"a","value":"b"}],"timestamp":5,"partition":1}|{"value":null,"partition":1}
        produce rivers --from-json < {"value":1,
        consume rivers -p 0 --offset beginning -e -f '%o %k=%s (%K,%S)\n'
        consume rivers -p 0 -o -2 -e
        consume rivers -p 0 -o 2 -e -D ';'
        consume rivers -p 0 -o soon
        consume rivers -p 1 -o 2100-01-01 -e
        consume rivers -p 1 -o 2020-01-01 -c 2 -f '%h|%k|%s'
        consume rivers -p 1 -o 1 -c 3 --json"#,
        expect![[r#"
            $ topic create rivers --partitions 2
            created topic rivers, 2 partitions, 1 replica
            $ produce rivers -p 0 -K :: -D ';'
            sent 4 records (10 B) to rivers
            $ produce rivers -p 1 --headers-separator ~ --key-separator ~
            sent 3 records (12 B) to rivers
            $ produce rivers -p 1 --headers-separator ~
            vltava: line 1: invalid header `h`: expected NAME:VALUE with a UTF-8 name
            no records stored
            exit 2
            $ produce rivers --from-json
            sent 2 records (3 B) to rivers
            warning: topic `rivers` has retention.ms=604800000, and some imported records are older; Vltava counts it from now, but Kafka and earlier releases may delete them at once
            $ produce rivers --from-json
            vltava: line 1: invalid JSON: EOF while parsing a value at column 11
            no records stored
            exit 2
            $ consume rivers -p 0 --offset beginning -e -f '%o %k=%s (%K,%S)\n'
            0 a=1 (1,1)
            1 b=2 (1,1)
            2 = (-1,0)
            3 =plain
             (-1,6)
            $ consume rivers -p 0 -o -2 -e

            plain

            $ consume rivers -p 0 -o 2 -e -D ';'
            ;plain
            ;
            $ consume rivers -p 0 -o soon
            error: invalid value 'soon' for '--offset <START>': expected a time such as 2026-11-26T10:00:00 (UTC unless it has an offset), epoch milliseconds, or -90m

            For more information, try '--help'.
            exit 2
            $ consume rivers -p 1 -o 2100-01-01 -e
            $ consume rivers -p 1 -o 2020-01-01 -c 2 -f '%h|%k|%s'
            h=1,g=2|key|value
            ||
            $ consume rivers -p 1 -o 1 -c 3 --json
            {"headers":[],"key":"","offset":1,"partition":1,"timestamp":TIME,"topic":"rivers","value":""}
            {"headers":[],"key":null,"offset":2,"partition":1,"timestamp":TIME,"topic":"rivers","value":"none"}
            {"headers":[{"name":"a","value":"b"}],"key":"k","offset":3,"partition":1,"timestamp":TIME,"topic":"rivers","value_base64":"//4="}
        "#]],
    );
    // The consumer's output is valid input for the producer.
    let lines = world.feed("consume rivers -p 1 -o beginning -e --json", b"").stdout;
    world.run("topic create copy --partitions 2");
    world.feed("produce copy --from-json", &lines);
    let copied = world.feed("consume copy -p 1 -o beginning -e --json", b"").stdout;
    let lines = String::from_utf8(lines).expect("JSON is text");
    assert_eq!(
        String::from_utf8(copied).expect("JSON is text"),
        lines.replace(r#""topic":"rivers""#, r#""topic":"copy""#)
    );
}

#[test]
fn speed_is_measured() {
    let world = World::start();
    world.run("topic create rivers --partitions 2");
    let json = |command: &str| -> serde_json::Value {
        let out = world.feed(command, b"").stdout;
        serde_json::from_slice(&out).unwrap_or_else(|error| panic!("{command}: {error}: {out:?}"))
    };
    let sent = json("perf produce rivers --num-records 2000 --record-size 100 --json");
    assert_eq!((&sent["records"], &sent["bytes"]), (&2000.into(), &200_000.into()));
    let millis = |name: &str| sent["latency_ms"][name].as_f64().expect("a number");
    assert!(0.0 < millis("p50") && millis("p50") <= millis("p99") && millis("p99") <= millis("max"), "{sent}");
    let read = json("perf consume rivers --json");
    assert_eq!((&read["records"], &read["bytes"]), (&2000.into(), &200_000.into()));
    assert!(json("perf consume rivers --num-records 500 --json")["records"].as_u64() >= Some(500));
    let paced = json("perf produce rivers --num-records 200 --record-size 10 --throughput 1000 --json");
    assert!(paced["records_per_second"].as_f64().expect("a number") <= 1010.0, "{paced}");
    let text = world.run("perf produce rivers --num-records 10 -z zstd --acks 1");
    assert!(text.contains("\n10 records sent, ") && text.contains(" ms 99.9th.\n"), "{text}");
    for output in [text, world.run("kafka-consumer-perf-test --topic rivers --num-records 1"), world.log()] {
        assert_eq!(output.contains("this is a quick build"), cfg!(debug_assertions), "{output}");
    }
    assert!(world.run("perf consume lakes").ends_with("exit 4\n"));
}

#[test]
fn idle_partitions_leave_descriptors_for_connections() {
    let world = World::with_open_files(400);
    world.run("topic create rivers --partitions 260");
    // With one file for each partition these would be too many.
    let others: Vec<TcpStream> = (0..180).map(|_| TcpStream::connect(world.bootstrap()).expect("it listens")).collect();
    let count = 5_000;
    let records: Vec<String> = (0..count).map(|number| format!("{number}={number}")).collect();
    let sent = world.run(&format!("produce rivers --key-separator = < {}", records.join("|")));
    assert!(sent.contains(&format!("sent {count} records")), "{sent}");
    let read = world.feed("consume rivers --from-beginning --exit-at-end", b"").stdout;
    assert_eq!(read.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).count(), count);
    drop(others);
}

#[test]
fn writes_to_more_partitions_than_descriptors_are_not_rejected() {
    let world = World::with_open_files(400);
    world.run("topic create rivers --partitions 600");
    let records: Vec<String> = (0..6_000).map(|number| format!("{number}={number}")).collect();
    let sent = world.run(&format!("produce rivers --key-separator = < {}", records.join("|")));
    assert!(sent.contains("sent 6000 records"), "{sent}");
    assert!(!world.log().contains("Too many open files"), "{}", world.log());

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let committed = runtime.block_on(async {
        let options = ProducerOptions { transactional_id: Some("writer".into()), ..ProducerOptions::default() };
        let producer = Client::connect(world.bootstrap()).await?.producer(options);
        producer.init_transactions().await?;
        producer.begin_transaction()?;
        for key in records {
            let record = ProducerRecord { topic: "rivers".into(), key: Some(key.into()), ..Default::default() };
            drop(producer.send(record).await?);
        }
        producer.commit_transaction().await?;
        // This waits for the markers.
        Client::connect(world.bootstrap()).await?.fence_producer("writer").await?;
        Ok::<(), Box<dyn std::error::Error>>(())
    });
    committed.expect("the transaction commits");
    assert!(!world.log().contains("Too many open files"), "{}", world.log());
}

#[test]
fn connection_limits_change_at_runtime() {
    let world = World::start();
    world.run("config alter --broker default max.connections.per.ip=20");
    let is_closed = |mut stream: &TcpStream| {
        stream.set_read_timeout(Some(Duration::from_millis(20))).expect("a duration");
        matches!(stream.read(&mut [0]), Ok(0))
    };
    loop {
        let streams: Vec<TcpStream> =
            (0..30).map(|_| TcpStream::connect(world.bootstrap()).expect("it listens")).collect();
        let closed = streams.iter().filter(|stream| is_closed(stream)).count();
        assert!(closed <= 30, "{closed}");
        if closed >= 10 {
            return;
        }
        assert!(world.is_within_timeout(), "all connections stay");
    }
}

#[test]
fn a_setting_that_would_delete_all_records_prevents_startup() {
    let world = World::start();
    for setting in ["log.retention.hours=0", "log.retention.ms=0"] {
        let serve = Serve::new().at("127.0.0.1:0", world.file("other"));
        let printed = serve.set(["vltava.http.listen=127.0.0.1:0", setting]).refusal();
        assert!(printed.contains(setting.split('=').next().unwrap_or_default()), "{printed}");
    }
}

#[test]
fn every_codec_and_acknowledgement_delivers() {
    let world = World::start();
    world.run("topic create rivers --partitions 1");
    let lines: Vec<String> = (0..500).map(|number| format!("{number}")).collect();
    let mut sent = Vec::new();
    for options in ["gzip", "snappy", "lz4", "zstd", "none", "none --acks 1", "none --acks 0"] {
        world.run(&format!("produce rivers --compression {options} < {}", lines.join("|")));
        sent.extend(lines.clone());
    }
    let total = sent.len();
    // With acks=0 nothing confirms delivery, so wait for as many records as were sent.
    let out = world.run(&format!("consume rivers --from-beginning --max-messages {total}"));
    let received: Vec<&str> = out.lines().skip(1).collect();
    assert_eq!(received, sent);
}

#[test]
fn binary_data_is_preserved() {
    let world = World::start();
    world.run("topic create rivers --partitions 1");
    world.feed("produce rivers", b"\xff\xfe\n\x00\n");
    check(
        &world,
        "consume rivers --from-beginning --exit-at-end --json",
        expect![[r#"
        $ consume rivers --from-beginning --exit-at-end --json
        {"headers":[],"key":null,"offset":0,"partition":0,"timestamp":TIME,"topic":"rivers","value_base64":"//4="}
        {"headers":[],"key":null,"offset":1,"partition":0,"timestamp":TIME,"topic":"rivers","value":"\u0000"}
    "#]],
    );
    assert_eq!(world.feed("consume rivers --from-beginning --exit-at-end", b"").stdout, b"\xff\xfe\n\x00\n");
}

#[test]
fn groups() {
    let world = World::start();
    check(
        &world,
        "group list
        topic create rivers --partitions 1
        produce rivers < 1|2|3|4
        consume rivers --group readers --from-beginning --max-messages 3
        group list
        group describe readers
        group describe readers --json
        consume rivers --group readers --exit-at-end
        group describe readers
        group describe reader
        group describe nobody",
        expect![[r#"
            $ group list
            no groups found
            $ topic create rivers --partitions 1
            created topic rivers, 1 partition, 1 replica
            $ produce rivers
            sent 4 records (4 B) to rivers
            $ consume rivers --group readers --from-beginning --max-messages 3
            1
            2
            3
            $ group list
            GROUP    STATE  PROTOCOL  LAG
            readers  Empty  classic     1
            $ group describe readers
            group        readers
            type         classic
            state        Empty
            assignor     -
            coordinator  1
            members      0
            lag          1

            TOPIC   PARTITION  COMMITTED  END  LAG  MEMBER  LAG AGE
            rivers          0          3    4    1  -       AGE
            $ group describe readers --json
            {"assignor":"","coordinator":1,"group":"readers","group_type":"classic","lag":1,"members":[],"partitions":[{"committed":3,"end_offset":4,"lag":1,"lag_age_ms":AGE,"member":null,"partition":0,"topic":"rivers"}],"state":"Empty","type":"consumer"}
            $ consume rivers --group readers --exit-at-end
            4
            $ group describe readers
            group        readers
            type         classic
            state        Empty
            assignor     -
            coordinator  1
            members      0
            lag          0

            TOPIC   PARTITION  COMMITTED  END  LAG  MEMBER  LAG AGE
            rivers          0          4    4    0  -       -
            $ group describe reader
            vltava: group `reader` does not exist: did you mean `readers`?
            exit 4
            $ group describe nobody
            vltava: group `nobody` does not exist: see `vltava group list`
            exit 4
        "#]],
    );
    let mut member = world.spawn("consume rivers --group readers");
    let mut lines = BufReader::new(member.stdout.take().expect("it is a pipe")).lines();
    // It resumes at the group's committed offset, so it prints the next produced record first.
    world.run("produce rivers < 5");
    assert_eq!(lines.next().expect("it prints").expect("a pipe can be read"), "5");
    while !world.run("group describe readers").contains("lag          0\n") {
        assert!(world.is_within_timeout(), "the printed records are not committed");
    }
    check(
        &world,
        "group describe readers
        group delete readers",
        expect![[r#"
            $ group describe readers
            group        readers
            type         classic
            state        Stable
            assignor     range
            coordinator  1
            members      1
            lag          0

            TOPIC   PARTITION  COMMITTED  END  LAG  MEMBER                                           LAG AGE
            rivers          0          5    5    0  MEMBER  -

            MEMBER                                           CLIENT      HOST        PARTITIONS
            MEMBER  vltava-cli  /127.0.0.1  1
            $ group delete readers
            vltava: deleting group `readers`: NON_EMPTY_GROUP; stop its consumers first
            exit 1
        "#]],
    );
    world.stop(member);
    check(
        &world,
        "group describe readers
        group delete readers
        group delete readers
        group list --json",
        expect![[r#"
            $ group describe readers
            group        readers
            type         classic
            state        Empty
            assignor     -
            coordinator  1
            members      0
            lag          0

            TOPIC   PARTITION  COMMITTED  END  LAG  MEMBER  LAG AGE
            rivers          0          5    5    0  -       -
            $ group delete readers
            deleted group readers
            $ group delete readers
            vltava: group `readers` does not exist: see `vltava group list`
            exit 4
            $ group list --json
            []
        "#]],
    );
}

#[test]
fn a_group_shares_a_large_file() {
    let world = World::start();
    world.run("topic create rivers --partitions 12");
    let mut lines: Vec<String> =
        (0..20_000_u64).map(|number| format!("{:x} of the rivers", number * 0x9e37_79b9)).collect();
    world.feed("produce rivers --compression zstd", (lines.join("\n") + "\n").as_bytes());
    let (sender, printed) = mpsc::channel();
    let members: Vec<Child> = (0..3)
        .map(|_| {
            let mut member = world.spawn("consume rivers --group readers --from-beginning --format '%p %o %v'");
            let (pipe, sender) = (member.stdout.take().expect("it is a pipe"), sender.clone());
            // Ends with the pipe, or with the test.
            thread::spawn(move || BufReader::new(pipe).lines().try_for_each(|line| sender.send(line)));
            member
        })
        .collect();
    // Assignments change as members join: a record may be printed twice, but none is skipped.
    let mut received = BTreeMap::new();
    while received.len() < lines.len() {
        let line = printed.recv_timeout(TIMEOUT_MAX).unwrap_or_else(|_| panic!("{} records arrived", received.len()));
        let line = line.expect("a pipe can be read");
        let mut parts = line.splitn(3, ' ').map(str::to_owned);
        received.insert((parts.next(), parts.next()), parts.next().expect("three parts"));
    }
    members.into_iter().for_each(|member| world.stop(member));
    let mut received: Vec<String> = received.into_values().collect();
    received.sort();
    lines.sort();
    assert!(received == lines, "the output differs from the input");
    assert!(world.run("group describe readers").contains("lag          0\n"));
}

#[test]
fn a_group_resumes_after_the_printed_records() {
    let world = World::start();
    world.run("topic create rivers --partitions 3");
    let lines: String = (0..20_000).map(|number| format!("{number:05}\n")).collect();
    world.feed("produce rivers", lines.as_bytes());
    let printed = |command: &str| {
        let output = world.feed(command, b"");
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("it is text").lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let kafka = "kafka-console-consumer --topic rivers --from-beginning --formatter-property print.partition=true \
                 --formatter-property print.offset=true --formatter-property 'key.separator= '";
    let ours = "consume rivers --from-beginning --format 'Partition:%p Offset:%o %v'";
    let mut all = Vec::new();
    for (command, count) in [
        (format!("{ours} --group readers --max-messages 1000"), 1000),
        (format!("{kafka} --group readers --max-messages 1000"), 1000),
        (format!("{ours} --group readers --max-messages 1"), 1),
        (format!("{ours} --group readers --exit-at-end"), 17_999),
    ] {
        let lines = printed(&command);
        assert_eq!(lines.len(), count, "{command}");
        all.extend(lines);
    }
    let mut next = BTreeMap::new();
    for line in &all {
        let mut words = line.split(' ');
        let (partition, offset) = (words.next().expect("three words"), words.next().expect("three words"));
        let expected = next.entry(partition.to_owned()).or_insert(0);
        assert_eq!(offset, format!("Offset:{expected}"), "of {partition}");
        *expected += 1;
    }
    assert_eq!(all.len(), 20_000);
}

#[test]
fn a_closed_pipe_commits_no_unprinted_records() {
    let world = World::start();
    world.run("topic create rivers --partitions 3");
    let lines: String = (0..60_000).map(|number| format!("{number:05} of the rivers\n")).collect();
    world.feed("produce rivers", lines.as_bytes());
    let mut reader = world.spawn("consume rivers --group readers --from-beginning");
    let first = BufReader::new(reader.stdout.take().expect("it is a pipe")).lines().next();
    let first = first.expect("it prints").expect("a pipe can be read");
    // The pipe is closed by now, as by `head -n 1`.
    assert!(reader.wait().expect("our own child can be waited for").success());
    assert!(world.run("group describe readers").contains("members      0\n"), "it has not left the group");
    let rest = world.feed("consume rivers --group readers --from-beginning --exit-at-end", b"").stdout;
    let mut rest: Vec<&str> = std::str::from_utf8(&rest).expect("it is text").lines().chain([&*first]).collect();
    rest.sort_unstable();
    rest.dedup();
    assert_eq!(rest.len(), 60_000, "unread records were committed");
}

#[test]
fn an_unreachable_broker_is_reported() {
    let world = World::without_broker();
    check(
        &world,
        "topic list
        group list --bootstrap here
        topic create
        produce",
        expect![[r#"
            $ topic list
            vltava: cannot connect to a broker at BROKER (Connection refused (os error NUMBER)): check the address and security.protocol, or start a broker with `vltava serve`
            exit 3
            $ group list --bootstrap here
            vltava: invalid bootstrap address `here`: expected HOST:PORT, such as 127.0.0.1:9092
            exit 2
            $ topic create
            error: the following required arguments were not provided:
              <TOPIC>...

            Usage: vltava topic create <TOPIC>...

            For more information, try '--help'.
            exit 2
            $ produce
            error: the following required arguments were not provided:
              <TOPIC>

            Usage: vltava produce <TOPIC>

            For more information, try '--help'.
            exit 2
        "#]],
    );
}

#[test]
fn kafka_client_options_are_accepted() {
    let world = World::start();
    let file = world.file("client.properties");
    std::fs::write(&file, format!("bootstrap.servers={}\nrequest.timeout.ms=5000\n", world.bootstrap()))
        .expect("a file");
    let script = "topic create rivers -X client.id=me -X request.timeout.ms=5000
        topic list --bootstrap '' --command-config FILE
        topic list --bootstrap '' --command-config FILE -X request.timeout.ms=soon
        topic list --bootstrap '' -X bootstrap.servers=BROKER
        topic list --bootstrap-server BROKER
        topic list -X linger.ms=5
        topic list -X sasl.mechanism=PLAIN
        topic list -X clientid=me
        doctor -X clientid=me
        topic list -X oops
        topic list --command-config nowhere.properties
        produce rivers -X linger.ms=1 -X acks=1 -X compression.type=zstd < Vltava|Otava
        produce rivers -X acks=1 -X enable.idempotence=true < Vltava
        consume rivers -o beginning -e -X fetch.max.bytes=1000
        consume rivers -X group.id=readers";
    let script = script.replace("FILE", &file).replace("BROKER", world.bootstrap());
    let printed: String = script.lines().map(|line| world.run(line.trim())).collect();
    let printed = printed.replace(&file, "FILE").replace(world.bootstrap(), "BROKER");
    expect![[r#"
        $ topic create rivers -X client.id=me -X request.timeout.ms=5000
        created topic rivers, 1 partition, 1 replica
        $ topic list --bootstrap '' --command-config FILE
        TOPIC   PARTITIONS  REPLICAS
        rivers           1         1
        $ topic list --bootstrap '' --command-config FILE -X request.timeout.ms=soon
        vltava: request.timeout.ms=soon: expected an integer from 0 to 9223372036854775807
        exit 2
        $ topic list --bootstrap '' -X bootstrap.servers=BROKER
        TOPIC   PARTITIONS  REPLICAS
        rivers           1         1
        $ topic list --bootstrap-server BROKER
        TOPIC   PARTITIONS  REPLICAS
        rivers           1         1
        $ topic list -X linger.ms=5
        vltava: linger.ms does not apply to this type of client: remove it
        exit 2
        $ topic list -X sasl.mechanism=PLAIN
        vltava: sasl.mechanism requires SASL: set security.protocol to SASL_SSL or SASL_PLAINTEXT
        exit 2
        $ topic list -X clientid=me
        vltava: unknown option clientid: did you mean client.id?
        exit 2
        $ doctor -X clientid=me
        vltava: unknown option clientid: did you mean client.id?
        exit 2
        $ topic list -X oops
        error: invalid value 'oops' for '-X <NAME=VALUE>': expected KEY=VALUE

        For more information, try '--help'.
        exit 2
        $ topic list --command-config nowhere.properties
        vltava: nowhere.properties: No such file or directory (os error NUMBER)
        exit 2
        $ produce rivers -X linger.ms=1 -X acks=1 -X compression.type=zstd
        sent 2 records (11 B) to rivers
        $ produce rivers -X acks=1 -X enable.idempotence=true
        vltava: enable.idempotence=true cannot be used when acks is not all: set acks=all; or set enable.idempotence=false and remove transactional.id
        exit 2
        $ consume rivers -o beginning -e -X fetch.max.bytes=1000
        Vltava
        Otava
        $ consume rivers -X group.id=readers
        vltava: the property group.id is not supported by this command: use --group
        exit 2
    "#]].assert_eq(&printed);
    let sasl = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=a -X sasl.password=b";
    let doctor = world.run(&format!("doctor {sasl}"));
    assert!(doctor.contains("fix: the listener does not use SASL: set security.protocol"), "{doctor}");
    assert!(
        doctor.contains("authentication or the TLS handshake failed") && !doctor.contains("ApiVersions"),
        "{doctor}"
    );
    let list = world.run(&format!("topic list {sasl}"));
    assert!(list.contains("set security.protocol to PLAINTEXT or SSL") && list.ends_with("exit 1\n"), "{list}");
}

#[test]
fn help_shows_examples() {
    let world = World::without_broker();
    for command in ["topic create", "topic alter", "topic describe", "produce", "consume", "group describe"] {
        let help = world.run(&format!("{command} --help"));
        assert!(help.contains("Examples:\n  vltava ") || help.contains("Examples:\n  echo"), "{help}");
    }
    assert!(world.run("--help").contains("Exit codes:\n  0  Success"));
}

#[test]
fn shells_complete_names() {
    let world = World::start();
    world.run("topic create rivers");
    world.run("produce rivers < a");
    world.run("consume rivers --group readers --from-beginning --max-messages 1");
    assert_eq!(world.run("completion --names topics"), "$ completion --names topics\nrivers\n");
    assert_eq!(world.run("completion --names groups"), "$ completion --names groups\nreaders\n");
    assert_eq!(World::without_broker().run("completion --names topics"), "$ completion --names topics\n");
    let script = world.file("completion.bash");
    std::fs::write(&script, world.feed("completion bash", b"").stdout).expect("the directory exists");
    let binary = std::path::Path::new(env!("CARGO_BIN_EXE_vltava")).parent().expect("it has a parent directory");
    let complete = |line: &str, place: usize| {
        let words: Vec<&str> = line.split(' ').collect();
        let words = words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" ");
        let tail =
            format!("COMP_WORDS=({words}); COMP_CWORD={place}; _vltava_or_names vltava; echo \"${{COMPREPLY[@]}}\"");
        let path = format!("{}:{}", binary.display(), std::env::var("PATH").unwrap_or_default());
        let mut shell = std::process::Command::new("bash");
        vltava_process::without_settings(&mut shell)
            .args(["-c", &format!("source {script}; {tail}")])
            .env("PATH", path)
            .env("VLTAVA_BOOTSTRAP", world.bootstrap());
        String::from_utf8(shell.output().expect("there is bash").stdout).expect("it is text")
    };
    assert!(complete("vltava topic describe ri", 3).contains("rivers"));
    assert!(complete("vltava group describe r", 3).contains("readers"));
    assert!(complete("vltava top", 1).contains("topic"));
}
