//! Client quotas by user, client id, both, or IP address.

use crate::delta::Delta;
use crate::generated::Record;
use crate::generated::client_quota_record::EntityData;
use imbl::OrdMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use types::Text;

/// What the kinds of an entity are called.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// What a limit is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Limit {
    /// Bytes in a second that producers send.
    Produce,
    /// Bytes in a second that consumers fetch.
    Fetch,
    /// The part of one thread's time that requests take, in percent.
    Time,
    /// Partitions in a second that are created and deleted.
    Mutations,
    /// Connections in a second from one address.
    Connections,
}

/// All limits by Kafka's names.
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

/// Whom a limit is for: kinds (`user`, `client-id`, `ip`) with names, in the order of the kinds. None is whoever has no
/// limit of its own.
pub type Entity = Vec<(Text, Option<Text>)>;

/// A limit that holds for a client, and with whom the client shares it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share {
    pub value: f64,
    /// Only what this user does counts, not what others do under the same client id.
    pub by_user: bool,
    /// Only what is done under this client id counts, not all that the user does.
    pub by_client: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas {
    limits: OrdMap<Entity, OrdMap<Text, f64>>,
    counters: Counters,
}

/// Room for what this node's shards count of the limits. It hangs here because the image is what they have in common; what
/// the numbers mean, only the broker knows, and two images differ in limits alone.
#[derive(Clone, Debug, Default)]
pub struct Counters(Arc<OnceLock<Box<[AtomicU64]>>>);

impl PartialEq for Counters {
    fn eq(&self, _: &Counters) -> bool {
        true
    }
}

impl Counters {
    /// All of them: as many as were asked for first, and 0 at the beginning.
    pub fn all(&self, count: usize) -> &[AtomicU64] {
        self.0.get_or_init(|| (0..count).map(|_| AtomicU64::new(0)).collect())
    }
}

impl Quotas {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// Whether nothing was changed between the two.
    #[must_use]
    pub fn is_same(&self, other: &Quotas) -> bool {
        self.limits.ptr_eq(&other.limits)
    }

    /// The limits of one entity by their names.
    #[must_use]
    pub fn of(&self, entity: &Entity) -> Option<&OrdMap<Text, f64>> {
        self.limits.get(entity)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Entity, &OrdMap<Text, f64>)> {
        self.limits.iter()
    }

    /// How many limits there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.limits.values().map(OrdMap::len).sum()
    }

    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The limit of a user under a client id. As in Kafka the nearest that is set counts: one for both goes before the user's,
    /// and the user's before the client id's.
    #[must_use]
    pub fn share(&self, limit: Limit, user: &str, client: &str) -> Option<Share> {
        let named = |kind, name: Option<&str>| (Text::from_static(kind), name.map(Text::from));
        let (user, client) = (Some(user), Some(client).filter(|client| !client.is_empty()));
        let both = |user, name| client.map(|_| vec![named(CLIENT_ID, name), named(USER, user)]);
        let user_alone = |user| Some(vec![named(USER, user)]);
        let client_alone = |name| client.map(|_| vec![named(CLIENT_ID, name)]);
        let nearest = [
            (both(user, client), true, true),
            (both(user, None), true, true),
            (user_alone(user), true, false),
            (both(None, client), true, true),
            (both(None, None), true, true),
            (user_alone(None), true, false),
            (client_alone(client), false, true),
            (client_alone(None), false, true),
        ];
        nearest.into_iter().find_map(|(entity, by_user, by_client)| {
            let value = *self.of(&entity?)?.get(limit.name())?;
            Some(Share { value, by_user, by_client })
        })
    }

    /// How many connections may be made in a second from an address, which people write in these ways.
    #[must_use]
    pub fn connections(&self, ways: &[&str]) -> Option<f64> {
        let names = ways.iter().copied().map(Some).chain([None]);
        let of = |name: Option<&str>| self.of(&vec![(Text::from_static(IP), name.map(Text::from))]);
        names.filter_map(of).find_map(|limits| limits.get(Limit::Connections.name()).copied())
    }

    /// Takes a record of a limit; false where it is none.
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

/// Sets a limit, or takes it away.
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

    /// `user=alice client-id`: a kind without a name is its default.
    fn entity(text: &str) -> Entity {
        let part = |word: &str| match word.split_once('=') {
            Some((kind, name)) => (Text::from(kind), Some(Text::from(name))),
            None => (Text::from(word), None),
        };
        let mut entity: Entity = text.split_whitespace().map(part).collect();
        entity.sort();
        entity
    }

    /// From the nearest to the farthest, each with whether the user and the client id count.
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

    fn told(share: Option<Share>) -> Option<(f64, &'static str)> {
        let share = share?;
        let whose = match (share.by_user, share.by_client) {
            (true, true) => "both",
            (true, false) => "user",
            (false, _) => "client",
        };
        Some((share.value, whose))
    }

    #[test]
    fn the_nearest_limit_counts() {
        let mut quotas = Quotas::default();
        let name = Text::from_static(Limit::Produce.name());
        assert_eq!(quotas.share(Limit::Produce, "alice", "c"), None);
        for (number, (text, whose)) in PRECEDENCE.into_iter().enumerate().rev() {
            let value = number as f64;
            assert!(quotas.take(&record(&entity(text), &name, Some(value)), &mut Delta::default()));
            assert_eq!(told(quotas.share(Limit::Produce, "alice", "c")), Some((value, whose)), "{text}");
            assert_eq!(quotas.share(Limit::Fetch, "alice", "c"), None);
        }
        assert_eq!(told(quotas.share(Limit::Produce, "alice", "d")), Some((1.0, "both")));
        assert_eq!(told(quotas.share(Limit::Produce, "bob", "c")), Some((3.0, "both")));
        assert_eq!(told(quotas.share(Limit::Produce, "bob", "d")), Some((4.0, "both")));
        // Who says no client id has none that a limit could be for.
        assert_eq!(told(quotas.share(Limit::Produce, "alice", "")), Some((2.0, "user")));
        assert_eq!(told(quotas.share(Limit::Produce, "bob", "")), Some((5.0, "user")));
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
