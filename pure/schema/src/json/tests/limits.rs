//! These run on the 2 MiB stack of a test's thread.

use super::*;
use crate::limits::{DECODED_BYTES_MAX, INCOMPATIBILITIES_MAX};

fn nested(open: &str, levels: usize, inner: &str, close: &str) -> String {
    format!("{}{inner}{}", open.repeat(levels), close.repeat(levels))
}

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// Definitions that each have `link`, with a reference to the next one in place of `NEXT`.
fn chain(count: usize, link: &str, last: &str) -> String {
    let link = |index| format!("'{index}':{}", link.replace("NEXT", &format!("{{'$ref':'#/$defs/{}'}}", index + 1)));
    format!("{{{DRAFT_2020},'$ref':'#/$defs/0','$defs':{{{},'{count}':{last}}}}}", list(count, link))
}

#[track_caller]
fn assert_has(message: &str, part: &str) {
    assert!(message.contains(part), "{message}");
}

#[test]
fn depth_is_limited_in_schemas_and_payloads() {
    let deep = |last| schema(&nested("{'items':", 99, last, "}"));
    let (numbers, integers) = (deep("{'type':'number'}"), deep("{'type':'integer'}"));
    assert_eq!(numbers.normalized(), numbers.canonical());
    assert_eq!(numbers.incompatibilities(&integers), []);
    assert_eq!(integers.incompatibilities(&numbers)[0].kind, "TYPE_NARROWED");
    let recursive = schema("{'oneOf':[{'type':'null'},{'type':'array','items':{'$ref':'#'}}]}");
    assert_eq!(verdict(&recursive, &nested("[", 100, "", "]")), "valid");
    assert!(recursive.decode(Payload::new(nested("[", 100, "", "]").as_bytes())).is_ok());
    for levels in [101, 100_000] {
        assert_has(&refusal(&nested("{'not':", levels, "true", "}")), "limit of 100 levels");
        let payload = nested("[", levels, "", "]");
        assert_has(&verdict(&recursive, &payload), "limit of 100 levels");
        assert_has(&recursive.decode(Payload::new(payload.as_bytes())).unwrap_err().0, "limit of 100 levels");
    }
}

#[test]
fn sizes_are_limited() {
    assert_has(&refusal(&format!("{{'allOf':[{}{{}}]}}", "{},".repeat(50_000))), "limit of 50000 subschemas");
    assert_has(&refusal(&format!("{{'$id':'{}'}}", "a".repeat(2000))), "limit of 1024 bytes");
    assert_has(
        &refusal(&format!("{{'allOf':[{}]}}", list(20_000, |id| format!("{{'$id':'{id}'}}")))),
        "of 20000 parts",
    );
    assert_has(
        &verdict(&schema("true"), &format!("[{}0]", "0,".repeat(1_000_000))),
        "limit of 1000000 keys and values",
    );
    let huge = vec![b' '; DECODED_BYTES_MAX + 1];
    assert_has(&schema("true").decode(Payload::new(&huge)).unwrap_err().0, "the limit is 16777216");
}

#[test]
fn references_that_consume_nothing_are_limited() {
    for link in ["NEXT", "{'allOf':[NEXT]}", "{'anyOf':[true,NEXT]}", "{'not':NEXT}", "{'dependentSchemas':{'a':NEXT}}"]
    {
        assert_has(&refusal(&chain(3, link, "{'$ref':'#'}")), "a cycle of $ref");
        assert_has(&refusal(&chain(2000, link, "true")), "longer than the limit of 100");
    }
}

#[test]
fn nesting_is_limited_in_validation() {
    for link in ["NEXT", "{'anyOf':[false,NEXT]}", "{'not':{'not':NEXT}}", "{'dependentSchemas':{'a':NEXT}}"] {
        let schema = schema(&chain(30, link, "{'properties':{'a':{'$ref':'#'}},'patternProperties':{'b+c':true}}"));
        assert_has(&verdict(&schema, &nested("{'a':", 99, "1", "}")), "limit of 1000 subschemas");
    }
}

#[test]
fn fan_out_takes_linear_time_or_is_refused() {
    let [all, any] = ["allOf", "anyOf"].map(|keyword| format!("{{'{keyword}':[NEXT,NEXT]}}"));
    let [all, any] =
        [all, any].map(|link| ["integer", "number"].map(|of| chain(45, &link, &format!("{{'type':'{of}'}}"))));
    for [integers, numbers] in [&all, &any].map(|texts| texts.each_ref().map(|text| schema(text))) {
        assert_eq!(verdict(&integers, "1"), "valid");
        assert!(!verdict(&integers, "1.5").contains("limit"));
        assert_ne!(integers.incompatibilities(&numbers), []);
    }
    assert_eq!(schema(&all[1]).incompatibilities(&schema(&all[0])), []);
    // What is evaluated is not remembered, so this one is exponential. `not` must not turn the limit into success.
    let tracked = chain(40, "{'allOf':[NEXT,NEXT],'unevaluatedProperties':false}", "true");
    assert_has(&verdict(&schema(&tracked), "{}"), "limit of 100064 steps");
    let negated = tracked.replacen("'$ref':'#/$defs/0'", "'not':{'$ref':'#/$defs/0'}", 1);
    assert_has(&verdict(&schema(&negated), "{}"), "limit of 100064 steps");
}

#[test]
fn a_recursive_union_with_a_late_tag_is_valid() {
    let branch = |tag| format!("{{'properties':{{'argument':{{'$ref':'#'}},'tag':{{'const':{tag}}}}}}}");
    let schema = schema(&format!("{{'required':['tag'],'oneOf':[{}]}}", list(20, branch)));
    assert_eq!(verdict(&schema, &nested("{'tag':7,'argument':", 90, "{'tag':0}", "}")), "valid");
}

#[test]
fn a_spent_allowance_changes_no_verdict() {
    let costly = schema(&format!("{{'allOf':[{}]}}", list(1000, |index| format!("{{'maximum':{}}}", index + 1))));
    let mut allowance = crate::limits::Allowance(50_000);
    let verdicts =
        Vec::from_iter((0..100).map(|_| costly.validate_within(crate::frame::Payload::new(b"1"), &mut allowance)));
    assert_eq!(verdicts, vec![Ok(()); 100]);
    assert!(allowance.is_spent());
}

#[test]
fn costly_patterns_are_refused() {
    let pattern = |source: &str| format!("{{'pattern':'{source}'}}");
    assert_has(&refusal(&pattern("((a{1000}){1000}){1000}")), "limit of 500000 states");
    assert_has(&refusal(&pattern(r"\\p{L}{5000}")), "limit of 500000 states");
    assert_has(&refusal(&pattern(&nested("(", 500, "a", ")"))), "limit of 32");
    assert_has(&refusal(&pattern(&"a".repeat(5000))), "limit of 4096 bytes");
    assert_has(&refusal(&pattern("a(?=(b(?=c*))*)")), "a lookaround in a lookaround");
    let many = list(1000, |index| pattern(&format!("^a{index}")));
    assert_has(&refusal(&format!("{{'anyOf':[{many}]}}")), "limit of 500000 states");
    let text = |count| format!("'{}!'", "a".repeat(count));
    assert_has(&verdict(&schema(&pattern("^(a+)+$")), &text(10_000)), "does not match");
    assert_has(&verdict(&schema(&pattern("a[ab]{2000}c")), &text(100_000)), "more than the limit");
    assert_has(&verdict(&schema(&pattern(r"^(a|aa)+\\1b$")), &text(60)), "more than the limit");
    assert_has(&verdict(&schema(&pattern("((?=.*!).)*b")), &text(100_000)), "more than the limit");
}

#[test]
fn a_comparison_is_limited() {
    for link in [
        "{'properties':{'a':NEXT}}",
        "{'additionalProperties':NEXT}",
        "{'contains':NEXT}",
        "{'oneOf':[{'type':'null'},{'type':'array','items':NEXT}]}",
    ] {
        let [long, other] = ["{'type':'string'}", "{'type':'null'}"].map(|last| schema(&chain(1000, link, last)));
        assert_eq!(long.incompatibilities(&long), []);
        assert_eq!(long.incompatibilities(&other)[0].kind, "SCHEMA_TOO_COMPLEX", "{link}");
    }
    // Only the last union decides, after each combination of the others.
    let unions = list(40, |index| format!("{{'anyOf':[{{'minimum':{index}}},{{'minLength':{index}}}]}}"));
    let writer = schema(&format!("{{'allOf':[{unions},{{'anyOf':[{{'maxItems':1}},{{'maxItems':2}}]}}]}}"));
    assert_has(&schema("{'maxItems':2}").incompatibilities(&writer)[0].description, "limit of 5000000 steps");
}

#[test]
fn wide_schemas_are_compared() {
    let object = |of: &str| format!("{{'properties':{{{}}}}}", list(5000, |key| format!("'{key}':{{'type':'{of}'}}")));
    let (integers, numbers) = (schema(&object("integer")), schema(&object("number")));
    assert_eq!(numbers.incompatibilities(&integers), []);
    assert_eq!(integers.incompatibilities(&numbers).len(), INCOMPATIBILITIES_MAX);
    let event = |tag| format!("{{'type':'object','required':['tag'],'properties':{{'tag':{{'const':{tag}}}}}}}");
    let events = |count| schema(&format!("{{'oneOf':[{}]}}", list(count, event)));
    assert_eq!(events(201).incompatibilities(&events(200)), []);
}
