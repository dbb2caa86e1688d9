//! Generated input must parse to what it was built from. Mutated input must parse, or fail with an error that locates it.

use super::{Generator, for_each_seed};
use crate::kafka::{json_input, offsets, storage};
use crate::offsets_csv::{self, Offsets};
use base64ct::{Base64, Encoding};
use data_commands::kafka::line_reader::{LineReader, Lines};
use serde_json::json;
use std::collections::BTreeMap;
use terminal::kafka::arguments::Arguments;
use terminal::table::printable;
use vltava_client::{Bytes, Offset, PartitionIndex, Text, TopicPartition};

fn partition(random: &mut Generator) -> TopicPartition {
    (Text::from(format!("t{}", random.text("ab._-1"))), PartitionIndex(random.number(31).try_into().expect("31 bits")))
}

#[test]
fn console_producer_lines() {
    for_each_seed(|random| {
        let (after_key, after_headers) = (random.pick(&["\t", "::", "→"]), random.pick(&["\t", "||"]));
        let (between, within) = (random.pick(&[",", ";;"]), random.pick(&[":", "=>"]));
        let [has_key, has_headers, is_lenient] = [(); 3].map(|()| random.0.one_in(2));
        let properties = [
            ("key.separator", after_key),
            ("headers.delimiter", after_headers),
            ("headers.separator", between),
            ("headers.key.separator", within),
            ("null.marker", "NULL"),
            ("parse.key", &has_key.to_string()),
            ("parse.headers", &has_headers.to_string()),
            ("ignore.error", &is_lenient.to_string()),
        ];
        let reader = LineReader::new(properties.map(|(name, value)| (name.into(), value.into())).into());
        let reader = reader.expect("the separators differ");
        let field = |random: &mut Generator, line: &mut String, alphabet| {
            let text = (!random.0.one_in(4)).then(|| random.text(alphabet));
            line.push_str(text.as_deref().unwrap_or("NULL"));
            text.map(Bytes::from)
        };
        let (mut line, mut headers, mut key) = (String::new(), Vec::new(), None);
        for remaining in (0..if has_headers { 1 + random.below(3) } else { 0 }).rev() {
            let name = random.text("až ");
            line += &format!("{name}{within}");
            headers.push((Text::from(name), field(random, &mut line, "až :=>")));
            line += if remaining > 0 { between } else { after_headers };
        }
        if has_key {
            key = field(random, &mut line, "až ,|\0");
            line += after_key;
        }
        let value = field(random, &mut line, "až ,|\0\t:→");
        let record = reader.record(line.clone().into()).expect("the line is valid");
        assert_eq!((record.headers, record.key, record.value), (headers, key, value), "{line:?}");

        let mutated = random.mutate(&line);
        match reader.record(mutated.clone().into()) {
            Ok(record) => assert!(mutated.ends_with(record.value.as_deref().unwrap_or(b"NULL"))),
            Err(why) => assert!(why.contains("cannot be null") || !is_lenient && why.contains(" found"), "{why}"),
        }
    });
}

#[test]
fn line_splitting_ignores_chunk_boundaries() {
    for_each_seed(|random| {
        let text = random.text("až\0\r\n");
        let (mut rest, mut lines, mut found) = (Bytes::from(text.clone()), Lines::default(), Vec::new());
        while !rest.is_empty() {
            found.extend(lines.push(rest.split_to(rest.len().min(1 + random.below(9)))));
        }
        found.extend(lines.push(Bytes::new()));
        assert_eq!(found, text.replace("\r\n", "\n").replace('\r', "\n").lines().collect::<Vec<_>>());
    });
}

#[test]
fn json_partition_lists() {
    let path = std::env::temp_dir().join(format!("vltava-json-input-{}", std::process::id()));
    let given = Arguments::read(&offsets::DELETE_RECORDS, &[format!("--offset-json-file={}", path.display())]);
    let given = given.expect("the option exists");
    let parse = |text: &str| {
        std::fs::write(&path, text).expect("the directory is writable");
        let parsed =
            json_input::partitions(&given, "offset-json-file", |entry| json_input::field::<i64>(entry, "offset"));
        std::fs::remove_file(&path).expect("the file exists");
        parsed.map_err(|error| error.message)
    };
    for_each_seed(|random| {
        let offsets: BTreeMap<_, _> =
            (0..=random.below(4)).map(|_| (partition(random), random.number(63) - 1)).collect();
        let entry = |(topic_partition, offset): (&TopicPartition, &i64)| json!({ "topic": topic_partition.0.as_str(), "partition": topic_partition.1.0, "offset": offset });
        let mut file = json!({ "version": 1, "partitions": offsets.iter().map(entry).collect::<Vec<_>>() });
        let text = if random.0.one_in(2) { format!("{file}") } else { format!("{file:#}") };
        assert_eq!(parse(&text).as_ref(), Ok(&offsets));
        if let Err(why) = parse(&random.mutate_text(&text)) {
            assert!(
                [" at line ", "partitions[", "`partitions`", "version "].iter().any(|at| why.contains(at)),
                "{why}"
            );
        }
        let (index, field) = (random.below(offsets.len()), random.pick(&["topic", "partition", "offset"]));
        file["partitions"][index][field] = json!([null, 0.5, [], true, u64::MAX])[random.below(5)].clone();
        let why = parse(&file.to_string()).expect_err("the field has the wrong type");
        assert!(why.contains(&format!("partitions[{index}]: `{field}`")), "{why}");
    });
}

#[test]
fn offset_reset_csv() {
    for_each_seed(|random| {
        let only_group = random.pick(&[None, Some("readers")]);
        let mut text = random.pick(&["", "\u{feff}"]).to_owned();
        let mut expected: BTreeMap<String, Offsets> = BTreeMap::new();
        for _ in 0..=random.below(4) {
            let group = only_group.map_or_else(|| random.text("až,\" \\\n\u{a0}"), str::to_owned);
            if only_group.is_none() || random.0.one_in(2) {
                text += &(offsets_csv::quoted(&group) + ",");
            }
            let (topic_partition, offset) = (partition(random), Offset(random.number(63)));
            text += &format!(
                "{},{},{offset}{}",
                topic_partition.0,
                topic_partition.1,
                random.pick(&["\n", "\r\n", "\n\n"])
            );
            expected.entry(printable(&group)).or_default().push((topic_partition, offset));
        }
        assert_eq!(offsets_csv::parse(&text, only_group), Ok(expected), "{text:?}");
        match offsets_csv::parse(&random.mutate_text(&text), only_group) {
            Ok(groups) => assert!(
                groups.values().flatten().all(|(topic_partition, offset)| topic_partition.1.0 >= 0 && offset.0 >= 0)
            ),
            Err(why) => assert!(why.starts_with("line "), "{why}"),
        }
        let (bad, cause) = random.pick(&[("g,t,0,-1", "OFFSET"), ("g,t,x,0", "PARTITION"), ("0,0", "too few")]);
        let why = offsets_csv::parse(&format!("{text}{bad}"), only_group).expect_err(bad);
        assert!(why.starts_with(&format!("line {}: {cause}", text.lines().count() + 1)), "{why}");
    });
}

#[test]
fn add_scram() {
    let parse = |entry: &str| {
        let given = Arguments::read(&storage::TOOL, &[format!("--add-scram={entry}")]).expect("the option exists");
        storage::scram_users(&given).map_err(|error| error.message)
    };
    for_each_seed(|random| {
        let (bits, name) = (random.pick(&[256, 512]), format!("u{}", random.text("až =[]@")));
        let (salt, iterations) = (Base64::encode_string(&random.0.next_u64().to_be_bytes()), 4096 + random.below(9));
        // Hashing a password is slow, so most cases use a salted one.
        let (kind, secret) = match random.0.one_in(25) {
            true => ("password", format!("hunter2{}", random.text("až =[]"))),
            false => ("saltedpassword", Base64::encode_string(&random.0.next_u64().to_be_bytes().repeat(bits / 64))),
        };
        let mut fields = [("name", &name), ("salt", &salt), ("iterations", &iterations.to_string()), (kind, &secret)]
            .map(|(name, value)| format!("{name}={0}{value}{0}", random.pick(&["", "\""])));
        fields.rotate_left(random.below(4));
        let entry = format!("SCRAM-SHA-{bits}=[{}]", fields.join(","));
        let stored = parse(&entry).expect("the entry is valid");
        assert!(stored.starts_with(&format!("SCRAM-SHA-{bits}=[name={name},salt={salt},stored_key=")), "{stored}");
        assert!(stored.ends_with(&format!(",iterations={iterations}]")) && !stored.contains(&secret), "{stored}");
        assert_eq!(parse(&stored), Ok(stored));
        match parse(&random.mutate_text(&entry)) {
            // The node parses the stored form on its first start.
            Ok(stored) => assert_eq!(parse(&stored), Ok(stored)),
            Err(why) => assert!(why.contains("entry") && !why.contains(&secret[..7]), "{why}"),
        }
    });
}
