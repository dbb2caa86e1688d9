//! Tests `vltava mirror` between two Vltava clusters.

use crate::transactions;
use crate::world::{TIMEOUT_MAX, World};
use std::time::{Duration, Instant};
use vltava_client::{
    AutoOffsetReset, Client, ConsumerOptions, Error, GroupOptions, PartitionIndex, ProducerOptions, ProducerRecord,
};
use vltava_process::poll;

const NODE: &str = "listeners=PLAINTEXT://127.0.0.1:PORT0
    log.dirs=FOLDER
    vltava.http.listen=127.0.0.1:PORT1
    vltava.schema.registry.listen=127.0.0.1:PORT2
    vltava.mirror.sources.dir=FOLDER-sources
    offsets.topic.num.partitions=1
    transaction.state.log.num.partitions=1
    share.coordinator.state.topic.num.partitions=1
    group.initial.rebalance.delay.ms=0
    log.initial.task.delay.ms=0
    log.retention.check.interval.ms=500
    log.cleaner.backoff.ms=100
";

struct Pair {
    source: World,
    here: World,
}

impl Pair {
    fn start() -> Pair {
        Pair::with("")
    }

    /// With further settings for the source.
    fn with(settings: &str) -> Pair {
        let pair = Pair { source: World::of_files(&[&format!("{NODE}{settings}")]), here: World::of_files(&[NODE]) };
        pair.check("source~ topic list\nhere~ mirror list => no mirror links");
        pair
    }

    /// Runs lines of the form `SIDE: COMMAND => TEXT & !TEXT`. The output must have each text, or lack it after `!`, and the
    /// command must succeed unless a text is its exit code. With `SIDE~`, the command is repeated until then.
    fn check(&self, script: &str) {
        for line in script.lines().map(str::trim) {
            let line = line.replace("CREATE", "mirror create old --source-bootstrap $SOURCE --quiet-period 200ms");
            let line = line.replace("READ", "consume --from-beginning --exit-at-end --format %o=%v");
            let line = line.replace("$SOURCE", self.source.bootstrap()).replace("$HERE", self.here.bootstrap());
            let (side, rest) = line.split_once(' ').expect("a line names its side");
            let (command, texts) = rest.split_once(" => ").unwrap_or((rest, ""));
            let (world, mut output) =
                (if side.starts_with("source") { &self.source } else { &self.here }, String::new());
            let mut matches = || {
                output = Vec::from_iter(world.run(command).lines().skip(1).flat_map(str::split_whitespace)).join(" ");
                let has = |text: &str| output.contains(text.trim_start_matches('!')) != text.starts_with('!');
                texts.split(" & ").all(has) && (texts.contains("exit ") || !output.contains("exit "))
            };
            let has_matched =
                matches() || side.ends_with('~') && poll(TIMEOUT_MAX, || matches().then_some(())).is_some();
            assert!(has_matched, "{line}\n{output}");
        }
    }
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads")
}

#[test]
fn a_link_is_created_promoted_reversed_and_removed() {
    Pair::start().check(
        r#"source: topic create rivers lakes --partitions 1
        source: produce rivers < a|b|c
        source: group reset-offsets readers rivers --to-offset 2 --execute
        source: config alter --group workers share.auto.offset.reset=earliest share.isolation.level=read_committed
        source: consume rivers --share-group workers -n 1
        here: CREATE --dry-run => topics 2, with 2 partitions groups 2 & would create link old & !warning & !unknown
        here: topic list => !rivers
        here: CREATE => created link old & !warning
        here: CREATE => already exists & exit 1
        here: topic describe rivers => read-only until `vltava mirror promote old`
        here~ READ rivers => 0=a 1=b 2=c
        here~ mirror describe old --partitions => state mirroring & lag 0.0 s (0 offsets) & rivers 0 1 copying 0 3 3 & !unknown
        here: mirror list --json => "link":"old" & "topics":2
        here: mirror verify old => no difference in 3 records of 2 partitions
        here: mirror remove old => still a mirror & exit 1
        here: mirror promote old --topic seas => has no topic `seas` & exit 4
        here: mirror promote old --topic lakes => promoted 1 topic
        here: produce lakes < new
        here: produce rivers < early => read-only mirror & exit 1
        here: mirror promote old --dry-run => would succeed
        here: mirror promote old => no difference in 2 samples of 1 partition & promoted 2 topics
        here: produce rivers < d
        here: mirror promote old => promoted 2 topics
        here: topic describe rivers => !read-only
        here: consume rivers --group readers -n 1 --format %o=%v => 2=c
        here: config describe --group workers => share.isolation.level & read_committed
        here: consume rivers --share-group workers -n 1 --format %o=%v => 1=b
        here: mirror verify old => no difference in 3 records
        source: produce lakes < late
        source: mirror create back --source-bootstrap $HERE => already exists here & exit 1
        source: mirror create back --source-bootstrap $HERE --reverse => topic lakes: it was written here after & exit 1
        source: mirror create back --source-bootstrap $HERE --reverse --topics rivers
        source~ READ rivers => 0=a 1=b 2=c 3=d
        source: produce rivers < e => read-only mirror & exit 1
        source: mirror verify back => no difference in 4 records
        here: group list => __vltava_mirror.old
        here: mirror remove old => removed link old
        here: group list => !__vltava_mirror
        here: mirror remove old => does not exist & exit 4
        here: topic list => lakes & rivers"#,
    );
}

#[test]
fn reports_name_only_what_the_caller_may_describe() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let pair = Pair::with(&format!("authorizer.class.name={class}\nallow.everyone.if.no.acl.found=true"));
    // The side with the authorizer receives the copy.
    pair.check(
        r#"here: topic create rivers secret --partitions 1
        source: mirror create old --source-bootstrap $HERE --topics rivers --topics secret --groups covert
        source~ mirror describe old --partitions => secret 0 1 copying & covert
        source: kafka-acls --add --allow-principal User:alice --operation Read --topic secret --group covert
        source~ broker can-stop 1 => rivers-0 & (hidden)-0 & !secret & exit 1
        source: kafka-acls --add --allow-principal User:ANONYMOUS --operation Describe --cluster
        source~ mirror describe old --partitions => link old & rivers mirroring 1 & (hidden 1) mirroring 1 & topics rivers & !secret & !covert
        source: mirror failover old --topic rivers --dry-run => probing it needs Alter & !did not respond
        source: mirror failover old --topic rivers --dry-run --json => "source_reachable":null
        source: mirror list --json => "topics":2"#,
    );
}

#[test]
fn the_check_names_what_would_not_work() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let pair = Pair::with(&format!("authorizer.class.name={class}\nallow.everyone.if.no.acl.found=true"));
    std::fs::create_dir(pair.here.file("0-sources")).expect("the directory is writable");
    let properties = format!("bootstrap.servers={}", pair.source.bootstrap());
    std::fs::write(pair.here.file("0-sources/east.properties"), &properties).expect("the directory is writable");
    pair.check(
        "source: topic create rivers lakes secret hidden --partitions 1
        source: topic create state --partitions 1 --config cleanup.policy=compact --config delete.retention.ms=1000
        source: kafka-acls --add --allow-principal User:ANONYMOUS --operation Describe --topic secret
        source: kafka-acls --add --allow-principal User:alice --operation Read --topic hidden
        here: topic create lakes --partitions 1
        here: CREATE => topic lakes: a topic of this name already exists & grant Read & grant DescribeConfigs & exit 1
        here: CREATE --topics hidden => topic hidden: not authorized in the source: grant Describe to & exit 1
        here: CREATE --topics state --topics seas --dry-run => delete.retention.ms=1000 & seas selects no topic
        here: CREATE --topics rivers --acls => ACLs 0 & this cluster has no authorizer & exit 1
        here: CREATE --topics rivers --exclude-topics riv* --groups a,b --dry-run => riv* matches nothing & a,b matches nothing
        here: CREATE --exclude-topics rivers,lakes => has a comma & exit 2
        here: mirror create old --source ./east => not a path & exit 2
        here: CREATE --topics rivers --tiered => topic rivers: cannot be created here & exit 1
        here: CREATE --topics rivers --replication-factor 3 => topic rivers: cannot be created here & exit 1
        here: CREATE --topics ( => not a regular expression & exit 2
        here: CREATE --topic-config cleanup.policy=compact => must have the source's cleanup.policy & exit 2
        here: mirror create old --source-bootstrap $HERE => the source is this cluster & exit 1
        here: mirror create old --source west => west.properties & exit 1
        source: kafka-acls --add --allow-principal User:* --operation All --topic lake --resource-pattern-type prefixed
        here: CREATE --topics lake --acls => topic lakes: it is not a mirror & exit 1
        source: kafka-acls --add --allow-principal User:alice --operation Describe --cluster
        here: CREATE --topics rivers --acls => cannot read the source's ACLs & exit 1
        here: mirror create old --source east.properties --topics rivers => groups may be hidden & size unknown & created link old
        here: mirror alter old --topics rivers --topics lakes => already exists here & exit 1
        here: mirror alter old --source west => west.properties & exit 1
        here: mirror alter old --exclude-groups a --rate 1MB --quiet-period 200ms
        here: mirror alter old --exclude-groups b
        here: mirror describe old => exclude-groups a exclude-groups b & rate 1000000
        here: mirror alter old --unset exclude-groups=a --unset rate
        here: mirror describe old => !exclude-groups a & exclude-groups b & !rate
        here: mirror alter old --unset exclude-groups=a => exit 4
        here: mirror alter old => exit 2
        here: mirror describe olt => did you mean `old` & exit 4
        here: mirror promote old --dry-run => would succeed",
    );
    let registry = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let properties =
        format!("{properties}\nschema.registry.url=http://{}", registry.local_addr().expect("it is bound"));
    std::fs::write(pair.here.file("0-sources/east.properties"), properties).expect("the directory is writable");
    pair.check(
        "here: mirror promote old => --unset no-schemas & exit 1
        here: mirror promote old --no-schemas => promoted 1 topic",
    );
}

#[test]
fn a_mirror_is_read_only_until_a_failover_aborts_its_transactions() {
    let (mut pair, runtime) = (Pair::start(), runtime());
    pair.check("source: topic create payments --partitions 2\nsource: produce payments -p 0 < a");
    let _open = runtime.block_on(transactions::open(&pair.source, "payer"));
    pair.check(
        "here: CREATE
        here~ mirror verify old => no difference in 3 records
        here: produce payments < b => read-only mirror & exit 1
        here: topic delete-records payments:0 --before 1 => exit 1
        here: topic alter payments --partitions 3 => mirror & exit 1
        here: topic alter payments --config retention.ms=1 => change retention.ms in the source & exit 1
        here: topic alter payments --config min.insync.replicas=1
        here: transaction find-hanging --longer-than 0s => no hanging transactions",
    );
    runtime.block_on(async {
        let client = Client::connect(pair.here.bootstrap()).await.expect("the broker is running");
        let producers = client.producers(vec![("payments".into(), PartitionIndex(1))]).await.expect("it has a leader");
        let (partition, copied) = producers.into_iter().next().expect("one was requested");
        let aborted = client.abort_transaction(partition, &copied.expect("it exists")[0]).await;
        assert!(matches!(aborted, Err(Error::Refused(_))), "{aborted:?}");
        let producer =
            client.producer(ProducerOptions { transactional_id: Some("early".into()), ..Default::default() });
        producer.init_transactions().await.expect("the broker coordinates it");
        producer.begin_transaction().expect("none is open");
        let record = ProducerRecord { topic: "payments".into(), ..Default::default() };
        assert!(producer.send(record).await.expect("there is capacity").await.is_err());
        producer.abort_transaction().await.expect("a refused record leaves it abortable");
    });
    pair.check(
        "source: produce payments -p 0 < b
        here~ mirror verify old => no difference in 4 records
        here: mirror promote old --dry-run => payments-0 has an open transaction at offset 1 & exit 1
        here: mirror promote old => refused & open transaction & exit 1
        here: mirror describe old => last promotion refused
        here: mirror failover old => --yes & exit 2
        here: mirror failover old --dry-run => payments 0 - 0 to 2 1 to 2 & still reachable",
    );
    pair.source.signal_node(0, "KILL");
    pair.check(
        "here: mirror alter old --connections 2 => altered link old
        here: mirror failover old --yes => failed over 1 topic
        here: produce payments -p 0 < c
        here: READ payments --read-committed => 0=a 2=b 4=c & !=x
        here: mirror failover old --yes => failed over 1 topic",
    );
}

#[test]
fn records_that_only_the_source_has_are_reported_after_a_failover() {
    let (pair, runtime) = (Pair::start(), runtime());
    pair.check("source: topic create payments recreated --partitions 2\nsource: produce payments -p 0 < a");
    let open = runtime.block_on(transactions::open(&pair.source, "payer"));
    pair.check(
        "here: CREATE
        here~ mirror verify old => no difference in 3 records
        here: mirror failover old --yes
        here: mirror pause old",
    );
    runtime.block_on(open.commit_transaction()).expect("nothing fences the source");
    pair.check(
        "source: topic delete recreated
        source: topic create recreated late --partitions 1
        source: produce recreated < a
        source: produce late < a
        here~ mirror describe old => the link is paused, so it does not check
        here: mirror resume old
        here~ mirror describe old => payments-0 is promoted, but its offsets 1 to 2 exist only in the source
        here~ mirror describe old => late-0 was created after the copy ended & recreated-0 was created after the copy ended
        here: mirror verify old --topic payments => no difference in 3 records & not copied before the promotion",
    );
}

#[test]
fn a_failback_sets_the_diverged_records_aside_and_copies_only_new_ones() {
    let bucket = "vltava.remote.storage.url=file://FOLDER-bucket
        vltava.remote.upload.interval.ms=200
        remote.log.manager.task.interval.ms=200";
    let (pair, runtime) = (Pair::with(bucket), runtime());
    pair.check(
        "source: topic create payments --partitions 2 --config flush.messages=1
        source: topic create state --partitions 1 --config cleanup.policy=compact --config flush.messages=1
        source: topic create bulk --partitions 1 --config remote.storage.enable=true --config local.retention.ms=1
        source: produce state -K : < a:1",
    );
    let records = format!("{}\n", "x".repeat(10_000)).repeat(400);
    assert!(pair.source.feed("produce bulk -X compression.type=none", records.as_bytes()).status.success());
    let open = runtime.block_on(transactions::open(&pair.source, "payer"));
    pair.check(
        "here: CREATE\nhere~ mirror verify old => no difference in 403 records\nhere: mirror failover old --yes",
    );
    runtime.block_on(open.commit_transaction()).expect("nothing fences the source");
    let saved = pair.source.file("saved");
    let reverse = "mirror create back --source-bootstrap $HERE --quiet-period 200ms --reverse";
    pair.check(&format!(
        "source: produce bulk < lost
        source: produce state -K : < a:lost
        source: group reset-offsets readers bulk --to-latest --execute
        here: produce bulk < new|newer
        here: produce payments -p 0 < new
        here: group reset-offsets readers bulk --to-offset 399 --execute
        source: {reverse} => promoted by a failover & --set-aside DIR & exit 1
        source: {reverse} --set-aside {saved} => bulk 1 1 & payments 2 2 & state is copied again in full
        source: mirror set-aside back --to {saved} => no topic has diverged records
        source~ mirror verify back => no difference in 408 records
        source: consume bulk -p 0 --offset 400 --exit-at-end --format %o=%v => 400=new 401=newer
        source: READ payments --read-committed => 2=new & !=x
        source: READ state => 0=1 & !lost
        source: topic describe state => flush.messages=1
        source: topic describe bulk => remote.storage.enable=true"
    ));
    let copied_bytes = runtime.block_on(async {
        let client = Client::connect(pair.source.bootstrap()).await.expect("the broker is running");
        operations::mirror::statuses(&client, None).await.expect("it has a link")[0].copied_bytes
    });
    assert!(copied_bytes < records.len() as u64 / 100, "{copied_bytes} bytes were copied");
    pair.check(&format!(
        "source: mirror promote back
        source: group describe readers => 399
        source: produce bulk --from-json --file {saved}/bulk.jsonl
        source: consume bulk -p 0 --offset 402 --exit-at-end --format %o=%v => 402=lost"
    ));
}

#[test]
fn a_failback_keeps_what_only_the_primary_has() {
    let (pair, runtime) = (Pair::start(), runtime());
    let saved = pair.source.file("saved");
    let reverse =
        format!("mirror create back --source-bootstrap $HERE --quiet-period 200ms --reverse --set-aside {saved}");
    pair.check(&format!(
        "source: topic create payments --partitions 2
        source: produce payments -p 0 < a|b
        here: CREATE --exclude-groups audit
        here~ mirror verify old => no difference in 2 records
        here: mirror failover old --yes
        source: topic alter payments --partitions 3
        source: topic create notes --partitions 1
        source: produce payments -p 2 < lost
        source: group reset-offsets audit --to payments:0=2 --execute
        source: {reverse} => would lose offsets & audit & exit 1
        here: group reset-offsets audit --to payments:0=1 --execute
        source: {reverse} => would lose offsets & audit & exit 1
        source: {reverse} --exclude-groups audit --dry-run => topic notes: only this cluster & topic payments: any diverged"
    ));
    runtime.block_on(async {
        let client = Client::connect(pair.source.bootstrap()).await.expect("the broker is running");
        let group = Some(GroupOptions { id: "uncommitted".into(), auto_commit_ms: None, ..Default::default() });
        let consumer =
            client.consumer(ConsumerOptions { group, reset: AutoOffsetReset::Earliest, ..Default::default() });
        consumer.subscribe(["payments".into()]).await.expect("it has a group");
        assert!(!consumer.poll(TIMEOUT_MAX).await.expect("the topic is readable").is_empty());
        pair.check(&format!("source: {reverse} --exclude-groups audit => have members here & uncommitted & exit 1"));
        consumer.close().await.expect("the broker is running");
    });
    let open = runtime.block_on(transactions::open(&pair.source, "payer"));
    pair.check(&format!(
        "source: {reverse} --exclude-groups audit => open transaction & exit 1
        source: mirror remove back --delete-topics --yes => mirror set-aside & exit 1
        source: mirror failover back --dry-run => has turned retention off
        here~ mirror describe old => payments-0 is promoted, but its offsets
        here: mirror remove old => diverged records in payments & exit 1"
    ));
    runtime.block_on(open.abort_transaction()).expect("a read-only topic takes its markers");
    pair.check(&format!(
        "source: mirror set-aside back --to {saved} => payments 5 1
        here: mirror remove old
        source~ mirror verify back => does not have: payments-2 & no difference in 2 records
        source: mirror promote back
        source: produce payments -p 0 < c
        source: consume payments --group audit -n 1 --format %o=%v => 2=c
        here: mirror create again --source-bootstrap $SOURCE --reverse
        here~ mirror verify again --topic payments => no difference in 3 records of 3 partitions"
    ));
}

#[test]
fn a_shorter_retention_of_the_standby_loses_nothing() {
    let reverse = "mirror create back --source-bootstrap $HERE --quiet-period 200ms --reverse --topic-config";
    Pair::start().check(&format!(
        r#"source: topic create rivers --partitions 1 --config retention.ms=-1
        source: topic create lakes --partitions 1
        source: topic create ponds --partitions 1 --config retention.ms=3600000
        source: produce rivers --from-json < {{"value":"old","timestamp":1000}}
        source: group reset-offsets readers rivers --to-offset 0 --execute
        here: CREATE --topic-config retention.ms=1000
        here~ topic offsets rivers --time earliest => rivers 0 1
        here: mirror promote old => has not read records of rivers-0 that only the source has & exit 1
        source: group reset-offsets readers rivers --to-offset 1 --execute
        here: mirror promote old
        source: {reverse} retention.ms=86400000 => longer retention here
        source: mirror alter back --unset topic-config => only this cluster has & exit 1
        source: mirror alter back --topic-config retention.bytes=1
        source: mirror remove back --delete-topics --yes => only this cluster has: lakes, ponds, rivers & exit 1
        source: topic describe lakes => retention.ms=604800000
        source: topic alter lakes --config retention.ms=172800000
        source: mirror promote back
        source: topic describe rivers => retention.ms=-1 & retention.bytes=-1
        source: topic describe lakes => retention.ms=172800000
        source: topic describe ponds => retention.ms=86400000
        source: READ rivers => 0=old"#
    ));
}

#[test]
fn a_failback_keeps_the_history_that_the_standby_has_expired() {
    let pair = Pair::start();
    let saved = pair.source.file("saved");
    let reverse = format!("mirror create back --source-bootstrap $HERE --reverse --set-aside {saved}");
    pair.check(&format!(
        r#"source: topic create state --partitions 1 --config retention.ms=-1 --config cleanup.policy=compact,delete
        source: produce state --from-json < {{"key":"a","value":"old","timestamp":1000}}
        source: group reset-offsets slow state --to-offset 0 --execute
        here: CREATE --topic-config retention.ms=1000
        here~ topic offsets state --time earliest => state 0 1
        here~ group describe __vltava_mirror.old => state 0 1
        here~ group describe slow => state 0
        here: mirror alter old --unset topic-config
        here: mirror failover old --yes => groups skip any unread records
        source: produce state -K : < b:lost
        source: {reverse} => give the link its own retention & exit 1
        source: {reverse} --topic-config retention.ms=-1 => would lose offsets & slow & exit 1
        source: {reverse} --topic-config retention.ms=-1 --exclude-groups slow => lacks its oldest records & exit 1
        source: READ state => 0=old 1=lost
        source: topic delete state
        here: produce state -K : < c:new
        source~ READ state => 1=new"#
    ));
}

#[test]
fn changes_of_the_source_follow_or_stop_the_copy() {
    let pair = Pair::start();
    pair.check(
        "source: topic create rivers deleted recreated outrun --partitions 1
        source: produce deleted < a
        source: produce recreated < a
        source: produce outrun < a
        here: CREATE --exclude-topics local.*
        here~ mirror verify old => no difference in 3 records
        here~ mirror failover old --dry-run => no offset is known to be lost, partial or aborted
        here: mirror pause old => paused link old
        here: mirror describe old => state paused & time remaining unknown
        here: mirror promote old => is paused & exit 1
        source: topic create lakes local.notes --partitions 1
        source: topic alter rivers --partitions 2 --config retention.ms=123456789
        source: produce rivers -p 1 < second
        source: topic delete deleted recreated
        source: topic create recreated --partitions 1
        source: produce outrun < b|c
        source: produce outrun < d
        here: mirror verify old --topic outrun => offsets 1 to 3 are not copied yet & no difference in 1 record
        source: topic delete-records outrun --before 3
        here: mirror resume old
        here~ READ rivers => 0=second
        here: topic describe rivers => retention.ms=123456789
        here: topic list => lakes & !local.notes
        here~ mirror describe old => state stopped & deleted offsets 1 to 2 before & recreated the topic & deleted topic deleted
        here: READ deleted => 0=a
        here: doctor => mirror link old & deleted offsets 1 to 2 & safe point age & !__vltava_mirror & exit 1
        here: mirror verify old --topic deleted => it does not exist & exit 5
        here~ mirror verify old => source does not have: deleted-0 & outrun-0: the source deleted offsets 1 to 2 & exit 1
        here: mirror verify old --topic recreated => has recreated the topic & exit 1
        here: mirror failover old --topic outrun --dry-run => outrun 0 1 to 3
        here: mirror alter old --allow-gaps outrun
        here~ READ outrun => 3=d
        here: mirror verify old --topic outrun => no difference in 1 record
        here: mirror failover old --topic recreated --yes
        here: mirror remove old --delete-topics => (deleted, lakes, outrun, rivers) & exit 2
        here: mirror remove old --delete-topics --yes => deleted 4 topics
        here: topic list => recreated & !rivers
        source: topic list => rivers",
    );
}

#[test]
fn deleted_records_and_group_offsets_follow() {
    Pair::start().check(
        "source: topic create rivers idle --partitions 1
        source: produce rivers < a|b|c
        source: produce idle < a|b|c
        source: group reset-offsets readers rivers idle --to-offset 1 --execute
        source: topic delete-records idle --before 3
        here: CREATE
        here~ group describe readers => rivers & idle
        source: group delete-offsets readers rivers
        source: topic delete-records rivers --before 2
        here: mirror promote old => promoted 2 topics
        here: group describe readers => idle & !rivers
        here: READ rivers => 2=c & !1=b
        here: produce idle < d
        here: READ idle => 3=d",
    );
}

#[test]
fn a_promotion_is_refused_while_the_source_is_written() {
    let pair = Pair::start();
    pair.check("source: topic create rivers --partitions 1\nhere: CREATE\nhere: mirror alter old --quiet-period 2s");
    std::thread::scope(|scope| {
        let promotion =
            scope.spawn(|| pair.check("here: mirror promote old => rivers-0 is still being written & exit 1"));
        while !promotion.is_finished() {
            pair.check("source: produce rivers < a");
        }
    });
    pair.check("here: produce rivers < b => read-only mirror & exit 1");
}

#[test]
fn verify_accepts_compaction_and_finds_a_changed_record() {
    let mut pair = Pair::start();
    pair.check("source: topic create rivers --partitions 1");
    // The source diverges by returning to this backup.
    let [data, backup] = ["0", "backup"].map(|name| pair.source.file(name));
    pair.source.stop_node(0);
    assert!(std::process::Command::new("cp").args(["-a", &data, &backup]).status().is_ok_and(|it| it.success()));
    pair.source.start_node(0);
    pair.check(
        "source~ topic offsets rivers
        source: topic create state --partitions 1 --config cleanup.policy=compact
        source: produce rivers < Elbe
        source: produce state -K : < a:1|b:1|a:2
        here: CREATE
        here~ mirror verify old => no difference in 4 records
        here: mirror pause old
        source: produce state -K : < b:2
        source: topic alter state --config max.compaction.lag.ms=1
        source: produce state -K : < c:1
        source~ READ state => !0=1 & !1=1
        here: mirror verify old --topic state => state 0 equal 0 3 1 2",
    );
    pair.source.stop_node(0);
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(backup, data)).expect("the directory is writable");
    pair.source.start_node(0);
    pair.check(
        "source~ topic offsets rivers
        source: produce rivers < Labe
        here: mirror verify old --topic rivers => the records at offset 0 differ in their value & 1 partition differs & exit 1",
    );
}

#[test]
fn the_start_time_and_the_rate_limit_the_copy() {
    let pair = Pair::start();
    pair.check(
        r#"source: topic create rivers bulk --partitions 1 --config retention.ms=-1
        source: produce rivers --from-json < {"value":"old","timestamp":1000}
        source: produce rivers < new"#,
    );
    let records = format!("{}\n", "x".repeat(10_000)).repeat(400);
    let produced = pair.source.feed("produce bulk -X compression.type=none -X batch.size=16384", records.as_bytes());
    assert!(produced.status.success(), "{produced:?}");
    let started = Instant::now();
    pair.check(
        "here: CREATE --start-time -1h --rate 1MB
        here~ READ rivers => 1=new & !old
        here~ topic offsets bulk => 400",
    );
    assert!(started.elapsed() > Duration::from_millis(1500), "4 MB took {:?}", started.elapsed());
    pair.check(
        "here: mirror verify old => no difference in 401 records
        here: mirror promote old
        source: mirror create back --source-bootstrap $HERE --reverse => topic rivers: the source's copy has a start time & exit 1
        source: mirror create back --source-bootstrap $HERE --reverse --topic-config retention.ms=-1
        source: mirror promote back
        source: READ rivers => 0=old 1=new",
    );
}
