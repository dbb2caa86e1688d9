//! Seeded schemas and payloads.

use super::generator::{Body, Model, Shape, below, pick};
use super::{Schema, parse};
use crate::avro::binary::{write_bytes, write_count, write_long};
use crate::avro::document::Json;
use crate::avro::{Plan, deserialize};
use crate::frame::Payload;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use serde::de::IgnoredAny;
use serde_json::Value;
use types::Rng;

/// `None` if the value becomes too large, as that of a record that contains itself does.
fn write(rng: &mut Rng, model: &Model, shape: &Shape, depth: usize, out: &mut Vec<u8>) -> Option<()> {
    let depth = depth.checked_sub(1).filter(|_| out.len() < 2000)?;
    let bits = rng.next_u64();
    let number = bits.cast_signed() >> rng.below(64);
    match shape {
        Shape::Primitive("null", _) => {}
        Shape::Primitive("boolean", _) => out.push(u8::from(number > 0)),
        Shape::Primitive("int", _) => write_long(number % (1 << 31), out),
        Shape::Primitive("long", _) => write_long(number, out),
        Shape::Primitive("float", _) => out.extend(&number.to_le_bytes()[..4]),
        Shape::Primitive("double", _) => out.extend(number.to_le_bytes()),
        Shape::Primitive("bytes", _) => write_bytes(&bits.to_le_bytes()[..below(rng, 6)], out),
        Shape::Primitive(..) => {
            write_bytes(pick(rng, &["", "P", "NaN", "1.50", "ž\"\n😀", "2024-01-01"]).as_bytes(), out)
        }
        Shape::Array(item) | Shape::Map(item) => {
            for _ in 0..rng.below(3) {
                write_count(1, out);
                if matches!(shape, Shape::Map(_)) {
                    let key = format!("k{}", out.len());
                    write_bytes(key.as_bytes(), out);
                }
                write(rng, model, item, depth, out)?;
            }
            out.push(0);
        }
        Shape::Union(branches) => {
            let index = below(rng, branches.len());
            write_count(index, out);
            write(rng, model, &branches[index], depth, out)?;
        }
        Shape::Named(index) => match &model.definitions[*index].body {
            Body::Record(fields) => fields.iter().try_for_each(|field| write(rng, model, &field.shape, depth, out))?,
            Body::Enum(symbols, _) => write_count(below(rng, symbols.len()), out),
            Body::Fixed(size) => out.extend((0..*size).map(|_| rng.next_u64().to_le_bytes()[0])),
        },
    }
    Some(())
}

/// Schemas with a payload each.
fn samples(count: u64) -> impl Iterator<Item = (String, Vec<u8>)> {
    (0..count).filter_map(|seed| {
        let (mut rng, mut body) = (Rng::new(seed), Vec::new());
        let model = Model::new(&mut rng);
        write(&mut rng, &model, &model.root, 12, &mut body)?;
        (!matches!(model.root, Shape::Primitive("bytes", _))).then(|| (model.text(), body))
    })
}

fn damage(rng: &mut Rng, bytes: &mut Vec<u8>, among: &[u8]) {
    let position = below(rng, bytes.len());
    let end = bytes.len().min(position + below(rng, 2));
    bytes.splice(position..end, rng.one_in(2).then(|| pick(rng, among)));
}

#[test]
fn printing_is_idempotent_and_keeps_the_meaning() {
    for seed in 0..1000 {
        let mut rng = Rng::new(seed);
        let mut model = Model::new(&mut rng);
        let original = parse(&model.text());
        assert_eq!(original.incompatibilities(&original), [], "seed {seed}");
        model.mutate(&mut rng);
        let Ok(schema) = Schema::parse(&model.text(), &[]) else { continue };
        let (canonical, normalized) = (schema.canonical(), schema.normalized());
        assert_eq!(parse(&canonical).canonical(), canonical, "seed {seed}");
        assert_eq!(parse(&canonical).normalized(), normalized, "seed {seed}");
        assert_eq!(parse(&normalized).normalized(), normalized, "seed {seed}");
        assert_eq!(parse(&normalized).incompatibilities(&original), schema.incompatibilities(&original), "seed {seed}");
    }
}

#[test]
fn what_decodes_encodes_to_the_same_json() {
    let (mut rng, mut decoded, mut refused) = (Rng::new(1), 0, 0);
    for (text, mut body) in samples(3000) {
        let schema = parse(&text);
        assert_eq!(schema.validate(Payload::new(&body)), Ok(()), "{text} {body:?}");
        for _ in 0..3 {
            if let Ok(json) = schema.decode(Payload::new(&body)) {
                let encoded = schema.encode(&json, None).unwrap_or_else(|error| panic!("{error}: {text} {json}"));
                assert_eq!(schema.decode(Payload::new(&encoded)).unwrap(), json, "{text}");
                decoded += 1;
            } else {
                refused += 1;
            }
            damage(&mut rng, &mut body, &[0, 1, 2, 0x7f, 0x80, 0xff]);
        }
    }
    assert!(decoded > 2000 && refused > 1000, "{decoded} decoded, {refused} refused");
}

#[test]
fn json_keeps_the_branches_of_unions() {
    let mut named = 0;
    for (text, body) in samples(3000).filter(|(text, _)| !text.contains("decimal")) {
        let schema = parse(&text);
        let json = schema.decode(Payload::new(&body)).unwrap();
        // Only the blocks of arrays and maps, and the bits of a NaN, have several encodings.
        if !["\"array\"", "\"map\""].iter().any(|kind| text.contains(kind)) && !json.contains("NaN") {
            assert_eq!(schema.encode(&json, None).unwrap(), body, "{text} {json}");
            named += usize::from(["{\"long\":", "{\"int\":", "{\"bytes\":"].iter().any(|name| json.contains(name)));
        }
    }
    assert!(named > 0);
}

#[test]
fn another_implementation_reads_what_we_encode_and_writes_it_back() {
    let mut compared = 0;
    for (text, body) in samples(500) {
        // It refuses invalid defaults and UUIDs, and changes the bytes of decimals.
        let Some(theirs) =
            apache_avro::Schema::parse_str(&text).ok().filter(|_| !text.contains("uuid") && !text.contains("decimal"))
        else {
            continue;
        };
        let Ok(reader) = GenericDatumReader::builder(&theirs).build() else { continue };
        let ours = parse(&text);
        let decode = |body: &[u8]| serde_json::from_str::<Value>(&ours.decode(Payload::new(body)).unwrap()).unwrap();
        let encoded = ours.encode(&ours.decode(Payload::new(&body)).unwrap(), None).unwrap();
        let mut rest = &encoded[..];
        let value = reader.read_value(&mut rest).unwrap_or_else(|error| panic!("{error}: {text} {encoded:?}"));
        let written = GenericDatumWriter::builder(&theirs).build().unwrap().write_value_to_vec(value).unwrap();
        assert_eq!((rest.len(), decode(&written)), (0, decode(&body)), "{text}");
        compared += 1;
    }
    assert!(compared > 150, "{compared}");
}

#[test]
fn damaged_json_is_read_as_serde_json_reads_it() {
    let (mut rng, mut valid) = (Rng::new(1), 0);
    for _ in 0..20_000 {
        let mut bytes = br#" {"a": [0, -1.5e+2, 10, true, null, {}], "b\n\u00e9": "\ud83d\ude00\\"} "#.to_vec();
        (0..=rng.below(3)).for_each(|_| damage(&mut rng, &mut bytes, b"\"\\,:[]{}019.-+eu /\n"));
        let text = String::from_utf8(bytes).unwrap();
        let ours = Json::parse_value(&text).ok().map(|json| json.printed(false));
        let theirs = serde_json::from_str::<Value>(&text);
        // serde_json refuses numbers beyond a double, and reads -0 as one.
        if !theirs.as_ref().is_err_and(|error| error.to_string().contains("out of range")) && !text.contains("-0") {
            valid += usize::from(ours.is_some());
            assert_eq!(ours.map(|text| serde_json::from_str::<Value>(&text).unwrap()), theirs.ok(), "{text}");
        }
    }
    assert!((2000..18_000).contains(&valid), "{valid}");
}

#[test]
fn a_compatible_reader_resolves_every_payload() {
    let (mut changed, mut refused) = (0, 0);
    for seed in 0..3000 {
        let (mut rng, mut body) = (Rng::new(seed), Vec::new());
        let mut model = Model::new(&mut rng);
        let (Some(()), writer) = (write(&mut rng, &model, &model.root, 12, &mut body), parse(&model.text())) else {
            continue;
        };
        assert_eq!(
            Plan::new(&writer, &writer).and_then(|plan| plan.resolve(&writer, &body)).unwrap(),
            body,
            "seed {seed}"
        );
        model.mutate(&mut rng);
        let Ok(reader) = Schema::parse(&model.text(), &[]) else { continue };
        match Plan::new(&reader, &writer).and_then(|plan| plan.resolve(&writer, &body)) {
            Ok(resolved) => {
                changed += usize::from(resolved != body);
                // Bytes that become a string need not be UTF-8.
                let read = deserialize::<IgnoredAny>(&reader, &resolved).map_err(|fault| fault.to_string());
                assert!(read.as_ref().err().is_none_or(|why| why.contains("UTF-8")), "seed {seed}: {read:?}");
            }
            Err(fault) => {
                refused += 1;
                let is_expected =
                    !reader.incompatibilities(&writer).is_empty() || fault.to_string().contains("another unit");
                assert!(is_expected, "seed {seed}: {fault}");
            }
        }
    }
    assert!(changed > 50 && refused > 50, "{changed} changed, {refused} refused");
}

#[test]
fn only_a_valid_payload_is_deserialized() {
    let (mut rng, mut accepted) = (Rng::new(1), 0);
    for (text, mut body) in samples(3000) {
        let schema = parse(&text);
        for _ in 0..3 {
            let is_valid = schema.validate(Payload::new(&body)).is_ok();
            assert_eq!(deserialize::<IgnoredAny>(&schema, &body).is_ok(), is_valid, "{text} {body:?}");
            if let Ok(value) = deserialize::<Value>(&schema, &body) {
                accepted += 1;
                // The size that a block states is not needed, and so not checked.
                assert!(
                    is_valid
                        || schema.validate(Payload::new(&body)).is_err_and(|error| error.0.contains("a block states")),
                    "{text} {value}"
                );
            }
            damage(&mut rng, &mut body, &[0, 1, 2, 0x7f, 0x80, 0xff]);
        }
    }
    assert!(accepted > 1000, "{accepted}");
}
