//! Validation, confirmation and paging in the API, and the state of an upgrade.

use super::browser::Browser;
use super::{HTTP, PLAINTEXT, printed_url, start};
use crate::security::node::wait;
use serde_json::json;

#[test]
fn invalid_requests_name_their_cause() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run("vltava topic create rivers --partitions 1");
    for (path, status, cause) in [
        ("other", 404, "no such path"),
        ("topics?serach=a", 400, "unknown parameter `serach`"),
        ("topics?limit=501", 400, "from 1 to 500"),
        ("topics?sort=age", 400, "name, size, partitions"),
        ("topic", 400, "`topic` is required"),
        ("topic?topic=lakes", 404, "`lakes` does not exist"),
        ("records?topic=rivers&partition=1", 404, "no partition 1"),
        ("records?topic=rivers&offset=1", 400, "from=offset"),
        ("records?topic=rivers&cursor=0:-1", 400, "`cursor`"),
        ("records?topic=rivers&field=.a", 400, "`field`"),
        ("record?topic=rivers&partition=0&offset=0", 404, "no record at offset 0"),
        ("group?group=none", 404, "does not exist"),
        ("reassignment/plan?drain=1", 409, "no other live broker"),
    ] {
        browser.get(path).is(status, cause);
    }
    browser.get(&format!("topic?topic={}", "a".repeat(40_000))).is(400, "at most 32767 bytes");
    browser.send("POST", "topic/create", "[1").is(400, "JSON object");
    assert_eq!(browser.post("topic/create", json!({ "topic": "a".repeat(66_000) })).status, 413);
    browser
        .post("record/produce", json!({ "topic": "rivers", "record": { "vaule": "a" } }))
        .is(400, "unknown field `vaule`");
    browser.post("record/produce", json!({ "topic": "lakes", "record": {} })).is(404, "does not exist");
    assert_eq!(browser.get("topics").json()["total"], 1, "no request may create a topic by naming it");
}

#[test]
fn errors_name_no_command_line_flags() {
    let (node, browser) = start(&[PLAINTEXT, "group.initial.rebalance.delay.ms=0\n"]);
    node.run(
        "vltava topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true
         vltava config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs",
    );
    let produce = |record| browser.post("record/produce", json!({ "topic": "dlq.jobs", "record": record }));
    produce(json!([1])).is(400, "found an array: put it in the field `value`\"");
    produce(json!({ "vaule": 1 })).is(400, "partition or timestamp.\"");
    let source = [("group", "workers"), ("topic", "deleted"), ("partition", "0"), ("offset", "0")];
    let headers = source.map(|(name, value)| json!({ "name": format!("__dlq.errors.{name}"), "value": value }));
    produce(json!({ "value": "a copy", "headers": headers })).is(200, "offset");
    browser.post("group/redrive", json!({ "group": "workers", "confirm": "workers" })).is(200, "running");
    wait("the job's end", || browser.get("jobs").json()["jobs"][0]["state"] == "failed");
    browser.get("jobs").is(
        200,
        "send the letters back again, or skip dlq.jobs-0@0 by resetting group `vltava-redrive.workers` to offset 1 in",
    );
}

#[test]
fn destructive_calls_need_confirmation() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run(
        "vltava topic create rivers --partitions 1; vltava group reset-offsets readers rivers --to-earliest --execute",
    );
    for (path, mut body) in [
        ("topic/delete", json!({ "topic": "rivers" })),
        ("topic/configure", json!({ "topic": "rivers", "configs": { "retention.ms": "1000" } })),
        ("topic/add-partitions", json!({ "topic": "rivers", "partitions": 2 })),
        ("group/reset", json!({ "group": "readers" })),
        ("group/delete", json!({ "group": "readers" })),
        ("group/redrive", json!({ "group": "readers" })),
        ("transaction/abort", json!({ "id": "one" })),
        ("user/delete", json!({ "user": "alice" })),
        ("acl/delete", json!({ "principal": "alice", "operation": "READ", "resource_type": "CLUSTER" })),
        ("quota/delete", json!({ "entity": { "user": "alice" } })),
        ("reassignment/start", json!({})),
        ("reassignment/cancel", json!({})),
    ] {
        browser.post(path, body.clone()).is(400, "set `confirm`");
        body["confirm"] = json!("yes");
        browser.post(path, body).is(400, "set `confirm`");
    }
    assert_eq!(browser.get("topic?topic=rivers").json()["partition_count"], 1);
    browser.post("group/delete", json!({ "group": "readers", "confirm": "readers" })).is(200, "readers");
    assert_eq!(browser.get("groups").json()["total"], 0);
}

#[test]
fn lists_are_paged_and_a_topic_knows_its_groups() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run(
        "for name in a b c; do vltava topic create $name --partitions 1; seq 3 | vltava produce $name
           vltava group reset-offsets of-$name $name --to-offset 1 --execute; done
         vltava group reset-offsets of-c a --to-earliest --execute",
    );
    let page = browser.get("topics?skip=1&limit=1").json();
    assert_eq!(
        (&page["total"], &page["topics"][0]["topic"], &page["topics"][0]["records"]),
        (&json!(3), &json!("b"), &json!(3))
    );
    let lags = |path| {
        let list = browser.get(path).json();
        Vec::from_iter(
            list["groups"]
                .as_array()
                .expect("a list")
                .iter()
                .map(|row| format!("{} {}", row["group"].as_str().expect("an id"), row["lag"])),
        )
    };
    assert_eq!(lags("groups?skip=1"), ["of-b 2", "of-c 5"]);
    assert_eq!(lags("topic/groups?topic=a"), ["of-a 2", "of-c 3"]);
    assert_eq!(lags("topic/groups?topic=a&skip=1"), ["of-c 3"]);
    node.run("vltava topic delete a");
    assert_eq!(lags("groups"), ["of-a null", "of-b 2", "of-c 2"]);
}

#[test]
fn the_overview_reports_maintenance() {
    let (node, browser) = start(&[PLAINTEXT]);
    let overview = || browser.get("overview").json();
    assert_eq!(overview()["brokers"][0]["condition"], "sound");
    node.run("vltava broker maintenance start 1 --allow-downtime --wait");
    wait("the condition", || overview()["brokers"][0]["condition"] == "maintenance");
    assert_eq!(overview()["findings"].to_string().matches("Node 1 is in maintenance").count(), 1);
}

#[test]
fn the_overview_reports_an_upgrade_until_it_is_finalized() {
    let (mut node, _) = start(&[PLAINTEXT, "vltava.version.max=6\n"]);
    node.start(&[PLAINTEXT, HTTP]);
    let browser = Browser::at(&printed_url(&node));
    wait("the upgrade", || browser.get("overview").json()["upgrade"]["level"] == 6);
    node.run("vltava cluster upgrade --finalize");
    assert_eq!(browser.get("overview").json()["upgrade"], json!(null));
}
