//! A mirror link copies schemas between the registries of two brokers.

use crate::world::World;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

fn call(world: &World, request: &str, body: Option<Value>) -> Value {
    let (address, body) = (world.registry().replace("http://", ""), body.map(|it| it.to_string()).unwrap_or_default());
    let mut stream = TcpStream::connect(&address).expect("the registry listens");
    let headers = format!("Host: {address}\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    write!(stream, "{request} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n{body}").expect("it reads the request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("it responds");
    serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
}

fn register(world: &World, subject: &str, schema: &str) -> Value {
    call(world, &format!("POST /subjects/{subject}/versions"), Some(json!({ "schema": schema })))
}

fn contents(world: &World) -> [Value; 3] {
    let mut versions = call(world, "GET /schemas?subjectPrefix=:*:&deleted=true", None);
    versions.as_array_mut().expect("a list").iter_mut().for_each(|version| version["ts"] = Value::Null);
    [versions, call(world, "GET /config", None), call(world, "GET /config/levels", None)]
}

#[track_caller]
fn run(world: &World, command: &str) {
    let output = world.run(command);
    assert!(!output.contains("\nexit "), "{output}");
}

#[test]
fn schemas_keep_their_ids_and_a_failover_skips_the_following_ones() {
    let (source, copy) = (&World::start(), &World::start());
    run(source, "topic create gauges");
    register(source, "unit", r#"{"type":"enum","name":"Unit","symbols":["CM"]}"#);
    let references = json!([{ "name": "Unit", "subject": "unit", "version": 1 }]);
    let gauge = json!({ "schema": r#"{"type":"array","items":"Unit"}"#, "references": references });
    call(source, "POST /subjects/gauges-value/versions", Some(gauge));
    register(source, "levels", r#""int""#);
    register(source, "levels", r#""long""#);
    assert_eq!(register(source, ":.staging:levels", r#""string""#)["id"], 5);
    assert_eq!(call(source, "DELETE /subjects/levels/versions/1", None), 1);
    call(source, "PUT /config", Some(json!({ "compatibility": "FULL" })));
    call(source, "PUT /config/levels", Some(json!({ "compatibility": "NONE" })));

    let create =
        format!("mirror create east --source-bootstrap {} --source-registry {}", source.bootstrap(), source.registry());
    run(copy, &format!("{create} --dry-run"));
    assert_eq!(contents(copy)[0], json!([]));
    run(copy, &create);
    while contents(copy) != contents(source) || !copy.run("topic list").contains("gauges") {
        assert!(copy.is_within_timeout(), "{:?}\n{}", contents(copy), copy.log());
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(register(copy, "levels", r#""long""#)["id"], 4);
    let refusal = register(copy, "levels", r#""double""#).to_string();
    assert!(refusal.contains("mirror link east"), "{refusal}");

    run(copy, "mirror failover east --yes");
    assert_eq!(register(copy, "levels", r#""double""#)["id"], 1_000_006);
}
