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
        expect![[""]],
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
        expect![[""]],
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
        expect![[""]],
    );
}
