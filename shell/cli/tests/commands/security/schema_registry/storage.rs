//! The registry's topic, and its ids after a restore.

use super::client::Client;
use super::{PLAINTEXT, refuse_start, start};
use crate::security::node::{BASE, Node, wait};
use serde_json::{Value, json};

const UNPROTECTED: &str = "vltava.internal.topics.deletion.protection=false\n";

#[test]
fn the_topic_and_the_default_level_are_settings() {
    let (node, client) =
        start(&[PLAINTEXT, "vltava.schema.registry.topic=own\nvltava.schema.registry.compatibility=NONE\n"]);
    assert_eq!(client.get("/config").ok()["compatibilityLevel"], "NONE");
    client.register("a", "int").ok();
    client.register("a", "string").ok();
    let directories = node.run("ls data");
    assert!(directories.contains("own-0") && !directories.contains("_schemas"), "{directories}");
    refuse_start(&[PLAINTEXT, "vltava.schema.registry.topic=__consumer_offsets\n"], "belongs to a coordinator");
}

#[test]
fn the_topic_grows_with_the_cluster_without_a_request() {
    let (mut first, mut second) = (Node::new(), Node::new());
    let common = format!("{BASE}{PLAINTEXT}controller.quorum.voters=1@{}\n", first.address);
    first.write("server.properties", &common);
    second.write("server.properties", &format!("{common}node.id=2\nprocess.roles=broker\n"));
    first.serve("vltava serve --config server.properties");
    Client::of(&first).register("a", "int").ok();
    first.serve("vltava serve --config server.properties");
    second.serve("vltava serve --config server.properties");
    wait("two required copies", || {
        let configs = first.attempt("vltava config describe --topic _schemas | grep min.insync.replicas");
        configs.is_ok_and(|line| line.split_whitespace().nth(1) == Some("2"))
    });
    assert!(second.run("ls data").contains("_schemas-0"));
}

#[test]
fn a_restored_registry_keeps_its_schemas_and_skips_the_ids_that_it_has_lost() {
    let bucket = Node::new();
    let settings = backed_up_to(&bucket);
    let (mut node, client) = start(&[&settings]);
    let register = |primitive: &str| client.register(primitive, primitive).ok()["id"].as_i64().expect("an id");
    let mut kept = Vec::new();
    // The second restore must skip again.
    for (before, lost, after) in [("int", "long", "float"), ("string", "bytes", "double")] {
        kept.push((before, register(before)));
        wait_for_upload(&node);
        node.kill();
        bucket.run("cp -a bucket earlier");
        node.start(&[&settings]);
        let lost_id = register(lost);
        node.kill();
        bucket.run("rm -r bucket; mv earlier bucket");
        node.run("rm -r data; vltava restore --config server.properties --replace");
        node.start(&[&settings]);
        client.get(&format!("/schemas/ids/{lost_id}")).is_error(404, 40403);
        kept.push((after, register(after)));
        assert!(kept.last().is_some_and(|(_, id)| *id > lost_id), "{kept:?} after {lost_id}");
        for (primitive, id) in &kept {
            assert_eq!(client.get(&format!("/schemas/ids/{id}")).ok()["schema"], json!(primitive).to_string());
        }
    }
}

#[test]
fn no_id_is_issued_again_after_the_topic_is_deleted_or_undeleted() {
    let bucket = Node::new();
    let settings = backed_up_to(&bucket) + UNPROTECTED;
    let (mut node, client) = start(&[&settings]);
    let register = |primitive: &str| client.register(primitive, primitive).ok()["id"].as_i64().expect("an id");
    let mut ids = vec![register("int")];
    wait_for_upload(&node);
    node.run("vltava bucket undelete _schemas --as older --config server.properties --timeout 60");
    ids.push(register("long"));
    let undelete = "vltava bucket undelete older --as _schemas --config server.properties --timeout 60
        vltava topic alter _schemas --config cleanup.policy=compact";
    for (replacement, primitive) in [(undelete, "float"), ("true", "double"), (undelete, "bytes")] {
        node.run("vltava topic delete _schemas --timeout 60");
        // A running broker remembers the ids.
        node.kill();
        node.start(&[&settings]);
        node.run(replacement);
        ids.push(register(primitive));
        assert!(ids.is_sorted_by(|earlier, later| earlier < later), "{ids:?}");
    }
    assert_eq!(register("int"), ids[0]);
}

#[test]
fn a_topic_that_was_created_again_is_undeleted_by_its_id() {
    let bucket = Node::new();
    let (node, client) = start(&[&backed_up_to(&bucket), UNPROTECTED]);
    client.register("older", "int").ok();
    wait_for_upload(&node);
    let id = node.run("sed -n 's/^topic_id: //p' data/_schemas-0/partition.metadata").trim().to_owned();
    node.run("vltava topic delete _schemas --timeout 60");
    client.register("newer", "long").ok();
    node.run("vltava topic delete _schemas --timeout 60");
    wait("the deletion in the bucket", || {
        node.attempt("vltava bucket deleted --config server.properties").is_ok_and(|listing| listing.contains(&id))
    });
    node.run(&format!("vltava bucket undelete {id} --config server.properties --timeout 60"));
    assert_eq!(client.get("/subjects").ok().to_string(), r#"["older"]"#);
    client.register("next", "float").ok();
}

fn backed_up_to(bucket: &Node) -> String {
    format!(
        "{PLAINTEXT}vltava.remote.storage.url=file://{}/bucket\nvltava.remote.upload.interval.ms=100\n\
         remote.log.manager.task.interval.ms=100\nlog.initial.task.delay.ms=0\n",
        bucket.directory.display()
    )
}

fn wait_for_upload(node: &Node) {
    let last =
        node.run("vltava consume _schemas --from-beginning --exit-at-end --format '%o\\n' 2>/dev/null | tail -1");
    let end = last.trim().parse::<i64>().expect("an offset") + 1;
    wait("the upload", || {
        let report = node.attempt("vltava restore --config server.properties --data-dir unused --json 2>/dev/null");
        let report: Value = serde_json::from_str(&report.unwrap_or_default()).unwrap_or_default();
        report.to_string().contains(&format!("\"end\":{end},"))
    });
}

#[cfg(target_os = "linux")]
#[test]
fn rules_and_configurations_take_about_the_memory_of_their_text() {
    let (node, client) = start(&[PLAINTEXT]);
    let id = node.process.as_ref().expect("it runs").id();
    let resident_mib = || {
        let line = node.run(&format!("grep RssAnon /proc/{id}/status"));
        line.split_whitespace().nth(1).expect("a size").parse::<u64>().expect("KiB") >> 10
    };
    let rules = json!({ "domainRules": vec![json!({ "": 0 }); 2400] });
    let (config, schema) = (json!({ "defaultRuleSet": rules }), json!({ "schema": "\"int\"", "ruleSet": rules }));
    let store = |number: u32| {
        client.send(&format!("PUT /config/c{number}"), &config.to_string()).ok();
        client.send(&format!("POST /subjects/:.c{number}:s/versions"), &schema.to_string()).ok();
    };
    (0..5).for_each(store);
    let before = resident_mib();
    (5..55).for_each(store);
    // Parsed, either half would take 75 MiB.
    assert!(resident_mib() < before + 50, "{} MiB after {before}", resident_mib());
}
