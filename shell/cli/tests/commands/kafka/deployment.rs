//! The tools as health checks and init scripts use them.

use super::comparison::{Outcome, run_ours, spawn_ours};
use crate::world::{World, words};
use std::cell::RefCell;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;

const CLUSTER_ID: &str = "q1Sh-9_ISia_zwGINzRvyQ";
const NODE: &str = r#"process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:PORT0,SASL_PLAINTEXT://127.0.0.1:PORT1,CONTROLLER://127.0.0.1:PORT2
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:PORT2
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512
log.dirs=FOLDER
vltava.http.listen=none
"#;

fn run(command: &str) -> Outcome {
    run_ours(&words(command), "")
}

fn output(command: &str) -> String {
    let outcome = run(command);
    assert!(outcome.succeeded, "{command}: {}", outcome.stderr);
    outcome.stdout
}

fn address(file: &str, listener: &str) -> String {
    let text = std::fs::read_to_string(file).expect("the file exists");
    let (_, rest) = text.split_once(&format!("{listener}://")).expect("the listener exists");
    rest.split([',', '\n']).next().unwrap_or_default().to_owned()
}

/// `bootstrap.checkpoint` is the output of Kafka 4.3.1 for `--add-scram SCRAM-SHA-256=[name=alice,password=secret]`.
#[test]
fn users_from_kafkas_own_format_command_can_authenticate() {
    let world = World::of_prepared_files(&[NODE], |file| {
        let directory = file.strip_suffix(".properties").expect("it is named after its directory");
        std::fs::create_dir_all(directory).expect("it is writable");
        let identity = format!("version=1\nnode.id=1\ncluster.id={CLUSTER_ID}\n");
        for (name, bytes) in
            [("meta.properties", identity.as_bytes()), ("bootstrap.checkpoint", include_bytes!("bootstrap.checkpoint"))]
        {
            std::fs::write(format!("{directory}/{name}"), bytes).expect("it is writable");
        }
    });
    let (client, sasl) = (world.file("client.properties"), address(&world.file("0.properties"), "SASL_PLAINTEXT"));
    let settings =
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=alice\nsasl.password=secret";
    std::fs::write(&client, settings).expect("it is writable");
    assert_eq!(
        output(&format!("kafka-cluster cluster-id -b {sasl} -c {client}")),
        format!("Cluster ID: {CLUSTER_ID}\n")
    );
}

#[test]
fn a_formatted_node_starts_with_its_cluster_id_users_and_release() {
    let format = |file: &str| {
        format!(
            "kafka-storage format -c {file} -t {CLUSTER_ID} --standalone --release-version 3.9 \
             --add-scram SCRAM-SHA-512=[name=alice,password=alice-secret] -S 'SCRAM-SHA-256=[name=žofie,password=\"a b\"]'"
        )
    };
    let mut world = World::of_prepared_files(&[NODE], |file| drop(output(&format(file))));
    let (file, stored) = (world.file("0.properties"), world.file("0/.vltava_bootstrap.properties"));
    assert!(!std::fs::read_to_string(&stored).expect("it was written").contains("alice-secret"));
    assert_eq!(std::fs::metadata(&stored).expect("it was written").permissions().mode() & 0o777, 0o600);
    let (client, sasl) = (world.file("client.properties"), address(&file, "SASL_PLAINTEXT"));
    let cluster_id = |bits: u16, user: &str, password: &str| {
        let security = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-{bits}");
        std::fs::write(&client, format!("{security}\nsasl.username={user}\nsasl.password={password}"))
            .expect("it is writable");
        run(&format!("kafka-cluster cluster-id -b {sasl} -c {client}")).stdout
    };
    assert_eq!(cluster_id(512, "alice", "alice-secret"), format!("Cluster ID: {CLUSTER_ID}\n"));
    assert_eq!(cluster_id(256, "\\u017eofie", "a b"), format!("Cluster ID: {CLUSTER_ID}\n"));
    assert_eq!(cluster_id(512, "alice", "wrong"), "");

    let broker = format!("--bootstrap-server {}", world.bootstrap());
    let levels = || {
        let text = output(&format!("kafka-features {broker} describe"));
        let kafkas = text.lines().filter(|line| !line.contains("vltava"));
        kafkas.filter_map(|line| line.split_whitespace().nth(7)).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(levels(), "0 0 1 3.9-IV0 0 0 0");
    assert!(run_ours(&words(&format!("kafka-console-producer {broker} --topic t")), "before\n").succeeded);
    output(&format!("kafka-features {broker} upgrade --release-version 4.3"));

    assert!(run(&format(&file)).stderr.contains("is already formatted"));
    assert_eq!(output(&(format(&file) + " -g")), "All of the log directories are already formatted.\n");
    world.restart(0, &file);
    assert_eq!(levels(), "1 1 1 4.3-IV0 1 1 2");
    assert_eq!(
        output(&format!("kafka-console-consumer {broker} --topic t --from-beginning --max-messages 1")),
        "before\n"
    );
}

#[test]
fn initial_controllers_form_a_quorum() {
    let node = |id: usize| {
        format!(
            "{NODE}node.id={id}\nlisteners=PLAINTEXT://127.0.0.1:PORT{id},CONTROLLER://127.0.0.1:PORT{}\n\
             controller.quorum.bootstrap.servers=127.0.0.1:PORT3,127.0.0.1:PORT4,127.0.0.1:PORT5",
            id + 3
        )
    };
    let directories = [(); 3].map(|()| output("kafka-storage random-uuid"));
    let world = World::of_prepared_files(&[&node(0), &node(1), &node(2)], |file| {
        let text = std::fs::read_to_string(file).expect("the file exists");
        let addresses = text.rsplit('=').next().unwrap_or_default().split(',').enumerate();
        let voters: Vec<String> = addresses.map(|(id, at)| format!("{id}@{at}:{}", directories[id].trim())).collect();
        output(&format!("kafka-storage format -c {file} -t {CLUSTER_ID} --initial-controllers {}", voters.join(",")));
    });
    let status = output(&format!("kafka-metadata-quorum --bootstrap-server {} describe --status", world.bootstrap()));
    assert!(status.contains(CLUSTER_ID) && status.matches("CONTROLLER://").count() == 3, "{status}");
}

#[test]
fn an_init_script_waits_for_the_broker_and_a_health_check_does_not() {
    let script = RefCell::new(None);
    let world = World::of_prepared_files(&[NODE], |file| {
        let broker = format!("--bootstrap-server {}", address(file, "PLAINTEXT"));
        let mut child = spawn_ours(&words(&format!("kafka-topics {broker} --create --topic orders")));
        let notice = BufReader::new(child.stderr.as_mut().expect("it is a pipe")).lines().next();
        assert!(notice.is_some_and(|line| line.is_ok_and(|line| line.starts_with("waiting up to 60s"))));
        script.replace(Some(child));
        let check = run(&format!("kafka-broker-api-versions {broker}"));
        assert!(!check.succeeded && !check.stderr.contains("waiting"), "{}", check.stderr);
        assert!(!run(&format!("kafka-consumer-groups {broker} --list --timeout 100")).succeeded);
    });
    let created = script.take().expect("it was started").wait_with_output().expect("it is our child");
    assert_eq!(String::from_utf8_lossy(&created.stdout), "Created topic orders.\n");
    output(&format!("kafka-broker-api-versions --bootstrap-server {}", world.bootstrap()));
}

#[test]
fn errors_do_not_print_passwords() {
    let world = World::of_files(&[NODE]);
    let format = format!("kafka-storage format -c {} -t {CLUSTER_ID} -s -S", world.file("0.properties"));
    let alter = format!("kafka-configs --bootstrap-server {} --alter --user a --add-config", world.bootstrap());
    for command in [format, alter] {
        for credential in
            ["[name=a,password=x,hunter2]", "[name=a,password=x hunter2]", "password=x,hunter2", "[hunter2]"]
        {
            let outcome = run(&format!("{command} SCRAM-SHA-256={credential}"));
            assert!(
                !outcome.succeeded && !(outcome.stdout + &outcome.stderr).contains("hunter2"),
                "{command} {credential}"
            );
        }
    }
}

#[test]
fn formatting_needs_no_key_stores_or_jaas_files() {
    let world = World::without_broker();
    std::fs::create_dir_all(world.file("")).expect("it is writable");
    let (file, missing) = (world.file("server.properties"), world.file("missing"));
    let node = NODE.replace("SASL_PLAINTEXT", "SASL_SSL").replace("PORT", "909").replace("FOLDER", &world.file("data"));
    let more =
        format!("ssl.keystore.location={missing}\nvltava.sasl.jaas.file={missing}\nnum.partition=3\nbroker.port=1\n");
    std::fs::write(&file, node.replace("log.dirs", "log.dris")).expect("it is writable");
    let misspelled = run(&format!("kafka-storage info -c {file}"));
    assert!(!misspelled.succeeded && !misspelled.stderr.contains("warning"), "{}", misspelled.stderr);
    assert!(misspelled.stderr.contains("log.dris"), "{}", misspelled.stderr);
    std::fs::write(&file, node + &more).expect("it is writable");
    let formatted = run(&format!("kafka-storage format --standalone -t {CLUSTER_ID} -c {file}"));
    assert!(
        formatted.succeeded && formatted.stderr.contains("fix this before the node starts"),
        "{}",
        formatted.stderr
    );
    assert!(output(&format!("kafka-storage info -c {file}")).contains(CLUSTER_ID));
}

#[test]
fn a_misspelled_security_property_is_refused() {
    let refused =
        run("kafka-console-producer --bootstrap-server 127.0.0.1:1 --topic t --command-property securty.protocol=SSL");
    assert!(!refused.succeeded && !refused.stderr.contains("ignoring"), "{}", refused.stderr);
    assert!(refused.stderr.contains("security.protocol"), "{}", refused.stderr);
}
