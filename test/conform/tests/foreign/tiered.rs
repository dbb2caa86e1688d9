//! Tiered storage and restore against a real MinIO server.

use conform_suite::drills::cluster::{Deployment, voter_command};
use conform_suite::drills::options::Options;
use conform_suite::drills::site::Site;
use conform_suite::drills::tiering::volume::Volume;
use conform_suite::drills::tiering::{aborted_transactions, start_minio_with, wait_uploaded};
use conform_suite::drills::{Drill, Outcome, ensure};
use conform_suite::minio::{BUCKET, BucketKind, Minio, SECRET_KEY};
use std::rc::Rc;

pub const SERVE: &str = "vltava serve --data-dir data/1 --node-id 1 --listen :9092";

/// Runs `test` with an empty bucket, and with settings for it on every node that the test starts.
pub fn check(name: &'static str, test: fn(&mut Deployment, &mut Minio) -> Outcome) {
    check_with(name, BucketKind::Plain, test);
}

pub fn check_with(name: &'static str, kind: BucketKind, test: fn(&mut Deployment, &mut Minio) -> Outcome) {
    let drill = Drill { name, covers: &[], is_quick: false, run: |_| Ok(()) };
    let site = Rc::new(Site::new(&drill, &Options::default()).expect("a directory and ports are available"));
    let mut cluster = Deployment::new(Rc::clone(&site));
    let outcome = start_minio_with(&mut cluster, kind).and_then(|mut minio| test(&mut cluster, &mut minio));
    let outcome = outcome.and_then(|()| cluster.check_logs());
    drop(cluster);
    if let Err(error) = outcome {
        panic!("{error}\n{}\nthe logs and the data are kept in {}", site.transcript_tail(), site.directory.display());
    }
    std::fs::remove_dir_all(&site.directory).expect("the test owns the directory");
}

/// One broker with 20 MB of records, most of which are only in the bucket.
fn tier(cluster: &mut Deployment) -> Outcome<Volume> {
    cluster.serve(1, SERVE)?;
    cluster.wait_healthy()?;
    let mut volume = Volume::create(cluster, 3)?;
    volume.write(cluster, 20)?;
    wait_uploaded(cluster, Some("volume"))?;
    volume.wait_tiered(cluster)?;
    Ok(volume)
}

#[test]
#[ignore = "installs MinIO and third-party clients"]
fn tiered_records_are_read_back_and_deleted_with_their_topic() {
    check("minio-read", |cluster, minio| {
        cluster.settings += "vltava.remote.deletion.grace.ms=1000\n";
        let volume = tier(cluster)?;
        volume.check_with_librdkafka(cluster, 0)?;
        cluster.kill(1)?;
        cluster.start_all()?;
        volume.check_with_java(cluster)?;
        let downloaded = cluster.metric("vltava_remote_bytes_total{operation=\"get\"")?;
        ensure(downloaded > volume.bytes() / 2, format!("only {downloaded} bytes came from the bucket"))?;

        let of_topics =
            || minio.keys().map(|keys| Vec::from_iter(keys.into_iter().filter(|key| key.contains("/topics/"))));
        ensure(!of_topics()?.is_empty(), "the topic has no objects")?;
        cluster.admin("vltava topic delete volume")?;
        cluster.wait("the deletion of the objects", |_| {
            let left = of_topics()?;
            ensure(left.is_empty(), format!("these are left: {left:?}"))
        })
    });
}

#[test]
#[ignore = "installs MinIO"]
fn a_failed_start_names_its_cause() {
    check("minio-start", |cluster, minio| {
        let serve = format!("{SERVE} {}", minio.options());
        let mistakes = [
            (serve.replace(SECRET_KEY, "hunter2"), "SignatureDoesNotMatch"),
            (serve.replace("key.id=", "key.id=other"), "InvalidAccessKeyId"),
            (serve.replace(&format!("s3://{BUCKET}"), "s3://absent"), "NoSuchBucket"),
        ];
        let refuse_all = |cluster: &Deployment, mistakes: &[(String, &str)]| {
            mistakes.iter().try_for_each(|(command, cause)| {
                let (has_started, output) = cluster.attempt(&format!("exec {command}"))?;
                ensure(!has_started && output.contains(cause), format!("expected {cause}: {output}"))?;
                ensure(
                    !output.contains("hunter2") && !output.contains(SECRET_KEY),
                    format!("a secret is shown: {output}"),
                )
            })
        };
        refuse_all(cluster, &mistakes)?;
        cluster.serve(1, &serve)?;
        cluster.wait_healthy()?;
        cluster.admin("vltava topic create rivers")?;
        cluster.admin("echo local | vltava produce rivers")?;
        cluster.stop_all()?;
        let (wrong_keys, missing_bucket) = mistakes.split_at(2);
        refuse_all(cluster, missing_bucket)?;
        for (command, cause) in wrong_keys {
            cluster.serve(1, command)?;
            cluster.wait_log(1, cause)?;
            cluster.wait_output("vltava consume rivers --from-beginning --exit-at-end", "local")?;
            cluster.kill(1)?;
        }

        // An outage stops only a new node.
        minio.kill();
        cluster.refuse(&format!("exec {}", serve.replace("data/1", "data/new")), "cannot use the bucket")?;
        cluster.serve(1, &serve)?;
        cluster.wait_output("vltava consume rivers --from-beginning --exit-at-end", "local")
    });
}

#[test]
#[ignore = "installs MinIO and third-party clients"]
fn a_missing_object_is_named_and_never_skipped() {
    check("minio-missing", |cluster, minio| {
        let volume = tier(cluster)?;
        let is_first = |key: &String| key.contains(&format!("/0/segments/{:020}-", 0)) && key.ends_with(".0.log");
        let first = cluster.wait("one object with the first record", |_| {
            let keys = Vec::from_iter(minio.keys()?.into_iter().filter(is_first));
            ensure(keys.len() == 1, format!("there are {keys:?}")).map(|()| keys.concat())
        })?;
        minio.take(&first)?;
        let consume =
            "vltava consume volume --partition 0 --from-beginning --max-messages 1 --format got:%o --idle-ms 3000";
        let (has_succeeded, output) = cluster.attempt(consume)?;
        ensure(!has_succeeded && !output.contains("got:"), format!("records were skipped: {output}"))?;
        cluster.wait_unhealthy(1, "remote_object_damaged")?;
        cluster.wait_unhealthy(1, &first)?;
        cluster.wait_log(1, &first)?;
        cluster.refuse(&format!("vltava restore {} --data-dir data/new", minio.options()), &first)?;

        minio.put_back(&first)?;
        cluster.wait_output(consume, "got:0")?;
        volume.check_with_librdkafka(cluster, 0)
    });
}

#[test]
#[ignore = "installs MinIO and third-party clients"]
fn a_lost_broker_is_restored() {
    check("minio-restore", |cluster, minio| {
        let mut volume = tier(cluster)?;
        let restore = format!("vltava restore {} --data-dir data/1 --node-id 1", minio.options());
        cluster.wait_output(&restore, "volume")?;
        cluster.kill(1)?;
        cluster.run("rm -r data")?;
        cluster.run(&format!("{restore} --replace"))?;
        cluster.start_all()?;
        volume.write(cluster, 5)?;
        wait_uploaded(cluster, Some("volume"))?;
        volume.check_with_librdkafka(cluster, 0)
    });
}

const CONSUME: &str = "vltava consume --from-beginning --exit-at-end --read-committed";
const PRODUCE_NUMBERS: &str =
    "exec vltava produce numbers < <(for number in $(seq 30000); do echo $number || exit; sleep 0.01; done)";

/// Starts three nodes with the topics of `RunningCounts`, and returns its command without the state directory.
fn prepare_application(cluster: &mut Deployment, guarantee: &str) -> Outcome<String> {
    conform_suite::foreign::install()?;
    cluster.settings += "offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n";
    (1..=3).for_each(|id| cluster.define(id, &voter_command(id)));
    cluster.start_all()?;
    cluster.admin("vltava topic create numbers counts seen --partitions 3 --replication-factor 3")?;
    let classpath = conform_suite::foreign::classpath();
    Ok(format!("exec java -XX:+UseSerialGC -Xmx256m -cp '{classpath}' RunningCounts {guarantee}"))
}

#[test]
#[ignore = "installs MinIO and third-party clients"]
fn an_at_least_once_application_loses_no_output_across_a_restore() {
    check("minio-at-least-once", |cluster, minio| {
        let application = prepare_application(cluster, "at_least_once")?;
        let restore = format!("vltava restore {} --data-dir data/1 --node-id 1 --json", minio.options());
        let uploaded = |cluster: &Deployment, topic: &str| -> Outcome<i64> {
            let report: serde_json::Value =
                serde_json::from_str(&cluster.run(&format!("{restore} --quick --topic {topic} 2>/dev/null"))?)?;
            Ok(report["partitions"].as_array().into_iter().flatten().filter_map(|it| it["end"].as_i64()).sum())
        };
        let clients = [cluster.spawn(PRODUCE_NUMBERS)?, cluster.spawn(&format!("{application} state-before"))?];
        cluster.wait("uploaded output", |cluster| ensure(uploaded(cluster, "seen")? > 200, "too little"))?;
        // An open transaction keeps the output out of the bucket, while the input and the offsets are uploaded.
        let python = conform_suite::foreign::python();
        cluster.run(&format!("'{}' -c \"{OPEN_TRANSACTION}\"", python.display()))?;
        let before = uploaded(cluster, "numbers")?;
        cluster.wait("more input", |cluster| ensure(uploaded(cluster, "numbers")? > before + 600, "too little"))?;
        (1..=3).try_for_each(|id| cluster.kill(id))?;
        drop(clients);
        let (inputs, outputs) = (uploaded(cluster, "numbers")?, uploaded(cluster, "seen")?);
        println!("the bucket has {inputs} inputs and {outputs} outputs");
        ensure(inputs > outputs, "the bucket has all output")?;
        cluster.run(&format!("rm -r data && {restore} --replace"))?;
        cluster.start_all()?;
        let _application = cluster.spawn(&format!("{application} state-after"))?;
        cluster.run(&format!("{CONSUME} numbers | sort > expected && test $(wc -l < expected) = {inputs}"))?;
        cluster.wait("an output for each input", |cluster| {
            let missing =
                cluster.run(&format!("{CONSUME} seen 2>/dev/null | sort -u | comm -13 - expected | wc -l"))?;
            ensure(missing.trim() == "0", format!("{} of {inputs} are missing", missing.trim()))
        })
    });
}

const OPEN_TRANSACTION: &str = "
import confluent_kafka, os
options = {'bootstrap.servers': os.environ['VLTAVA_BOOTSTRAP'], 'transactional.id': 'open', 'transaction.timeout.ms': 600000}
producer = confluent_kafka.Producer(options)
producer.init_transactions(60)
producer.begin_transaction()
for partition in range(3):
    producer.produce('seen', b'open', partition=partition)
os._exit(producer.flush(60))
";

#[test]
#[ignore = "installs MinIO and third-party clients"]
fn the_output_of_an_exactly_once_application_matches_its_restored_input() {
    check("minio-streams", |cluster, minio| {
        let application = prepare_application(cluster, "exactly_once_v2")?;
        let restore = format!("vltava restore {} --data-dir data/1 --node-id 1 --json", minio.options());
        let clients = [cluster.spawn(PRODUCE_NUMBERS)?, cluster.spawn(&format!("{application} state-before"))?];
        cluster.wait("uploaded counts, and transactions after the restore point", |cluster| {
            let report: serde_json::Value =
                serde_json::from_str(&cluster.run(&format!("{restore} --topic counts 2>/dev/null"))?)?;
            ensure(
                report["partitions"].as_array().into_iter().flatten().any(|it| it["aborted_from"].as_i64() > Some(200)),
                report.to_string(),
            )
        })?;
        (1..=3).try_for_each(|id| cluster.kill(id))?;
        drop(clients);
        let report = serde_json::from_str(&cluster.run(&format!("rm -r data && {restore} --replace 2>/dev/null"))?)?;
        println!("the restore has aborted {} parts of transactions", aborted_transactions(&report));
        cluster.start_all()?;
        let _application = cluster.spawn(&format!("{application} state-after"))?;
        cluster.admin("seq 10 | vltava produce numbers")?;
        let expected = format!("{CONSUME} numbers | awk '{{ digit = $1 % 10; print digit, ++count[digit] }}' | sort");
        cluster.run(&format!("{expected} > expected && test $(wc -l < expected) -gt 150"))?;
        cluster.wait("each count once", |cluster| {
            cluster.run(&format!("{CONSUME} counts | sort | diff - expected")).map(drop)
        })
    });
}
