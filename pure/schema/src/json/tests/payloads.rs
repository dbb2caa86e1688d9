use super::*;
use expect_test::expect;

#[test]
fn a_reason_names_the_place_and_the_rule() {
    let cases = [
        ("false", "1"),
        ("{'properties':{'a/b':{'items':{'type':['string','null']}}}}", "{'a/b':[null,1.5]}"),
        ("{'required':['id']}", "{}"),
        ("{'additionalProperties':false}", "{'extra':1}"),
        ("{'enum':['a',{'b':1}]}", "{'b':2}"),
        ("{'exclusiveMinimum':1}", "1.0"),
        (&format!("{{{DRAFT_4},'maximum':1,'exclusiveMaximum':true}}"), "1"),
        ("{'maximum':9007199254740992}", "9007199254740993"),
        ("{'multipleOf':0.01}", "0.075"),
        ("{'maxLength':1}", "'éé'"),
        ("{'pattern':'^a'}", "'ba'"),
        ("{'uniqueItems':true}", "[{'a':1,'b':2},0,{'b':2,'a':1.0}]"),
        ("{'contains':{'const':1}}", "[2]"),
        ("{'propertyNames':{'maxLength':1}}", "{'ab':1}"),
        ("{'dependencies':{'a':['b']}}", "{'a':1}"),
        ("{'oneOf':[{'type':'null'},{'properties':{'a':{'type':'string'}}}]}", "{'a':1}"),
        ("{'anyOf':[{'type':'null'},{'type':'string'}]}", "1"),
        ("{'oneOf':[{'type':'number'},{'type':'integer'}]}", "1"),
        ("{'not':{}}", "1"),
        ("true", "{'a':1} x"),
        ("true", ""),
        ("{'type':'integer'}", "{'$serde_json::private::RawValue':'1'}"),
    ];
    expect![[r#"
        at #: the schema allows no value here
        at #/a~1b/1: expected null or string, found number
        at #: the required property "id" is missing
        at #/extra: the schema allows no value here
        at #: the value is not one of those in enum or const
        at #: the number violates exclusiveMinimum 1
        at #: the number violates exclusiveMaximum 1
        at #: the number violates maximum 9007199254740992
        at #: the number is not a multiple of 0.01
        at #: too many characters: the maximum is 1
        at #: the string does not match "^a"
        at #: the items are not unique
        at #: too few items that match contains: the minimum is 1
        at #/ab: the property's name violates propertyNames
        at #: the required property "b" is missing
        at #/a: expected string, found integer
        at #: the value matches no schema in anyOf
        at #: the value matches more than one schema in oneOf
        at #: the value matches the schema in not
        the payload is not JSON: trailing characters at line 1 column 9
        the payload is not JSON: EOF while parsing a value at line 1 column 0
        at #: expected integer, found object"#]]
    .assert_eq(&cases.map(|(text, payload)| verdict(&schema(text), payload)).join("\n"));
}

#[test]
fn values_count_by_their_meaning() {
    for (text, payload) in [
        ("{'multipleOf':0.01}", "0.07"),
        ("{'multipleOf':0.01}", "19.99"),
        ("{'multipleOf':2.5}", "1e300"),
        ("{'type':'integer','const':100}", "1e2"),
        ("{'const':0}", "-0.0"),
        ("{'type':'integer'}", "123456789012345678901234567890"),
        ("{'maxLength':1}", r"'\ud83d\ude00'"),
        ("{'properties':{'a':{'const':2}}}", "{'a':1,'a':2}"),
        ("{'format':'email'}", "'not asserted'"),
        ("{'$ref':'#/definitions/a','type':'null','definitions':{'a':true}}", "1"),
    ] {
        assert_eq!(verdict(&schema(text), payload), "valid", "{text}");
    }
}

#[test]
fn ordinary_patterns_match_within_the_budget() {
    let long = "Ab1".repeat(3000);
    for (pattern, good, bad) in [
        (r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$", "0a1b2c3d-0000-4000-8000-0123456789ab", "0a1b"),
        (r"^[\w.+-]{1,64}@[\w.-]{1,255}\.[a-z]{2,}$", "first.last@mail.example", "first.last"),
        (r"^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$", &long, "A"),
        (r"^[\w-\.]+@([\w-]+\.)+[\w-]{2,4}$", "a-b.c@mail.cz", "a,b@mail.cz"),
        (r"^[\w-.]+\Z", "a-b.c", "a b"),
        (r"^[a\\w-z]$", "x", "-"),
        (r"^.{1,10000}$", &long, ""),
        (r"^(?!\s*$).+", &long, "  "),
        (r"^(?=.*\d)(?=.*[A-Z])\w{8,}$", &long, "abcdefgh1"),
        (r"^(?!a)b|c", "ac", "ab"),
        (r"^\p{L}[\p{L} ]{0,99}$", "Příliš žluťoučký", "1"),
        (r"^((?!\.\.)[\w.])+$", "a.b.c", "a..b"),
        (r"(?<![a-z])\d+\b", "A12", "a1"),
        (r"^(?<twice>\w)\1$", "aa", "ab"),
        (r"(?i)^yes\w*$", "YES", "no"),
        (r"(?i)^(?!no)[a-z]+(?<!x)$", "YES", "NO"),
    ] {
        let schema = Schema::parse(&serde_json::json!({ "items": { "pattern": pattern } }).to_string(), &[]).unwrap();
        assert_eq!(verdict(&schema, &serde_json::json!(vec![good; 20]).to_string()), "valid", "{pattern}");
        assert!(verdict(&schema, &format!("['{bad}']")).contains("does not match"), "{pattern}");
    }
}

#[test]
fn a_reason_stays_short() {
    let key = "k".repeat(2000);
    let payload = format!("{}'{key}'{}", format!("{{'{key}':").repeat(90), "}".repeat(90));
    let reason = verdict(&schema("{'type':'object','additionalProperties':{'$ref':'#'}}"), &payload);
    assert!(reason.len() < 500 && reason.ends_with("expected object, found string"), "{reason}");
}

#[test]
fn decoding_keeps_numbers_and_does_not_validate() {
    let decode = |bytes: &[u8]| schema("false").decode(Payload::new(bytes)).unwrap_or_else(|error| error.0);
    let text = b"{\n \"z\" : [ 1.10, 1e999, 123456789012345678901234567890 ],\r\n\t\"a\": \"x \\\" [ \\\\\" }\n";
    expect![[r#"
        {"z":[1.10,1e999,123456789012345678901234567890],"a":"x \" [ \\"}
        the payload is not UTF-8 at byte 1
        the payload is not JSON: expected `,` or `]` at line 1 column 4
        the payload is not JSON: control character (\u0000-\u001F) found while parsing a string at line 1 column 2"#]]
    .assert_eq(&[decode(text), decode(b"\"\xff\""), decode(b"[1 2]"), decode(b"\"a\nb\"")].join("\n"));
}

#[test]
fn encoding_validates_and_compacts() {
    let schema = schema("{'required':['b']}");
    assert_eq!(schema.encode("{ \"b\": 1.50, \"a\": 2 }", None).unwrap(), b"{\"b\":1.50,\"a\":2}");
    assert_eq!(schema.encode("{}", None).unwrap_err().0, "at #: the required property \"b\" is missing");
    assert!(schema.encode("{\"b\":1}", Some("Order")).unwrap_err().0.contains("no message types"));
}
