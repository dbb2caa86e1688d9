//! Schema validation in the broker, with the registry of the same binary.

use crate::world::World;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use vltava_client::{Producer, ProducerConfig, ProducerRecord};
use vltava_process::free_address;

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"paid","type":"boolean"}]}"#;

fn call(registry: &str, request: &str, body: &str) -> Value {
    let mut stream = TcpStream::connect(registry).expect("the registry listens");
    let headers = format!("Host: {registry}\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    write!(stream, "{request} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n{body}").expect("it reads the request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("it responds");
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
}

/// Returns the prefix of the schema's records.
fn register(registry: &str, subject: &str, schema: &str) -> Vec<u8> {
    let response =
        call(registry, &format!("POST /subjects/{subject}/versions"), &json!({ "schema": schema }).to_string());
    let id = i32::try_from(response["id"].as_i64().expect("an id")).expect("a small id");
    [&[0][..], &id.to_be_bytes()].concat()
}

/// `refusal` is a part of the error, or empty if the record must be accepted.
#[track_caller]
fn check(world: &World, record: ProducerRecord, refusal: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let options = [("bootstrap.servers", world.bootstrap()), ("compression.type", "zstd")];
    let result = runtime.block_on(async {
        Producer::new(ProducerConfig::from_map(options).expect("valid options"))
            .expect("a producer")
            .deliver(record)
            .await
    });
    let error = result.err().map(|error| error.to_string()).unwrap_or_default();
    let is_refused = error.contains("INVALID_RECORD") && error.contains(refusal);
    assert!(if refusal.is_empty() { error.is_empty() } else { is_refused }, "{error:?}");
}

fn order(prefix: &[u8], body: &[u8]) -> ProducerRecord {
    ProducerRecord { topic: "orders".into(), value: Some([prefix, body].concat().into()), ..Default::default() }
}

fn run(world: &World, command: &str) {
    let output = world.run(command);
    assert!(!output.contains("exit "), "{output}");
}

#[test]
fn a_topic_accepts_only_records_of_its_subjects() {
    let registry = &free_address();
    let world = &World::with(&["--set", &format!("vltava.schema.registry.listen={registry}")]);
    run(world, "topic create orders");
    let page = include_str!("../../../../docs/schemas.md");
    let (_, page) = page.split_once("\n## Schema validation\n").expect("the page has this section");
    run(world, page.lines().find_map(|line| line.strip_prefix("vltava ")).expect("the page has a command"));
    check(world, order(b"", b"plain text"), "record 0: the value is invalid: it does not start with a magic byte");
    check(world, order(b"\0\0\0\0\x01", b""), "schema 1 is not registered under subject 'orders-value'");

    let (prefix, text) = (register(registry, "orders-value", ORDER), register(registry, "texts", "\"string\""));
    check(world, order(&prefix, b"not Avro"), "");
    check(world, order(&text, b"\0"), "not registered under subject");
    check(world, ProducerRecord { value: None, ..order(b"", b"") }.key("not validated"), "");

    run(world, "topic alter orders --config vltava.value.schema.validation.payload=true");
    check(world, order(&prefix, b"not Avro"), "does not match schema");
    check(world, order(&prefix, b"\x01"), "");
    check(world, order(b"", b"\x01").header("__value_schema_id", prefix.clone()), "");
    check(world, order(&prefix, b"\x01").header("__value_schema_id", text), "not registered under subject");

    let strategy = "confluent.key.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
    run(world, &format!("topic alter orders --config confluent.key.schema.validation=true --config {strategy}"));
    let keyed = || order(&prefix, b"\x01").key([&prefix[..], b"\0"].concat());
    check(world, keyed(), "the key is invalid: schema 1 is not registered under subject 'orders-Order'");
    register(registry, "orders-Order", ORDER);
    check(world, keyed(), "");

    call(registry, "DELETE /subjects/orders-value", "");
    // A mismatch refreshes the broker's snapshot, which would otherwise take seconds.
    check(world, order(b"\0\0\0\0\x09", b""), "schema 9 is not registered");
    check(world, order(&prefix, b"\x01"), "schema 1 is not registered");
}

#[test]
fn records_are_validated_while_the_registry_has_no_port() {
    let world = &World::with(&["--set", "vltava.schema.registry.listen=off"]);
    run(world, "topic create orders --config confluent.value.schema.validation=true");
    check(world, order(b"\0\0\0\0\x01", b""), "schema 1 is not registered");
}
