//! AlterClientQuotas.

use crate::api_error::{Refused, refuse};
use crate::generated::Record;
use crate::image::Image;
use crate::quotas::{self, CLIENT_ID, Entity, IP, LIMITS, Limit, USER};
use std::collections::BTreeSet;
use std::net::IpAddr;
use types::{Text, limits};

/// The quotas that one request sets or removes must fit in one batch of the metadata log.
const LIMITS_PER_REQUEST_MAX: usize = 10_000;

/// Changes to the quotas of one entity, by key. `None` removes a quota.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaChange {
    pub entity: Entity,
    pub limits: Vec<(Text, Option<f64>)>,
}

/// Returns one result per change, in order.
pub(super) fn alter(image: &Image, changes: &[QuotaChange]) -> (Vec<Record>, Vec<Result<(), Refused>>) {
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    let mut one = |change: &QuotaChange| {
        let names: BTreeSet<&Text> = change.limits.iter().map(|(name, _)| name).collect();
        if !seen.insert(change.entity.clone()) || names.len() < change.limits.len() {
            return refuse!(INVALID_REQUEST, "Ignoring duplicate entity {}", format_entity(&change.entity));
        }
        validate(change)?;
        if records.len() + change.limits.len() > LIMITS_PER_REQUEST_MAX {
            return refuse!(POLICY_VIOLATION, "A request may alter at most {LIMITS_PER_REQUEST_MAX} quotas.");
        }
        let current = image.quotas().of(&change.entity);
        let now = |name| current.and_then(|current| current.get(name)).copied();
        let changed = change.limits.iter().filter(|(name, value)| now(name) != *value);
        records.extend(changed.map(|(name, value)| quotas::record(&change.entity, name, *value)));
        Ok(())
    };
    let results = changes.iter().map(&mut one).collect();
    (records, results)
}

/// Formats an entity as in Kafka's error messages.
fn format_entity(entity: &Entity) -> String {
    let part = |(kind, name): &(Text, Option<Text>)| format!("{kind}={}", name.as_deref().unwrap_or("null"));
    format!("ClientQuotaEntity(entries={{{}}})", entity.iter().map(part).collect::<Vec<_>>().join(", "))
}

fn validate(change: &QuotaChange) -> Result<(), Refused> {
    for (kind, name) in &change.entity {
        if ![USER, CLIENT_ID, IP].contains(&kind.as_str()) {
            return refuse!(INVALID_REQUEST, "Unhandled client quota entity type: {kind}");
        }
        let length = name.as_ref().map(|name| name.len());
        if length == Some(0) {
            return refuse!(INVALID_REQUEST, "Empty {kind} not supported");
        }
        if length.is_some_and(|length| length > limits::GROUP_TEXT_BYTES_MAX) {
            return refuse!(INVALID_REQUEST, "The {kind} name is longer than {} bytes.", limits::GROUP_TEXT_BYTES_MAX);
        }
    }
    let address = change.entity.iter().find(|(kind, _)| *kind == *IP);
    match address {
        None if change.entity.is_empty() => return refuse!(INVALID_REQUEST, "Invalid empty client quota entity"),
        Some(_) if change.entity.len() > 1 => {
            return refuse!(INVALID_REQUEST, "A quota for an ip cannot also name a user or client-id.");
        }
        // Each Kafka broker resolves host names itself; Vltava accepts only IP addresses.
        Some((_, Some(ip))) if ip.parse::<IpAddr>().is_err() => {
            return refuse!(INVALID_REQUEST, "'{ip}' is not an IP address.");
        }
        Some(_) | None => {}
    }
    let set = change.limits.iter().filter_map(|(name, value)| Some((name, (*value)?)));
    set.into_iter().try_for_each(|(name, value)| validate_limit(name, value, address.is_some()))
}

fn validate_limit(name: &Text, value: f64, of_address: bool) -> Result<(), Refused> {
    let known = LIMITS.iter().find(|(known, limit)| **known == **name && (*limit == Limit::Connections) == of_address);
    let Some((_, limit)) = known else {
        return refuse!(INVALID_REQUEST, "Invalid configuration key {name}");
    };
    if value.is_nan() || value <= 0.0 {
        return refuse!(INVALID_REQUEST, "Quota {name} must be greater than 0");
    }
    let (max, kind) = match limit {
        Limit::Time | Limit::Mutations => return Ok(()),
        Limit::Connections => (f64::from(i32::MAX), "an INT"),
        // `i64::MAX`, rounded up to the next `f64`.
        Limit::Produce | Limit::Fetch => (9_223_372_036_854_775_808.0, "a LONG"),
    };
    if value > max {
        return refuse!(INVALID_REQUEST, "Proposed value for {name} is too large for {kind}.");
    }
    if value % 1.0 > 1e-6 {
        return refuse!(INVALID_REQUEST, "{name} cannot be a fractional value.");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    /// Parses `user=alice client-id: producer_byte_rate=1 consumer_byte_rate`. An entity type without a name is its
    /// default, and a quota without a value is removed.
    fn change(text: &str) -> QuotaChange {
        let (entity, limits) = text.split_once(':').expect("an entity and its limits");
        let pair = |word: &str| match word.split_once('=') {
            Some((name, value)) => (Text::from(name), Some(Text::from(value))),
            None => (Text::from(word), None),
        };
        let limit = |(name, value): (Text, Option<Text>)| (name, value.map(|value| value.parse().expect("a number")));
        QuotaChange {
            entity: entity.split_whitespace().map(pair).collect(),
            limits: limits.split_whitespace().map(pair).map(limit).collect(),
        }
    }

    fn check(image: &mut Image, changes: &[&str], expected: Expect) {
        let changes: Vec<QuotaChange> = changes.iter().map(|text| change(text)).collect();
        let (records, results) = alter(image, &changes);
        image.apply_all(&records).expect("they fit");
        let lines = results.into_iter().map(|result| match result {
            Ok(()) => "ok\n".to_owned(),
            Err(refused) => format!("{}: {}\n", refused.code, refused.message),
        });
        let records = format!("{} records, {} limits\n", records.len(), image.quotas().count());
        expected.assert_eq(&lines.chain([records]).collect::<String>());
    }

    #[test]
    fn quotas_are_set_and_removed() {
        let mut image = Image::default();
        check(
            &mut image,
            &["user=alice: producer_byte_rate=1 consumer_byte_rate=2"],
            expect![[r#"
            ok
            2 records, 2 limits
        "#]],
        );
        check(
            &mut image,
            &["user=alice: producer_byte_rate=1 consumer_byte_rate=3"],
            expect![[r#"
            ok
            1 records, 2 limits
        "#]],
        );
        check(
            &mut image,
            &["client-id=c user: request_percentage=12.5", "ip: connection_creation_rate=3"],
            expect![[r#"
            ok
            ok
            2 records, 4 limits
        "#]],
        );
        check(
            &mut image,
            &["user=alice: producer_byte_rate controller_mutation_rate"],
            expect![[r#"
            ok
            1 records, 3 limits
        "#]],
        );
        check(
            &mut image,
            &["user=alice: consumer_byte_rate", "user=alice: consumer_byte_rate=4"],
            expect![[r#"
            ok
            INVALID_REQUEST: Ignoring duplicate entity ClientQuotaEntity(entries={user=alice})
            1 records, 2 limits
        "#]],
        );
    }

    #[test]
    fn invalid_quotas_are_rejected_as_in_kafka() {
        let wrong = [
            ": producer_byte_rate=1",
            "group=g: producer_byte_rate=1",
            "user= : producer_byte_rate=1",
            "ip=10.0.0.7 user=alice: connection_creation_rate=1",
            "ip=there: connection_creation_rate=1",
            "ip=10.0.0.7: producer_byte_rate=1",
            "user=alice: connection_creation_rate=1",
            "user=bob: nonsense=1",
            "user=c: producer_byte_rate=0",
            "user=d: request_percentage=-1",
            "user=e: producer_byte_rate=1.5",
            "user=f: consumer_byte_rate=1e19",
            "ip=10.0.0.8: connection_creation_rate=2147483648",
            "user=g: consumer_byte_rate=1 consumer_byte_rate=2",
        ];
        check(
            &mut Image::default(),
            &wrong,
            expect![[r#"
            INVALID_REQUEST: Invalid empty client quota entity
            INVALID_REQUEST: Unhandled client quota entity type: group
            INVALID_REQUEST: Empty user not supported
            INVALID_REQUEST: A quota for an ip cannot also name a user or client-id.
            INVALID_REQUEST: 'there' is not an IP address.
            INVALID_REQUEST: Invalid configuration key producer_byte_rate
            INVALID_REQUEST: Invalid configuration key connection_creation_rate
            INVALID_REQUEST: Invalid configuration key nonsense
            INVALID_REQUEST: Quota producer_byte_rate must be greater than 0
            INVALID_REQUEST: Quota request_percentage must be greater than 0
            INVALID_REQUEST: producer_byte_rate cannot be a fractional value.
            INVALID_REQUEST: Proposed value for consumer_byte_rate is too large for a LONG.
            INVALID_REQUEST: Proposed value for connection_creation_rate is too large for an INT.
            INVALID_REQUEST: Ignoring duplicate entity ClientQuotaEntity(entries={user=g})
            0 records, 0 limits
        "#]],
        );
    }
}
