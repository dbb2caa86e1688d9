//! Which cluster a command reaches, what a profile allows, and the prompts. A `Node` has a home directory of its own.

use crate::security::node::{AS_ROOT, Node, PLAIN, free_address};

const LISTENER: &str = "listeners=PLAINTEXT://ADDRESS\n";
const UNSET: &str = "unset VLTAVA_BOOTSTRAP";

/// Runs a command on a pseudo-terminal, and types a line.
fn typing(reply: &str, command: &str) -> String {
    format!("echo '{reply}' | script -qec '{command}' /dev/null")
}

#[test]
fn the_cluster_of_the_command_line_wins() {
    let (production, dev) = (Node::started(&[PLAIN]), Node::started(&[LISTENER]));
    let address = &dev.address;
    production.write("dev.properties", &format!("bootstrap.servers={address}\n"));
    production.run(&format!(
        "{UNSET}; vltava profile create prod -b ADDRESS {AS_ROOT}; vltava profile use prod; vltava topic create pay"
    ));
    for environment in ["true", UNSET, "export VLTAVA_PROFILE=prod"] {
        for command in [
            &format!("topic delete pay -b {address}"),
            &format!("topic delete pay -X bootstrap.servers={address}"),
            "topic delete pay --command-config dev.properties",
            "kafka-topics --delete --topic pay --command-config dev.properties",
        ] {
            dev.run("vltava topic create pay");
            production.run(&format!("{environment}; vltava {command}"));
        }
    }
    production.run("vltava topic describe pay --profile prod");
    for (line, reason) in [
        ("vltava topic delete pay --command-config dev.properties", &*format!("on cluster {address}")),
        ("vltava topic delete pay -X bootstrap.servers=", "invalid bootstrap address"),
        ("vltava topic list --profile prod --command-config dev.properties", "both name a cluster"),
        ("VLTAVA_PROFILE=prod vltava topic list", "both VLTAVA_PROFILE and VLTAVA_BOOTSTRAP"),
        ("VLTAVA_BOOTSTRAP= vltava topic list -X sasl.password=dev", "names no cluster"),
        ("vltava topic list --profile prod -X sasl.password=wrong", "credentials"),
        // The mismatch of --confirm shows the choice without connecting.
        ("vltava topic -b '' list --confirm x", "cluster 127.0.0.1:9092"),
        ("vltava kafka-topics --list --bootstrap-server '' --confirm x", "cluster 127.0.0.1:9092"),
        ("vltava kafka-topics --list --command-config <(echo bootstrap.server=ADDRESS)", "does not select"),
        ("vltava topic list --profile prd", "did you mean `prod`?"),
        ("vltava topic delete pay --confirm prod", "does not match"),
        ("vltava profile use prod", "unset VLTAVA_BOOTSTRAP"),
    ] {
        production.refuse(line, reason);
    }

    let list = format!("VLTAVA_SCHEMA_REGISTRY=http://{} vltava schema list --timeout 60", free_address());
    let own = format!("http://{}", crate::schemas::registry_address(&dev));
    assert!(production.run(&format!("{list} -b {address}")).contains("ignoring VLTAVA_SCHEMA_REGISTRY"));
    production.run(&format!("{list} -X schema.registry.url={own}"));
    let secured = format!("http://{}", crate::schemas::registry_address(&production));
    production.run(&format!(
        "vltava profile alter prod --schema-registry {secured} -X basic.auth.credentials.source=SASL_INHERIT"
    ));
    production.run(&format!("{list} --profile prod"));
    // Under another URL, the same registry does not get the profile's password.
    for option in ["--schema-registry ", "-X schema.registry.url="] {
        production.refuse(&format!("{list} --profile prod {option}{secured}/"), "basic.auth");
    }
}

#[test]
fn profiles_are_private_and_validated() {
    const FILE: &str = ".config/vltava/profiles/prod.properties";
    let node = Node::new();
    node.certificates("secure");
    node.run("vltava profile create prod --command-config secure/client.properties --access confirm");
    node.run("vltava profile alter prod -X ssl.truststore.location=secure/authority.pem -X client.id=me");
    assert_eq!(node.mode(FILE), 0o600);
    let shown = node.run("cd bin; vltava profile alter prod --unset client.id; vltava profile describe prod");
    assert!(shown.contains("confirm") && shown.contains("(hidden)"), "{shown}");
    assert!(!shown.contains("password") && !shown.contains("client.id"), "{shown}");
    node.run(&format!(
        "SECRET=hunter2 vltava profile create env -b ADDRESS {AS_ROOT} -X 'sasl.password=${{env:SECRET}}' \
         -X config.providers=env -X config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider"
    ));
    assert!(node.read(&FILE.replace("prod.", "env.")).contains("sasl.password=${env:SECRET}"));
    node.refuse("vltava profile create prod -b ADDRESS", "already exists");
    node.refuse("vltava profile create ../a -b ADDRESS", "invalid profile name");
    node.refuse("vltava profile create a", "needs an address");
    node.refuse("vltava profile create a -b ADDRESS -X security.protocl=SSL", "security.protocol");
    let listed = node.run(&format!("{UNSET}; vltava profile use prod; chmod 644 {FILE}; vltava profile list --json"));
    assert!(listed.contains(r#""current":true,"profile":"prod""#) && listed.contains("chmod 600"), "{listed}");
    node.write(FILE, "bootstrap.servers=ADDRESS\nprofile.mode=read-only\n");
    node.refuse("vltava topic list --profile prod", "profile.access must be");
    node.run("vltava profile delete prod; VLTAVA_PROFILE=env vltava serve --config plain.properties --dry-run");
    assert_eq!(node.read(FILE) + node.read(".config/vltava/profiles/current").trim(), "");
}

#[test]
fn a_profile_refuses_or_confirms_changes() {
    let node = Node::started(&[LISTENER]);
    node.write("group.properties", "group.id=g\n");
    node.run("vltava topic create pay; echo 1 | vltava produce pay");
    node.run("vltava profile create view -b ADDRESS --access read-only");
    node.run("vltava profile create prod -b ADDRESS --access confirm");
    for command in [
        "topic delete pay",
        "topic alter pay --config retention.ms=1",
        "produce pay",
        "consume --topic pay -G g -e",
        "consume pay --share-group g --idle-ms 1",
        "group reset-offsets g pay --to-earliest --execute",
        "schema delete pay-value --schema-registry http://ADDRESS",
        "schema mode --set READONLY",
        "kafka-topics --delete --topic pay",
        "kafka-console-producer --topic pay",
        "kafka-console-consumer --topic pay --consumer.config group.properties --timeout-ms 1",
        "kafka-consumer-groups --reset-offsets --group g --topic pay --to-earliest --execute",
    ] {
        node.refuse(&format!("vltava {command} --profile view --confirm view"), "is read-only");
        node.refuse(&format!("vltava {command} --profile prod"), "add --confirm prod");
    }
    for command in [
        "topic delete pay --dry-run",
        "consume pay --from-beginning -e",
        "group reset-offsets g pay --to-earliest",
        "kafka-topics --list",
        "kafka-console-consumer --topic pay --from-beginning --max-messages 1",
        "kafka-console-consumer --topic new --timeout-ms 500",
    ] {
        node.run(&format!("{UNSET}; VLTAVA_PROFILE=view vltava {command}"));
    }
    node.refuse("vltava topic create new --profile view", "is read-only");
    node.run("vltava topic create new --profile prod");
    node.run("vltava kafka-topics --delete --topic new --profile prod --confirm prod");
    node.refuse(&typing("y", "vltava topic delete pay --profile prod"), "cancelled");
    let output = node.run(&typing("prod", "echo 2 | vltava produce pay --profile prod"));
    assert!(output.contains(&format!("on cluster {} (profile `prod`)", node.address)), "{output}");
    assert_eq!(node.run("vltava consume pay --from-beginning -e"), "1\n2\n");
}

#[test]
fn losing_an_internal_topic_asks_on_a_terminal_and_warns_in_a_script() {
    let node = Node::started(&[
        LISTENER,
        "vltava.schema.registry.topic=registry\nvltava.internal.topics.deletion.protection=false\n",
    ]);
    node.write("all.json", r#"{"version":1,"partitions":[{"topic":"_schemas","partition":0,"offset":-1}]}"#);
    node.run("vltava topic create pay _schemas registry");
    for command in [
        "topic delete pay _schemas",
        "topic delete registry",
        "topic delete __consumer_offsets",
        "topic delete-records _schemas --all",
        "topic alter _schemas --config cleanup.policy=delete",
        "kafka-configs --alter --topic _schemas --add-config cleanup.policy=delete",
        "kafka-topics --delete --topic \".*\"",
        "kafka-delete-records --offset-json-file all.json",
    ] {
        node.refuse(&typing("", &format!("vltava {command}")), "cancelled");
    }
    assert!(node.run(&typing("", "vltava topic delete pay")).contains("(from VLTAVA_BOOTSTRAP)"));
    node.run(&typing("y", "vltava topic delete registry"));
    assert!(node.run("vltava topic delete _schemas").contains("deleting it loses the schemas"));
}

#[test]
fn apply_obeys_the_profile() {
    let node = Node::started(&[LISTENER]);
    node.write("m.yaml", "topics: {pay: {config: {vltava.deletion.protection: true}}}\n");
    node.run("vltava profile create ro -b ADDRESS --access read-only; vltava profile create prod -b ADDRESS --access confirm");
    node.refuse("vltava apply m.yaml --profile ro", "is read-only");
    node.refuse("vltava apply m.yaml --profile prod", "--confirm prod");
    node.refuse("vltava diff m.yaml --profile ro", "planned 1 change");
    node.run("vltava apply m.yaml --profile prod --confirm prod; vltava diff m.yaml --profile ro");
    node.refuse("vltava topic delete pay --dry-run", "cannot be deleted");
}
