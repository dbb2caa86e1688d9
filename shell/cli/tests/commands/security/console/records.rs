//! Searches, tails and exports.

use super::browser::Browser;
use super::{PLAINTEXT, start};
use crate::security::node::wait;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::BufRead;
use types::Rng;

/// The values of all pages.
fn pages(browser: &Browser, query: &str) -> Vec<u64> {
    let (mut values, mut cursor) = (Vec::new(), String::new());
    loop {
        let events = browser.get(&format!("records?topic=rivers&{query}&cursor={cursor}")).events();
        let records = events.iter().filter(|event| event["type"] == "record");
        values.extend(records.map(|record| {
            record["value"]["text"].as_str().and_then(|text| text.parse::<u64>().ok()).expect("a number")
        }));
        let end = events.last().filter(|event| event["type"] == "end").unwrap_or_else(|| panic!("{events:?}"));
        match end["cursor"].as_str() {
            Some(next) => next.clone_into(&mut cursor),
            None => return values,
        }
    }
}

#[test]
fn paging_returns_every_match_once_and_in_order() {
    let (node, browser) = start(&[PLAINTEXT]);
    let mut rng = Rng::new(37);
    // Skewed, with long runs in one partition, and one partition empty.
    let partitions: Vec<u64> = (0..600).map(|index| if index / 100 % 2 == 0 { 0 } else { rng.below(4) }).collect();
    let line = |(index, partition)| {
        format!("{}\n", json!({ "partition": partition, "timestamp": 1000 + index, "value": format!("{index}") }))
    };
    node.write("records.jsonl", &partitions.iter().enumerate().map(line).collect::<String>());
    node.run("vltava topic create rivers --partitions 5 --config retention.ms=-1; vltava produce rivers --from-json < records.jsonl");
    let all: Vec<u64> = (0..600).collect();
    for limit in [17, 500] {
        assert_eq!(pages(&browser, &format!("from=oldest&limit={limit}")), all);
        assert_eq!(pages(&browser, &format!("from=newest&limit={limit}")), Vec::from_iter(all.iter().rev().copied()));
    }
    assert_eq!(pages(&browser, "from=time&timestamp=1590&limit=3"), all[590..]);
    for (from, text) in [("oldest", "7"), ("newest", "7"), ("newest", "33"), ("oldest", "none")] {
        let mut found = pages(&browser, &format!("from={from}&text={text}&limit=7"));
        if from == "newest" {
            found.reverse();
        }
        assert_eq!(
            found,
            Vec::from_iter(all.iter().copied().filter(|value| value.to_string().contains(text))),
            "{from} {text}"
        );
    }
}

#[test]
fn transaction_markers_do_not_stall_a_search() {
    let (node, browser) = start(&[PLAINTEXT, "transaction.state.log.num.partitions=1\n"]);
    node.run(
        "vltava topic create rivers --partitions 1
         vltava kafka-producer-perf-test --bootstrap-server ADDRESS --topic rivers --num-records 3 --payload-monotonic --throughput -1 --transactional-id one",
    );
    wait("the marker", || browser.get("topic?topic=rivers").json()["records"] == 4);
    assert_eq!(pages(&browser, "limit=1"), [2, 1, 0]);
    browser.get("record?topic=rivers&partition=0&offset=3").is(404, "transaction marker");
}

#[test]
fn an_export_can_be_produced_again_byte_for_byte() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run("vltava topic create rivers --partitions 1; vltava topic create copy --partitions 1");
    let records = [
        json!({ "key_base64": "/wA=", "value": null, "headers": [{ "name": "a", "value": null }] }),
        json!({ "value": "<b>\u{0}\u{202e}" }),
    ];
    for record in records {
        browser.post("record/produce", json!({ "topic": "rivers", "record": record })).is(200, "offset");
    }
    let export = browser.get("records/export?topic=rivers");
    assert!(export.head.contains("content-disposition: attachment"), "{}", export.head);
    assert_eq!(export.events().len(), 2);
    node.write("export.jsonl", &export.body);
    node.run("vltava produce copy --from-json < export.jsonl");
    assert_eq!(browser.get("records/export?topic=copy").body.replace("copy", "rivers"), export.body);
    let download = browser.get("record/download?topic=rivers&partition=0&offset=1");
    assert!(
        download.head.contains("application/octet-stream") && download.body == "<b>\0\u{202e}",
        "{}",
        download.head
    );
}

#[test]
fn tails_are_limited_and_end_with_their_connection() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run("vltava topic create rivers --partitions 1; echo before | vltava produce rivers");
    let mut tails: Vec<_> = (0..8).map(|_| browser.open("GET", "records/tail?topic=rivers&text=e", "")).collect();
    assert!(tails.iter().all(|(response, _)| response.status == 200));
    browser.get("records?topic=rivers").is(429, "already running 8");
    browser.get("topics").is(200, "rivers");
    browser.get("/health").is(200, "healthy");
    node.run("printf 'Vltava\\nLabe\\n' | vltava produce rivers");
    let first_record = |stream: &mut dyn BufRead| next_event(stream, "record")["value"]["text"].take();
    assert_eq!(first_record(&mut tails[0].1), "Labe");
    let closed_at = std::time::Instant::now();
    tails.pop();
    wait("a free slot", || browser.get("record?topic=rivers&partition=0&offset=0").status == 200);
    assert!(closed_at.elapsed().as_secs() < 15, "the slot was freed only by the tail's time limit");
    assert_eq!(first_record(&mut browser.open("GET", "records/tail?topic=rivers&cursor=0:1", "").1), "Vltava");
}

#[test]
fn a_json_value_is_stored_as_it_was_sent() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run("vltava topic create rivers --partitions 1");
    let value = r#"{"z": 1.10, "a": [123456789012345678901234567890, "\u017e"]}"#;
    let body = format!(r#"{{"topic":"rivers","record":{{"value":{value}}}}}"#);
    browser.send("POST", "record/produce", &body).is(200, "offset");
    assert_eq!(browser.get("record/download?topic=rivers&partition=0&offset=0").body, value);
}

/// The next event of this type in a stream.
fn next_event(stream: &mut dyn BufRead, wanted: &str) -> Value {
    let mut events = stream.lines().map(|line| serde_json::from_str::<Value>(&line.expect("a line")).expect("JSON"));
    events.find(|event| event["type"] == wanted).unwrap_or_else(|| panic!("the stream ended without `{wanted}`"))
}

#[test]
fn a_tail_ends_when_its_topic_is_deleted_or_recreated() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run("vltava topic create rivers lakes --partitions 1");
    let tails =
        ["rivers", "lakes"].map(|topic| (topic, browser.open("GET", &format!("records/tail?topic={topic}"), "")));
    node.run("vltava topic delete rivers lakes; vltava topic create lakes --partitions 1");
    for (topic, (_, mut stream)) in tails {
        let expected = json!({ "type": "error", "status": 404, "error": format!("topic `{topic}` was deleted") });
        assert_eq!(next_event(&mut stream, "error"), expected);
    }
}

#[test]
fn a_cursor_of_ten_thousand_partitions_continues_a_tail_and_a_search() {
    let (node, browser) = start(&[PLAINTEXT, "vltava.console.mode=read-only\n"]);
    node.run("vltava topic create rivers --partitions 10000 --timeout 120");
    wait("the leaders", || browser.get("topic?topic=rivers").json()["records"] == 0);
    let cursor = next_event(&mut browser.open("GET", "records/tail?topic=rivers", "").1, "start")["cursor"].take();
    assert_eq!(cursor.as_str().expect("a cursor").split(',').count(), 10_000);
    node.run("echo Labe | vltava produce rivers --partition 9999");
    let body = json!({ "topic": "rivers", "cursor": cursor });
    let record = next_event(&mut browser.open("POST", "records/tail", &body.to_string()).1, "record");
    assert_eq!((&record["partition"], &record["value"]["text"]), (&json!(9999), &json!("Labe")));
    browser.post("records", json!({ "topic": "rivers", "from": "oldest", "cursor": cursor })).is(200, "Labe");
    assert_eq!(browser.post("records", json!({ "topic": "rivers", "cursor": "0".repeat(2 << 20) })).status, 413);
    let line = |index: u64| format!("{}\n", json!({ "partition": index, "value": format!("{index}") }));
    node.write("records.jsonl", &(0..10_000).map(line).collect::<String>());
    node.run("vltava produce rivers --from-json --timeout 120 < records.jsonl");
    let (mut body, mut records) = (json!({ "topic": "rivers", "limit": 500 }), BTreeSet::new());
    for _ in 0..2 {
        let mut events = browser.post("records", body.clone()).events();
        body["cursor"] = events.pop().expect("the end")["cursor"].take();
        records.extend(events.iter().filter(|event| event["type"] == "record").map(Value::to_string));
    }
    assert_eq!(records.len(), 1000);
    browser.post("records/export", json!({ "topic": "rivers" })).is(405, "takes GET");
}

#[test]
fn an_export_is_whole_or_says_that_it_is_not() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run("vltava topic create rivers --partitions 3; seq 12071 | vltava produce rivers");
    assert_eq!(browser.get("records/export?topic=rivers").events().len(), 12_071);
    node.run("seq 90000 | vltava produce rivers");
    let body = browser.using_http_1_0().get("records/export?topic=rivers").body;
    assert!(body.lines().last().is_some_and(|line| line.starts_with("INCOMPLETE EXPORT: it exceeds")));
}

#[test]
fn transactions_are_marked_and_only_committed_records_are_exported() {
    let (node, browser) = start(&[PLAINTEXT]);
    node.run("vltava topic create rivers --partitions 1");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let _open: Result<_, vltava_client::Error> = runtime.block_on(async {
        let options = [("bootstrap.servers", node.address.as_str()), ("transactional.id", "a")];
        let producer = vltava_client::Producer::new(vltava_client::ProducerConfig::from_map(options)?)?;
        producer.init_transactions().await?;
        for outcome in ["aborted", "committed", "pending"] {
            producer.begin_transaction()?;
            producer.send(vltava_client::ProducerRecord::new("rivers", outcome)).await?.await?;
            match outcome {
                "aborted" => producer.abort_transaction().await?,
                "committed" => producer.commit_transaction().await?,
                _ => {}
            }
        }
        Ok(producer)
    });
    node.run("echo plain | vltava produce rivers");
    assert_eq!(
        browser.get("records/transactions?topic=rivers&offsets=0:4,0:0,0:2,0:5").json()["records"],
        json!({ "0:0": "aborted", "0:2": "committed", "0:4": "pending", "0:5": "committed" })
    );
    let export = browser.get("records/export?topic=rivers");
    assert_eq!(Vec::from_iter(export.events().iter().map(|it| it["value"].clone())), ["committed"]);
    assert!(export.head.contains("x-console-held-back: 2"), "{}", export.head);
    assert_eq!(browser.get("records/export?topic=rivers&isolation=read_uncommitted").events().len(), 4);
}

#[test]
fn a_remapped_port_need_not_be_reachable() {
    let advertised = format!("advertised.listeners=PLAINTEXT://{}\n", crate::security::node::free_address());
    let (_node, browser) = start(&[PLAINTEXT, &advertised]);
    browser.post("topic/create", json!({ "topic": "rivers" })).json();
    wait("the topic", || browser.get("topic?topic=rivers").status == 200);
    browser.post("record/produce", json!({ "topic": "rivers", "record": { "value": "Otava" } })).json();
    browser.get("records?topic=rivers").is(200, "Otava");
}
