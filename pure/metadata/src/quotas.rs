//! Client quotas by user, client id, both, or IP address.

use crate::delta::Delta;
use crate::generated::Record;
use crate::generated::client_quota_record::EntityData;
use imbl::OrdMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use types::Text;

/// The entity types.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// The type of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Limit {
    /// Bytes per second that producers send.
    Produce,
    /// Bytes per second that consumers fetch.
    Fetch,
    /// Request handling time, as a percentage of one thread.
    Time,
    /// Partitions created or deleted per second.
    Mutations,
    /// New connections per second from one IP address.
    Connections,
}

/// All quota types, with Kafka's config keys.
pub const LIMITS: [(&str, Limit); 5] = [
    ("producer_byte_rate", Limit::Produce),
    ("consumer_byte_rate", Limit::Fetch),
    ("request_percentage", Limit::Time),
    ("controller_mutation_rate", Limit::Mutations),
    ("connection_creation_rate", Limit::Connections),
];

impl Limit {
    #[must_use]
    pub fn name(self) -> &'static str {
        LIMITS[self as usize].0
    }
}

/// A quota entity: entity types (`user`, `client-id`, `ip`) with their names, sorted by type. A name of `None` is the
/// default entity.
pub type Entity = Vec<(Text, Option<Text>)>;

/// The quota that applies to a client, and which clients share it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share {
    pub value: f64,
    /// Usage is tracked per user, separately from other users with the same client id.
    pub by_user: bool,
    /// Usage is tracked per client id, separately from the user's other client ids.
    pub by_client: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas {
    limits: OrdMap<Entity, OrdMap<Text, f64>>,
    counters: Counters,
}

/// The quota counters of this node's shards. They are stored here because the image is all that the shards share. Only
/// the broker interprets them, and they are ignored when images are compared.
#[derive(Clone, Debug, Default)]
pub struct Counters(Arc<OnceLock<Box<[AtomicU64]>>>);

impl PartialEq for Counters {
    fn eq(&self, _: &Counters) -> bool {
        true
    }
}

impl Counters {
    /// All counters, initially 0. The first call determines their number.
    pub fn all(&self, count: usize) -> &[AtomicU64] {
        self.0.get_or_init(|| (0..count).map(|_| AtomicU64::new(0)).collect())
    }
}

impl Quotas {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// Whether both share the same unmodified quotas. Compares pointers only.
    #[must_use]
    pub fn is_same(&self, other: &Quotas) -> bool {
        self.limits.ptr_eq(&other.limits)
    }

    /// The quotas of one entity, by key.
    #[must_use]
    pub fn of(&self, entity: &Entity) -> Option<&OrdMap<Text, f64>> {
        self.limits.get(entity)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Entity, &OrdMap<Text, f64>)> {
        self.limits.iter()
    }

    /// The number of quota values over all entities.
    #[must_use]
    pub fn count(&self) -> usize {
        self.limits.values().map(OrdMap::len).sum()
    }

    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The quota for a user and client id. As in Kafka, the most specific one applies: user and client id, then user,
    /// then client id.
    #[must_use]
    pub fn share(&self, limit: Limit, user: &str, client: &str) -> Option<Share> {
        let named = |kind, name: Option<&str>| (Text::from_static(kind), name.map(Text::from));
        let (user, client) = (Some(user), Some(client).filter(|client| !client.is_empty()));
        let both = |user, name| client.map(|_| vec![named(CLIENT_ID, name), named(USER, user)]);
        let user_alone = |user| Some(vec![named(USER, user)]);
        let client_alone = |name| client.map(|_| vec![named(CLIENT_ID, name)]);
        let by_precedence = [
            (both(user, client), true, true),
            (both(user, None), true, true),
            (user_alone(user), true, false),
            (both(None, client), true, true),
            (both(None, None), true, true),
            (user_alone(None), true, false),
            (client_alone(client), false, true),
            (client_alone(None), false, true),
        ];
        by_precedence.into_iter().find_map(|(entity, by_user, by_client)| {
            let value = *self.of(&entity?)?.get(limit.name())?;
            Some(Share { value, by_user, by_client })
        })
    }

    /// The connection creation rate quota of an IP address. `ways` are the address's possible spellings.
    #[must_use]
    pub fn connections(&self, ways: &[&str]) -> Option<f64> {
        let names = ways.iter().copied().map(Some).chain([None]);
        let of = |name: Option<&str>| self.of(&vec![(Text::from_static(IP), name.map(Text::from))]);
        names.filter_map(of).find_map(|limits| limits.get(Limit::Connections.name()).copied())
    }

    /// Applies a `ClientQuotaRecord`. Returns false for any other record.
    pub(crate) fn take(&mut self, record: &Record, delta: &mut Delta) -> bool {
        let Record::ClientQuota(one) = record else { return false };
        let part = |part: &EntityData| (part.entity_type.detached(), part.entity_name.as_ref().map(Text::detached));
        let mut entity: Entity = one.entity.iter().map(part).collect();
        entity.sort();
        delta.quotas.insert(entity.clone());
        if !one.remove {
            self.limits.entry(entity).or_default().insert(one.key.detached(), one.value);
        } else if let Some(limits) = self.limits.get_mut(&entity) {
            limits.remove(&one.key);
            if limits.is_empty() {
                self.limits.remove(&entity);
            }
        }
        true
    }

    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.limits
            .iter()
            .flat_map(|(entity, limits)| limits.iter().map(|(name, value)| record(entity, name, Some(*value))))
    }
}

/// The record that sets a quota, or removes it.
pub(crate) fn record(entity: &Entity, name: &Text, value: Option<f64>) -> Record {
    let part = |(entity_type, entity_name): &(Text, Option<Text>)| EntityData {
        entity_type: entity_type.clone(),
        entity_name: entity_name.clone(),
        ..Default::default()
    };
    Record::ClientQuota(crate::generated::ClientQuotaRecord {
        entity: entity.iter().map(part).collect(),
        key: name.clone(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `user=alice client-id`. An entity type without a name is its default.
    fn entity(text: &str) -> Entity {
        let part = |word: &str| match word.split_once('=') {
            Some((kind, name)) => (Text::from(kind), Some(Text::from(name))),
            None => (Text::from(word), None),
        };
        let mut entity: Entity = text.split_whitespace().map(part).collect();
        entity.sort();
        entity
    }

    /// From most to least specific, each with the scope in which usage is tracked.
    const PRECEDENCE: [(&str, &str); 8] = [
        ("user=alice client-id=c", "both"),
        ("user=alice client-id", "both"),
        ("user=alice", "user"),
        ("user client-id=c", "both"),
        ("user client-id", "both"),
        ("user", "user"),
        ("client-id=c", "client"),
        ("client-id", "client"),
    ];

    fn summary(share: Option<Share>) -> Option<(f64, &'static str)> {
        let share = share?;
        let scope = match (share.by_user, share.by_client) {
            (true, true) => "both",
            (true, false) => "user",
            (false, _) => "client",
        };
        Some((share.value, scope))
    }

    #[test]
    fn the_most_specific_quota_applies() {
        let mut quotas = Quotas::default();
        let name = Text::from_static(Limit::Produce.name());
        assert_eq!(quotas.share(Limit::Produce, "alice", "c"), None);
        for (number, (text, scope)) in PRECEDENCE.into_iter().enumerate().rev() {
            let value = number as f64;
            assert!(quotas.take(&record(&entity(text), &name, Some(value)), &mut Delta::default()));
            assert_eq!(summary(quotas.share(Limit::Produce, "alice", "c")), Some((value, scope)), "{text}");
            assert_eq!(quotas.share(Limit::Fetch, "alice", "c"), None);
        }
        assert_eq!(summary(quotas.share(Limit::Produce, "alice", "d")), Some((1.0, "both")));
        assert_eq!(summary(quotas.share(Limit::Produce, "bob", "c")), Some((3.0, "both")));
        assert_eq!(summary(quotas.share(Limit::Produce, "bob", "d")), Some((4.0, "both")));
        // Client id quotas do not apply to an empty client id.
        assert_eq!(summary(quotas.share(Limit::Produce, "alice", "")), Some((2.0, "user")));
        assert_eq!(summary(quotas.share(Limit::Produce, "bob", "")), Some((5.0, "user")));
    }

    #[test]
    fn an_address_has_its_own_limit_or_the_default() {
        let mut quotas = Quotas::default();
        let name = Text::from_static(Limit::Connections.name());
        for (text, value) in [("ip", 5.0), ("ip=10.0.0.7", 2.0)] {
            assert!(quotas.take(&record(&entity(text), &name, Some(value)), &mut Delta::default()));
        }
        assert_eq!(["10.0.0.7", "10.0.0.8"].map(|ip| quotas.connections(&[ip])), [Some(2.0), Some(5.0)]);
    }
}
