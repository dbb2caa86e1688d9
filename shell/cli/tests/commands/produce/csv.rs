//! CSV as spreadsheets save it, and keys from a field.

use crate::check;
use crate::world::World;
use expect_test::expect;

#[test]
fn every_dialect_gives_the_same_records() {
    let world = World::start();
    world.run("topic create t");
    let utf16: Vec<u8> = "\u{feff}id\tname\r\n007\tOhře, Eger\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let inputs = [
        ("", "id,name\n007,\"Ohře, Eger\"".as_bytes()),
        ("", "\u{feff}sep=;\r\nid;name;;\r\n;;;\r\n007;Ohře, Eger;;\r\n\r\n".as_bytes()),
        ("", "\r\"id\", \"name\"\r\"007\", \"Ohře, Eger\"\r".as_bytes()),
        ("", &utf16),
        ("--csv-totals skip", "id; name\n007; Ohře, Eger\nTotal; 1\n".as_bytes()),
        ("--csv-header-line 3", "\"Rivers, 2026\r\n\r\nid|name\r\n007|Ohře, Eger\r\n".as_bytes()),
        ("--csv-columns id,name --csv-separator :", "007:Ohře, Eger\n".as_bytes()),
        ("--from-line 3", "id;name\n1;2;3\n007;Ohře, Eger\n".as_bytes()),
        ("--from-line 4", "id;name\n1;\"two\nlines\"\n007;Ohře, Eger\n".as_bytes()),
    ];
    for (options, input) in inputs {
        let output = world.feed(&format!("produce t --from-csv --key-field id {options}"), input);
        assert!(output.status.success(), "{output:?}");
    }
    let read = world.feed("consume t --from-beginning -e -f %k=%v", b"").stdout;
    assert_eq!(String::from_utf8_lossy(&read), "007={\"id\":\"007\",\"name\":\"Ohře, Eger\"}\n".repeat(inputs.len()));
}

#[test]
fn ambiguous_input_is_refused_with_its_line() {
    let world = World::start();
    world.run("topic create t");
    for (options, input, reason) in [
        ("", &b"a,b\n1,\"x\n2,y\n"[..], "line 2: a quote is never closed"),
        ("", b"a,b\n1,\"x\n2,\"y\"\n", "line 2: text follows a closing quote"),
        ("", b"a,b\r\n1,\"x\r\ny\"\r\n2,3,4\r\n", "--from-line 4"),
        ("", b"a,b\n1\n", "line 2: expected 2 cells, found 1"),
        ("", b"Rivers,\na,b\n", "line 2: column 2 has a value but no name"),
        ("", b"a;b,c\n", "--csv-separator"),
        ("", b"a,b\nTotal,1\n", "--csv-totals"),
        ("", b"a,a\n", "two columns"),
        ("", b"Elbe,1094\n", "--csv-columns"),
        ("", b"a,b\na,b\n", "repeats the header"),
        ("", b"a,b\n1,Oh\xf8e\n", "line 2: the text is not UTF-8"),
        ("--csv-numbers b", b"a;b\nx;1,5\n", "expected a number"),
        ("--csv-numbers b", b"a;b\nx;1.094\n", "may group thousands"),
        ("--csv-numbers b", b"a\tb\nx\t1.094\n", "may group thousands"),
        ("--key-field a", b"a,b\n1.23457E+15,x\n", "has rounded it"),
        ("--csv-booleans c", b"a,b\n", "no column `c`"),
        ("--key-field a", b"a,b\n,1\n", "line 2: --key-field a: the field is null or empty"),
    ] {
        let output = world.feed(&format!("produce t --from-csv {options}"), input);
        assert!(
            output.status.code() == Some(2) && String::from_utf8_lossy(&output.stderr).contains(reason),
            "{output:?}"
        );
    }
}

#[test]
fn keys_and_typed_columns_keep_their_digits() {
    check(
        &World::start(),
        r#"topic create t
        produce t -q --from-csv --key-field no. --csv-numbers no.,km --csv-booleans dam < no.,km,dam|1.50,,TRUE
        produce t -q --key-field a.0.id < {"a":[{"id":123456789012345678901234}]}|{"a":[{"id":"\u017e"}]}
        produce t --key-field id < {"ID":1}
        produce t --key-field id < {"id":{}}
        produce t --key-field id --from-json
        consume t --from-beginning -e -f %k=%v"#,
        expect![[r#"
            $ topic create t
            created topic t, 1 partition, 1 replica
            $ produce t -q --from-csv --key-field no. --csv-numbers no.,km --csv-booleans dam
            $ produce t -q --key-field a.0.id
            $ produce t --key-field id
            vltava: line 1: --key-field id: no such field among [ID]
            no records stored
            exit 2
            $ produce t --key-field id
            vltava: line 1: --key-field id: expected a string, number or boolean
            no records stored
            exit 2
            $ produce t --key-field id --from-json
            vltava: --key-field needs lines that are values: use --from-json=value
            exit 2
            $ consume t --from-beginning -e -f %k=%v
            1.50={"no.":1.50,"km":null,"dam":true}
            123456789012345678901234={"a":[{"id":123456789012345678901234}]}
            ž={"a":[{"id":"ID"}]}
        "#]],
    );
}
