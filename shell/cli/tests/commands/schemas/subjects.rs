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
        vltava schema check gauges-value renamed.avsc | grep -o -m1 'READER_FIELD_MISSING_DEFAULT_VALUE'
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
        expect![[""]],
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
        expect![[""]],
    );
}
