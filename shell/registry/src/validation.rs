//! Checks the keys and values that a broker is about to append, against a snapshot of the catalog.

use crate::catalog::{Catalog, Stored};
use crate::{Registry, memory};
pub use metadata::schema_validation::{Strategy, Violation};
use schema::frame::{self, Payload, SchemaId};
use schema::limits::Allowance;
use schema::{Error, Format, Schema};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use types::memory::Lease;

/// The memory of the parsed schemas that one validator keeps. The largest fits, so that it is not parsed for each batch.
const CACHED_BYTES_MAX: usize = schema::limits::PARSED_BYTES_MAX + (8 << 20);
/// Counted for each of them, also for an error.
const ENTRY_BYTES: usize = 4 << 10;
/// A validator may keep this much whatever the others hold, so that it does not parse a few schemas in turn for each batch.
const CACHED_BYTES_MIN: usize = 256 << 10;

/// Belongs to one thread, and takes no locks.
#[derive(Default)]
pub struct Validator {
    catalog: Catalog,
    /// By the address of `Cached::_stored`, because an import can give an id to another schema.
    cache: BTreeMap<usize, Cached>,
    cached_bytes: usize,
    uses: u64,
    /// Its validators share a part of the memory budget.
    registry: Option<Registry>,
}

struct Cached {
    _stored: Arc<Stored>,
    schema: Result<Arc<Schema>, Error>,
    bytes: usize,
    last_use: u64,
    _charge: Option<Charge>,
}

/// Counts a parsed schema in the budget, and in the total of the registry's validators.
struct Charge {
    registry: Registry,
    lease: Lease,
}

impl Charge {
    fn new(registry: &Registry, bytes: usize) -> Option<Charge> {
        let lease = registry.budget()?.charge(memory::POOL, bytes);
        registry.cached_bytes().fetch_add(bytes, Relaxed);
        Some(Charge { registry: registry.clone(), lease })
    }

    fn exceeds_limit(&self) -> bool {
        self.registry.cached_bytes().load(Relaxed) > memory::part_bytes(self.lease.budget())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.registry.cached_bytes().fetch_sub(self.lease.bytes(), Relaxed);
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Part {
    Key,
    Value,
}

/// The requirement for the keys or the values of one batch. It must not outlive the validator's catalog.
pub struct Check<'a> {
    topic: &'a str,
    part: Part,
    strategy: Strategy,
    checks_payload: bool,
    /// The last id that passed. Most batches have only one.
    last: Option<Accepted>,
    allowance: Allowance,
}

struct Accepted {
    id: SchemaId,
    /// Set if a Protobuf record chooses its subject, by its message type.
    message: Option<(Arc<Schema>, String)>,
    /// Set if the payload must decode.
    decoder: Option<Arc<Schema>>,
}

impl Part {
    /// The record header that may hold the schema id.
    #[must_use]
    pub fn header(self) -> &'static str {
        match self {
            Part::Key => frame::KEY_HEADER,
            Part::Value => frame::VALUE_HEADER,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Part::Key => "key",
            Part::Value => "value",
        }
    }
}

impl<'a> Check<'a> {
    #[must_use]
    pub fn new(topic: &'a str, part: Part, strategy: Strategy, checks_payload: bool) -> Check<'a> {
        Check { topic, part, strategy, checks_payload, last: None, allowance: Allowance::default() }
    }
}

impl Validator {
    /// A validator whose cache is within the memory budget of the registry's node.
    #[must_use]
    pub fn of(registry: &Registry) -> Validator {
        Validator { registry: Some(registry.clone()), ..Validator::default() }
    }

    pub fn replace(&mut self, catalog: Catalog) {
        self.catalog = catalog;
        // A missing reference may have been imported since.
        self.cache.retain(|_, cached| cached.schema.is_ok());
        self.cached_bytes = self.cache.values().map(|cached| cached.bytes).sum();
    }

    /// Checks a key or value that is not null. `header` is the value of the record's last [`Part::header`].
    #[inline]
    pub fn check(&mut self, check: &mut Check<'_>, data: &[u8], header: Option<&[u8]>) -> Result<(), Violation> {
        let part = check.part;
        let explain = move |why: Error| format!("the {} is invalid: {why}", part.name());
        let (id, payload) = frame::split(data, header).map_err(|why| Violation::Unframed(explain(why)))?;
        match &check.last {
            Some(Accepted { id: last, message: None, decoder: None }) if *last == id => Ok(()),
            Some(_) | None if check.allowance.is_spent() => Err(Violation::SliceEnded),
            Some(_) | None => self.check_fully(check, id, payload).map_err(|why| Violation::Mismatch(explain(why))),
        }
    }

    fn check_fully(&mut self, check: &mut Check<'_>, id: SchemaId, payload: Payload<'_>) -> Result<(), Error> {
        let is_same_message =
            |(schema, name): &(Arc<Schema>, String)| schema.record_name(payload).as_ref() == Some(name);
        let last = check.last.take().filter(|last| last.id == id && last.message.as_ref().is_none_or(is_same_message));
        let accepted = match last {
            Some(last) => last,
            None => self.look_up(check, id, payload)?,
        };
        let Some(schema) = &check.last.insert(accepted).decoder else { return Ok(()) };
        contain(|| schema.validate_within(payload, &mut check.allowance))
            .map_err(|why| Error(format!("it does not match schema {id}: {why}")))
    }

    fn look_up(&mut self, check: &Check<'_>, id: SchemaId, payload: Payload<'_>) -> Result<Accepted, Error> {
        let (subject, message) = match check.strategy {
            Strategy::Topic => (format!("{}-{}", check.topic, check.part.name()), None),
            Strategy::Record | Strategy::TopicRecord => {
                let stored = self.catalog.by_id(id).ok_or_else(|| Error(format!("schema {id} is not registered")))?;
                let schema = self.parsed(id, stored)?;
                let name = schema.record_name(payload);
                let name = name.ok_or_else(|| Error(format!("schema {id} has no record name for it")))?;
                let subject =
                    if check.strategy == Strategy::Record { name.clone() } else { format!("{}-{name}", check.topic) };
                (subject, (schema.format() == Format::Protobuf).then_some((schema, name)))
            }
        };
        let stored = self.catalog.in_subject(&subject, id);
        let stored = stored.ok_or_else(|| Error(format!("schema {id} is not registered under subject '{subject}'")))?;
        let decoder = check.checks_payload.then(|| self.parsed(id, stored)).transpose()?;
        // JSON Schema skips a keyword that it cannot read, and would accept records that the author meant to refuse.
        if let Some(flaw) = decoder.iter().filter(|it| it.format() == Format::Json).find_map(|it| it.new_flaw(None)) {
            return Err(Error(format!("schema {id} cannot be enforced, so register a corrected version: {flaw}")));
        }
        Ok(Accepted { id, message, decoder })
    }

    fn parsed(&mut self, id: SchemaId, stored: Arc<Stored>) -> Result<Arc<Schema>, Error> {
        self.uses += 1;
        let address = Arc::as_ptr(&stored).addr();
        if let Some(cached) = self.cache.get_mut(&address) {
            cached.last_use = self.uses;
            return cached.schema.clone();
        }
        let schema = contain(|| self.catalog.parse(&stored));
        let bytes = ENTRY_BYTES + stored.size() + schema.as_ref().map_or(0, Schema::memory_bytes);
        let schema = schema.map(Arc::new).map_err(|why| Error(format!("schema {id} cannot be parsed: {why}")));
        let charge = self.registry.as_ref().and_then(|registry| Charge::new(registry, bytes));
        // One other schema stays, because a batch needs those of its keys and its values.
        let is_over_budget = |validator: &Validator| {
            validator.cache.len() > 1
                && validator.cached_bytes > CACHED_BYTES_MIN
                && charge.as_ref().is_some_and(Charge::exceeds_limit)
        };
        while (self.cached_bytes + bytes > CACHED_BYTES_MAX || is_over_budget(self))
            && let Some((&oldest, _)) = self.cache.iter().min_by_key(|(_, cached)| cached.last_use)
        {
            self.cached_bytes -= self.cache.remove(&oldest).map_or(0, |cached| cached.bytes);
        }
        self.cached_bytes += bytes;
        self.cache.insert(
            address,
            Cached { _stored: stored, schema: schema.clone(), bytes, last_use: self.uses, _charge: charge },
        );
        schema
    }
}

/// A panic on a shard's thread stops the broker, and these libraries get their input from clients.
fn contain<T>(work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(Error("internal error; see the broker's log".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const ORDER: &str = r#"{"type":"record","name":"shop.Order","fields":[{"name":"paid","type":"boolean"}]}"#;
    const MESSAGES: &str = r#"syntax = "proto3"; package shop; message A { int32 a = 1; } message B { int32 b = 1; }"#;

    fn register(catalog: &mut Catalog, subject: &str, id: i32, format: Format, text: &str) {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": id, "magic": 1});
        let value = json!({"subject": subject, "version": id, "id": id, "schemaType": format.name(), "schema": text, "deleted": false});
        catalog.replay(key.to_string().as_bytes(), Some(value.to_string().as_bytes()), 0).expect("it is valid");
    }

    /// Checks the values of one batch of the topic `t`. Each has the start of its reason, or nothing if it is valid.
    #[track_caller]
    fn check(strategy: Strategy, checks_payload: bool, values: &[(i32, &[u8], &str)]) {
        let mut validator = Validator::default();
        for subject in ["t-value", "shop.Order"] {
            register(&mut validator.catalog, subject, 1, Format::Avro, ORDER);
        }
        register(&mut validator.catalog, "t-shop.A", 2, Format::Protobuf, MESSAGES);
        register(&mut validator.catalog, "t-value", 3, Format::Json, r#"{"type":"integer"}"#);
        register(&mut validator.catalog, "t-value", 4, Format::Json, r#"{"type":"string","pattern":"("}"#);
        let mut check = Check::new("t", Part::Value, strategy, checks_payload);
        for (id, body, expected) in values {
            match validator.check(&mut check, &frame::join(*id, body), None) {
                Ok(()) => assert_eq!(*expected, ""),
                Err(Violation::Mismatch(why)) => assert!(!expected.is_empty() && why.contains(expected), "{why}"),
                Err(unframed) => panic!("{unframed:?}"),
            }
        }
    }

    #[test]
    fn the_id_must_be_in_the_subject_of_the_strategy() {
        check(Strategy::Topic, false, &[(1, b"any", ""), (1, b"", ""), (2, b"\0", "subject 't-value'"), (3, b"", "")]);
        check(Strategy::Record, false, &[(1, b"", ""), (2, b"\0", "subject 'shop.A'"), (3, b"", "no record name")]);
        check(
            Strategy::TopicRecord,
            false,
            &[(1, b"", "subject 't-shop.Order'"), (9, b"", "schema 9 is not registered")],
        );
    }

    struct NodeWith(Arc<crate::Budget>);

    impl crate::Node for NodeWith {
        fn client_configs(&self) -> Result<Vec<vltava_client::AdminConfig>, vltava_client::Error> {
            Ok(Vec::new())
        }

        fn restored_at_ms(&self) -> crate::LocalFuture<'_, Result<Option<i64>, String>> {
            Box::pin(async { Ok(None) })
        }

        fn budget(&self) -> Option<Arc<crate::Budget>> {
            Some(self.0.clone())
        }
    }

    #[test]
    fn the_validators_of_a_node_share_one_limit() {
        let budget = crate::Budget::new(128 << 20);
        let default_compatibility = crate::Compatibility::from_name("none").expect("it is a level");
        let node = Arc::new(NodeWith(budget.clone()));
        let registry = Registry::new(crate::Options { topic: String::new(), default_compatibility, node });
        let mut validators = [Validator::of(&registry), Validator::of(&registry)];
        for id in 1..400 {
            for validator in &mut validators {
                register(&mut validator.catalog, "t-value", id, Format::Avro, ORDER);
                let mut check = Check::new("t", Part::Value, Strategy::Topic, true);
                assert_eq!(validator.check(&mut check, &frame::join(id, b"\x01"), None), Ok(()));
            }
        }
        let limit = memory::part_bytes(&budget);
        assert!((limit / 2..=limit).contains(&budget.used(memory::POOL)), "{}", budget.used(memory::POOL));
        drop(validators);
        assert_eq!(budget.used(memory::POOL), 0);
    }

    #[test]
    fn each_protobuf_message_type_has_its_own_subject() {
        check(Strategy::TopicRecord, false, &[(2, b"\0", ""), (2, b"\x02\x02", "subject 't-shop.B'"), (2, b"\0", "")]);
    }

    #[test]
    fn a_json_schema_with_an_unreadable_keyword_validates_no_payload() {
        check(Strategy::Topic, true, &[(4, b"\"a\"", "schema 4 cannot be enforced")]);
        check(Strategy::Topic, false, &[(4, b"\"a\"", "")]);
    }

    #[test]
    fn every_payload_of_a_repeated_id_must_decode() {
        check(Strategy::Topic, true, &[(1, b"\x01", ""), (1, b"", "does not match schema 1"), (1, b"\0", "")]);
        check(Strategy::Topic, true, &[(3, b"7", ""), (3, b"\"7\"", "does not match schema 3")]);
        check(Strategy::TopicRecord, true, &[(2, b"\0\x08\x01", ""), (2, b"\0\x08", "does not match schema 2")]);
    }

    #[test]
    fn a_valid_record_passes_in_any_batch() {
        let pattern = r"^(?!^[-+.]*$)[+-]?0*(?:\d{0,8}|(?=[\d.]{1,11}0*$)\d{0,8}\.\d{0,2}0*$)";
        let decimal = json!({"anyOf": [{"type": "number"}, {"type": "string", "pattern": pattern}]});
        let codes = Vec::from_iter((0..600).map(|code| json!({"const": code})));
        let cases = [
            (json!({"additionalProperties": decimal}), json!({"net": "123456.78", "tax": "12345.67"}), 10_000),
            (json!({"items": decimal}), json!(vec!["123456.78"; 5000]), 1),
            (json!({"oneOf": codes}), json!(7), 10_000),
        ];
        let slices = cases.map(|(schema, value, count)| {
            let (mut validator, value) = (Validator::default(), frame::join(1, value.to_string().as_bytes()));
            register(&mut validator.catalog, "t-value", 1, Format::Json, &schema.to_string());
            let mut check = Check::new("t", Part::Value, Strategy::Topic, true);
            let mut slices = 1;
            for _ in 0..count {
                while let Err(violation) = validator.check(&mut check, &value, None) {
                    assert_eq!(violation, Violation::SliceEnded);
                    (check, slices) = (Check::new("t", Part::Value, Strategy::Topic, true), slices + 1);
                }
            }
            slices
        });
        assert_eq!(slices, [1, 1, 2]);
    }

    #[test]
    fn the_cache_is_bounded_and_follows_a_reassigned_id() {
        let mut validator = Validator::default();
        // About 60 KB of text, and 12 MB once it is parsed.
        let padding = vec![json!({}); 20_000];
        for round in 0..6 {
            let mut catalog = Catalog::default();
            register(&mut catalog, "t-value", 1, Format::Json, &json!({"const": round, "allOf": padding}).to_string());
            validator.replace(catalog);
            let value = frame::join(1, round.to_string().as_bytes());
            assert_eq!(validator.check(&mut Check::new("t", Part::Value, Strategy::Topic, true), &value, None), Ok(()));
        }
        assert_eq!(validator.cache.len(), 3);
        assert!(validator.cached_bytes <= CACHED_BYTES_MAX);
    }
}
