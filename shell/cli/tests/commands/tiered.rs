//! Tiered storage and restore on the directory back end.

use crate::world::World;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use vltava_process::{Scratch, Serve, vltava};

const SETTINGS: &str = "listeners=PLAINTEXT://127.0.0.1:PORT0
log.dirs=FOLDER
vltava.http.listen=127.0.0.1:0
vltava.remote.upload.interval.ms=200
remote.log.manager.task.interval.ms=100
log.initial.task.delay.ms=0
log.retention.check.interval.ms=100
log.segment.delete.delay.ms=0
";
const RETENTION: Duration = Duration::from_secs(1);

fn wait(world: &World, what: &str, condition: impl Fn() -> bool) {
    while !condition() {
        assert!(world.is_within_timeout(), "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn check_records(world: &World, count: usize) {
    let output = world.feed("consume rivers --from-beginning --exit-at-end --format %o:%v --idle-ms 30000", b"");
    let expected: String = (0..count).map(|offset| format!("{offset}:{offset:01000}\n")).collect();
    assert!(output.stdout == expected.as_bytes(), "the records differ: {}", String::from_utf8_lossy(&output.stderr));
}

fn produce(world: &World, offsets: std::ops::Range<usize>) {
    let lines: String = offsets.map(|offset| format!("{offset:01000}\n")).collect();
    assert!(world.feed("produce rivers", lines.as_bytes()).status.success());
}

#[test]
fn records_are_tiered_read_back_and_restored() {
    let bucket = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("bucket-{}", std::process::id()));
    let url = format!("file://{}", bucket.display());
    let settings = format!("{SETTINGS}vltava.remote.storage.url={url}\n");

    let world = World::of_files(&[&settings]);
    let configs = "--config remote.storage.enable=true --config segment.bytes=1048576 --config local.retention.bytes=1";
    let created = world.run(&format!("topic create rivers --partitions 1 {configs}"));
    assert!(!created.contains("exit"), "{created}");
    produce(&world, 0..3000);
    let first_segment = world.file(&format!("0/rivers-0/{:020}.log", 0));
    wait(&world, "local retention", || !Path::new(&first_segment).exists());
    check_records(&world, 3000);
    let dry_run = format!("restore --from '{url}' --data-dir '{}' --json", world.file("unused"));
    wait(&world, "the last upload", || world.run(&dry_run).contains("\"end\":3000"));
    // Kills the broker and deletes its directory.
    drop(world);

    let world = World::of_prepared_files(&[&settings], |file| {
        let output = vltava().args(["restore", "--config", file, "--replace"]).output().expect("the binary is built");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    });
    produce(&world, 3000..3010);
    check_records(&world, 3010);
    drop(world);
    std::fs::remove_dir_all(bucket).expect("the test owns the bucket");
}

#[test]
fn a_node_that_has_uploaded_does_not_create_its_bucket_directory_again() {
    let bucket = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("unmounted-bucket-{}", std::process::id()));
    let url = format!("file://{}", bucket.display());
    let mut world = World::of_files(&[&format!("{SETTINGS}vltava.remote.storage.url={url}\n")]);
    let dry_run = format!("restore --from '{url}' --data-dir '{}'", world.file("unused"));
    wait(&world, "the first backup", || world.feed(&dry_run, b"").status.success());
    world.stop_node(0);
    std::fs::remove_dir_all(&bucket).expect("the test owns the bucket");
    let errors = Serve::new().config(world.file("0.properties")).refusal();
    assert!(errors.contains("this cluster has uploaded to a bucket before") && !bucket.exists(), "{errors}");
}

#[test]
fn a_new_bucket_is_incomplete_and_damaged_only_if_it_loses_an_object() {
    let mut world = World::of_files(&[SETTINGS]);
    let configs = "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
    world.run(&format!("topic create lakes --partitions 1 {configs}"));
    for value in 0..3 {
        assert!(world.feed("produce lakes --key k", format!("{value:01000}\n").as_bytes()).status.success());
    }
    let offsets = || world.feed("consume lakes --from-beginning --exit-at-end --format %o", b"").stdout;
    wait(&world, "the compaction", || offsets() == b"1\n2\n");

    // The rate limit lets only the first of the two segments through.
    let (file, bucket) = (world.file("0.properties"), world.file("bucket"));
    let settings = std::fs::read_to_string(&file).expect("it was written")
        + &format!("vltava.remote.storage.url=file://{bucket}\nremote.log.manager.copy.max.bytes.per.second=1\n");
    std::fs::write(&file, settings).expect("the test owns it");
    world.restart(0, &file);
    let verify = format!("bucket verify --from 'file://{bucket}'");
    wait(&world, "the first upload", || world.run(&verify).contains(" KiB in 1 partition"));
    let report = world.run(&verify);
    assert!(report.contains("have not caught up yet: lakes-0\n") && report.contains(", incomplete\n"), "{report}");
    assert!(!report.contains("Repair the bucket") && report.ends_with("exit 1\n"), "{report}");
    assert!(world.run(&format!("{verify} --json")).contains("\"status\":\"incomplete\""));

    world.stop_node(0);
    let removed = Command::new("find").args([bucket.as_str(), "-name", "*.log", "-delete"]).status();
    assert!(removed.expect("find is installed").success());
    let report = world.run(&verify);
    assert!(report.contains(".log does not exist") && report.contains(", damaged\n"), "{report}");
}

#[test]
fn undeleting_from_a_copy_of_the_bucket_is_not_reported_as_success() {
    let [bucket, copy] = ["undelete-bucket", "undelete-copy"]
        .map(|name| Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id())));
    let world = World::of_files(&[&format!("{SETTINGS}vltava.remote.storage.url=file://{}\n", bucket.display())]);
    world.run("topic create rivers --partitions 1");
    produce(&world, 0..10);
    let is_uploaded = |bucket: &Path| {
        let dry_run =
            format!("restore --from 'file://{}' --data-dir '{}' --json", bucket.display(), world.file("unused"));
        world.run(&dry_run).contains("\"end\":10")
    };
    wait(&world, "the copy", || {
        let mut command = Command::new("cp");
        is_uploaded(&bucket) && command.arg("-rT").args([&bucket, &copy]).status().is_ok() && is_uploaded(&copy)
    });
    let undelete = |name, from: &Path| {
        world.run(&format!("bucket undelete rivers --as {name} --from 'file://{}'", from.display()))
    };
    assert!(undelete("empty", &copy).contains("was created without its records"));
    assert!(undelete("whole", &bucket).contains("created topic whole"));
    drop(world);
    [bucket, copy].iter().try_for_each(std::fs::remove_dir_all).expect("the test owns the buckets");
}

#[test]
fn undelete_and_purge_consider_every_topic_of_a_name() {
    let [bucket, copy] = ["namesakes-bucket", "namesakes-copy"]
        .map(|name| Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id())));
    let world = World::of_files(&[&format!("{SETTINGS}vltava.remote.storage.url=file://{}\n", bucket.display())]);
    let run = |command: &str, bucket: &Path| world.run(&format!("{command} --from 'file://{}'", bucket.display()));
    let dry_run = format!("restore --data-dir '{}' --json", world.file("unused"));
    world.run("topic create rivers --partitions 1");
    produce(&world, 0..10);
    wait(&world, "the upload", || run(&dry_run, &bucket).contains("\"end\":10"));
    world.run("topic delete rivers");
    wait(&world, "the deletion", || run("bucket deleted --json", &bucket).contains("\"state\":\"deleted\""));
    world.run("topic create rivers --partitions 1");
    produce(&world, 0..20);
    wait(&world, "the copy", || {
        let mut command = Command::new("cp");
        let is_uploaded = |bucket: &Path| run(&dry_run, bucket).contains("\"end\":20");
        is_uploaded(&bucket) && command.arg("-rT").args([&bucket, &copy]).status().is_ok() && is_uploaded(&copy)
    });
    let undelete = || run("bucket undelete rivers --as other --dry-run", &copy);
    assert!(undelete().contains("source: topic id") && undelete().contains("(deleted at"), "{}", undelete());
    let client = world.file("client.properties");
    std::fs::write(&client, format!("bootstrap.servers={}\n", world.bootstrap())).expect("the directory is writable");
    let deleted = || run(&format!("bucket deleted --command-config '{client}'"), &copy);
    assert!(deleted().contains("up to 30 s") && !deleted().contains("pending"), "{}", deleted());
    // The copy never learns of this.
    world.run("topic delete rivers");
    wait(&world, "the second deletion", || undelete().contains("several topics"));
    assert!(deleted().contains("pending"), "{}", deleted());
    assert!(undelete().contains("deleted after the last metadata backup"), "{}", undelete());

    let cluster = std::fs::read_dir(&copy).expect("it was copied").flatten().map(|it| it.path());
    let backups = cluster.map(|it| it.join("metadata")).find(|it| it.exists()).expect("it has backups");
    let newest = std::fs::read_dir(&backups).expect("it exists").flatten().map(|it| it.file_name()).max();
    let offset: i64 = newest.expect("it has one").to_string_lossy()[..20].parse().expect("it begins with the offset");
    std::fs::write(backups.join(format!("{:020}-1-1.metadata", offset + 1)), "damaged").expect("the test owns it");
    assert!(run("bucket purge rivers --dry-run", &copy).contains("nothing is purged"));
    drop(world);
    [bucket, copy].iter().try_for_each(std::fs::remove_dir_all).expect("the test owns the buckets");
}

/// Two brokers with the topic `rivers`, and the `--from` option for a copy of their bucket whose metadata backups lack it.
fn with_topic_newer_than_backup(directory: &Scratch) -> (World, String) {
    let [bucket, copy] = ["bucket", "copy"].map(|name| directory.join(name).display().to_string());
    let node = |id: usize, roles: &str| {
        format!(
            "{}node.id={id}\nprocess.roles={roles}\ncontroller.quorum.voters=0@127.0.0.1:PORT0\n\
             vltava.remote.storage.url=file://{bucket}\n",
            SETTINGS.replace("PORT0", &format!("PORT{id}"))
        )
    };
    let world = World::of_files(&[&node(0, "broker,controller"), &node(1, "broker")]);
    let succeeds = |command: &str| world.feed(command, b"").status.success();
    let shell = |script: String| Command::new("sh").args(["-c", &script]).status().is_ok_and(|it| it.success());
    let from = format!("--from 'file://{copy}'");
    wait(&world, "both brokers", || succeeds("topic create lakes --partitions 1 --replication-factor 2"));
    wait(&world, "a backup", || {
        shell(format!("cp -rT '{bucket}' '{copy}'")) && succeeds(&format!("bucket deleted {from}"))
    });
    assert!(succeeds("topic create rivers --partitions 1 --replication-factor 1"));
    produce(&world, 0..10);
    let dry_run = format!("bucket undelete rivers --as other --dry-run --json {from}");
    wait(&world, "the upload", || {
        shell(format!("cp -r '{bucket}'/*/topics '{copy}'/*/")) && world.run(&dry_run).contains("\"end\":10")
    });
    (world, from)
}

#[test]
fn a_topic_that_is_newer_than_the_backup_counts_as_live_and_is_not_purged() {
    let directory = Scratch::new(env!("CARGO_TARGET_TMPDIR"), "new-topic");
    let (world, from) = with_topic_newer_than_backup(&directory);
    let listed = world.run(&format!("bucket deleted {from}"));
    // The first backup may be older than `lakes` too.
    let is_live = listed.replace("lakes, ", "").contains("count as live: rivers.");
    assert!(listed.contains("has no deleted topics") && is_live, "{listed}");
    let checked = || world.run(&format!("bucket deleted {from} --bootstrap {}", world.bootstrap()));
    assert!(!checked().contains("rivers"), "{}", checked());
    world.run("topic delete rivers");
    wait(&world, "the deletion", || checked().contains("pending"));
    assert!(world.run(&format!("bucket purge rivers {from}")).contains("may still exist"));
}

#[test]
fn a_topic_without_metadata_in_the_bucket_is_undeleted_with_enough_replicas() {
    let directory = Scratch::new(env!("CARGO_TARGET_TMPDIR"), "undeleted-replicas");
    let (world, from) = with_topic_newer_than_backup(&directory);
    let dry_run = || world.run(&format!("bucket undelete rivers --as other --dry-run {from}"));
    assert!(dry_run().contains("the copy has 1 replica,"), "the cluster still has the original: {}", dry_run());
    world.run("topic delete rivers");
    wait(&world, "the deletion", || dry_run().contains("the copy has 2 replicas,"));
    world.run(&format!("bucket undelete rivers --as other {from}"));
    wait(&world, "the new topic", || world.run("topic describe other --json").contains("\"replication_factor\":2"));
}

#[test]
fn a_cluster_default_without_effect_gets_a_note() {
    let output = World::start().feed("config alter --broker default remote.log.reader.threads=12", b"");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("remote.log.reader.threads is accepted but has no effect"), "{errors}");
}

/// Waits until records that were written before `written` have outlived `RETENTION`, and retention has had time to run.
fn outlive_retention(written: Instant) {
    std::thread::sleep((written + RETENTION).saturating_duration_since(Instant::now()) + Duration::from_secs(3));
}

fn is_empty(world: &World, topic: &str) -> bool {
    let output = world.feed(&format!("consume {topic} --from-beginning --exit-at-end"), b"");
    output.status.success() && output.stdout.is_empty()
}

#[test]
fn a_restore_keeps_expired_records_until_retention_is_resumed() {
    let tiered = "--config remote.storage.enable=true --config segment.bytes=1048576 --config local.retention.bytes=1";
    let bucket = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("expired-bucket-{}", std::process::id()));
    let url = format!("file://{}", bucket.display());
    let settings = format!("{SETTINGS}vltava.remote.storage.url={url}\n");
    for configs in ["", tiered] {
        // The source keeps its records although they expire, however slow this machine is.
        let world = World::of_files(&[&format!("{settings}vltava.log.retention.paused=true\n")]);
        world.run(&format!(
            "topic create rivers --partitions 1 --config retention.ms={} {configs}",
            RETENTION.as_millis()
        ));
        produce(&world, 0..100);
        let written = Instant::now();
        let dry_run = format!("restore --from '{url}' --data-dir '{}' --json", world.file("unused"));
        wait(&world, "the last upload", || world.run(&dry_run).contains("\"end\":100"));
        drop(world);

        let resume = "config delete --broker default vltava.log.retention.paused";
        let world = World::of_prepared_files(&[&settings], |file| {
            let output = vltava().args(["restore", "--config", file, "--replace"]).output().expect("it is built");
            assert!(String::from_utf8_lossy(&output.stdout).contains(resume), "{output:?}");
        });
        outlive_retention(written);
        check_records(&world, 100);
        assert!(world.run("doctor").contains(resume), "{}", world.run("doctor"));
        world.run(resume);
        wait(&world, "retention", || is_empty(&world, "rivers"));
        assert!(!world.run("doctor").contains("paused"));
        drop(world);
        std::fs::remove_dir_all(&bucket).expect("the test owns the bucket");
    }
}

#[test]
fn expired_records_outlive_a_start_by_the_initial_delay_or_the_pause() {
    let usual = SETTINGS.replace("log.initial.task.delay.ms=0\n", "");
    let mut world = World::of_files(&[&usual]);
    world.run(&format!("topic create rivers --partitions 1 --config retention.ms={}", RETENTION.as_millis()));
    produce(&world, 0..100);
    let written = Instant::now();
    let usual = std::fs::read_to_string(world.file("0.properties")).expect("it was written");
    let restart = |world: &mut World, settings: &str| {
        let file = world.file("next.properties");
        std::fs::write(&file, format!("{usual}{settings}")).expect("the test owns the directory");
        world.restart(0, &file);
        wait(world, "the start", || world.run("topic list").contains("rivers"));
    };
    for settings in ["", "log.initial.task.delay.ms=0\nvltava.log.retention.paused=true\n"] {
        restart(&mut world, settings);
        outlive_retention(written);
        check_records(&world, 100);
    }
    assert!(world.run("doctor").contains("restart the broker without vltava.log.retention.paused"));
    restart(&mut world, "log.initial.task.delay.ms=500\n");
    wait(&world, "retention", || is_empty(&world, "rivers"));
}

/// Release 0.3 wrote the fixture. `rivers` is tiered, starts at offset 1, and has an aborted and a committed transaction.
/// `profiles` is compacted, and the group `readers` is at offset 2 of `rivers`.
#[test]
fn a_bucket_of_format_3_is_verified_and_restored() {
    let bucket = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("format-3-bucket-{}", std::process::id()));
    std::fs::create_dir_all(&bucket).expect("the temporary directory is writable");
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/commands/bucket-f2c0cdb.tar.gz");
    assert!(
        Command::new("tar").args(["-xzf", archive, "-C"]).arg(&bucket).status().expect("tar is installed").success()
    );
    let settings = format!("{SETTINGS}vltava.remote.storage.url=file://{}\n", bucket.display());
    let world = World::of_prepared_files(&[&settings], |file| {
        for command in [["bucket", "verify", "--read"], ["restore", "--replace", "--original-stopped"]] {
            let output = vltava().args(command).args(["--config", file]).output().expect("the binary is built");
            assert!(output.status.success(), "{output:?}");
        }
    });
    assert!(world.feed("produce rivers", b"new\n").status.success());
    for (topic, expected) in [("rivers", "1:b\n4:committed\n6:c\n7:new\n"), ("profiles", "0:first\n1:second\n")] {
        let output = world.feed(
            &format!("consume {topic} --from-beginning --exit-at-end --read-committed --format %o:%v --idle-ms 30000"),
            b"",
        );
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    }
    wait(&world, "the group's offset", || world.run("group describe readers --json").contains("\"lag\":6"));
    drop(world);
    std::fs::remove_dir_all(bucket).expect("the test owns the bucket");
}
