//! Properties of generated schemas and values.

use super::generator::{Draft, Random, value};
use super::*;
use crate::frame::Payload;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value};

fn first_message(schema: &Schema) -> MessageDescriptor {
    schema.file.descriptor.messages().next().unwrap()
}

fn record(schema: &Schema, random: &mut Random) -> (String, Vec<u8>) {
    let json = value(&schema.model, &schema.model.messages[schema.model.roots[0]], random, 0).to_string();
    let bytes = schema.encode(&json, None).unwrap_or_else(|error| panic!("{error}\n{json}"));
    (json, bytes)
}

fn from_json(schema: &Schema, json: &str) -> DynamicMessage {
    DynamicMessage::deserialize(first_message(schema), &mut serde_json::Deserializer::from_str(json)).unwrap()
}

fn to_json(message: &DynamicMessage) -> serde_json::Value {
    message.serialize_with_options(serde_json::value::Serializer, &SerializeOptions::new()).unwrap()
}

#[test]
fn printed_schemas_parse_to_the_same_descriptor() {
    for seed in 0..100 {
        let schema = parse(&round_trip(&Draft::new(&mut Random(seed)).text()));
        let normalized = parse(&schema.normalized());
        assert_eq!(normalized.incompatibilities(&schema), [], "seed {seed}");
        for message in schema.model.messages.iter().filter(|message| !message.is_map_entry) {
            let indexes = |schema: &Schema| super::super::indexes::write(&schema.model, Some(&message.name)).unwrap().1;
            assert_eq!(indexes(&normalized), indexes(&schema), "seed {seed}");
        }
    }
}

#[test]
fn records_convert_as_prost_reflect_converts_them() {
    for seed in 0..150 {
        let random = &mut Random(seed);
        let schema = parse(&Draft::new(random).text());
        for _ in 0..5 {
            let (json, bytes) = record(&schema, random);
            let expected = from_json(&schema, &json);
            let read = DynamicMessage::decode(first_message(&schema), &bytes[1..]).unwrap();
            assert_eq!(to_json(&read), to_json(&expected), "seed {seed}");
            let decoded = schema.decode(Payload { header_rest: Some(&[0]), body: &expected.encode_to_vec() }).unwrap();
            assert_eq!(to_json(&from_json(&schema, &decoded)), to_json(&expected), "seed {seed}");
            assert_eq!(schema.encode(&decoded, None).unwrap(), bytes, "seed {seed}");
        }
    }
}

#[test]
fn damaged_records_are_refused_or_decode_to_json() {
    let mut verdicts = [0, 0];
    for seed in 0..100 {
        let random = &mut Random(seed);
        let schema = parse(&Draft::new(random).text());
        let (json, bytes) = record(&schema, random);
        for _ in 0..100 {
            let damaged = random.damage(&bytes);
            let decoded = schema.decode(Payload::new(&damaged));
            verdicts[usize::from(decoded.is_ok())] += 1;
            assert_eq!(schema.validate(Payload::new(&damaged)).is_ok(), decoded.is_ok(), "seed {seed}");
            assert!(decoded.iter().all(|json| serde_json::from_str::<serde_json::Value>(json).is_ok()), "seed {seed}");
            if let Ok(encoded) = schema.encode(&String::from_utf8_lossy(&random.damage(json.as_bytes())), None) {
                assert!(schema.decode(Payload::new(&encoded)).is_ok(), "seed {seed}");
            }
        }
    }
    assert!(verdicts.iter().all(|&count| count > 500), "{verdicts:?}");
}

/// It calls `compile`, which catches no panic.
#[test]
fn damaged_schemas_are_refused_or_have_a_stable_text() {
    let mut accepted = 0;
    let dialects = super::dialects::corpus().filter(|(is_valid, _)| *is_valid).map(|(_, text)| Some(text));
    for (seed, text) in (0..).zip([None; 40].into_iter().chain(dialects)) {
        let random = &mut Random(seed);
        let text = text.map_or_else(|| Draft::new(random).text(), str::to_owned);
        let bytes = parse(&text).file.serialized();
        for _ in 0..30 {
            let texts = [
                String::from_utf8_lossy(&random.damage(text.as_bytes())).into_owned(),
                Base64::encode_string(&random.damage(&bytes)),
            ];
            for schema in texts.iter().filter_map(|text| Schema::compile(text, &[]).ok()) {
                let again = Schema::compile(&schema.canonical(), &[]).unwrap();
                assert_eq!(again.canonical(), schema.canonical(), "seed {seed}");
                assert!(again.flaws.len() <= schema.flaws.len(), "seed {seed}");
                accepted += usize::from(schema.flaws.is_empty());
            }
        }
    }
    assert!(accepted > 50, "{accepted}");
}

#[test]
fn data_reads_under_every_schema_that_is_judged_compatible() {
    let mut verdicts = [0, 0];
    for seed in 0..150 {
        let random = &mut Random(seed);
        let draft = Draft::new(random);
        let original = parse(&draft.text());
        for _ in 0..6 {
            let changed = parse(&draft.mutated(random).text());
            for (reader, writer) in [(&original, &changed), (&changed, &original)] {
                let is_compatible = reader.incompatibilities(writer).is_empty();
                verdicts[usize::from(is_compatible)] += usize::from(reader.canonical() != writer.canonical());
                for _ in 0..if is_compatible { 4 } else { 0 } {
                    let (json, bytes) = record(writer, random);
                    assert_eq!(reader.validate(Payload::new(&bytes)), Ok(()), "seed {seed}");
                    let read = DynamicMessage::decode(first_message(reader), &bytes[1..]).unwrap();
                    assert!(has_values(&read, &from_json(writer, &json)), "seed {seed}: {json}");
                }
            }
        }
    }
    assert!(verdicts.iter().all(|&count| count > 400), "{verdicts:?}");
}

/// Whether each written field that the reader knows has its value.
fn has_values(read: &DynamicMessage, written: &DynamicMessage) -> bool {
    written.fields().all(|(field, value)| {
        let Some(known) = read.descriptor().get_field(field.number()) else { return true };
        is_same(&read.get_field(&known), value)
    })
}

fn is_same(read: &Value, written: &Value) -> bool {
    match (read, written) {
        (Value::List(read), Value::List(written)) => {
            read.len() == written.len() && read.iter().zip(written).all(|(read, written)| is_same(read, written))
        }
        (Value::List(read), _) => matches!(&read[..], [only] if is_same(only, written)),
        // Several messages are merged, and of several scalars the last counts.
        (Value::Message(_), Value::List(written)) if written.len() > 1 => true,
        (_, Value::List(written)) => written.last().is_some_and(|last| is_same(read, last)),
        (Value::Map(read), Value::Map(written)) => written.iter().all(|(key, value)| {
            read.iter().any(|other| is_same(&other.0.clone().into(), &key.clone().into()) && is_same(other.1, value))
        }),
        (Value::Message(read), Value::Message(written)) => has_values(read, written),
        (Value::Bytes(read), Value::String(written)) => read == written.as_bytes(),
        // An integer that does not fit is converted as by a cast.
        _ => match (read, integer(read).zip(integer(written))) {
            (Value::Bool(read), Some((_, written))) => *read == (written != 0),
            (Value::I64(_) | Value::U64(_), Some((read, written))) => (read - written) % (1 << 64) == 0,
            (_, Some((read, written))) if i32::try_from(written).is_ok() => (read - written) % (1 << 32) == 0,
            // One of the 32 bits of a sint32 is its sign.
            (_, Some((read, written))) => (read - written) % (1 << 31) == 0,
            (_, None) => read == written,
        },
    }
}

fn integer(value: &Value) -> Option<i128> {
    match *value {
        Value::Bool(value) => Some(value.into()),
        Value::I32(value) | Value::EnumNumber(value) => Some(value.into()),
        Value::I64(value) => Some(value.into()),
        Value::U32(value) => Some(value.into()),
        Value::U64(value) => Some(value.into()),
        _ => None,
    }
}
