//! Schemas that another registry has stored, and the requests of their unchanged producers.

use super::*;

const FOUND: [i64; 2] = [7, 7];
const NEW: [i64; 2] = [40403, 8];
const INVALID: [i64; 2] = [40403, 42201];
const INCOMPATIBLE: [i64; 2] = [40403, 409];

/// Fixtures write `'` for `"`.
fn body(format: &str, text: &str) -> Value {
    json!({ "schemaType": format, "schema": text.replace('\'', "\"") })
}

fn avro(fields: &str) -> Value {
    body("AVRO", &format!("{{'fields':[{fields}],'name':'R','type':'record'}}"))
}

fn proto(text: &str) -> Value {
    body("PROTOBUF", &format!("syntax = 'proto3'; {text}"))
}

fn with(mut body: Value, name: &str, value: Value) -> Value {
    body[name] = value;
    body
}

fn key(subject: &str) -> Vec<u8> {
    Key::Schema(Subject::new(subject), 1).encode()
}

impl Topic {
    fn holding(mut self, subject: &str, id: i32, stored: &Value) -> Topic {
        let value = with(stored.clone(), "id", json!(id)).to_string();
        self.append(&key(subject), Some(value.as_bytes())).expect("it is applied");
        self
    }

    /// The id or the error code, of a lookup and then of a registration.
    fn submit(&mut self, subject: &str, body: &Value) -> [i64; 2] {
        ["", "/versions"].map(|path| {
            match self.call("POST", &format!("/subjects/{subject}{path}"), &body.to_string()) {
                Ok(found) => found["id"].as_i64().expect("an id"),
                Err(error) => error.code.into(),
            }
        })
    }
}

#[track_caller]
fn check(stored: &Value, submitted: &Value, expected: [i64; 2]) {
    assert_eq!(Topic::default().holding("s", 7, stored).submit("s", submitted), expected, "{submitted}");
}

#[test]
fn an_empty_value_is_a_deletion() {
    let mut topic = Topic::default().holding("s", 7, &avro(""));
    for key in [key("s"), Key::Config(Subject::new("s")).encode()] {
        assert_eq!(topic.append(&key, Some(b"")), Ok(()));
    }
    assert_eq!(topic.catalog.damage(), None);
    assert_eq!(topic.submit("s", &avro("")), [40401, 8]);
}

#[test]
fn sorted_keys_keep_the_id_in_every_subject() {
    for (sorted, given) in [
        (
            avro("{'a':{'x':1,'y':2},'name':'n','type':'int','z':1}"),
            avro("{'name':'n','type':'int','z':1,'a':{'y':2,'x':1}}"),
        ),
        (body("JSON", "{'title':'é','type':'object'}"), body("JSON", "{'type': 'object', 'title': 'é'}")),
    ] {
        check(&sorted, &given, FOUND);
        assert_eq!(Topic::default().holding("s", 7, &sorted).submit("other", &given), [40401, 7]);
        assert_eq!(
            Topic::default().holding("s", 7, &given).holding("other", 7, &sorted).submit("other", &given),
            FOUND
        );
    }
    check(&body("JSON", "{'maximum':1000.0,'minimum':1.5}"), &body("JSON", "{'minimum':1.50,'maximum':1e3}"), FOUND);
    check(&body("JSON", "{'type':'object','title':'t'}"), &body("JSON", "{'title':'t','type':'object'}"), NEW);
    let field = |rest| avro(&format!("{{'name':'n','type':'int',{rest}}}"));
    check(&field("'aliases':['b','a']"), &field("'aliases':['a','b']"), FOUND);
    check(&field("'doc':'a'"), &field("'doc':'b'"), NEW);
}

#[test]
fn references_may_be_resolved_or_latest() {
    let inner = "{'type':'fixed','name':'F','size':1}";
    let user = |version: i32| {
        with(
            avro("{'name':'f','type':'F'}"),
            "references",
            json!([{ "name": "F", "subject": "f", "version": version }]),
        )
    };
    for stored in [user(1), user(-1)] {
        for submitted in [avro(&format!("{{'name':'f','type':{inner}}}")), user(1), user(-1)] {
            let mut topic = Topic::default().holding("f", 1, &body("AVRO", inner)).holding("s", 7, &stored);
            assert_eq!(topic.submit("s", &submitted), FOUND);
        }
    }
}

#[test]
fn the_version_property_finds_the_version_of_that_number() {
    let at = |version: &str| with(avro(""), "metadata", json!({ "properties": { "confluent:version": version } }));
    check(&avro(""), &at("1"), FOUND);
    check(&at("1"), &avro(""), FOUND);
    check(&avro(""), &at("2"), NEW);
}

#[test]
fn a_lookup_continues_in_the_other_readable_contexts() {
    assert_eq!(Topic::default().holding(":.c:s", 7, &avro("")).submit("s", &avro("")), [7, 8]);
    assert_eq!(Topic::default().holding(":.secret:s", 7, &avro("")).submit("s", &avro("")), [40401, 8]);
    assert_eq!(Topic::default().holding(":.c:s", 7, &avro("")).submit(":.d:s", &avro("")), [40401, 8]);
}

#[test]
fn a_lookup_skips_an_id_that_consumers_would_resolve_to_another_schema() {
    let (wanted, other) = (avro(""), body("AVRO", "'int'"));
    for (subject, stored, expected) in
        [("s", &other, 9), ("t", &other, 9), (":.a:s", &other, 9), (":.a:t", &other, 7), ("t", &wanted, 7)]
    {
        let topic = Topic::default().holding(":.b:s", 7, &wanted).holding(":.c:s", 9, &wanted);
        assert_eq!(topic.holding(subject, 7, stored).submit("s", &wanted)[0], expected, "{subject}");
    }
}

#[test]
fn protobuf_is_found_in_the_order_of_other_registries() {
    let (oneof, map) = ("oneof o { int32 a = 1; }", "map<string, int32> m = 2;");
    check(
        &proto(&format!("message M {{ {map} {oneof} message N {{}} }}")),
        &proto(&format!("message M {{ {oneof} {map} message N {{}} }}")),
        FOUND,
    );
    check(&proto("message A {} message B {}"), &proto("message B {} message A {}"), NEW);
}

#[test]
fn protobuf_is_found_only_if_every_message_keeps_its_index() {
    let text = |option: &str, order: &str| {
        let members = String::from_iter(order.chars().map(|member| match member {
            'm' => "map<string, int32> m = 1;".to_owned(),
            'f' => "optional int32 f = 2;".to_owned(),
            'G' => "optional group G = 3 {}".to_owned(),
            name => format!("message {name} {{}}"),
        }));
        format!("{option} message Outer {{ message O {{ {members} }} }}")
    };
    for (one, other, is_found) in [
        ("ABm", "mAB", false),
        ("AmB", "ABm", false),
        ("AB", "BA", false),
        ("AG", "GA", false),
        ("Gm", "mG", false),
        ("mAf", "mfA", true),
    ] {
        let schema = schema::Schema::parse(Format::Protobuf, &text("", other), &[]).expect("it is valid");
        let descriptor = schema.formatted("serialized").expect("it has that form");
        let flaw = "option (gone) = 1;";
        for (option, submitted) in [("", text("", other)), ("", descriptor), (flaw, text(flaw, other))] {
            let mut topic = Topic::default().holding("s", 7, &body("PROTOBUF", &text(option, one)));
            for uri in ["/subjects/s", "/subjects/s?normalize=true"] {
                let error = topic.call("POST", uri, &body("PROTOBUF", &submitted).to_string()).err();
                assert_eq!(error.map(|it| it.code), (!is_found).then_some(40403), "{one} {uri} {submitted}");
            }
        }
    }
}

#[test]
fn a_descriptor_finds_what_karapace_has_kept_of_it() {
    let descriptor = |fields: &str| {
        let text = format!(
            "message M {{ reserved 9; reserved 'x'; map<string, int32> m = 1 [deprecated = true]; {fields} }} service S {{}}"
        );
        let schema = schema::Schema::parse(Format::Protobuf, &text, &[]).expect("it is valid");
        body("PROTOBUF", &schema.formatted("serialized").expect("it has that form"))
    };
    let stored =
        "message M { reserved 9, 'x'; repeated .M.MEntry m = 1; message MEntry { string key = 1; int32 value = 2; } }";
    check(&body("PROTOBUF", stored), &descriptor(""), FOUND);
    check(&body("PROTOBUF", stored), &descriptor("optional int32 n = 2;"), NEW);
    check(&body("PROTOBUF", stored), &descriptor("option (confluent.message_meta).tags = 'PII';"), NEW);
    check(&body("PROTOBUF", &stored.replace("int32", "string")), &descriptor(""), INCOMPATIBLE);
}

#[test]
fn a_stored_flaw_can_be_used_and_kept_but_not_added() {
    let fields = |more| avro(&format!("{{'name':'a-b','type':'int'}}{more}"));
    let message =
        |more| proto(&format!("import 'gone.proto'; message M {{ int32 a = 1 [(unit) = {{ si: 'm' }}]; {more} }}"));
    let object =
        |more| body("JSON", &format!("{{'additionalProperties':false,'properties':{{'a':{{'$ref':'gone'}}{more}}}}}"));
    for ([stored, successor, worse], payload) in [
        (
            ["", ",{'name':'c','type':'int','default':0}", ",{'name':'c-d','type':'int','default':0}"].map(fields),
            &b"\x02"[..],
        ),
        (["", "int32 c = 2 [(unit) = 's'];", "int32 c = 2 [(other) = 1];"].map(message), b"\0\x08\x01"),
        (["", ",'c':{}", ",'c':{'type':'text'}"].map(object), br#"{"a":1}"#),
    ] {
        check(&stored, &stored, FOUND);
        check(&stored, &successor, NEW);
        check(&stored, &worse, INVALID);
        assert_eq!(Topic::default().submit("s", &stored), [40401, 42201]);
        let spaced = with(stored.clone(), "schema", json!(stored["schema"].as_str().map(|it| it.replace('{', "{ "))));
        for (held, submitted, expected) in [(&stored, &stored, 7), (&spaced, &stored, 8), (&stored, &worse, 42201)] {
            assert_eq!(Topic::default().holding("s", 7, held).submit("other", submitted), [40401, expected]);
        }
        assert_eq!(Topic::default().holding("secret", 7, &stored).submit("other", &stored), [40401, 42201]);
        let catalog = Topic::default().holding("s", 7, &stored).catalog;
        let schema = catalog.parse(&catalog.by_id(schema::frame::SchemaId::Id(7)).expect("it exists"));
        assert_eq!(schema.and_then(|it| it.validate(schema::frame::Payload::new(payload))), Ok(()));
    }
    let declared = "import 'google/protobuf/descriptor.proto'; message A { int32 b = 1; float c = 2; }
        extend google.protobuf.FileOptions { A a = 5000; }";
    for prefix in ["", declared] {
        let option = |value: &str| proto(&format!("{prefix} option (a) = {value};"));
        check(&option("{ b: '1', c: '-2.5' }"), &option("{b:1 c:-2.5}"), FOUND);
        check(&option("{ b: '1' }"), &option("{ b: 2 }"), NEW);
    }
    check(&proto("option (a) = 1;"), &proto("option (a) = 2;"), NEW);
    check(&proto("option optimize_for = 1;"), &proto("option optimize_for = SPEED;"), NEW);
    check(&proto("message M { Gone a = 1; }"), &proto("message M {Gone a=1;}"), FOUND);
}

#[test]
fn an_invalid_default_is_no_default() {
    let invalid = avro("{'name':'n','type':'string','default':null}");
    assert_eq!(Topic::default().submit("s", &invalid), [40401, 1]);
    check(&avro("{'name':'n','type':'string'}"), &invalid, NEW);
    check(&avro(""), &invalid, INCOMPATIBLE);
    check(&invalid, &invalid, FOUND);
    let mut topic = Topic::default().holding("s", 7, &invalid);
    topic.call("PUT", "/config", r#"{"compatibility":"FORWARD"}"#).expect("it is a level");
    assert_eq!(topic.submit("s", &avro("")), INCOMPATIBLE);
}

#[test]
fn what_protoc_accepts_is_registered() {
    let texts = [
        "syntax = 'proto3'; message M { string _id = 1; string id = 2; }",
        "edition = '2023'; message M { string id = 1; }",
        "message M { extensions 5 [verification = UNVERIFIED]; }",
    ];
    assert_eq!(texts.map(|text| Topic::default().submit("s", &body("PROTOBUF", text))[1]), [1; 3]);
}
