//! Exactly-once processing in one call. `test/applications` adds kills of whole processes.

#[expect(dead_code, reason = "its `main` function")]
#[path = "../../examples/exactly_once.rs"]
mod example;

use crate::harness::*;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use vltava_client::*;

type Pairs<'a> = &'a [(&'a str, &'a str)];

/// The test's topic is the input. Each record's value is its number.
struct Pipeline {
    bootstrap: String,
    client: Client,
    output: Text,
}

fn with_pipeline(count: usize, test: impl AsyncFnOnce(&Pipeline) -> Result<(), Error>) {
    with_cluster(async |bootstrap| {
        let (client, output) = (Client::connect(&bootstrap).await?, Text::from(format!("{}-output", topic())));
        let name = output.clone();
        client
            .create_topic(NewTopic { name, partitions: Some(1), replication_factor: Some(1), ..NewTopic::default() })
            .await?;
        let records = (0..count).map(|number| ProducerRecord::new(topic(), number.to_string()).partition(0));
        produce(&client, records.collect()).await?;
        test(&Pipeline { bootstrap, client, output }).await
    });
}

impl Pipeline {
    fn configs(&self, consumer: Pairs, producer: Pairs) -> Result<(ConsumerConfig, ProducerConfig), Error> {
        let (servers, group) = ([("bootstrap.servers", self.bootstrap.as_str())], readers());
        let member =
            [("group.id", group.as_str()), ("auto.offset.reset", "earliest"), ("heartbeat.interval.ms", "200")];
        let member = member.into_iter().filter(|(name, _)| consumer.iter().all(|(given, _)| given != name));
        let consumer = ConsumerConfig::from_map(member.chain([&servers, consumer].concat()))?;
        Ok((consumer, ProducerConfig::from_map([&servers, producer].concat())?))
    }

    fn processor<'a>(&self, consumer: Pairs, producer: Pairs) -> Result<ExactlyOnceProcessor<'a>, Error> {
        self.configs(consumer, producer).map(|(consumer, producer)| ExactlyOnceProcessor::new(consumer, producer))
    }

    async fn until_committed(&self, offset: i64) {
        let has_offset = |all: BTreeMap<_, _>| all.get(&topic_partition(0)) == Some(&Offset(offset));
        eventually(|| async { self.client.committed_offsets(readers()).await.is_ok_and(has_offset) }).await;
    }

    /// The committed output, up to a last record that waits for all open transactions.
    async fn output(&self) -> Result<Vec<usize>, Error> {
        produce(&self.client, vec![ProducerRecord::new(self.output.clone(), "end")]).await?;
        let reader = self.client.consumer(ConsumerOptions { read_committed: true, ..ConsumerOptions::default() });
        reader.assign([((self.output.clone(), PartitionIndex(0)), Some(Offset(0)))]).await?;
        let mut all = Vec::new();
        while all.last() != Some(&None) {
            all.extend(read(&reader, 1).await?.iter().map(number));
        }
        Ok(all.into_iter().flatten().collect())
    }

    /// Runs a worker on its own thread, and returns once its handler blocks at offset 3 in an open transaction. It
    /// continues when the first sender is dropped, and shuts down with the second.
    async fn stalled_worker(&self, processor: ExactlyOnceProcessor<'static>) -> StalledWorker {
        let ((resume, resumed), (stop, stopped)) = (mpsc::channel::<()>(), oneshot::channel::<()>());
        let (input, output) = (topic(), self.output.clone());
        let has_stalled = Arc::new(AtomicUsize::new(0));
        let stalls = has_stalled.clone();
        let handler = move |_, record: ConsumedRecord| {
            if record.offset == Offset(3) && stalls.fetch_add(1, Relaxed) == 0 {
                resumed.recv().expect_err("the sender is only dropped");
            }
            std::future::ready(copy(&output, record))
        };
        let process = processor.shutdown(stopped).process([input], handler);
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let result = tokio::task::spawn_blocking(move || runtime.block_on(process));
        until(|| has_stalled.load(Relaxed) > 0).await;
        StalledWorker { resume, stop, result }
    }
}

struct StalledWorker {
    resume: mpsc::Sender<()>,
    stop: oneshot::Sender<()>,
    result: tokio::task::JoinHandle<Result<(), ProcessError>>,
}

async fn eventually<F: Future<Output = bool>>(condition: impl Fn() -> F) {
    in_time(async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

fn spawnable<F: Send>(future: F) -> F {
    future
}

fn number(record: &ConsumedRecord) -> Option<usize> {
    str::from_utf8(record.value.as_deref()?).ok()?.parse().ok()
}

fn copy(output: &Text, record: ConsumedRecord) -> Result<[ProducerRecord; 1], &'static str> {
    Ok([ProducerRecord::new(output.clone(), record.value.ok_or("a tombstone")?)])
}

#[test]
fn the_example_copies_each_record_once_while_its_workers_come_and_go() {
    with_pipeline(0, async |pipeline| {
        let Pipeline { bootstrap, client, output } = pipeline;
        let (group, input) = (readers(), topic());
        let comings_and_goings = async {
            for round in 0..3 {
                let records = (round * 100..round * 100 + 100).map(|it| ProducerRecord::new(topic(), it.to_string()));
                produce(client, records.map(|it| it.partition(0)).collect()).await.expect("they are stored");
                tokio::select! {
                    result = example::copy(bootstrap, &group, &input, output.clone(), std::future::pending::<()>()) => {
                        panic!("{result:?}")
                    }
                    () = pipeline.until_committed(round * 100 + 100) => {}
                }
            }
        };
        spawnable(example::copy(bootstrap, &group, &input, output.clone(), comings_and_goings))
            .await
            .expect("it shuts down");
        assert_eq!(pipeline.output().await?, Vec::from_iter(0..300));
        Ok(())
    });
}

#[test]
fn a_worker_that_stalls_beyond_the_poll_interval_is_fenced() {
    with_pipeline(10, async |pipeline| {
        let stalling = pipeline.processor(&[("max.poll.interval.ms", "2000")], &[])?;
        let worker = pipeline.stalled_worker(stalling.commit_interval(Duration::from_secs(30))).await;
        let successor = pipeline.processor(&[], &[])?.shutdown(pipeline.until_committed(10));
        successor.process([topic()], async |_, record| copy(&pipeline.output, record)).await.expect("it shuts down");
        drop((worker.stop, worker.resume));
        in_time(worker.result).await.expect("it does not panic").expect("it shuts down");
        assert_eq!(pipeline.output().await?, Vec::from_iter(0..10));
        Ok(())
    });
}

#[test]
fn a_worker_continues_after_its_transaction_has_timed_out_or_was_fenced() {
    for is_fenced in [false, true] {
        with_pipeline(10, async |pipeline| {
            let (id, timeout_ms) = (readers(), if is_fenced { "60000" } else { "7000" });
            let options = [("transactional.id", id.as_str()), ("transaction.timeout.ms", timeout_ms)];
            let processor = pipeline.processor(&[], &options)?.commit_interval(Duration::from_secs(4));
            let worker = pipeline.stalled_worker(processor).await;
            if is_fenced {
                pipeline.client.fence_producer(id.clone()).await?;
            } else {
                let is_aborted = |it: TransactionState| it.state == "CompleteAbort";
                eventually(async || pipeline.client.transaction(id.clone()).await.is_ok_and(is_aborted)).await;
            }
            drop(worker.resume);
            pipeline.until_committed(10).await;
            drop(worker.stop);
            in_time(worker.result).await.expect("it does not panic").expect("it shuts down");
            assert_eq!(pipeline.output().await?, Vec::from_iter(0..10));
            Ok(())
        });
    }
}

#[test]
fn a_waiting_handler_holds_no_transaction_open_and_is_cancelled_with_its_partition() {
    with_pipeline(10, async |pipeline| {
        let stalls = AtomicUsize::new(0);
        let handler = async |_, record: ConsumedRecord| {
            if record.offset == Offset(3) && stalls.fetch_add(1, Relaxed) == 0 {
                pipeline.until_committed(3).await;
                std::future::pending::<()>().await;
            }
            copy(&pipeline.output, record)
        };
        let processor = pipeline.processor(&[("max.poll.interval.ms", "3000")], &[])?;
        processor.shutdown(pipeline.until_committed(10)).process([topic()], handler).await.expect("it shuts down");
        assert_eq!(pipeline.output().await?, Vec::from_iter(0..10));
        Ok(())
    });
}

/// Forwards connections, and closes one instead of forwarding every `period`th response, `cuts` times.
async fn cutting_proxy(broker: String, period: usize, cuts: usize) -> (std::net::SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let (address, responses) = (listener.local_addr().expect("it is bound"), Arc::new(AtomicUsize::new(0)));
    let forward = move |client: TcpStream, broker: String, responses: Arc<AtomicUsize>| async move {
        let (mut from_broker, mut to_broker) = TcpStream::connect(broker).await?.into_split();
        let (mut from_client, mut to_client) = client.into_split();
        let backward = async {
            loop {
                let length = from_broker.read_u32().await?;
                let mut frame = [length.to_be_bytes().to_vec(), vec![0; length as usize]].concat();
                from_broker.read_exact(&mut frame[4..]).await?;
                let count = responses.fetch_add(1, Relaxed) + 1;
                if count.is_multiple_of(period) && count <= period * cuts {
                    return std::io::Result::Ok(0);
                }
                to_client.write_all(&frame).await?;
            }
        };
        tokio::select! { ended = tokio::io::copy(&mut from_client, &mut to_broker) => ended, ended = backward => ended }
    };
    let counter = responses.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, broker.clone(), counter.clone()));
        }
    });
    (address, responses)
}

#[test]
fn lost_responses_neither_repeat_nor_skip_output() {
    with_pipeline(60, async |pipeline| {
        let (mut consumer, mut producer) = pipeline.configs(&[], &[("retry.backoff.ms", "10")])?;
        let broker = pipeline.client.overview().await?.brokers.remove(0);
        let advertised = (broker.host.to_string(), broker.port);
        let (proxy, responses) = cutting_proxy(format!("{}:{}", advertised.0, advertised.1), 11, 12).await;
        consumer.redirect(advertised.clone(), proxy);
        producer.redirect(advertised, proxy);
        let processor = ExactlyOnceProcessor::new(consumer, producer).commit_interval(Duration::ZERO);
        let handler = async |_, record| copy(&pipeline.output, record);
        // Each transaction has a deadline of its own.
        let progress = async {
            for offset in 1..=60 {
                let is_reached = |all: BTreeMap<_, _>| all.get(&topic_partition(0)) >= Some(&Offset(offset));
                eventually(|| async { pipeline.client.committed_offsets(readers()).await.is_ok_and(is_reached) }).await;
            }
        };
        processor.shutdown(progress).process([topic()], handler).await.expect("it shuts down");
        assert_eq!(pipeline.output().await?, Vec::from_iter(0..60));
        assert!(responses.load(Relaxed) > 11, "no connection was cut");
        Ok(())
    });
}

#[test]
fn a_failing_handler_commits_the_records_before_it_and_a_refused_output_nothing() {
    with_pipeline(10, async |pipeline| {
        let failing = async |_, record: ConsumedRecord| match record.offset {
            Offset(4) => Err("invalid"),
            _ => copy(&pipeline.output, record),
        };
        let result = in_time(pipeline.processor(&[], &[])?.process([topic()], failing)).await;
        assert!(matches!(result, Err(ProcessError::Handler(failed)) if failed.record.offset == Offset(4)));

        let oversized = async |_, _| {
            Ok::<_, Error>([b"4".to_vec(), vec![0; 2 << 20]].map(|it| ProducerRecord::new(pipeline.output.clone(), it)))
        };
        let result = in_time(pipeline.processor(&[], &[])?.process([topic()], oversized)).await;
        assert!(matches!(&result, Err(ProcessError::Consumer(it)) if it.code() == Some(ErrorCode::MESSAGE_TOO_LARGE)));
        pipeline.until_committed(4).await;
        assert_eq!(pipeline.output().await?, Vec::from_iter(0..4));
        Ok(())
    });
}

#[test]
fn a_start_at_the_latest_offset_is_committed_before_any_record() {
    with_pipeline(10, async |pipeline| {
        let processor = pipeline.processor(&[("auto.offset.reset", "latest")], &[])?;
        let handler = async |_, record| copy(&pipeline.output, record);
        processor.shutdown(pipeline.until_committed(10)).process([topic()], handler).await.expect("it shuts down");
        assert_eq!(pipeline.output().await?, [0; 0]);
        Ok(())
    });
}

#[test]
fn options_that_cannot_work_are_refused() {
    with_pipeline(0, async |pipeline| {
        for (consumer, producer, cause) in [
            (&[("isolation.level", "read_uncommitted")][..], &[][..], "isolation.level"),
            (&[], &[("transaction.timeout.ms", "100")], "commit interval"),
            (&[], &[("acks", "1")], "acks"),
        ] {
            let handler = async |_, record| copy(&pipeline.output, record);
            let result = in_time(pipeline.processor(consumer, producer)?.process([topic()], handler)).await;
            assert!(result.as_ref().is_err_and(|error| error.to_string().contains(cause)), "{result:?}");
        }
        Ok(())
    });
}
