//! Mirror links between broker processes: credentials, monitoring, the bucket and the rollback to Kafka.

use crate::security::node::{BASE, Node, TIMEOUT, free_address, wait};
use std::io::{Read, Write};
use std::net::TcpStream;
use vltava_client::{Client, Error, Producer, ProducerOptions, ProducerRecord};

const PLAINTEXT: &str =
    "listeners=PLAINTEXT://ADDRESS\nvltava.schema.registry.listen=off\nvltava.mirror.sources.dir=.\n";
const AS_ADMIN: &str = "--command-config secure/client.properties";
const SERVE_SECURED: &str = "vltava serve --config secure/server.properties";
const PLAN_RESTORE: &str = "vltava restore --from \"file://$PWD/bucket\" --data-dir unused --json";
const CONSUME: &str = "vltava consume rivers --from-beginning --exit-at-end --format %o:%v";

fn bucket(node: &Node) -> String {
    format!(
        "vltava.remote.storage.url=file://{}/bucket\nvltava.remote.upload.interval.ms=200\n\
         remote.log.manager.task.interval.ms=100\nlog.initial.task.delay.ms=0\nlog.retention.check.interval.ms=100\n\
         log.segment.delete.delay.ms=0\n",
        node.directory.display()
    )
}

fn start_secured(node: &mut Node, settings: &str) {
    node.write("server.properties", &format!("{BASE}{PLAINTEXT}{settings}"));
    node.run("vltava secure --config server.properties --host localhost");
    node.serve(SERVE_SECURED);
}

fn stop(node: &mut Node) {
    node.process.take().expect("it runs").stop(TIMEOUT).expect("it stops cleanly");
}

#[track_caller]
fn await_output(node: &Node, command: &str, expected: &str) {
    wait(&format!("`{expected}` from {command}"), || {
        node.attempt(command).unwrap_or_else(|output| output).contains(expected)
    });
}

#[track_caller]
fn await_upload(node: &Node, end: usize) {
    await_output(node, PLAN_RESTORE, &format!("\"end\":{end},"));
}

fn restore_point(node: &Node) -> Option<i64> {
    node.attempt(PLAN_RESTORE).ok()?.split_once("\"point\":\"")?.1.split_once('"')?.0.parse().ok()
}

/// The response, with its status line.
fn get(address: &str, path: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).expect("the broker listens"), String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("the broker reads");
    stream.read_to_string(&mut response).expect("the broker responds");
    response
}

/// An application's file, as an editor on Windows saves it.
fn source_file(source: &Node) -> String {
    let text = format!(
        "\u{feff}bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nconfig.providers=file\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\n  \
         username='copier' password='${{file:secrets:password}}';\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}/secure/authority.pem\n\
         acks=all\nsession.timeout.ms=45000\nkey.serializer=org.apache.kafka.common.serialization.StringSerializer\n",
        source.address.replace("127.0.0.1", "localhost"),
        source.directory.display()
    );
    text.replace('\n', "\r\n")
}

#[test]
fn a_secured_link_follows_a_rotated_password_and_stores_no_secret() {
    let (mut source, mut node) = (Node::new(), Node::new());
    let settings = bucket(&node) + "vltava.audit.log=audit\n";
    start_secured(&mut source, "");
    start_secured(&mut node, &settings);
    for command in [
        "echo hunter2-first | vltava user add copier --password-file -",
        "vltava kafka-acls --add --allow-principal User:copier --operation Describe --cluster --group '*'",
        "vltava kafka-acls --add --allow-principal User:copier --operation Read --operation DescribeConfigs --topic '*'",
        "vltava acl allow alice --consume rivers --group readers",
        "vltava topic create rivers",
        "seq 76 | vltava produce rivers",
    ] {
        source.run(&format!("{command} {AS_ADMIN}"));
    }
    let create =
        format!("vltava mirror create old --source cloud --acls {AS_ADMIN} 2>&1 | tee -a shown; exit $PIPESTATUS");
    node.refuse(&create, "vltava.mirror.sources.dir");
    node.write("secrets", "password=hunter2-wrong");
    node.write("cloud.properties", &(source_file(&source) + "ssl.pinned.key=hunter2"));
    node.refuse(&create, "unknown option ssl.pinned.key");
    node.write("cloud.properties", &source_file(&source));
    node.refuse(&create, "credentials");
    node.write("secrets", "password=hunter2-first");
    node.run(&create);
    await_upload(&node, 76);
    await_output(&node, &format!("vltava acl list {AS_ADMIN}"), "alice");

    source.run(&format!("echo hunter2-second | vltava user add copier --password-file - {AS_ADMIN}"));
    node.write("secrets", "password=hunter2-second");
    // Open connections would stay authenticated.
    stop(&mut source);
    source.serve(SERVE_SECURED);
    source.run(&format!("echo Otava | vltava produce rivers {AS_ADMIN}"));
    await_upload(&node, 77);
    assert!(node.run(&format!("{CONSUME} {AS_ADMIN}")).ends_with("75:76\n76:Otava\n"));
    node.run(&format!("vltava mirror describe old --partitions --json {AS_ADMIN} >> shown"));
    stop(&mut node);
    assert_eq!(node.run("grep -rl hunter2 data bucket log out audit shown secrets"), "secrets\n");
}

#[test]
fn a_stopped_partition_is_a_warning_and_a_mirror_blocks_the_rollback() {
    let (source, http) = (Node::started(&[PLAINTEXT]), free_address());
    let settings = [PLAINTEXT, &format!("vltava.http.listen={http}\n")];
    let mut node = Node::started(&settings);
    let await_metric = |line: &str| wait(line, || get(&http, "/metrics").contains(&format!("\nvltava_mirror_{line}")));
    source.run("vltava topic create rivers; seq 10 | vltava produce rivers");
    node.run(&format!("vltava mirror create old --source-bootstrap {}", source.address));
    await_output(&node, CONSUME, "9:10");
    await_metric("partitions{link=\"old\",state=\"copying\"} 1\n");
    await_metric("lag_offsets{link=\"old\"} 0\n");
    await_metric("lag_seconds{link=\"old\"} 0.0\n");
    await_metric("remaining_seconds{link=\"old\"} 0.0\n");
    await_metric("safe_point_age_seconds{link=\"old\"} ");
    let bytes = source.run("cat data/rivers-0/*.log | wc -c");
    await_metric(&format!("copied_bytes_total{{link=\"old\"}} {}\n", bytes.trim()));
    assert!(!get(&http, "/health").contains("mirror_"));

    source.run("vltava topic delete rivers; vltava topic create rivers");
    await_metric("partitions{link=\"old\",state=\"stopped\"} 1\n");
    assert!(get(&http, "/health").contains("mirror_stopped: mirror link old has stopped copying rivers-0: the source"));
    for path in ["/health", "/health/live", "/health/can-stop?allow-downtime"] {
        assert!(get(&http, path).starts_with("HTTP/1.0 200"), "{}", get(&http, path));
    }
    node.run("vltava mirror pause old");
    await_metric("paused{link=\"old\"} 1\n");

    let is_blocked = |node: &Node, command: &str| {
        let output = node.attempt(command).unwrap_or_else(|output| output);
        assert!(output.contains("process.roles"), "{output}");
        output.contains("unpromoted mirrors")
    };
    for expected in [true, false] {
        assert_eq!(is_blocked(&node, "vltava migrate status"), expected);
        stop(&mut node);
        assert_eq!(is_blocked(&node, "vltava takeover --back server.properties"), expected);
        if expected {
            node.start(&settings);
            node.run("vltava mirror failover old --yes");
        }
    }
}

/// Commits two transactions that are larger than a segment, and leaves one open at offset 3002.
async fn write_history(source: &Node) -> Result<Producer, Error> {
    let options = ProducerOptions { transactional_id: Some("writer".into()), ..ProducerOptions::default() };
    let producer = Client::connect(&source.address).await?.producer(options);
    let record = |number: usize| ProducerRecord {
        topic: "rivers".into(),
        value: Some(format!("{number:01000}").into()),
        ..ProducerRecord::default()
    };
    producer.init_transactions().await?;
    for numbers in [0..1500, 1500..3000] {
        producer.begin_transaction()?;
        for number in numbers {
            drop(producer.send(record(number)).await?);
        }
        producer.commit_transaction().await?;
    }
    producer.begin_transaction()?;
    producer.send(record(3000)).await?.await?;
    Ok(producer)
}

#[test]
fn history_flows_to_the_bucket_and_a_restore_pauses_the_link() {
    let (source, mut node) = (Node::started(&[PLAINTEXT]), Node::new());
    let settings = [PLAINTEXT, &bucket(&node)];
    node.start(&settings);
    source.run("vltava topic create rivers");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let producer = runtime.block_on(write_history(&source)).expect("the source accepts the records");
    let configs = "--tiered --topic-config segment.bytes=1048576 --topic-config local.retention.bytes=1";
    node.run(&format!("vltava mirror create old --source-bootstrap {} {configs}", source.address));
    await_output(&node, "vltava topic describe rivers --json", "\"end_offset\":3003");
    // The open transaction must not hold back the restore point of other topics.
    node.run("vltava mirror pause old");
    let paused_at = jiff::Timestamp::now().as_millisecond();
    node.run("vltava topic create lakes; seq 7 | vltava produce lakes");
    wait("a later restore point", || restore_point(&node) > Some(paused_at));
    runtime.block_on(producer.commit_transaction()).expect("it is open");
    node.run("vltava mirror resume old");
    await_upload(&node, 3004);
    // A restore aborts a transaction that was committed after its point, and the link then refuses to continue.
    let keeps_commit = |plan: String| plan.contains("\"end\":3004,") && !plan.contains("\"aborted_transactions\":1");
    wait("a restore point after the commit", || node.attempt(PLAN_RESTORE).is_ok_and(keeps_commit));
    wait("local retention", || !node.directory.join(format!("data/rivers-0/{:020}.log", 0)).exists());
    let records = source.run(CONSUME);
    assert!(node.run(CONSUME) == records, "the copy differs");

    node.kill();
    source.run("echo Otava | vltava produce rivers");
    node.run("rm -r data; vltava restore --config server.properties --replace");
    node.start(&settings);
    await_output(&node, "vltava mirror list", "paused");
    assert!(node.run(CONSUME) == records, "the restored copy differs");
    node.run("vltava mirror resume old");
    await_output(&node, &format!("{CONSUME} | tail -1"), "3004:Otava");
}

#[test]
#[cfg(target_os = "linux")]
fn the_thread_exists_only_while_it_is_needed() {
    let (source, node) = (Node::started(&[PLAINTEXT]), Node::started(&[PLAINTEXT]));
    let search = format!("grep -qx mirror /proc/{}/task/*/comm", node.process.as_ref().expect("it runs").id());
    let has_thread = || node.attempt(&search).is_ok();
    source.run("vltava topic create rivers; echo Otava | vltava produce rivers");
    node.run("vltava topic create lakes; vltava mirror list");
    assert!(!has_thread());
    let create = format!("vltava mirror create old --source-bootstrap {}", source.address);
    node.run(&create);
    await_output(&node, CONSUME, "0:Otava");
    assert!(has_thread());
    node.run("vltava mirror remove old --delete-topics --yes");
    wait("the end of the thread", || !has_thread());
    node.run(&create);
    await_output(&node, CONSUME, "0:Otava");
}
