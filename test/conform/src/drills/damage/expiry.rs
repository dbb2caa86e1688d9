//! Retention and compaction, which must not remove what a replica still needs.

use super::batches::Batch;
use super::{check_healed, create, elect_preferred};
use crate::drills::cluster::{Deployment, voter_command};
use crate::drills::{Outcome, ensure, faketime};
use std::time::{Duration, Instant, SystemTime};
use vltava_client::{ProducerOptions, ProducerRecord};

/// Several times the intervals of retention and compaction, and `delete.retention.ms`.
const EXPOSURE: Duration = Duration::from_secs(8);
const TRANSACTIONAL_ID: &str = "keeper";

/// A leader's clock is set ahead by more than the retention, and it restarts like that. Then all clocks step back during a transaction.
pub fn wrong_clock(cluster: &mut Deployment) -> Outcome {
    cluster.settings += "log.retention.check.interval.ms=1000\nauto.leader.rebalance.enable=false\n";
    cluster.settings += "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000\n";
    for id in 1..=3 {
        set_clock(cluster, id, "+0")?;
        let clock = faketime::variables(&format!("clock-{id}"), faketime::Clocks::Wall)?;
        cluster.define(id, &format!("env {clock} {}", voter_command(id)));
    }
    cluster.start_all()?;
    // Otherwise the controller takes node 3's leaderships as soon as it notices the clock.
    cluster.admin("vltava config alter --broker default vltava.demotion.enable=false")?;
    cluster.populate()?;
    create(cluster, "ponds", 110, "")?;
    set_clock(cluster, 3, "+30d")?;
    lead_with_wrong_clock(cluster)?;
    cluster.stop(&[3])?;
    cluster.start(3)?;
    lead_with_wrong_clock(cluster)?;
    set_clock(cluster, 3, "+0")?;
    cluster.wait_healthy()?;
    cluster.verify()?;
    cluster.restart(1)?;
    check_healed(cluster, "ponds")?;

    create(cluster, "pools", 1, "--config message.timestamp.type=LogAppendTime")?;
    transact(cluster, "pools", Transaction::Open { timeout_ms: 6000 })?;
    (1..=3).try_for_each(|id| set_clock(cluster, id, "-30m"))?;
    cluster.wait("the abort marker", |cluster| ensure(Batch::all(cluster, 3, "pools")?.len() == 3, "there is none"))?;
    // Without this, the drill would also pass if the nodes ignored libfaketime.
    cluster.admin("echo late | vltava produce pools")?;
    let appended = cluster.admin("vltava consume pools --offset -1 --exit-at-end --format %T")?;
    let age = (SystemTime::UNIX_EPOCH + Duration::from_millis(appended.trim().parse()?)).elapsed()?;
    ensure(age > Duration::from_secs(1500), "the node's clock did not change")?;
    cluster.accept_changes(&["pools"])
}

fn lead_with_wrong_clock(cluster: &mut Deployment) -> Outcome {
    elect_preferred(cluster, "ponds")?;
    let start = Instant::now();
    while start.elapsed() < EXPOSURE {
        cluster.progress()?;
    }
    let records = cluster.admin("vltava consume ponds --from-beginning --exit-at-end")?.lines().count();
    ensure(records == 110, format!("{records} of 110 records are left"))?;
    (1..=3).try_for_each(|id| cluster.wait_unhealthy(id, "clock_skew"))?;
    cluster.wait_output("! vltava doctor", "the clock of node 3 is 30 days ahead")?;
    let seconds = cluster.metric("vltava_clock_skew_seconds{node_id=\"3\"}")? / 3;
    ensure(seconds.abs_diff(30 * 86_400) < 10, format!("the metric shows a skew of {seconds} s"))
}

fn set_clock(cluster: &Deployment, id: u16, offset: &str) -> Outcome {
    cluster.run(&format!("echo {offset} > clock && mv clock clock-{id}")).map(drop)
}

/// Node 3 misses a tombstone and an abort marker, stays away for longer than `delete.retention.ms`, and then leads.
pub fn stale_follower(cluster: &mut Deployment) -> Outcome {
    cluster.settings += "log.cleaner.backoff.ms=500\n";
    cluster.start_three()?;
    let configs = "cleanup.policy=compact delete.retention.ms=1000 segment.ms=500 min.cleanable.dirty.ratio=0.01";
    let configs = configs.replace(' ', " --config ");
    cluster.admin(&format!("vltava topic create ponds --replica-assignment 3:1:2 --config {configs}"))?;
    cluster.wait_healthy()?;
    cluster.admin("echo old | vltava produce ponds --key deleted")?;
    transact(cluster, "ponds", Transaction::Open { timeout_ms: 600_000 })?;
    cluster.stop(&[3])?;
    cluster.wait("the abort", |cluster| {
        cluster.query(async |client| Ok(client.fence_producer(TRANSACTIONAL_ID).await?))
    })?;
    cluster.admin("echo null | vltava produce ponds --key deleted --null-marker null")?;
    let start = Instant::now();
    cluster.wait("compaction", |cluster| {
        let records = append_and_read(cluster)?;
        ensure(start.elapsed() > EXPOSURE && !records.contains("deleted=old"), records)
    })?;
    // Without the abort marker, this producer's next commit marker would also commit its aborted record.
    transact(cluster, "ponds", Transaction::Committed)?;
    cluster.accept_changes(&["ponds"])?;

    cluster.start_all()?;
    elect_preferred(cluster, "ponds")?;
    cluster.verify()?;
    cluster.wait("the removal of the tombstone", |cluster| {
        let records = append_and_read(cluster)?;
        ensure(!records.contains("deleted=") && !records.contains("open=") && records.contains("committed="), records)
    })?;
    cluster.accept_changes(&["ponds"])
}

/// The new record closes the active segment, so that it can be compacted.
fn append_and_read(cluster: &Deployment) -> Outcome<String> {
    cluster.admin("echo 1 | vltava produce ponds --key filler")?;
    cluster.admin("vltava consume ponds --from-beginning --exit-at-end --read-committed --format %k=%v")
}

#[derive(Clone, Copy)]
enum Transaction {
    Open { timeout_ms: u64 },
    Committed,
}

/// Writes one record in a transaction.
fn transact(cluster: &Deployment, topic: &str, transaction: Transaction) -> Outcome {
    let (key, transaction_timeout_ms) = match transaction {
        Transaction::Open { timeout_ms } => ("open", timeout_ms),
        Transaction::Committed => ("committed", 60_000),
    };
    // Dropped after its runtime, so that it does not abort the transaction.
    let _producer = cluster.query(async |client| {
        let transactional_id = Some(TRANSACTIONAL_ID.into());
        let options = ProducerOptions { transactional_id, transaction_timeout_ms, ..ProducerOptions::default() };
        let producer = client.producer(ProducerOptions { drop_timeout_ms: 0, ..options });
        producer.init_transactions().await?;
        producer.begin_transaction()?;
        let (key, value) = (Some(key.into()), Some("1".into()));
        producer.send(ProducerRecord { topic: topic.into(), key, value, ..ProducerRecord::default() }).await?.await?;
        if let Transaction::Committed = transaction {
            producer.commit_transaction().await?;
        }
        Ok(producer)
    })?;
    Ok(())
}
