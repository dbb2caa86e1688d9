//! Tests the client against a secured cluster, with the `.properties` files in the directory `VLTAVA_CLIENT_SECURED`.
//! `good-*` files must work, and `bad-*` files must fail with the error in their first line.

use std::path::PathBuf;
use std::time::{Duration, Instant};
use vltava_client::{
    AdminConfig, Client, Consumer, ConsumerConfig, Error, NewTopic, Offset, PartitionIndex, Producer, ProducerConfig,
    ProducerRecord, Text,
};

const TIMEOUT: Duration = Duration::from_secs(30);
/// How long records are produced and consumed. Some sessions expire within it and re-authenticate.
const WORKLOAD_DURATION: Duration = Duration::from_secs(6);

fn files(prefix: &str) -> Vec<PathBuf> {
    let directory = std::env::var("VLTAVA_CLIENT_SECURED").expect("VLTAVA_CLIENT_SECURED names a directory");
    let entries =
        std::fs::read_dir(directory).expect("the directory is readable").map(|entry| entry.expect("it exists").path());
    let is_wanted = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        name.starts_with(prefix) && name.ends_with(".properties")
    };
    let mut files: Vec<PathBuf> = entries.filter(is_wanted).collect();
    files.sort();
    assert!(!files.is_empty(), "there is no {prefix}*.properties");
    files
}

fn run(test: impl Future<Output = Result<(), Error>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    assert_eq!(runtime.block_on(test), Ok(()));
}

/// Runs an admin client, a producer and a consumer with the settings of one file.
async fn work(path: PathBuf) -> Result<usize, Error> {
    let client = Client::new(AdminConfig::from_file(&path)?).await?;
    let name = Text::from(path.file_stem().unwrap_or_default().to_string_lossy().as_ref());
    client.create_topic(NewTopic { name: name.clone(), partitions: Some(1), ..NewTopic::default() }).await?;
    let producer = Producer::new(ProducerConfig::from_file(&path)?)?;
    let consumer = Consumer::new(ConsumerConfig::from_file(&path)?)?;
    consumer.assign([((name.clone(), PartitionIndex(0)), Some(Offset(0)))]).await?;
    let (started, mut sent, mut read) = (Instant::now(), 0, 0);
    while started.elapsed() < WORKLOAD_DURATION {
        let stored = producer.send(ProducerRecord::new(name.clone(), "value")).await?.await?;
        assert_eq!(stored.offset, Some(Offset(sent)));
        sent += 1;
        while read < sent {
            let received = i64::try_from(consumer.poll(TIMEOUT).await?.iter().count()).expect("there are few");
            assert!(received > 0, "a record arrives");
            read += received;
        }
        client.overview().await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    producer.close().await;
    Ok(usize::try_from(sent).expect("it grows"))
}

#[test]
#[ignore = "needs a secured cluster: the suite with foreign clients starts one"]
fn valid_security_configs_work_across_reauthentication() {
    run(async {
        let tasks: Vec<_> = files("good-").into_iter().map(|path| (path.clone(), tokio::spawn(work(path)))).collect();
        for (path, task) in tasks {
            let done = task.await.expect("no thread panics");
            assert!(done.as_ref().is_ok_and(|sent| *sent > 0), "{}: {done:?}", path.display());
        }
        Ok(())
    });
}

#[test]
#[ignore = "needs a secured cluster: the suite with foreign clients starts one"]
fn invalid_security_configs_fail_fast_with_a_helpful_error() {
    run(async {
        let mut wrong = Vec::new();
        for path in files("bad-") {
            let text = std::fs::read_to_string(&path).expect("it can be read");
            let expected = text.lines().next().unwrap_or_default();
            let (kind, message) = expected.trim_start_matches("# ").split_once(": ").expect("the first line has it");
            let started = Instant::now();
            let error = Client::new(AdminConfig::from_file(&path)?).await.expect_err("authentication fails");
            let is_expected = error.to_string().contains(message) && is_denied(&error) == (kind == "denied");
            if !is_expected || started.elapsed() > Duration::from_secs(9) {
                wrong.push(format!("{}: {error:?} after {:?}", path.display(), started.elapsed()));
            }
            if kind == "denied" {
                let producer = Producer::new(ProducerConfig::from_file(&path)?)?;
                let error =
                    producer.send(ProducerRecord::new("none", "value")).await.expect_err("authentication fails");
                let consumer = Consumer::new(ConsumerConfig::from_file(&path)?)?;
                consumer.assign([(("none".into(), PartitionIndex(0)), None)]).await?;
                let polled = consumer.poll(TIMEOUT).await.expect_err("authentication fails");
                if !is_denied(&error) || !is_denied(&polled) {
                    wrong.push(format!("{}: {error:?}, {polled:?}", path.display()));
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        Ok(())
    });
}

fn is_denied(error: &Error) -> bool {
    matches!(error, Error::Authentication(_))
}
