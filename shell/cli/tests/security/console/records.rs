//! Searches, tails and exports.

use super::browser::Browser;
use super::{PLAINTEXT, start};
use crate::node::wait;
use serde_json::{Value, json};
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
        found.sort_unstable();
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
    let first_record = |reader: &mut dyn BufRead| {
        let mut events =
            reader.lines().map(|line| serde_json::from_str::<Value>(&line.expect("a line")).expect("JSON"));
        events.find(|event| event["type"] == "record").expect("a record")["value"]["text"].clone()
    };
    assert_eq!(first_record(&mut tails[0].1), "Labe");
    let closed_at = std::time::Instant::now();
    tails.pop();
    wait("a free slot", || browser.get("record?topic=rivers&partition=0&offset=0").status == 200);
    assert!(closed_at.elapsed().as_secs() < 15, "the slot was freed only by the tail's time limit");
    assert_eq!(first_record(&mut browser.open("GET", "records/tail?topic=rivers&cursor=0:1", "").1), "Vltava");
}
