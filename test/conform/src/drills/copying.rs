//! Drills for exporting, importing and copying a topic.

use super::cluster::Deployment;
use super::{Drill, Outcome, ensure, snapshot};
use vltava_client::{Bytes, Client, PartitionIndex, ProducerOptions, ProducerRecord, Timestamp};

pub const DRILLS: &[Drill] = &[Drill {
    name: "copy-topic",
    covers: &[("topics.md", "Export and import a topic"), ("from-kafka.md", "Copying data")],
    is_quick: true,
    run: copy,
}];

fn copy(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    let create = cluster.documented("topic create")?;
    cluster.run(&create.replace("orders-copy", "orders"))?;
    cluster.query(fill)?;
    cluster.wait("the last commit", |cluster| {
        let records = cluster.query(async |client| snapshot::read(client, "orders").await)?;
        ensure(records.values().flatten().count() == 2 * contents().len().pow(2), "records are missing")
    })?;

    let pipeline = cluster.documented("| vltava produce")?.replace("rivers", "orders");
    for target in ["orders-piped-1", "orders-piped-2"] {
        cluster.run(&create.replace("orders-copy", target))?;
        cluster.wait_healthy()?;
        cluster.run(&pipeline.replace("copy", target))?;
        compare(cluster, target)?;
    }

    // This record fits the topic only when compressed.
    cluster.admin("printf %02000000d 0 | vltava produce orders --compression zstd -X max.request.size=3000000")?;
    let (export, import) = (cluster.documented("> orders.jsonl")?, cluster.documented("--file")?);
    // Mistakes: --read-uncommitted, no target, and a target with the default partition count and retention.
    ensure(
        cluster.run(&export.replace("--json", "--read-uncommitted --json"))?.contains("aborted"),
        "no warning of aborted records",
    )?;
    cluster.refuse(&import, "orders-copy")?;
    cluster.admin("vltava topic create orders-copy")?;
    cluster.wait_healthy()?;
    cluster.refuse(&format!("{import} -X max.block.ms=5000"), "partition")?;

    for is_interrupted in [false, true] {
        cluster.admin("vltava topic delete orders-copy")?;
        cluster.run(&export)?;
        cluster.step("topic describe")?;
        cluster.run(&create)?;
        cluster.wait_healthy()?;
        if is_interrupted {
            // The file is cut off inside a record. The import resumes once all of it has arrived.
            cluster.run("mv orders.jsonl whole && head -n 20 whole | head -c -9 > orders.jsonl")?;
            let (_, output) = cluster.attempt(&import)?;
            let resume = output.rfind("vltava produce").ok_or("the import does not say how to resume")?;
            cluster.run("mv whole orders.jsonl")?;
            cluster.run(output[resume..].trim())?;
        } else {
            cluster.run(&import)?;
        }
        ensure(cluster.step("wc -l <")? == cluster.step("| wc -l")?, "the counts differ")?;
        compare(cluster, "orders-copy")?;
    }
    cluster.accept_changes(&["orders"])
}

/// Keys, values and header values that a text format could damage.
fn contents() -> [Option<Bytes>; 6] {
    let texts = ["", "null", "{\"a\": 1.0}", "\u{feff} Vltava\r\n\0\"\\ řeka "].map(|text| Some(Bytes::from(text)));
    let [empty, null, json, text] = texts;
    [None, empty, null, json, text, Some((0..=u8::MAX).collect())]
}

/// Writes an aborted transaction between two committed ones, with timestamps older than the default retention.
async fn fill(client: &Client) -> Outcome {
    let producer = client.producer(ProducerOptions { transactional_id: Some("shop".into()), ..Default::default() });
    producer.init_transactions().await?;
    for commits in [true, false, true] {
        producer.begin_transaction()?;
        let mut pending = Vec::new();
        let pairs = contents().into_iter().flat_map(|key| contents().map(|value| (key.clone(), value)));
        for (number, (key, value)) in (0..).zip(pairs) {
            let record = ProducerRecord {
                topic: "orders".into(),
                partition: Some(PartitionIndex(number % 3)),
                timestamp: Some(Timestamp(1_000_000_000_000 - i64::from(number))),
                headers: vec![("h".into(), value.clone()), ("h".into(), key.clone())],
                key,
                value,
            };
            pending.push(producer.send(record).await?);
        }
        for response in pending {
            response.await?;
        }
        if commits { producer.commit_transaction().await? } else { producer.abort_transaction().await? }
    }
    Ok(())
}

fn compare(cluster: &Deployment, target: &str) -> Outcome {
    let read = |topic: &str| -> Outcome<Vec<_>> {
        let partitions = cluster.query(async |client| snapshot::read(client, topic).await)?;
        let records = partitions.into_iter().flat_map(|(partition, records)| std::iter::repeat(partition).zip(records));
        Ok(records
            .map(|(partition, record)| (partition, record.timestamp, record.key, record.value, record.headers))
            .collect())
    };
    let (source, copy) = (read("orders")?, read(target)?);
    ensure(
        source == copy,
        format!("the {} records of {target} differ from the {} committed ones", copy.len(), source.len()),
    )
}
