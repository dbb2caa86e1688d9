use super::{check, with_gauges};
use expect_test::expect;

const FORMATS: [[(&str, &str); 2]; 3] = [
    [
        ("place.avsc", r#"{"type":"record","name":"Place","fields":[{"name":"town","type":"string"}]}"#),
        (
            "dam.avsc",
            r#"{"type":"record","name":"Dam","fields":[{"name":"name","type":"string"},{"name":"at","type":"Place"}]}"#,
        ),
    ],
    [
        ("place.proto", r#"syntax = "proto3"; message Place { string town = 1; }"#),
        (
            "dam.proto",
            r#"syntax = "proto3"; import "place.proto"; message Dam { string name = 1; Place at = 2; } message Weir { int32 m = 1; }"#,
        ),
    ],
    [
        ("place.json", r#"{"type":"object","properties":{"town":{"type":"string"}}}"#),
        ("dam.json", r#"{"type":"object","properties":{"name":{"type":"string"},"at":{"$ref":"place.json"}}}"#),
    ],
];

#[test]
fn every_format_is_written_searched_and_copied() {
    let node = with_gauges();
    FORMATS.as_flattened().iter().for_each(|(name, text)| node.write(name, text));
    node.write(
        "dams.jsonl",
        "{\"name\":\"Orlík\",\"at\":{\"town\":\"Solenice\"}}\r\n\r\n{\"name\":\"Lipno\",\"at\":{\"town\":5}}\r\n",
    );
    check(
        &node,
        r#"vltava topic create dams && vltava topic create copy
        for f in avsc proto json; do vltava schema register place-$f place.$f; done
        vltava schema register avsc dam.avsc --reference Place=place-avsc
        for f in proto json; do vltava schema register $f dam.$f --reference place.$f=place-$f@1; done
        vltava schema versions proto
        vltava schema diff proto --file dam.proto --reference place.proto=place-proto
        vltava produce dams --file dams.jsonl --value-subject avsc
        vltava produce dams --file dams.jsonl --value-subject proto
        vltava produce dams --file dams.jsonl --value-schema-id 7
        echo '{"town":"Praha"}={"m":3}' | vltava produce dams -q -K = --key-subject place-avsc --value-subject proto --value-message Weir
        printf 'text\n{"at":{"town":"Solenice"}}\nNULL\n' | vltava produce dams -q --null-marker NULL
        read dams --decode --json | tee dams.export
        read dams --decode --field at.town=Solenice --field name --format '%o %v' -n 2
        read dams --decode --field at.town=Solenice --format '%o'
        vltava produce copy --from-json --file dams.export
        vltava produce copy --from-json --file dams.export --encode -q
        cmp <(read dams --format '%K %k %S %v') <(read copy --format '%K %k %S %v')"#,
        expect![[r#"
            $ vltava topic create dams && vltava topic create copy
            created topic dams, 1 partition, 1 replica
            created topic copy, 1 partition, 1 replica
            $ for f in avsc proto json; do vltava schema register place-$f place.$f; done
            registered place-avsc version 1 with id 2
            registered place-proto version 1 with id 3
            registered place-json version 1 with id 4
            $ vltava schema register avsc dam.avsc --reference Place=place-avsc
            registered avsc version 1 with id 5
            $ for f in proto json; do vltava schema register $f dam.$f --reference place.$f=place-$f@1; done
            registered proto version 1 with id 6
            registered json version 1 with id 7
            $ vltava schema versions proto
            VERSION  ID  FORMAT    REFERENCES
                  1   6  PROTOBUF  place-proto@1
            $ vltava schema diff proto --file dam.proto --reference place.proto=place-proto
            proto version 1 and dam.proto do not differ
            $ vltava produce dams --file dams.jsonl --value-subject avsc
            vltava: line 3: value: field 'at.town': expected string, found 5
            1 record stored: all up to line 2; to resume, run: ...
            exit 2
            $ vltava produce dams --file dams.jsonl --value-subject proto
            vltava: line 3: value: field town of Place: expected a value of type string, found 5
            1 record stored: all up to line 2; to resume, run: ...
            exit 2
            $ vltava produce dams --file dams.jsonl --value-schema-id 7
            vltava: line 3: value: at #/at/town: expected string, found integer
            1 record stored: all up to line 2; to resume, run: ...
            exit 2
            $ echo '{"town":"Praha"}={"m":3}' | vltava produce dams -q -K = --key-subject place-avsc --value-subject proto --value-message Weir
            $ printf 'text\n{"at":{"town":"Solenice"}}\nNULL\n' | vltava produce dams -q --null-marker NULL
            $ read dams --decode --json | tee dams.export
            {"headers":[],"key":null,"offset":0,"partition":0,"timestamp":0,"topic":"dams","value":{"name":"Orlík","at":{"town":"Solenice"}},"value_schema_id":5}
            {"headers":[],"key":null,"offset":1,"partition":0,"timestamp":0,"topic":"dams","value":{"name":"Orlík","at":{"town":"Solenice"}},"value_message":"Dam","value_schema_id":6}
            {"headers":[],"key":null,"offset":2,"partition":0,"timestamp":0,"topic":"dams","value":{"name":"Orlík","at":{"town":"Solenice"}},"value_schema_id":7}
            {"headers":[],"key":{"town":"Praha"},"key_schema_id":2,"offset":3,"partition":0,"timestamp":0,"topic":"dams","value":{"m":3},"value_message":"Weir","value_schema_id":6}
            {"headers":[],"key":null,"offset":4,"partition":0,"timestamp":0,"topic":"dams","value":"text"}
            {"headers":[],"key":null,"offset":5,"partition":0,"timestamp":0,"topic":"dams","value":"{\"at\":{\"town\":\"Solenice\"}}"}
            {"headers":[],"key":null,"offset":6,"partition":0,"timestamp":0,"topic":"dams","value":null}
            $ read dams --decode --field at.town=Solenice --field name --format '%o %v' -n 2
            0 {"name":"Orlík","at":{"town":"Solenice"}}
            1 {"name":"Orlík","at":{"town":"Solenice"}}
            $ read dams --decode --field at.town=Solenice --format '%o'
            0
            1
            2
            5
            $ vltava produce copy --from-json --file dams.export
            vltava: line 1: the record was printed with --decode: add --encode, or --value-subject
            no records stored
            exit 2
            $ vltava produce copy --from-json --file dams.export --encode -q
            $ cmp <(read dams --format '%K %k %S %v') <(read copy --format '%K %k %S %v')
        "#]],
    );
}

#[test]
fn json_lines_are_encoded_with_a_subject() {
    let node = with_gauges();
    check(
        &node,
        r#"vltava topic create plain && echo '{"river":"Ohře","cm":1}' | vltava produce plain -q
        read plain --json | vltava produce gauges -q --from-json --value-subject gauges-value
        echo '"long"' | vltava schema register :.test:gauges-key - --format avro
        echo '{"key":9007199254740993,"value":null}' | vltava produce plain -q --from-json --key-subject gauges-key --schema-context test
        vltava consume plain --offset 1 -e --decode=key --schema-context .test --json
        echo '{"value_base64":"AA=="}' | vltava produce gauges --from-json --value-subject gauges-value
        echo '{"key":1,"key_schema_id":1}' | vltava produce gauges --from-json --value-subject gauges-value
        echo '{"river":"Ohře"}' | vltava produce gauges --value-subject gauges-value
        echo 1 | vltava produce gauges --value-subject gauges-value --value-message Gauge
        echo 1 | vltava produce gauges --value-subject lakes-value
        echo 1 | vltava produce gauges --key-subject gauges-value
        read gauges --decode"#,
        expect![[r#"
            $ vltava topic create plain && echo '{"river":"Ohře","cm":1}' | vltava produce plain -q
            created topic plain, 1 partition, 1 replica
            $ read plain --json | vltava produce gauges -q --from-json --value-subject gauges-value
            $ echo '"long"' | vltava schema register :.test:gauges-key - --format avro
            registered :.test:gauges-key version 1 with id 2
            $ echo '{"key":9007199254740993,"value":null}' | vltava produce plain -q --from-json --key-subject gauges-key --schema-context test
            $ vltava consume plain --offset 1 -e --decode=key --schema-context .test --json
            {"headers":[],"key":9007199254740993,"key_schema_id":2,"offset":1,"partition":0,"timestamp":0,"topic":"plain","value":null}
            $ echo '{"value_base64":"AA=="}' | vltava produce gauges --from-json --value-subject gauges-value
            vltava: line 1: field `value_base64` is not JSON, and cannot be encoded
            no records stored
            exit 2
            $ echo '{"key":1,"key_schema_id":1}' | vltava produce gauges --from-json --value-subject gauges-value
            vltava: line 1: the key was decoded: add --key-subject, or --encode to use its schema id
            no records stored
            exit 2
            $ echo '{"river":"Ohře"}' | vltava produce gauges --value-subject gauges-value
            vltava: line 1: value: field 'cm': it is missing and has no default
            no records stored
            exit 2
            $ echo 1 | vltava produce gauges --value-subject gauges-value --value-message Gauge
            vltava: line 1: value: schema 1 is AVRO, and only Protobuf has message types
            no records stored
            exit 2
            $ echo 1 | vltava produce gauges --value-subject lakes-value
            vltava: --value-subject lakes-value: Subject 'lakes-value' not found. (error 40401)
            exit 4
            $ echo 1 | vltava produce gauges --key-subject gauges-value
            vltava: there are no keys to encode: add --key, --key-separator or --from-json
            exit 2
            $ read gauges --decode
            {"river":"Ohře","cm":1}
        "#]],
    );
}

#[test]
fn a_record_that_cannot_be_decoded_is_neither_skipped_nor_committed() {
    let node = with_gauges();
    check(
        &node,
        r#"echo '{"river":"Vltava","cm":1}' | vltava produce gauges -q --value-subject gauges-value
        printf '\0\0\0\0\x63?\n\0\0\0\0\x01\xff\n' | vltava produce gauges -q
        echo '{"river":"Elbe","cm":2}' | vltava produce gauges -q --value-subject gauges-value
        read gauges --decode --field river=Elbe
        read gauges --decode --field river=Elbe --keep-undecodable --json
        read gauges --decode --group readers
        vltava group describe readers --json | grep -o '"committed":[0-9]*'
        vltava config alter --group workers share.auto.offset.reset=earliest > /dev/null
        vltava consume gauges --share-group workers --decode --json
        vltava consume gauges --share-group workers --decode --keep-undecodable -n 3 --format '%o %d' 2> /dev/null
        read gauges --decode --field cm --group readers 2>&1 | sed -n 1p
        read gauges --decode=key --field cm"#,
        expect![[r#"
            $ echo '{"river":"Vltava","cm":1}' | vltava produce gauges -q --value-subject gauges-value
            $ printf '\0\0\0\0\x63?\n\0\0\0\0\x01\xff\n' | vltava produce gauges -q
            $ echo '{"river":"Elbe","cm":2}' | vltava produce gauges -q --value-subject gauges-value
            $ read gauges --decode --field river=Elbe
            vltava: cannot decode the value at offset 1 of gauges-0: schema 99: Schema 99 not found (error 40403); --keep-undecodable prints such records unchanged
            exit 1
            $ read gauges --decode --field river=Elbe --keep-undecodable --json
            warning: cannot decode the value at offset 1 of gauges-0: schema 99: Schema 99 not found (error 40403)
            warning: cannot decode the value at offset 2 of gauges-0: schema 1: field 'river': the payload ends too early
            {"headers":[],"key":null,"offset":1,"partition":0,"timestamp":0,"topic":"gauges","value":"\u0000\u0000\u0000\u0000c?","value_error":"schema 99: Schema 99 not found (error 40403)"}
            {"headers":[],"key":null,"offset":2,"partition":0,"timestamp":0,"topic":"gauges","value_base64":"AAAAAAH/","value_error":"schema 1: field 'river': the payload ends too early"}
            {"headers":[],"key":null,"offset":3,"partition":0,"timestamp":0,"topic":"gauges","value":{"river":"Elbe","cm":2},"value_schema_id":1}
            $ read gauges --decode --group readers
            {"river":"Vltava","cm":1}
            vltava: cannot decode the value at offset 1 of gauges-0: schema 99: Schema 99 not found (error 40403); --keep-undecodable prints such records unchanged
            exit 1
            $ vltava group describe readers --json | grep -o '"committed":[0-9]*'
            "committed":1
            $ vltava config alter --group workers share.auto.offset.reset=earliest > /dev/null
            $ vltava consume gauges --share-group workers --decode --json
            {"delivery_count":1,"headers":[],"key":null,"offset":0,"partition":0,"timestamp":0,"topic":"gauges","value":{"river":"Vltava","cm":1},"value_schema_id":1}
            vltava: cannot decode the value at offset 1 of gauges-0: schema 99: Schema 99 not found (error 40403); --keep-undecodable prints such records unchanged
            exit 1
            $ vltava consume gauges --share-group workers --decode --keep-undecodable -n 3 --format '%o %d' 2> /dev/null
            1 2
            2 2
            3 2
            $ read gauges --decode --field cm --group readers 2>&1 | sed -n 1p
            error: the argument '--field <PATH[=VALUE]>' cannot be used with '--group <GROUP>'
            exit 2
            $ read gauges --decode=key --field cm
            vltava: --field tests values, which --decode=key leaves encoded: use --decode
            exit 2
        "#]],
    );
}

#[test]
fn csv_is_encoded_and_found_by_its_decoded_key() {
    let node = with_gauges();
    node.write("key.avsc", r#""string""#);
    node.write("gauges.csv", "river,cm\nElbe,1\nElbe,2\nOder,3\n");
    node.run(
        "vltava schema register gauges-key key.avsc; vltava produce gauges -f gauges.csv --from-csv --csv-numbers cm \
         --key-field river --key-subject gauges-key --value-subject gauges-value",
    );
    node.refuse("vltava consume gauges --key Elbe", "--decode");
    assert_eq!(node.run("vltava consume gauges --key Elbe --latest --decode"), "{\"river\":\"Elbe\",\"cm\":2}\n");
}
