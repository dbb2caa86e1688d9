//! Exporting and importing a topic either preserves its records or reports what is lost.

use crate::world::{World, signal};
use std::io::Read;
use vltava_client::{Client, Error, ProducerOptions, ProducerRecord};

const EXPORT: &str = "consume t --from-beginning --exit-at-end --json";

#[tokio::test]
async fn an_export_warns_of_aborted_and_open_transactions() -> Result<(), Error> {
    let world = World::start();
    world.run("topic create t");
    world.run("produce t < plain");
    assert!(!world.run(EXPORT).contains("warning"));

    let options = ProducerOptions { transactional_id: Some("payer".into()), ..ProducerOptions::default() };
    let producer = Client::connect(world.bootstrap()).await?.producer(options);
    producer.init_transactions().await?;
    producer.begin_transaction()?;
    producer.deliver(ProducerRecord { topic: "t".into(), value: Some("undone".into()), ..Default::default() }).await?;
    world.run("produce t < later");
    let committed = || world.run(EXPORT);
    assert!(committed().contains("t-0 has an open transaction"), "{}", committed());

    producer.abort_transaction().await?;
    while !committed().contains("later") {
        assert!(world.is_within_timeout(), "the transaction does not end");
    }
    let (committed, all) = (committed(), world.run(&format!("{EXPORT} --read-uncommitted")));
    assert!(!committed.contains("undone") && !committed.contains("warning"), "{committed}");
    assert!(all.contains("undone") && all.contains("Remove --read-uncommitted"), "{all}");
    Ok(())
}

#[test]
fn an_interrupted_export_fails() {
    let world = World::start();
    world.run("topic create t");
    let lines = format!("{}\n", "x".repeat(100_000)).repeat(100);
    assert!(world.feed("produce t -X batch.size=1", lines.as_bytes()).status.success());
    // The export needs many fetches, and blocks on the pipe until the signal has been sent.
    let mut export = world.spawn(&format!("{EXPORT} -X max.partition.fetch.bytes=1"));
    export.stdout.as_mut().expect("it is a pipe").read_exact(&mut [0]).expect("the export has started");
    signal(&export, "TERM");
    let output = export.wait_with_output().expect("it is our child");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("the output is incomplete"));
}

#[test]
fn an_import_takes_every_record_that_the_topic_accepts() {
    let world = World::start();
    world.run("topic create large --config max.message.bytes=3000000");
    world.run("topic create small");
    for target in ["large", "small --compression zstd"] {
        let output = world.run(&format!(r#"produce {target} --from-json < {{"value":"{}"}}"#, "x".repeat(2_000_000)));
        assert!(output.contains("sent 1 record"), "{output}");
    }
}

#[test]
fn an_import_warns_of_expired_and_replaced_timestamps() {
    let world = World::start();
    for (topic, config, warns) in [
        ("expiring", "retention.ms=3600000", true),
        ("stamped", "message.timestamp.type=LogAppendTime", true),
        ("unlimited", "retention.ms=-1", false),
        ("compacted", "cleanup.policy=compact", false),
    ] {
        world.run(&format!("topic create {topic} --config {config}"));
        let output = world.run(&format!(r#"produce {topic} --from-json < {{"key":"k","timestamp":1000}}"#));
        assert!(output.contains("sent 1 record") && output.contains("warning") == warns, "{output}");
    }
}

#[test]
fn carriage_returns_end_lines_unless_line_feeds_do() {
    let world = World::start();
    world.run("topic create rivers --partitions 1");
    for (text, option) in [("a\rb\r", ""), ("c\rd\ne\n", ""), ("f\rg", " --exact"), ("h\ri\n", ""), ("j\r", "")] {
        std::fs::write(world.file("lines"), text).expect("the directory is writable");
        world.run(&format!("produce rivers --file {}{option}", world.file("lines")));
    }
    assert_eq!(
        world.feed("consume rivers --from-beginning --exit-at-end", b"").stdout,
        b"a\nb\nc\rd\ne\nf\rg\nh\ni\nj\n"
    );
}
