//! The codec against canned responses.

use super::*;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use vltava_client::{ConsumedRecord, ProducerRecord};

const INT: &str = r#""int""#;

/// Answers with what `respond` returns for the path and query, and with 40403 for null.
struct Fake {
    respond: fn(&str) -> Value,
    requests: Rc<RefCell<Vec<String>>>,
}

impl Transport for Fake {
    fn name(&self) -> String {
        "fake".to_owned()
    }

    fn send(&self, request: Request) -> LocalFuture<'_, Result<Response, TransportError>> {
        let target = request.uri().to_string().replace("%3A", ":");
        let (status, body) = match (self.respond)(&target) {
            Value::Null => (404, json!({ "error_code": 40403, "message": "not found" })),
            body => (body["error_code"].as_u64().map_or(200, |_| 500), body),
        };
        self.requests.borrow_mut().push(target);
        let response = hyper::Response::builder().status(status).body(body.to_string().into());
        Box::pin(std::future::ready(Ok(response.expect("a valid status"))))
    }
}

fn codec(respond: fn(&str) -> Value) -> (Codec, Rc<RefCell<Vec<String>>>) {
    let requests = Rc::<RefCell<Vec<String>>>::default();
    (Codec::new(RegistryClient::new(Fake { respond, requests: requests.clone() })), requests)
}

fn record(value: &'static [u8]) -> ConsumedRecord {
    crate::record_json::tests::record(value)
}

async fn decode(codec: &Codec, record: &ConsumedRecord) -> Result<Option<String>, Error> {
    Ok(codec.decode("t", Part::Value, record).await?.map(|decoded| decoded.json))
}

fn reference(name: &str) -> Value {
    json!({ "name": name, "subject": name, "version": 1 })
}

#[tokio::test]
async fn schemas_and_misses_are_cached_but_failures_of_the_registry_are_not() {
    let (codec, requests) = codec(|target| match target {
        "/schemas/ids/1?subject=t-value" => json!({ "schema": INT }),
        "/schemas/ids/3?subject=t-value" => json!({ "error_code": 50001, "message": "later" }),
        _ => Value::Null,
    });
    for _ in 0..2 {
        assert_eq!(decode(&codec, &record(b"\0\0\0\0\x01\x0e")).await, Ok(Some("7".to_owned())));
        assert!(decode(&codec, &record(b"\0\0\0\0\x01\x80")).await.is_err_and(|error| error.concerns_record()));
        assert!(decode(&codec, &record(b"\0\0\0\0\x02")).await.is_err_and(|error| error.concerns_record()));
        assert!(decode(&codec, &record(b"\0\0\0\0\x03")).await.is_err_and(|error| !error.concerns_record()));
        for plain in [&b"text"[..], b"", b"\0\0\0\0\0\0\0\x2a"] {
            assert_eq!(decode(&codec, &record(plain)).await, Ok(None));
        }
    }
    assert_eq!(requests.borrow().len(), 5, "{requests:?}");
}

#[tokio::test]
async fn a_header_names_the_schema_and_is_removed_by_encoding() {
    let (codec, _) = codec(|target| match target {
        "/schemas/guids/07070707-0707-0707-0707-070707070707" => json!({ "schema": INT }),
        _ => Value::Null,
    });
    let header = [&[1][..], &[7; 16]].concat();
    let mut consumed = record(b"\x0e");
    consumed.headers.push((Part::Value.header().into(), Some(header.clone().into())));
    let decoded = codec.decode("t", Part::Value, &consumed).await.expect("it decodes").expect("it has an id");
    assert_eq!(decoded.json, "7");
    let encoder =
        codec.encoder(SchemaChoice::Id { id: decoded.id, topic: "t", part: Part::Value }).await.expect("it exists");
    let mut produced = ProducerRecord { headers: consumed.headers.clone(), ..ProducerRecord::default() };
    encoder.encode_into(&mut produced, Part::Value, "7", None).expect("it is an int");
    assert_eq!((produced.value, produced.headers.len()), (Some([&header[..], b"\x0e"].concat().into()), 2));
    consumed.headers.push((Part::Value.header().into(), Some("damaged".into())));
    assert!(matches!(decode(&codec, &consumed).await, Err(Error::Invalid(_))));
}

#[tokio::test]
async fn references_are_fetched_once_each_in_the_context_of_their_schema() {
    let (codec, requests) = codec(|target| {
        let record = |name: &str, types: &[&str]| {
            let fields = types.iter().map(|of| json!({ "name": of.to_lowercase(), "type": of }));
            let schema = json!({ "type": "record", "name": name, "fields": Value::from_iter(fields) }).to_string();
            let references = Value::from_iter(types.iter().filter(|of| **of != "int").map(|of| reference(of)));
            json!({ "subject": format!(":.c:{name}"), "version": 1, "id": 1, "schema": schema, "references": references })
        };
        match target {
            "/schemas/ids/1?subject=t-value" => record("A", &["B", "C"]),
            "/subjects/:.c:B/versions/1?deleted=true" => record("B", &["C"]),
            "/subjects/:.c:C/versions/1?deleted=true" => record("C", &["int"]),
            _ => Value::Null,
        }
    });
    let decoded = decode(&codec, &record(b"\0\0\0\0\x01\x02\x04")).await;
    assert_eq!(decoded, Ok(Some(r#"{"b":{"c":{"int":1}},"c":{"int":2}}"#.to_owned())));
    assert_eq!(requests.borrow().len(), 3);
}

#[tokio::test]
async fn endless_and_oversized_references_are_refused() {
    fn chain(target: &str, text: &str) -> Value {
        let next = reference(&"x".repeat(target.len()));
        json!({ "subject": "s", "version": 1, "id": 1, "schema": text, "references": [next] })
    }
    type Responder = fn(&str) -> Value;
    let responders: [(Responder, _, _); 2] = [
        (|target| chain(target, INT), "more than 256 direct and indirect references", 257),
        (|target| chain(target, &" ".repeat(1 << 20)), "more than 4194304 bytes", 5),
    ];
    for (respond, why, count) in responders {
        let (codec, requests) = codec(respond);
        let error = decode(&codec, &record(b"\0\0\0\0\x01")).await.expect_err(why);
        assert!(error.to_string().contains(why), "{error}");
        assert_eq!(requests.borrow().len(), count);
    }
}

#[tokio::test]
async fn a_schema_with_rules_decodes_but_does_not_encode() {
    let (codec, _) = codec(
        |_| json!({ "subject": "s", "version": 1, "id": 1, "schema": INT, "ruleSet": { "domainRules": [{ "type": "ENCRYPT" }] } }),
    );
    assert_eq!(decode(&codec, &record(b"\0\0\0\0\x01\x0e")).await, Ok(Some("7".to_owned())));
    let error = codec.encoder(SchemaChoice::Latest("s")).await.err().expect("it is refused");
    assert!(error.to_string().contains("has rules"), "{error}");
}
