//! Operator mistakes and unusual metadata, against a real ZooKeeper.

use super::{START_MAX, ZooKeeper, launch, run_vltava, say_until, serve, stop};
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};
use vltava_process::{Process, binary, free_address, vltava};

const SEAS: &str = r#"{"version":3,"topic_id":"R4AYIRt4TJ-3Myh-uDwpCQ","partitions":{"0":[1]}}"#;

#[track_caller]
pub(super) fn expect(words: &[&str], wanted: &str) -> String {
    let output = run_vltava(words);
    assert!(output.contains(wanted), "expected \"{wanted}\" in: {output}");
    output
}

#[track_caller]
pub(super) fn wait_for(wanted: &str, read: impl Fn() -> String) -> String {
    let deadline = Instant::now() + START_MAX;
    loop {
        let text = read();
        if text.contains(wanted) {
            return text;
        }
        assert!(Instant::now() < deadline, "expected \"{wanted}\" in: {text}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Starts a broker whose log is next to its configuration file, and waits for a message.
#[track_caller]
pub(super) fn serve_until(file: &str, message: &str) -> Process {
    serve_with(file, &[], message)
}

#[track_caller]
pub(super) fn serve_with(file: &str, flags: &[&str], message: &str) -> Process {
    let mut node = launch(file, &[&["--config", file], flags].concat());
    node.wait_output(message, START_MAX).expect("the broker logs it");
    node
}

impl ZooKeeper {
    /// The configuration file and the address of a broker with id 1 in a new cluster.
    pub(super) fn new_broker(&self, name: &str) -> (String, String) {
        let (data, address) = (self.directory.join(name).display().to_string(), free_address());
        let settings = format!(
            "node.id=1\nlisteners=PLAINTEXT://{address}\nlog.dirs={data}\nzookeeper.connect=127.0.0.1:{}/rivers\n\
             zookeeper.session.timeout.ms=4000\nvltava.http.listen=none\nsuper.users=User:ANONYMOUS\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n",
            self.port
        );
        fs::write(format!("{data}.properties"), settings).expect("our own directory");
        (format!("{data}.properties"), address)
    }

    /// Empty if the znode does not exist.
    pub(super) fn get(&self, path: &str) -> String {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
        runtime.block_on(async {
            let client = zookeeper_client::Client::connect(&format!("127.0.0.1:{}", self.port)).await.expect("it runs");
            client.get_data(path).await.map(|(data, _)| String::from_utf8_lossy(&data).into_owned()).unwrap_or_default()
        })
    }

    pub(super) fn shell(&self, line: &str) {
        let status = Command::new("sh").args(["-c", line]).current_dir(&self.directory).status();
        assert!(status.is_ok_and(|status| status.success()), "{line}");
    }
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn tiered_topics_are_refused() {
    let mut zookeeper = ZooKeeper::start("tiered");
    let (file, _) = zookeeper.node_of_kafka();
    zookeeper.change("/config/topics/plain", Some(r#"{"version":1,"config":{"remote.storage.enable":"true"}}"#));
    zookeeper.shell("cp -r data before");
    for command in ["takeover", "takeover --apply", "takeover --apply --in-zookeeper", "serve --config"] {
        expect(&Vec::from_iter(command.split(' ').chain([file.as_str()])), "remote.storage.enable=true: plain.");
    }
    zookeeper.shell("diff -r -x .lock before data");
    assert_eq!(zookeeper.get("/kafka/vltava/snapshot"), "");
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_secured_node_starts_without_security_only_on_purpose() {
    let zookeeper = ZooKeeper::start("downgrade");
    let (bare, _) = zookeeper.new_broker("node");
    let secured = format!("{bare}.secured");
    let sasl = "security.inter.broker.protocol=SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.\
                PlainLoginModule required username=\"root\" password=\"root\" user_root=\"root\";\n";
    let settings = fs::read_to_string(&bare).expect("it was just written");
    let settings = settings.replace("=PLAINTEXT:", "=SASL_PLAINTEXT:").replace("User:ANONYMOUS", "User:root");
    fs::write(&secured, settings + sasl).expect("our own directory");
    stop(serve_until(&secured, "is ready"));

    expect(&["serve", "--config", &bare, "--dry-run"], "--remove-security");
    let refuse = || {
        fs::write(format!("{bare}.log"), "").expect("our own directory");
        drop(serve_until(&bare, "--remove-security"));
    };
    refuse();
    zookeeper.shell("rm node/.vltava_zookeeper_metadata");
    refuse();
    stop(serve_with(&bare, &["--remove-security"], "is ready"));
    zookeeper.shell("rm node.properties.log");
    stop(serve_until(&bare, "is ready"));
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_second_takeover_imports_again() {
    let mut zookeeper = ZooKeeper::start("second-takeover");
    let (file, address) = zookeeper.node_of_kafka();
    let apply = ["takeover", "--apply", &file];
    expect(&apply, "4 topics");
    zookeeper.change("/brokers/topics/seas", Some(SEAS));
    expect(&apply, "5 topics");
    let mut node = serve(&file, &address);
    say_until(&["topic", "create", "lakes", "-b", &address], "created");
    expect(&["topic", "list", "-b", &address], "seas");
    node.kill();
    expect(&apply, "nothing was imported");

    // Kafka elects a controller.
    zookeeper.change("/controller_epoch", Some("2"));
    drop(serve_until(&file, "the import is out of date"));
    expect(&apply, "ZooKeeper does not have the topics lakes");
    expect(&["takeover", "--apply", "--force", &file], "the earlier import is kept in");
    stop(serve_until(&file, "is ready"));
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_restored_zookeeper_is_detected_and_repaired() {
    let mut zookeeper = ZooKeeper::start("restore");
    let (file, address) = zookeeper.new_broker("one");
    let node = serve_until(&file, "is ready");
    say_until(&["topic", "create", "before", "-b", &address], "created");
    zookeeper.shell("cp -r zookeeper backup");
    say_until(&["topic", "create", "between", "-b", &address], "created");
    zookeeper.stop();
    zookeeper.shell("rm -r zookeeper && mv backup zookeeper");
    (zookeeper.process, zookeeper.stdout) = ZooKeeper::serve(&zookeeper.directory, zookeeper.port);
    let output = run_vltava(&["topic", "create", "early", "-b", &address]);
    assert!(!output.contains("created topic"), "{output}");
    stop(node);

    let node = serve_until(&file, "ZooKeeper lacks metadata");
    let repair = ["cluster", "repair-zookeeper", "--config", &file, "--apply"];
    say_until(&repair[..4], "topics restored: between");
    say_until(&repair, "is repaired");
    expect(&repair, "nothing to repair");
    say_until(&["topic", "create", "after", "-b", &address], "created");
    stop(node);
    let _node = serve_until(&file, "is ready");
    let topics = expect(&["topic", "list", "-b", &address], "after");
    assert!(topics.contains("before") && topics.contains("between"), "{topics}");
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_duplicate_node_id_does_not_displace_the_controller() {
    let zookeeper = ZooKeeper::start("duplicate");
    let (file, address) = zookeeper.new_broker("one");
    let _node = serve_until(&file, "is ready");
    let mut second = serve_until(&zookeeper.new_broker("two").0, &format!("in use by another broker at {address}"));
    assert!(!second.wait().expect("it exits").success());
    assert!(zookeeper.get("/rivers/controller").contains(&format!("\"port\":{}", &address["127.0.0.1:".len()..])));
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn znodes_that_cannot_be_written_do_not_stop_the_mirror() {
    let zookeeper = ZooKeeper::start("mirror");
    let (file, address) = zookeeper.new_broker("one");
    let node = serve_until(&file, "is ready");
    say_until(&["topic", "create", "before", "-b", &address], "created");
    let principals: Vec<String> = (0..110).map(|number| format!("User:{number:010000}")).collect();
    let mut add =
        vec!["kafka-acls", "--bootstrap-server", &address, "--add", "--operation", "Read", "--topic", "before"];
    add.extend(principals.iter().flat_map(|principal| ["--allow-principal", principal]));
    assert!(vltava().args(add).output().expect("the binary is built").status.success());
    run_vltava(&["acl", "allow", "alice", "--group", "..", "-b", &address]);
    say_until(&["topic", "create", "after", "-b", &address], "created");
    wait_for("partitions", || zookeeper.get("/rivers/brokers/topics/after"));
    wait_for("failed to mirror /kafka-acl/Topic/before", || node.output());
    stop(node);
    say_until(&["takeover", "--back", &file], "NOT find the ACLs of the resource \"..\"");
    expect(&["takeover", "--back", "--apply", &file], "exceed jute.maxbuffer");
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn passwords_are_not_copied_verbatim() {
    let mut zookeeper = ZooKeeper::start("passwords");
    let (file, address) = zookeeper.node_of_kafka();
    let (name, ciphertext) =
        ("listener.name.ssl.ssl.key.password", "cipherAlgorithm:AES/CBC/PKCS5Padding,encryptedPassword:AAAA");
    zookeeper.change("/config/brokers/2", Some(&format!(r#"{{"version":1,"config":{{"{name}":"{ciphertext}"}}}}"#)));
    let report = run_vltava(&["takeover", "--apply", &file]);
    zookeeper.shell("! grep -r encryptedPassword data");
    assert!(report.contains(name), "{report}");

    expect(&["takeover", "--apply", "--in-zookeeper", &file], name);
    let node = serve_until(&file, "is ready");
    let alter =
        ["config", "alter", "--broker", "1", "sasl.jaas.config=secret", "log.retention.ms=7654321", "-b", &address];
    println!("{}", run_vltava(&alter));
    let znode = wait_for("7654321", || zookeeper.get("/kafka/config/brokers/1"));
    assert!(zookeeper.get("/kafka/config/brokers/2").contains(ciphertext));
    assert!(!znode.contains("secret"), "{znode}");
    stop(node);
    say_until(&["takeover", "--back", &file], "NOT find the dynamic password sasl.jaas.config");
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_lone_broker_logs_why_consumer_groups_wait() {
    let zookeeper = ZooKeeper::start("lone");
    stop(serve_until(&zookeeper.new_broker("one").0, "offsets.topic.replication.factor=3"));
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_second_import_starts_above_the_leader_epochs_in_the_logs() {
    let mut zookeeper = ZooKeeper::start("epochs");
    let (file, address) = zookeeper.node_of_kafka();
    let produce = format!("echo a | '{}' produce compact --key k -b {address}", binary().display());
    expect(&["takeover", "--apply", &file], "To start Vltava");
    // Each crash raises the leader epoch.
    for _ in 0..3 {
        let _node = serve_until(&file, "is ready");
        zookeeper.shell(&produce);
    }
    zookeeper.change("/controller_epoch", Some("2"));
    expect(&["takeover", "--apply", "--force", &file], "To start Vltava");
    let _node = serve_until(&file, "is ready");
    zookeeper.shell(&produce);
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_repair_does_not_discard_newer_metadata_of_kafka() {
    let mut zookeeper = ZooKeeper::start("newer-kafka");
    let (file, _) = zookeeper.node_of_kafka();
    expect(&["takeover", "--apply", "--in-zookeeper", &file], "To start Vltava");
    stop(serve_until(&file, "is ready"));
    say_until(&["takeover", "--back", "--apply", &file], "ready for rollback. Start Kafka");
    // Kafka runs on a backup from before the takeover, and reaches the same controller epoch.
    zookeeper.change("/vltava", None);
    zookeeper.change("/brokers/topics/seas", Some(SEAS));
    let repair = ["cluster", "repair-zookeeper", "--config", &file, "--apply"];
    expect(&repair, "use `vltava takeover`");
    expect(&["takeover", &file], "5 topics");

    // The same, had the rollback command been skipped.
    zookeeper.shell("mv data/.vltava_zookeeper_metadata.old data/.vltava_zookeeper_metadata");
    assert!(!expect(&repair, "RISK  these topics will be removed: seas").contains("is repaired"));
    zookeeper.change("/brokers/ids/1", Some("{}"));
    expect(&repair, "brokers of Apache Kafka are registered");
    zookeeper.change("/brokers/ids/1", None);
    zookeeper.shell(r#"printf '{"version":0,"brokerEpoch":7}' > data/.kafka_cleanshutdown"#);
    expect(&repair, "use `vltava takeover`");
    expect(&["takeover", "--apply", "--in-zookeeper", &file], "5 topics");
    stop(serve_until(&file, "is ready"));
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn an_empty_zookeeper_is_not_repaired_from_a_stale_broker() {
    let mut zookeeper = ZooKeeper::start("wiped");
    let ((file, address), (stale, _)) = (zookeeper.new_broker("one"), zookeeper.new_broker("two"));
    zookeeper.shell("sed -i s/node.id=1/node.id=2/ two.properties");
    let _node = serve_until(&file, "is ready");
    stop(serve_until(&stale, "is ready"));
    say_until(&["topic", "create", "newer", "-b", &address], "created");
    zookeeper.stop();
    zookeeper.shell("rm -r zookeeper/*");
    (zookeeper.process, zookeeper.stdout) = ZooKeeper::serve(&zookeeper.directory, zookeeper.port);
    let repair = |file| ["cluster", "repair-zookeeper", "--apply", "--force", "--config", file];
    expect(&repair(&stale), "broker 1 has newer metadata");
    expect(&repair(&file), "is repaired");
    say_until(&["topic", "create", "after", "-b", &address], "created");
    expect(&["topic", "list", "-b", &address], "newer");
}
