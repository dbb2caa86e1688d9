use super::*;
use crate::Import;
use expect_test::expect;

/// Each line is `writer -> reader : kinds`. `ok` means compatible. After a `/` come the kinds of the other direction.
#[track_caller]
fn check(table: &str) {
    let kinds = |writer: &str, reader: &str| {
        let [writer, reader] = [writer, reader].map(|text| {
            schema(&text.replace("CLOSED", "'type':'object','additionalProperties':false").replace("NEW", DRAFT_2020))
        });
        let kinds: Vec<_> = reader.incompatibilities(&writer).iter().map(|found| found.kind).collect();
        if kinds.is_empty() { "ok".to_owned() } else { kinds.join(" ") }
    };
    let mut wrong = Vec::new();
    for line in table.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (schemas, expected) = line.split_once(" : ").unwrap();
        let (writer, reader) = schemas.split_once(" -> ").unwrap();
        let found = format!("{} / {}", kinds(writer, reader), kinds(reader, writer));
        wrong.extend((found != expected).then(|| format!("{line}\n  found {found}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn scalars() {
    check(
        "{'type':'string','title':'A','default':'a'} -> {'type':'string','description':'B','format':'uuid'} : ok / ok
         false -> {'type':'null'} : ok / TYPE_CHANGED
         {'type':'integer'} -> {'type':'number'} : ok / TYPE_NARROWED
         {'type':'string'} -> {'type':['null','string']} : ok / TYPE_NARROWED
         {'type':'string'} -> {'type':'boolean'} : TYPE_CHANGED / TYPE_CHANGED
         {'enum':['a']} -> {'enum':['b','a']} : ok / ENUM_ARRAY_NARROWED
         {'const':'a'} -> {'const':'b'} : ENUM_ARRAY_CHANGED / ENUM_ARRAY_CHANGED
         {'enum':['a','b']} -> {'type':'string'} : ok / ENUM_ARRAY_NARROWED
         {'type':'boolean'} -> {'enum':[true,false]} : ok / ok
         {'minimum':2,'maximum':3} -> {'minimum':1} : ok / MINIMUM_INCREASED MAXIMUM_ADDED
         {'exclusiveMaximum':3} -> {'maximum':3} : ok / EXCLUSIVE_MAXIMUM_DECREASED
         {'type':'integer','exclusiveMinimum':0} -> {'type':'integer','minimum':1} : ok / ok
         {'multipleOf':0.3} -> {'multipleOf':0.1} : ok / MULTIPLE_OF_EXPANDED
         {'multipleOf':2} -> {'multipleOf':3} : MULTIPLE_OF_CHANGED / MULTIPLE_OF_CHANGED
         {'minLength':1,'maxLength':5} -> {'maxLength':9} : ok / MIN_LENGTH_ADDED MAX_LENGTH_DECREASED
         {'pattern':'^a'} -> {} : ok / PATTERN_ADDED
         {'pattern':'^a'} -> {'pattern':'^b'} : PATTERN_CHANGED / PATTERN_CHANGED",
    );
}

#[test]
fn objects() {
    check(
        "{'properties':{'a':{'type':'null'}}} -> {} : ok / OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
         {} -> {'properties':{'a':{'title':'Anything'}}} : ok / ok
         {CLOSED} -> {CLOSED,'properties':{'a':{'type':'null'}}} : ok / PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
         {CLOSED} -> {CLOSED,'properties':{'a':false}} : ok / ok
         {CLOSED} -> {'type':'object'} : ok / ADDITIONAL_PROPERTIES_REMOVED
         {CLOSED} -> {CLOSED,'properties':{'a':{}},'required':['a']} : REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL / PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
         {'required':['a']} -> {} : ok / REQUIRED_ATTRIBUTE_ADDED
         {'properties':{'a':{}}} -> {'properties':{'a':{'default':1}},'required':['a']} : REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED / ok
         {'additionalProperties':{'type':'integer'}} -> {} : ok / ADDITIONAL_PROPERTIES_NARROWED
         {'additionalProperties':{'type':'integer'}} -> {'additionalProperties':{'type':'number'}} : ok / TYPE_NARROWED
         {'additionalProperties':{'minimum':2}} -> {'additionalProperties':{'minimum':2},'properties':{'a':{'minimum':1}}} : ok / PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
         {'patternProperties':{'^x':{'minimum':1}}} -> {'patternProperties':{'^x':{'minimum':1}},'properties':{'x1':{'minimum':2}}} : PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL / ok
         {CLOSED} -> {CLOSED,'patternProperties':{'^x':{'type':'null'}}} : ok / ADDITIONAL_PROPERTIES_REMOVED
         {'patternProperties':{'^x':{'type':'null'}}} -> {} : ok / ADDITIONAL_PROPERTIES_NARROWED
         {'minProperties':2,'maxProperties':3} -> {'minProperties':1} : ok / MIN_PROPERTIES_INCREASED MAX_PROPERTIES_ADDED
         {'propertyNames':{'maxLength':1}} -> {'propertyNames':{'maxLength':2}} : ok / MAX_LENGTH_DECREASED
         {'dependencies':{'a':['b','c']}} -> {NEW,'dependentRequired':{'a':['b']}} : ok / DEPENDENCY_ARRAY_EXTENDED
         {'dependencies':{'a':['b'],'c':{'required':['d']}}} -> {} : ok / DEPENDENCY_ARRAY_ADDED DEPENDENCY_SCHEMA_ADDED
         {'dependencies':{'a':{'maxProperties':2}}} -> {'dependencies':{'a':{'maxProperties':3}}} : ok / MAX_PROPERTIES_DECREASED
         {NEW,'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false} -> {NEW,'allOf':[{'properties':{'a':{},'b':{'type':'null'}}}],'unevaluatedProperties':false} : ok / PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    );
}

#[test]
fn arrays() {
    check(
        "{'items':{'type':'integer'}} -> {'items':{'type':'number'}} : ok / TYPE_NARROWED
         {'minItems':1,'maxItems':2,'uniqueItems':true} -> {'maxItems':3} : ok / MIN_ITEMS_ADDED MAX_ITEMS_DECREASED UNIQUE_ITEMS_ADDED
         {'items':[{},{'type':'null'}]} -> {'items':[{}]} : ok / ITEM_ADDED_TO_OPEN_CONTENT_MODEL
         {'items':[{}],'additionalItems':false} -> {'items':[{},{}],'additionalItems':false} : ok / ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL
         {'items':[{}],'additionalItems':false} -> {NEW,'prefixItems':[{}]} : ok / ADDITIONAL_ITEMS_REMOVED
         {'items':{'minimum':2}} -> {'items':[{'minimum':1}],'additionalItems':{'minimum':2}} : ok / ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
         {'contains':{'const':1}} -> {'contains':{'type':'integer'}} : ok / MIN_CONTAINS_ADDED
         {NEW,'contains':{'const':1},'maxContains':1} -> {NEW,'contains':{'const':1},'maxContains':2} : ok / MAX_CONTAINS_DECREASED
         {NEW,'allOf':[{'prefixItems':[{}]}],'unevaluatedItems':false} -> {NEW,'allOf':[{'prefixItems':[{},{}]}],'unevaluatedItems':false} : ok / UNEVALUATED_ITEMS_NARROWED",
    );
}

#[test]
fn combinations() {
    check(
        "{'type':'string'} -> {'oneOf':[{'type':'null'},{'type':'string'}]} : ok / TYPE_CHANGED
         {'type':['null','string']} -> {'oneOf':[{'type':'string'},{'type':'null'}]} : ok / ok
         {'oneOf':[{'type':'null'},{'type':'string'}]} -> {'oneOf':[{'type':'array'},{'type':'string'},{'type':'null'}]} : ok / SUM_TYPE_NARROWED
         {'oneOf':[{'type':'null'},{CLOSED}]} -> {'oneOf':[{'type':'null'},{CLOSED,'properties':{'a':{}}}]} : ok / COMBINED_TYPE_SUBSCHEMAS_CHANGED PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
         {'oneOf':[{'type':'integer'},{'type':'number'}]} -> {'anyOf':[{'type':'integer'},{'type':'number'}]} : ok / COMBINED_TYPE_SUBSCHEMAS_CHANGED
         {'oneOf':[{'required':['a']},{'required':['b']}]} -> {'oneOf':[{'required':['b']},{'required':['a']}]} : ok / ok
         {CLOSED,'properties':{'a':{}}} -> {'oneOf':[{CLOSED,'properties':{'a':{}}},{CLOSED,'properties':{'b':{}},'required':['b']}]} : ok / PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
         {'type':'object','required':['a']} -> {'oneOf':[{'type':'object','required':['a']},{'type':'object','required':['b']}]} : COMBINED_TYPE_SUBSCHEMAS_CHANGED / REQUIRED_ATTRIBUTE_ADDED
         {'allOf':[{'type':'string'},{'maxLength':3}]} -> {'allOf':[{'type':'string'}]} : ok / MAX_LENGTH_ADDED
         {'allOf':[{'type':'string'},{'maxLength':3}]} -> {'type':'string','maxLength':3} : ok / ok
         {'not':{'type':'number'}} -> {'not':{'type':'integer'}} : ok / NOT_TYPE_EXTENDED
         {'if':{'minimum':5},'then':{'multipleOf':4}} -> {'if':{'minimum':5},'then':{'multipleOf':2}} : ok / MULTIPLE_OF_EXPANDED
         {CLOSED,'properties':{'next':{'$ref':'#'}}} -> {'$ref':'#/$defs/n','$defs':{'n':{CLOSED,'properties':{'a':{},'next':{'$ref':'#/$defs/n'}}}}} : ok / PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    );
}

#[test]
fn a_failed_assumption_is_withdrawn() {
    // Trying the first branch proves `inner` by assuming `outer`, which then fails. The second branch needs `inner`.
    let definitions = |of| {
        format!(
            "'$defs':{{'outer':{{'properties':{{'a':{{'$ref':'#/$defs/inner'}},'z':{{'type':'{of}'}}}}}},
                       'inner':{{'items':{{'$ref':'#/$defs/outer'}}}}}}"
        )
    };
    let root = "'properties':{'a':{'anyOf':[{'$ref':'#/$defs/outer'},{}]},'b':{'$ref':'#/$defs/inner'}}";
    let writer = schema(&format!("{{{},{}}}", root.replace(",{}]", "]"), definitions("number")));
    assert_ne!(schema(&format!("{{{root},{}}}", definitions("integer"))).incompatibilities(&writer), []);
}

#[test]
fn a_description_has_the_path_through_imports_and_unions() {
    let version = |address: &str| {
        let root = json("{'properties':{'homes':{'items':{'oneOf':[{'type':'null'},{'$ref':'address.json'}]}}}}");
        Schema::parse(&root, &[Import { name: "address.json", text: &json(address) }]).unwrap()
    };
    let writer = version("{'type':'object','properties':{'zip':{'type':'string'},'kind':{'enum':['flat','house']}}}");
    let reader = version(
        "{'type':'object','required':['zip'],
          'properties':{'zip':{'type':'integer','default':0},'kind':{'enum':['flat']},'floor':{'minimum':0}}}",
    );
    let found = reader.incompatibilities(&writer);
    expect![[r#"
        COMBINED_TYPE_SUBSCHEMAS_CHANGED: At #/properties/homes/items/oneOf, no schema of the reader accepts every object of the writer
        REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED: At #/properties/homes/items/oneOf/1/required/zip, the reader requires a property that the writer may leave out. Validation does not fill in its default, so make it optional
        OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL: At #/properties/homes/items/oneOf/1/properties/floor, the reader restricts a property that may be anything in the writer, which does not name it and does not have "additionalProperties": false
        ENUM_ARRAY_NARROWED: At #/properties/homes/items/oneOf/1/properties/kind/enum, the writer allows "house", and the reader does not
        TYPE_CHANGED: At #/properties/homes/items/oneOf/1/properties/zip, the writer allows string, and the reader allows integer
    "#]].assert_eq(&found.iter().map(|it| format!("{}: {}\n", it.kind, it.description)).collect::<String>());
}
