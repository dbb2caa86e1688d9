use super::*;
use crate::Import;
use expect_test::expect;

fn with_imports(root: &str, imports: &[(&str, &str)]) -> Result<Schema, crate::Error> {
    let texts: Vec<_> = imports.iter().map(|(_, text)| json(text)).collect();
    let imports: Vec<_> = imports.iter().zip(&texts).map(|((name, _), text)| Import { name, text }).collect();
    Schema::parse(&json(root), &imports)
}

#[test]
fn each_spelling_selects_its_draft() {
    // A later draft knows more of these keywords, and so refuses more of the payloads.
    let keywords = "'propertyNames':false,'if':{'type':'null'},'then':false,'dependentRequired':{},\
                    'unevaluatedItems':{'type':'array'},'prefixItems':[{'maxItems':0}]";
    let probes = |url: &str| {
        let schema = schema(&format!("{{'$schema':'{url}',{keywords}}}"));
        ["{'a':1}", "null", "[[],1]", "[[1]]"].iter().filter(|payload| verdict(&schema, payload) != "valid").count()
    };
    for (known, path) in ["draft-04", "draft-06", "draft-07", "draft/2019-09", "draft/2020-12"].iter().enumerate() {
        for (scheme, end) in [("http", ""), ("http", "#"), ("https", ""), ("https", "#")] {
            assert_eq!(probes(&format!("{scheme}://json-schema.org/{path}/schema{end}")), known, "{path}");
        }
    }
    assert_eq!(probes("http://json-schema.org/schema#"), 2);
    assert_eq!(verdict(&schema(&format!("{{{keywords}}}")), "[1]"), "valid");
    assert_ne!(verdict(&schema(&format!("{{{keywords}}}")), "null"), "valid");
}

#[test]
fn schemas_in_the_style_of_serializers_are_read() {
    let java = schema(
        "{'$schema':'http://json-schema.org/draft-07/schema#','title':'Parcel','type':'object',
          'additionalProperties':false,'javaType':'shop.Parcel','required':['grams'],'properties':{
            'grams':{'type':'integer'},
            'rows':{'oneOf':[{'type':'null','title':'Not included'},{'$ref':'#/definitions/Page(Row)'}]},
            'tag':{'$ref':'#/definitions/Box%C2%ABa~1b%C2%BB'},'raw':{'$ref':'#/definitions/Box«a~1b»'}},
          'definitions':{'Page(Row)':{'type':'array'},'Box«a/b»':{'type':'string','format':'date-time'}}}",
    );
    assert_eq!(verdict(&java, "{'grams':3,'rows':null,'tag':'soon','raw':''}"), "valid");
    assert_eq!(verdict(&java, "{'grams':3,'tag':1}"), "at #/tag: expected string, found integer");
    assert_eq!(java.record_name(Payload::new(b"")).as_deref(), Some("Parcel"));
    let connect = schema(
        "{'type':'object','connect.version':2,'properties':{
            'price':{'type':'number','connect.index':0,'connect.type':'bytes','connect.parameters':{'scale':'2'}},
            'stock':{'type':'array','connect.type':'map','items':{'type':'object','properties':{
                'key':{'type':'integer','connect.type':'int32'},'value':{'type':'string','default':null}}}}}}",
    );
    assert_eq!(verdict(&connect, "{'price':1.25,'stock':[{'key':1,'value':'x'}]}"), "valid");
    assert_eq!(connect.record_name(Payload::new(b"")), None);
}

#[test]
fn invalid_schemas_are_refused_with_their_place() {
    let fixtures = [
        "{'type':",
        "{} {}",
        "[]",
        "{'properties':{'a':{'type':'text'}}}",
        "{'items':{'minLength':-1}}",
        "{'multipleOf':0}",
        "{'maximum':'9'}",
        "{'required':true}",
        "{'enum':1}",
        "{'anyOf':{}}",
        "{'properties':{'a':'string'}}",
        "{'pattern':'('}",
        "{'patternProperties':{'a)':{}}}",
        &format!("{{{DRAFT_2020},'items':[{{}}]}}"),
        &format!("{{{DRAFT_2020},'exclusiveMinimum':true}}"),
        "{'$ref':7}",
        "{'not':{'$ref':'#/definitions/gone'}}",
        "{'$ref':'https://schemas.example/money.json'}",
        "{'$ref':'file:///money.json'}",
    ];
    expect![[r##"
        the schema is not JSON: EOF while parsing a value at line 1 column 8
        the schema is not JSON: trailing characters at line 1 column 4
        at #: a schema must be an object or a boolean, not an array
        at #/properties/a: type must be a JSON type or a list of different ones, and it is "text"
        at #/items: minLength is invalid: -1 is less than the minimum of 0
        at #: multipleOf is invalid: 0 is less than or equal to the minimum of 0
        at #: maximum is invalid: "9" is not of type "number"
        at #: required needs an array of strings
        at #: enum must be an array, not 1
        at #: anyOf must be an array, not an object
        at #/properties/a: a schema must be an object or a boolean, not "string"
        at #: the pattern "(" is not a valid regular expression
        at #: the pattern "a)" is not a valid regular expression
        at #: items cannot be an array in draft 2020-12: use prefixItems
        at #: exclusiveMinimum is invalid: true is not of type "number"
        at #: $ref must be a string, not 7
        at #/not: $ref "#/definitions/gone" is neither in the schema nor in one of its references
        at #: $ref "https://schemas.example/money.json" is neither in the schema nor in one of its references
        at #: $ref "file:///money.json" is neither in the schema nor in one of its references"##]]
    .assert_eq(&fixtures.map(refusal).join("\n"));
}

#[test]
fn references_resolve_to_imports_by_name_and_by_id() {
    let text = "{'type':'string'}";
    let cases: [(&str, &[(&str, &str)]); 10] = [
        ("{'$ref':'text.json'}", &[("text.json", text)]),
        ("{'$ref':'./text.json#'}", &[("text.json", text)]),
        ("{'$ref':'my text'}", &[("my text", text)]),
        ("{'$ref':'urn:shop:text'}", &[("urn:shop:text", text)]),
        ("{'$id':'https://a.example/x/root','$ref':'text.json'}", &[("text.json", text)]),
        ("{'$id':'https://a.example/x/root','$ref':'../text.json'}", &[("https://a.example/text.json", text)]),
        ("{'$id':'https://a.example/x/root','$ref':'https://a.example/x/text.json'}", &[("text.json", text)]),
        ("{'$ref':'https://a.example/t'}", &[("other", "{'$id':'https://a.example/t','type':'string'}")]),
        ("{'$ref':'x/a.json'}", &[("x/b.json", text), ("x/a.json", "{'$ref':'b.json'}")]),
        (
            "{'$ref':'a#/definitions/one','definitions':{'two':false}}",
            &[("b", text), ("a", "{'definitions':{'one':{'$ref':'#/definitions/two'},'two':{'$ref':'b'}}}")],
        ),
    ];
    for (root, imports) in cases {
        let schema = with_imports(root, imports).unwrap_or_else(|error| panic!("{root}: {error}"));
        assert_eq!(verdict(&schema, "'a'"), "valid", "{root}");
        assert_eq!(verdict(&schema, "1"), "at #: expected string, found integer", "{root}");
    }
    let broken = |import| with_imports("{'$ref':'a'}", &[("a", import)]).err().unwrap().0;
    expect![[r#"
        at #/items of the reference "a": $ref "b" is neither in the schema nor in one of its references
        the reference "a" is not JSON: EOF while parsing an object at line 1 column 1"#]]
    .assert_eq(&[broken("{'items':{'$ref':'b'}}"), broken("{")].join("\n"));
}

#[test]
fn references_resolve_to_anchors_and_embedded_ids() {
    for root in [
        "{'$ref':'#t','definitions':{'a':{'$id':'#t','type':'string'}}}".to_owned(),
        "{'$ref':'t.json#/items','definitions':{'a':{'$id':'t.json','items':{'type':'string'}}}}".to_owned(),
        "{'$ref':'#/components/0/a','components':[{'a':{'type':'string'}}]}".to_owned(),
        format!("{{{DRAFT_4},'$ref':'#t','definitions':{{'a':{{'id':'#t','type':'string'}}}}}}"),
        format!("{{{DRAFT_2019},'$ref':'#t','$defs':{{'a':{{'$anchor':'t','type':'string'}}}}}}"),
    ] {
        assert_eq!(verdict(&schema(&root), "1"), "at #: expected string, found integer", "{root}");
    }
}

#[test]
fn a_dynamic_reference_goes_to_the_root_or_is_refused() {
    for (draft, anchor, reference) in [
        (DRAFT_2019, "'$recursiveAnchor':true", "'$recursiveRef':'#'"),
        (DRAFT_2020, "'$dynamicAnchor':'n'", "'$dynamicRef':'#n'"),
    ] {
        let tree = format!("{{{anchor},'items':{{{reference}}}}}");
        let narrow = format!("{{{draft},{anchor},'$ref':'tree','maxItems':1}}");
        let schema = with_imports(&narrow, &[("tree", &tree)]).unwrap();
        assert_eq!(verdict(&schema, "[[1,2]]"), "at #/0: too many items: the maximum is 1");
        let error = with_imports(&format!("{{{draft},'$ref':'narrow'}}"), &[("tree", &tree), ("narrow", &narrow)]);
        assert!(error.err().unwrap().0.contains("has several targets"));
    }
}

#[test]
fn canonical_text_keeps_order_and_numbers_and_normalized_text_sorts() {
    let schema = schema(
        r"{ 'type': 'number', 'maximum': 1.50E+3, 'title': 'caf\u00e9 \/ \'a b\'\n',
            'examples': [ {'z': 123456789012345678901234567890, 'a': -0.0}, 2 ] }",
    );
    expect![[r#"{"type":"number","maximum":1.50E+3,"title":"café / \"a b\"\n","examples":[{"z":123456789012345678901234567890,"a":-0.0},2]}"#]].assert_eq(&schema.canonical());
    expect![[r#"{"examples":[{"a":-0.0,"z":123456789012345678901234567890},2],"maximum":1.50E+3,"title":"café / \"a b\"\n","type":"number"}"#]].assert_eq(&schema.normalized());
}
