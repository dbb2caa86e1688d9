//! Encodes random coordinator records of every version, without the decoder's tables, and compares the decoded JSON.

use super::{Generator, for_each_seed};
use base64ct::{Base64, Encoding};
use data_commands::kafka::coordinator_records::{GROUPS, OFFSETS, RecordType, TRANSACTIONS, to_json};
use serde_json::{Value, json};
use vltava_client::Uuid;

/// Each method appends a random field and returns its JSON.
struct Encoder<'a> {
    random: &'a mut Generator,
    out: Vec<u8>,
    version: u8,
    is_flexible: bool,
}

impl Encoder<'_> {
    fn int(&mut self, size: usize) -> Value {
        let number = self.random.number(size * 8 - 1) ^ self.random.pick(&[0, -1]);
        self.out.extend(&number.to_be_bytes()[8 - size..]);
        json!(number)
    }

    fn length(&mut self, size: usize, length: Option<usize>) {
        if !self.is_flexible {
            return self.out.extend(&length.map_or(u64::MAX, |length| length as u64).to_be_bytes()[8 - size..]);
        }
        let mut rest = length.map_or(0, |length| length + 1);
        while rest >= 0x80 {
            self.out.push(rest.to_le_bytes()[0] | 0x80);
            rest >>= 7;
        }
        self.out.push(rest.to_le_bytes()[0]);
    }

    fn string(&mut self) -> Value {
        let text = (!self.random.0.one_in(8)).then(|| self.random.text("až\"\\\n\0"));
        self.length(2, text.as_ref().map(String::len));
        self.out.extend(text.iter().flat_map(|text| text.bytes()));
        json!(text)
    }

    fn bytes(&mut self) -> Value {
        let bytes = self.random.mutate("assignment");
        self.length(4, Some(bytes.len()));
        self.out.extend(&bytes);
        json!(Base64::encode_string(&bytes))
    }

    fn list(&mut self, item: fn(&mut Self) -> Value) -> Value {
        let count = self.random.below(4);
        self.length(4, Some(count));
        (0..count).map(|_| item(self)).collect()
    }

    /// Ends a struct with some of its tagged fields, given by name and size in tag order, and an unknown one.
    fn tagged(&mut self, mut object: Value, fields: &[(&str, u8)]) -> Value {
        if self.is_flexible {
            let present: Vec<_> = (0_u8..).zip(fields).filter(|_| self.random.0.one_in(2)).collect();
            self.length(0, Some(present.len()));
            for (tag, &(name, size)) in present {
                self.out.extend([tag, size]);
                object[name] = if size == 16 { self.uuid() } else { self.int(size.into()) };
            }
            self.out.extend([99, 1, 0xff]);
        }
        object
    }

    fn uuid(&mut self) -> Value {
        let id = Uuid(u128::from(self.random.0.next_u64()).pow(2).to_be_bytes());
        self.out.extend(id.0);
        json!(id.to_string())
    }
}

type Encode = fn(&mut Encoder<'_>) -> Value;

fn check(types: &[RecordType], id: u8, latest: u8, [key, value]: [Encode; 2]) {
    for_each_seed(|random| {
        let version = random.pick(&Vec::from_iter(0..=latest));
        let mut encode = |fields: Encode, version, is_flexible| {
            let mut encoder = Encoder { random, out: vec![0, version], version, is_flexible };
            (fields(&mut encoder), encoder.out)
        };
        let ((key_json, key), (value_json, value)) =
            (encode(key, id, false), encode(value, version, version == latest));
        let decode = |key: &[u8], value: Option<&[u8]>| {
            let text = to_json(types, key, value).filter(|text| !text.is_empty())?;
            Some(serde_json::from_str::<Value>(&text).expect("the output is JSON"))
        };
        let record = |value: Value| Some(json!({ "key": { "type": id, "data": key_json }, "value": value }));
        assert_eq!(decode(&key, Some(&value)), record(json!({ "version": version, "data": value_json })));
        assert_eq!(decode(&key, None), record(Value::Null));
        assert_eq!(decode(&key, Some(&value[..random.below(value.len())])), None);
        decode(&random.mutate(&key), Some(&value));
        decode(&key, Some(&random.mutate(&value)));
    });
}

#[test]
fn offset_commits() {
    let key: Encode = |out| json!({ "group": out.string(), "topic": out.string(), "partition": out.int(4) });
    let value: Encode = |out| {
        let mut commit = json!({ "offset": out.int(8) });
        if out.version >= 3 {
            commit["leaderEpoch"] = out.int(4);
        }
        commit["metadata"] = out.string();
        commit["commitTimestamp"] = out.int(8);
        if out.version == 1 {
            commit["expireTimestamp"] = out.int(8);
        }
        out.tagged(commit, &[("topicId", 16)])
    };
    (0..=1).for_each(|id| check(OFFSETS, id, 4, [key, value]));
}

#[test]
fn group_metadata() {
    let value: Encode = |out| {
        let mut group = json!({
            "protocolType": out.string(), "generation": out.int(4), "protocol": out.string(), "leader": out.string(),
        });
        if out.version >= 2 {
            group["currentStateTimestamp"] = out.int(8);
        }
        group["members"] = out.list(member);
        out.tagged(group, &[])
    };
    check(GROUPS, 2, 4, [|out| json!({ "group": out.string() }), value]);
}

fn member(out: &mut Encoder<'_>) -> Value {
    let mut member = json!({ "memberId": out.string() });
    if out.version >= 3 {
        member["groupInstanceId"] = out.string();
    }
    member["clientId"] = out.string();
    member["clientHost"] = out.string();
    if out.version >= 1 {
        member["rebalanceTimeout"] = out.int(4);
    }
    member["sessionTimeout"] = out.int(4);
    member["subscription"] = out.bytes();
    member["assignment"] = out.bytes();
    out.tagged(member, &[])
}

#[test]
fn transaction_log() {
    let value: Encode = |out| {
        let transaction = json!({
            "producerId": out.int(8), "producerEpoch": out.int(2), "transactionTimeoutMs": out.int(4),
            "transactionStatus": out.int(1), "transactionPartitions": out.list(topic_partitions),
            "transactionLastUpdateTimestampMs": out.int(8), "transactionStartTimestampMs": out.int(8),
        });
        let tagged = [
            ("previousProducerId", 8),
            ("nextProducerId", 8),
            ("clientTransactionVersion", 2),
            ("nextProducerEpoch", 2),
        ];
        out.tagged(transaction, &tagged)
    };
    check(TRANSACTIONS, 0, 1, [|out| json!({ "transactionalId": out.string() }), value]);
}

fn topic_partitions(out: &mut Encoder<'_>) -> Value {
    let topic = json!({ "topic": out.string(), "partitionIds": out.list(|out| out.int(4)) });
    out.tagged(topic, &[])
}
