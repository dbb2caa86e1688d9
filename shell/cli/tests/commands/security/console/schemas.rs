//! Records with schemas, and whose registry the console reaches as whom.

use super::browser::Browser;
use super::standalone::console;
use super::{PLAINTEXT, start};
use crate::security::node::{AS_ROOT, AUTHORIZER, Node, PLAIN, free_address, wait};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc;

const REGISTRY: &str = "vltava.schema.registry.listen=127.0.0.1:0\n";
const RIVER: &str =
    r#"{"type":"record","name":"River","fields":[{"name":"name","type":"string"},{"name":"km","type":"long"}]}"#;
/// `{"name":"Labe","km":1094}` with schema 1, as escapes for `printf`.
const LABE: &str = r"\0\0\0\0\1\10Labe\214\21";

fn register(browser: &Browser, subject: &str, schema: &str) -> Value {
    browser.post("subject/register", json!({ "subject": subject, "schema": schema })).json()["id"].take()
}

fn of_type(events: &[Value], kind: &str) -> Vec<Value> {
    events.iter().filter(|event| event["type"] == kind).cloned().collect()
}

/// The offsets that a search finds, and the reasons for what it could not decode, each once for each record.
fn search(browser: &Browser, filter: &str) -> (Vec<i64>, Vec<String>) {
    let events = browser.get(&format!("records?topic=rivers&from=oldest&decode=true&{filter}")).events();
    assert_eq!(events.last().expect("an event")["type"], "end", "{events:?}");
    let mut reasons = Vec::new();
    for counted in of_type(&events, "undecoded").iter().flat_map(|event| event["reasons"].as_array().expect("a list")) {
        let reason = counted["reason"].as_str().expect("a text");
        reasons.extend((0..counted["records"].as_u64().expect("a count")).map(|_| reason.to_owned()));
    }
    (of_type(&events, "record").iter().map(|record| record["offset"].as_i64().expect("an offset")).collect(), reasons)
}

#[track_caller]
fn assert_undecoded((offsets, reasons): (Vec<i64>, Vec<String>), cause: &str) {
    assert!(offsets.is_empty() && !reasons.is_empty(), "{offsets:?} {reasons:?}");
    assert!(reasons.iter().all(|reason| reason.contains(cause)), "{reasons:?}");
}

fn registry_url(node: &Node) -> String {
    let url = || Some(node.read("out").split_once("schema registry: ")?.1.split_once('\n')?.0.to_owned());
    wait("the registry's URL", || url().is_some());
    url().expect("it was printed")
}

#[test]
fn records_are_decoded_only_on_request_and_viewing_them_creates_nothing() {
    let (node, browser) = start(&[PLAINTEXT, REGISTRY]);
    node.run(&format!(
        r"vltava topic create rivers --partitions 1; printf '{LABE}\n\0\0\0\0\1\10La\ntext\n' | vltava produce rivers"
    ));
    let paths = ["records?topic=rivers", "record?topic=rivers&partition=0&offset=0", "records/export?topic=rivers"];
    // The number of progress events depends on timing.
    let without_progress = |body: String| String::from_iter(body.lines().filter(|line| !line.contains("\"progress\"")));
    let released = || paths.map(|path| without_progress(browser.get(path).body));
    let before = released();
    assert_undecoded(search(&browser, "text=1094"), "schema 1");
    assert_eq!(browser.get("subjects").json()["total"], 0);
    assert_eq!(browser.get("topics?internal=true").json()["total"], 1);

    assert_eq!(register(&browser, "rivers-value", RIVER), 1);
    assert_eq!(released(), before);
    assert!(!before.concat().contains("decode"), "{before:?}");
    let events = browser.get("records?topic=rivers&field=km=1094").events();
    assert!(events.iter().all(|event| event["type"] == "progress" || event["type"] == "end"), "{events:?}");
    let (offsets, reasons) = search(&browser, "field=km=1094");
    assert_eq!((offsets, reasons.len()), (vec![0], 2));
    assert!(reasons[0].starts_with("schema 1: ") && reasons[1].contains("not JSON"), "{reasons:?}");
    assert_eq!(search(&browser, "field=km=1094&header=absent"), (vec![], vec![]));
    let value = browser.get("record?topic=rivers&partition=0&offset=0&decode=true").json()["value"].take();
    assert_eq!((&value["schema_id"], &value["decoded"]["text"]), (&json!(1), &json!(r#"{"name":"Labe","km":1094}"#)));

    let (_, mut tail) = browser.open("GET", "records/tail?topic=rivers&decode=true&field=km", "");
    let mut events = (&mut tail).lines().map(|line| line.expect("a line"));
    assert!(events.next().expect("an event").contains("start"));
    node.run(r"printf '\0\0\0\0\7lost\n' | vltava produce rivers");
    let event = events.next().expect("an event");
    assert!(event.contains("undecoded") && event.contains("schema 7"), "{event}");
}

#[test]
fn a_decoded_export_is_that_of_the_command_line_and_can_be_produced_again() {
    let (node, browser) = start(&[PLAINTEXT, REGISTRY]);
    node.run("vltava topic create rivers --partitions 1; vltava topic create copy --partitions 1");
    register(&browser, "rivers-value", RIVER);
    register(&browser, "rivers-key", r#""string""#);
    let produce = |record: Value| {
        let body = json!({ "topic": "rivers", "record": record, "key_subject": "rivers-key", "value_subject": "rivers-value" });
        browser.post("record/produce", body)
    };
    produce(json!({ "key": "\"=cz\"", "value": { "name": "Ohře", "km": 9_007_199_254_740_993_i64 } }))
        .is(200, "offset");
    produce(json!({ "key": "\"de\"", "value": null })).is(200, "offset");
    produce(json!({ "value": { "name": "Ohře" } })).is(400, "km");
    produce(json!({ "value_base64": "/w==" })).is(400, "must be JSON");
    node.run(r"printf '\0\0\0\0\7lost\ntext\n' | vltava produce rivers");
    let registry = format!("--schema-registry {}", registry_url(&node));
    node.run(&format!(
        "vltava consume rivers --from-beginning -e --json --decode --keep-undecodable {registry} > consumed.jsonl"
    ));
    let export = browser.get("records/export?topic=rivers&decode=true").body;
    assert_eq!(export, node.read("consumed.jsonl"));
    assert!(export.contains(r#""value":{"name":"Ohře","km":9007199254740993}"#), "{export}");
    node.write("export.jsonl", &export);
    node.run(&format!("vltava produce copy --from-json --encode {registry} < export.jsonl"));
    let stored = browser.get("records/export?topic=rivers").body;
    assert_eq!(browser.get("records/export?topic=copy").body.replace("copy", "rivers"), stored);
    assert_eq!(browser.get("records/export?topic=rivers&decode=true&content=stored").body, stored);
    browser.get("records/export?topic=rivers&content=stored").is(400, "decode=true");

    let csv = browser.get("records/export?topic=rivers&decode=true&format=csv&field=name=Oh%C5%99e").body;
    let lines = Vec::from_iter(csv.lines());
    assert_eq!(lines.len(), 3, "{csv}");
    assert!(lines[0].ends_with(",value_base64,key_schema_id,value_schema_id,key_error,value_error"), "{csv}");
    assert!(lines[1].contains(r#","'""=cz""","#), "{csv}");
    assert!(lines[1].ends_with(",2,1,,") && lines[2].contains(r#",,,,"schema 7"#), "{csv}");
}

#[test]
fn unknown_ids_are_failures_but_integer_keys_are_not() {
    let (node, browser) = start(&[PLAINTEXT, REGISTRY]);
    // The keys are 42 and a timestamp.
    node.write("keys.jsonl", "{\"key_base64\":\"AAAAAAAAACo=\"}\n{\"key_base64\":\"AAABjc7wAAA=\"}\n");
    node.run("vltava topic create rivers --partitions 1; vltava produce rivers --from-json < keys.jsonl");
    assert_eq!(search(&browser, "text=absent"), (vec![], vec![]));
    let line = |id: u32| format!("{}\n", json!({ "value": format!("\0{id:04}") }));
    node.write("ids.jsonl", &(0..100).map(line).collect::<String>());
    node.run("vltava produce rivers --from-json < ids.jsonl");
    assert_eq!(search(&browser, "field=km").1.len(), 100);
    let last = browser.get("records?topic=rivers&decode=true&from=oldest&text=0099").events();
    let reason = &of_type(&last, "record")[0]["value"]["decode_error"];
    // The id is the four digits.
    assert!(reason.as_str().is_some_and(|it| it.contains(&u32::from_be_bytes(*b"0099").to_string())), "{reason}");
}

#[test]
fn the_brokers_registry_sees_the_signed_in_user() {
    let (node, browser) = start(&[PLAIN, AUTHORIZER, REGISTRY, "vltava.audit.log=audit.jsonl\n"]);
    let (root, alice) = (browser.sign_in("root", "root"), browser.sign_in("alice", "alice"));
    browser.get("subjects").is(401, "not signed in");
    register(&root, "secret-value", RIVER);
    node.run(&format!(
        "vltava topic create rivers --partitions 1 {AS_ROOT}; printf '{LABE}' | vltava produce rivers {AS_ROOT}
         vltava acl allow alice --consume rivers {AS_ROOT}"
    ));
    wait("the ACL", || alice.get("records?topic=rivers").body.contains("base64"));
    assert_eq!(search(&root, "field=km").0, [0]);
    assert_undecoded(search(&alice, "field=km"), "schema 1");
    assert_eq!(alice.get("subjects").json()["total"], 0);
    for path in ["subject?subject=secret-value", "subject/difference?subject=secret-value&from=1&to=1", "schema?id=1"] {
        assert_eq!(alice.get(path).status, 403, "{path}");
    }
    for (path, mut body) in [
        ("check", json!({ "schema": RIVER })),
        ("register", json!({ "schema": RIVER })),
        ("configure", json!({ "compatibility": "NONE" })),
        ("delete", json!({ "confirm": "secret-value" })),
    ] {
        body["subject"] = "secret-value".into();
        assert_eq!(alice.post(&format!("subject/{path}"), body).status, 403, "{path}");
    }
    register(&root, "rivers-value", RIVER);
    assert_eq!(search(&alice, "field=km").0, [0]);
    let is_audited =
        |parts: [&str; 3]| node.read("audit.jsonl").lines().any(|line| parts.iter().all(|part| line.contains(part)));
    wait("the console's event", || is_audited(["User:root", "subject/register", "secret-value"]));
    wait("the registry's event", || is_audited(["User:alice", "DELETE /subjects/secret-value", "403"]));
}

#[test]
fn a_registry_without_the_consoles_users_is_not_offered_to_them() {
    let settings = format!(
        "{}listeners=SASL_PLAINTEXT://ADDRESS,PLAINTEXT://{}\nvltava.schema.registry.listener.name=PLAINTEXT\n",
        PLAIN.split_once('\n').expect("it has lines").1,
        free_address()
    );
    let (_node, browser) = start(&[&settings, REGISTRY]);
    browser.sign_in("alice", "alice").get("subjects").is(404, "vltava.schema.registry.listener.name");
    let (_node, browser) = start(&[PLAINTEXT, "vltava.schema.registry.listen=off\n"]);
    browser.get("subjects").is(404, "vltava.schema.registry.listen");
}

#[test]
fn the_command_uses_the_registry_that_it_is_given() {
    let (node, own) = start(&[PLAINTEXT, REGISTRY]);
    register(&own, "rivers-value", RIVER);
    node.run(&format!("vltava topic create rivers --partitions 1; printf '{LABE}' | vltava produce rivers"));
    let (_console, url) = console(&node, &format!("--read-only --schema-registry {}", registry_url(&node)));
    let browser = Browser::at(&url);
    assert_eq!(search(&browser, "field=name=Labe"), (vec![0], vec![]));
    assert_eq!(browser.get("subjects").json()["subjects"][0]["format"], "AVRO");
    let check = |schema: String| browser.post("subject/check", json!({ "subject": "rivers-value", "schema": schema }));
    check(RIVER.replace("long", "int")).is(200, r#""compatible":false"#);
    check(RIVER.replace("long", "double")).is(200, r#""compatible":true"#);
    for (path, status, cause) in [
        ("subjects?url=other", 400, "unknown parameter `url`"),
        ("subject?subject=..", 400, "not a valid subject"),
        ("subject?subject=lakes", 404, "lakes"),
        ("subject/check?subject=rivers-value", 405, "POST"),
        ("schema?id=one", 400, "GUID"),
    ] {
        browser.get(path).is(status, cause);
    }
    own.post("subject/delete", json!({ "subject": "rivers-value" })).is(400, "set `confirm`");

    let (_console, url) = console(&node, "");
    Browser::at(&url).get("subjects").is(404, "--schema-registry");
    assert_undecoded(search(&Browser::at(&url), "field=km"), "--schema-registry");
}

/// A server that gives every request this status, and passes on their heads.
fn failing_registry(status: u16) -> (String, mpsc::Receiver<String>) {
    let (listener, (sender, heads)) = (TcpListener::bind("127.0.0.1:0").expect("a free port"), mpsc::channel());
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let _ = sender.send(Vec::from_iter(lines).join("\n"));
            let _ = write!(stream, "HTTP/1.1 {status} Failed\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        }
    });
    (url, heads)
}

#[test]
fn an_external_registry_never_gets_a_users_password_and_is_tried_once_when_it_fails() {
    let node = Node::started(&[PLAIN]);
    node.run(&format!(
        r"vltava topic create rivers --partitions 1 {AS_ROOT}; printf '{LABE}\n\0\0\0\0\2\n{LABE}' | vltava produce rivers {AS_ROOT}"
    ));
    let (registry, heads) = failing_registry(401);
    let options = format!("-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN --schema-registry {registry}");
    for (credentials, expected) in [("", None), ("-X basic.auth.user.info=sr:secret", Some("Basic c3I6c2VjcmV0"))] {
        let (_console, url) = console(&node, &format!("{options} {credentials}"));
        let alice = Browser::at(&url).sign_in("alice", "alice");
        let (offsets, reasons) = search(&alice, "field=km");
        assert!(offsets.is_empty() && reasons.len() == 3 && reasons[0].contains("401"), "{reasons:?}");
        alice.get("subjects").is(403, "401");
        let heads = Vec::from_iter(heads.try_iter());
        assert_eq!(heads.len(), 2, "{heads:?}");
        for head in heads {
            assert_eq!(head.lines().find_map(|line| line.strip_prefix("authorization: ")), expected);
        }
    }
    let open = Node::started(&[PLAINTEXT]);
    let (_console, url) =
        console(&open, &format!("-X schema.registry.url={registry} -X basic.auth.user.info=sr:secret"));
    Browser::at(&url).get("subjects").is(401, "not signed in");
    assert!(url.contains("key="), "{url}");
}
