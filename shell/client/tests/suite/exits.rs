//! Programs that end without closing their producer. Each runs as a child process, so that its exit is real.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::harness::*;
use futures_util::FutureExt;
use std::process::Command;
use std::sync::OnceLock;
use tokio::runtime::Builder;
use vltava_client::*;

const COUNT: i64 = 3000;
const PROGRAM: &str = "VLTAVA_TEST_PROGRAM";

/// Runs `test` again in a child process, in which it is the program of this name. Returns its standard error.
fn spawn(test: &str, program: &str, topic: &str, options: &str) -> String {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &format!("exits::{test}"), "--nocapture"])
        .env(PROGRAM, format!("{program}\n{topic}\n{options}"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{program}: {output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// Whether this is a child process, which has now run its program.
fn ran_program(drop_timeout_ms: u64) -> bool {
    let Ok(given) = std::env::var(PROGRAM) else { return false };
    let [program, topic, options] = Vec::from_iter(given.splitn(3, '\n'))[..] else { panic!("{given}") };
    // Only a flush sends the last batch.
    let mut config = ProducerConfig::from_text(&format!("linger.ms=600000\n{options}")).unwrap();
    config.options.drop_timeout_ms = drop_timeout_ms;
    let record = ProducerRecord::new(topic, "a").partition(0);
    if program == "blocking" {
        let producer = blocking::Producer::new(config).unwrap();
        (0..COUNT).for_each(|_| drop(producer.send(record.clone()).unwrap()));
        return true;
    }
    let mut builder =
        if program.ends_with("on workers") { Builder::new_multi_thread() } else { Builder::new_current_thread() };
    let runtime = builder.enable_all().build().unwrap();
    let main = std::panic::AssertUnwindSafe(|| runtime.block_on(async_main(program, config, record)));
    assert_eq!(std::panic::catch_unwind(main).is_err(), program == "panic");
    true
}

async fn async_main(program: &str, config: ProducerConfig, record: ProducerRecord) {
    static STATIC: OnceLock<Producer> = OnceLock::new();
    let producer = match program {
        "from a client" => Client::with_options(config.options.cluster.clone()).await.unwrap().producer(config.options),
        _ => Producer::new(config).unwrap(),
    };
    for _ in 0..COUNT {
        match program {
            "callbacks" => {
                let clone = producer.clone();
                producer.send_with(record.clone(), move |_| drop(clone)).await;
            }
            _ if program.starts_with("try_send") => drop(producer.try_send(record.clone()).unwrap()),
            _ => drop(producer.send(record.clone()).await.unwrap()),
        }
    }
    match program {
        "task" | "task on workers" => drop(tokio::spawn(async move {
            let _producer = producer;
            std::future::pending::<()>().await;
        })),
        "static" | "try_send in a static" => STATIC.set(producer).unwrap(),
        "exit" => std::process::exit(0),
        "panic" => std::panic::resume_unwind(Box::new("a bug")),
        _ => {}
    }
}

async fn end(client: &Client) -> Result<i64, Error> {
    let offsets = client.list_offsets([topic_partition(0)], OffsetSpec::Latest).await?;
    Ok(offsets[&topic_partition(0)].unwrap().0)
}

#[test]
fn no_exit_loses_a_record() {
    if ran_program(120_000) {
        return;
    }
    with_cluster(async |bootstrap| {
        let (client, servers) = (Client::connect(&bootstrap).await?, format!("bootstrap.servers={bootstrap}"));
        let programs = [
            "return",
            "return on workers",
            "blocking",
            "from a client",
            "try_send",
            "task",
            "task on workers",
            "callbacks",
            "static",
            "exit",
            "panic",
        ];
        for (runs, program) in (1..).zip(programs) {
            assert_eq!(spawn("no_exit_loses_a_record", program, &topic(), &servers), "", "{program}");
            assert_eq!(end(&client).await?, runs * COUNT, "{program}");
        }
        Ok(())
    });
}

#[test]
fn an_exit_without_a_broker_ends_and_reports_the_records() {
    const TEST: &str = "an_exit_without_a_broker_ends_and_reports_the_records";
    if ran_program(200) {
        return;
    }
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("bootstrap.servers={}", silent.local_addr().unwrap());
    for (program, cause) in
        [("try_send", "a producer was dropped"), ("try_send in a static", "the process exits with an open producer")]
    {
        let report = spawn(TEST, program, "rivers", &servers);
        let expected = format!("vltava-client: {cause}, and 3000 of its records had no acknowledgement after 200 ms");
        assert!(report.starts_with(&expected) && report.lines().count() == 1, "{report}");
    }
}

#[test]
fn records_that_fail_during_a_drop_are_reported() {
    if ran_program(120_000) {
        return;
    }
    with_cluster(async |bootstrap| {
        // A compacted topic refuses records without a key.
        let (client, name) = (Client::connect(&bootstrap).await?, format!("{}-compacted", topic()));
        let configs = vec![("cleanup.policy".into(), "compact".into())];
        client.create_topic(NewTopic { name: name.as_str().into(), configs, ..NewTopic::default() }).await?;
        let options = format!("bootstrap.servers={bootstrap}\nbatch.size=1000000");
        let report = spawn("records_that_fail_during_a_drop_are_reported", "return", &name, &options);
        assert!(
            report.starts_with("vltava-client: a producer was dropped, and 3000 of its records failed: "),
            "{report}"
        );
        Ok(())
    });
}

fn lingering(client: &Client, options: ProducerOptions) -> Producer {
    let drop_timeout_ms = 120_000;
    client.producer(ProducerOptions { linger_ms: 600_000, delivery_timeout_ms: 700_000, drop_timeout_ms, ..options })
}

#[test]
fn a_drop_returns_after_the_deliveries_and_their_callbacks() {
    with_client(async |client| {
        for acks in [Acks::All, Acks::None] {
            let (producer, (report, reports)) =
                (lingering(&client, ProducerOptions { acks, ..Default::default() }), std::sync::mpsc::channel());
            let delivery = producer.send(record(0, "a")).await?;
            producer.send_with(record(0, "b"), move |result| report.send(result).unwrap()).await;
            drop(producer.clone());
            assert_eq!(producer.metrics().records_buffered, 2, "only the last handle flushes");
            drop(producer);
            delivery.now_or_never().unwrap()?;
            reports.try_recv().unwrap()?;
        }
        Ok(())
    });
}

#[test]
fn a_drop_in_a_callback_flushes_without_blocking_the_producer() {
    with_client(async |client| {
        let producer = lingering(&client, ProducerOptions { batch_records_max: 2, ..Default::default() });
        let (hand_over, handed_over) = std::sync::mpsc::channel::<Producer>();
        let lingers = producer.send(record(1, "a")).await?;
        producer.send_with(record(0, "b"), move |_| drop(handed_over.recv().unwrap())).await;
        drop(producer.send(record(0, "fills the batch")).await?);
        hand_over.send(producer).unwrap();
        in_time(lingers).await.map(drop)
    });
}

#[test]
fn a_drop_finishes_a_commit_and_aborts_an_open_transaction() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        for (value, commits) in [("aborted", false), ("committed", true)] {
            // With another id, nothing else ends the first transaction.
            let transactional_id = Some(format!("{}-{value}", topic()).into());
            let options = ProducerOptions { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
            let producer = lingering(&client, options);
            producer.init_transactions().await?;
            producer.begin_transaction()?;
            let delivery = producer.send(record(0, value)).await?;
            if commits {
                assert!(producer.commit_transaction().now_or_never().is_none());
            } else {
                producer.flush().await;
            }
            drop(producer);
            delivery.now_or_never().unwrap()?;
        }
        let records = read(&member(&bootstrap, &[("isolation.level", "read_committed")]).await?, 1).await?;
        assert_eq!(Vec::from_iter(records.into_iter().map(|record| record.value)), [Some("committed".into())]);
        Ok(())
    });
}
