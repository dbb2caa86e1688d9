//! The cluster's ACLs, indexed by resource pattern and principal so that authorization does not scan them.
//!
//! A persistent structure, like the image that holds it: clones share their data.

use super::{Acl, Cidr, Filter, Operation, PatternType, Permission, ResourceType};
use imbl::OrdMap;
use std::ops::Bound;
use std::sync::Arc;
use types::{Text, Uuid};

impl FromIterator<Acl> for AclIndex {
    fn from_iter<I: IntoIterator<Item = Acl>>(acls: I) -> AclIndex {
        let mut rules = AclIndex::default();
        acls.into_iter().for_each(|acl| rules.add(&acl));
        rules
    }
}

/// The index key of an ACL: its resource pattern and principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    pattern: Pattern,
    principal: Text,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    kind: PatternType,
    resource: ResourceType,
    name: Text,
}

/// The remaining fields of an ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub id: Uuid,
    pub host: Text,
    /// The host, if it is in CIDR notation.
    pub range: Option<Cidr>,
    pub operation: Operation,
    pub permission: Permission,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclIndex {
    /// As stored in the metadata log.
    acls: OrdMap<Uuid, Arc<Acl>>,
    entries: OrdMap<Key, Arc<Vec<Entry>>>,
    /// The number of ACLs per pattern, over all principals.
    patterns: OrdMap<Pattern, usize>,
}

/// `None` if the ACL has a code that this release does not know. As in Kafka, such an ACL is kept but has no effect.
fn read(acl: &Acl) -> Option<(Key, Entry)> {
    let pattern = Pattern {
        kind: PatternType::from_code(acl.pattern_type)?,
        resource: ResourceType::from_code(acl.resource_type)?,
        name: acl.resource_name.clone(),
    };
    let entry = Entry {
        id: acl.id,
        host: acl.host.clone(),
        range: Cidr::parse(&acl.host),
        operation: Operation::from_code(acl.operation)?,
        permission: Permission::from_code(acl.permission_type)?,
    };
    Some((Key { pattern, principal: acl.principal.clone() }, entry))
}

impl AclIndex {
    #[must_use]
    pub fn len(&self) -> usize {
        self.acls.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.acls.is_empty()
    }

    /// All ACLs, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.acls.values().map(AsRef::as_ref)
    }

    pub fn matching<'a>(&'a self, filter: &'a Filter) -> impl Iterator<Item = &'a Acl> {
        self.iter().filter(|acl| filter.matches(acl))
    }

    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<&Acl> {
        self.acls.get(&id).map(AsRef::as_ref)
    }

    /// Whether an ACL exists that differs at most in its id.
    pub(crate) fn has(&self, acl: &Acl) -> bool {
        read(acl).is_some_and(|(key, wanted)| {
            let known = self.entries.get(&key);
            known.is_some_and(|known| known.iter().any(|entry| Entry { id: wanted.id, ..entry.clone() } == wanted))
        })
    }

    pub(crate) fn add(&mut self, acl: &Acl) {
        self.remove(acl.id);
        let acl = Acl {
            resource_name: acl.resource_name.detached(),
            principal: acl.principal.detached(),
            host: acl.host.detached(),
            ..acl.clone()
        };
        if let Some((key, entry)) = read(&acl) {
            *self.patterns.entry(key.pattern.clone()).or_default() += 1;
            Arc::make_mut(self.entries.entry(key).or_default()).push(entry);
        }
        self.acls.insert(acl.id, Arc::new(acl));
    }

    /// Returns the removed ACL.
    pub(crate) fn remove(&mut self, id: Uuid) -> Option<Arc<Acl>> {
        let removed = self.acls.remove(&id)?;
        let Some((key, _)) = read(&removed) else { return Some(removed) };
        match self.patterns.get(&key.pattern).copied().unwrap_or_default() {
            0 | 1 => self.patterns.remove(&key.pattern),
            count => self.patterns.insert(key.pattern.clone(), count - 1),
        };
        if let Some(entries) = self.entries.get_mut(&key) {
            let entries = Arc::make_mut(entries);
            entries.retain(|entry| entry.id != id);
            if entries.is_empty() {
                self.entries.remove(&key);
            }
        }
        Some(removed)
    }

    /// The patterns with ACLs that match a resource: its literal name, the wildcard, and its prefixes.
    pub(super) fn over(&self, resource: ResourceType, name: &str) -> Vec<Found<'_>> {
        let literal = |name: &str| Pattern { kind: PatternType::Literal, resource, name: Text::from(name) };
        let mut found = vec![literal(name)];
        found.extend((name != super::ANY).then(|| literal(super::ANY)));
        found.retain(|pattern| self.patterns.contains_key(pattern));
        found.extend(self.prefixes(resource, name));
        found.into_iter().map(|pattern| Found { rules: self, pattern }).collect()
    }

    /// A principal's ACLs for one resource type, with their patterns.
    pub(super) fn of_type<'a>(
        &'a self,
        resource: ResourceType,
        principal: &'a Text,
    ) -> impl Iterator<Item = (PatternType, &'a Text, &'a Entry)> {
        let of = move |kind: PatternType| {
            let first = Pattern { kind, resource, name: Text::default() };
            let patterns = self.patterns.range((Bound::Included(first), Bound::Unbounded)).map(|(pattern, _)| pattern);
            patterns.take_while(move |pattern| pattern.kind == kind && pattern.resource == resource)
        };
        let entries = move |pattern: &'a Pattern| {
            let key = Key { pattern: pattern.clone(), principal: principal.clone() };
            let entries = self.entries.get(&key).map_or(&[][..], |entries| entries.as_slice());
            entries.iter().map(move |entry| (pattern.kind, &pattern.name, entry))
        };
        PatternType::EACH.iter().flat_map(move |kind| of(*kind)).flat_map(entries)
    }

    /// The prefixes of `name` that have ACLs, longest first. After a mismatch the search skips to the common prefix,
    /// because no pattern in between can match.
    fn prefixes(&self, resource: ResourceType, name: &str) -> Vec<Pattern> {
        let prefix = |name: &str| Pattern { kind: PatternType::Prefixed, resource, name: Text::from(name) };
        let (first, mut found) = (prefix(""), Vec::new());
        let mut end = Bound::Included(prefix(name));
        while let Some((known, _)) = self.patterns.range((Bound::Included(first.clone()), end)).next_back() {
            let common = common(&known.name, name);
            if common < known.name.len() {
                end = Bound::Included(prefix(&name[..common]));
                continue;
            }
            found.push(known.clone());
            if common == 0 {
                break;
            }
            end = Bound::Excluded(known.clone());
        }
        found
    }
}

/// The length in bytes of the common prefix, rounded down to a character boundary.
fn common(one: &str, other: &str) -> usize {
    let same = one.bytes().zip(other.bytes()).take_while(|(one, other)| one == other).count();
    other.floor_char_boundary(same).min(one.floor_char_boundary(same))
}

/// A pattern that has ACLs.
pub(super) struct Found<'a> {
    rules: &'a AclIndex,
    pub(super) pattern: Pattern,
}

impl<'a> Found<'a> {
    /// The pattern's ACLs for one principal.
    pub fn entries(&self, principal: &Text) -> &'a [Entry] {
        let key = Key { pattern: self.pattern.clone(), principal: principal.clone() };
        self.rules.entries.get(&key).map_or(&[], |entries| entries.as_slice())
    }
}
