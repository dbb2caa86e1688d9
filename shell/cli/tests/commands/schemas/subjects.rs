use super::{GAUGE, check, with_gauges};
use expect_test::expect;

#[test]
fn a_subject_evolves_and_is_deleted() {
    let node = with_gauges();
    node.write("wider.avsc", &GAUGE.replace("int", "long"));
    node.write("renamed.avsc", &GAUGE.replace("cm", "mm"));
    check(
        &node,
        "vltava schema register gauges-value gauge.avsc --json
        vltava schema diff gauges-value
        vltava schema diff gauges-value --file gauge.avsc
        vltava schema check gauges-value wider.avsc
        vltava schema check gauge-value renamed.avsc
        vltava schema check gauges-value renamed.avsc > reasons
        grep -o -m1 'READER_FIELD_MISSING_DEFAULT_VALUE' reasons
        vltava schema register gauges-value renamed.avsc 2>&1 | grep -o 'error 409'
        vltava schema register gauges-value wider.avsc
        vltava schema diff gauges-value
        vltava schema show --id 2 --json
        vltava schema show gauges-value 3
        vltava schema show gauge-value
        vltava schema compatibility gauges-value
        vltava schema compatibility gauges-value --set forward --json
        vltava schema check gauges-value gauge.avsc --against 1 --json
        vltava schema compatibility --set NONE
        vltava schema compatibility gauges-value --reset
        vltava schema mode gauges-value --set readonly
        vltava schema delete gauges-value
        vltava schema mode gauges-value --reset
        vltava schema mode gauges-value --set import
        vltava schema mode gauges-value --set import --force
        vltava schema mode gauges-value --reset
        vltava schema delete gauges-value --permanent --dry-run
        vltava schema delete gauges-value 1
        vltava schema versions gauges-value --deleted
        vltava schema delete gauges-value 1 --permanent --json
        vltava schema delete gauges-value
        vltava schema show gauges-value
        vltava schema list --deleted
        vltava schema delete gauges-value --permanent
        vltava schema list --deleted",
        expect![[r#"
            $ vltava schema register gauges-value gauge.avsc --json
            {"id":1,"subject":"gauges-value","version":1}
            $ vltava schema diff gauges-value
            vltava: subject `gauges-value` has one version: compare it with --file
            exit 4
            $ vltava schema diff gauges-value --file gauge.avsc
            gauges-value version 1 and gauge.avsc do not differ
            $ vltava schema check gauges-value wider.avsc
            wider.avsc is compatible with gauges-value
            $ vltava schema check gauge-value renamed.avsc
            warning: subject `gauge-value` does not exist: did you mean `gauges-value`?
            renamed.avsc is compatible with gauge-value
            $ vltava schema check gauges-value renamed.avsc > reasons
            vltava: renamed.avsc is not compatible with gauges-value
            exit 1
            $ grep -o -m1 'READER_FIELD_MISSING_DEFAULT_VALUE' reasons
            READER_FIELD_MISSING_DEFAULT_VALUE
            $ vltava schema register gauges-value renamed.avsc 2>&1 | grep -o 'error 409'
            error 409
            exit 1
            $ vltava schema register gauges-value wider.avsc
            registered gauges-value version 2 with id 2
            $ vltava schema diff gauges-value
            --- gauges-value version 1
            +++ gauges-value version 2
            @@ -8,7 +8,7 @@
                 },
                 {
                   "name": "cm",
            -      "type": "int"
            +      "type": "long"
                 }
               ]
             }
            $ vltava schema show --id 2 --json
            {"format":"AVRO","id":2,"references":[],"schema":"{\"type\":\"record\",\"name\":\"Gauge\",\"fields\":[{\"name\":\"river\",\"type\":\"string\"},{\"name\":\"cm\",\"type\":\"long\"}]}"}
            $ vltava schema show gauges-value 3
            vltava: reading subject `gauges-value`: Version 3 not found. (error 40402)
            exit 4
            $ vltava schema show gauge-value
            vltava: subject `gauge-value` does not exist: did you mean `gauges-value`?
            exit 4
            $ vltava schema compatibility gauges-value
            BACKWARD (inherited)
            $ vltava schema compatibility gauges-value --set forward --json
            {"compatibility":"FORWARD","inherited":false,"subject":"gauges-value"}
            $ vltava schema check gauges-value gauge.avsc --against 1 --json
            {"compatible":true,"messages":[],"subject":"gauges-value"}
            $ vltava schema compatibility --set NONE
            NONE
            $ vltava schema compatibility gauges-value --reset
            NONE (inherited)
            $ vltava schema mode gauges-value --set readonly
            READONLY
            $ vltava schema delete gauges-value
            vltava: deleting subject `gauges-value`: Subject gauges-value is in read-only mode (error 42205)
            exit 1
            $ vltava schema mode gauges-value --reset
            READWRITE (inherited)
            $ vltava schema mode gauges-value --set import
            vltava: setting the mode: Cannot import since found existing subjects: set force=true (error 42205)
            exit 1
            $ vltava schema mode gauges-value --set import --force
            IMPORT
            $ vltava schema mode gauges-value --reset
            READWRITE (inherited)
            $ vltava schema delete gauges-value --permanent --dry-run
            would permanently delete gauges-value versions 1, 2
            $ vltava schema delete gauges-value 1
            soft-deleted gauges-value version 1
            $ vltava schema versions gauges-value --deleted
            VERSION  ID  FORMAT  DELETED  REFERENCES
                  1   1  AVRO    yes      -
                  2   2  AVRO    no       -
            $ vltava schema delete gauges-value 1 --permanent --json
            {"deleted":true,"permanent":true,"subject":"gauges-value","versions":[1]}
            $ vltava schema delete gauges-value
            soft-deleted gauges-value version 2
            $ vltava schema show gauges-value
            vltava: subject `gauges-value` is soft-deleted: see `vltava schema list --deleted`
            exit 4
            $ vltava schema list --deleted
            SUBJECT       DELETED
            gauges-value  yes
            $ vltava schema delete gauges-value --permanent
            permanently deleted gauges-value version 2
            $ vltava schema list --deleted
            no subjects found; add one with `vltava schema register`
        "#]],
    );
}

#[test]
fn files_are_read_as_they_were_saved_and_names_are_escaped() {
    let node = with_gauges();
    let windows = format!("\u{feff}{}\r\n", GAUGE.replace(',', ",\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(node.directory.join("WINDOWS.AVSC"), utf16).expect("the directory is writable");
    node.write("gauge.json", GAUGE);
    node.write("broken.avsc", &GAUGE.replace("int", "integer"));
    node.write("odd.json", "{\"title\":\"a\u{9b}2J\u{202e}\"}");
    check(
        &node,
        r"vltava schema register gauges-value WINDOWS.AVSC
        vltava schema register gauges-value gauge.json
        vltava schema register gauges-value gauge.json --format avro
        vltava schema register gauges-value broken.avsc
        vltava schema register gauges-value missing.avsc
        vltava schema register $'a/b %?\u202e' odd.json --normalize
        vltava schema show --id 2
        vltava schema list"
            .replace(r"\u202e", r"\xe2\x80\xae")
            .as_str(),
        expect![[r#"
            $ vltava schema register gauges-value WINDOWS.AVSC
            registered gauges-value version 1 with id 1
            $ vltava schema register gauges-value gauge.json
            vltava: gauge.json: a .json file is read as JSON Schema, but this looks like Avro: add --format avro
            exit 2
            $ vltava schema register gauges-value gauge.json --format avro
            registered gauges-value version 1 with id 1
            $ vltava schema register gauges-value broken.avsc
            vltava: registering broken.avsc in subject `gauges-value`: Invalid schema: field 'cm': the type 'integer' is not defined before its use, or in a reference (error 42201)
            exit 2
            $ vltava schema register gauges-value missing.avsc
            vltava: missing.avsc: No such file or directory (os error)
            exit 2
            $ vltava schema register $'a/b %?\xe2\x80\xae' odd.json --normalize
            registered a/b %?\u202e version 1 with id 2
            $ vltava schema show --id 2
            {
              "title": "a\u009b2J\u202e"
            }
            $ vltava schema list
            SUBJECT
            a/b %?\u202e
            gauges-value
        "#]],
    );
}
