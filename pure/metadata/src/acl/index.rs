//! The cluster's ACLs, indexed by resource pattern and principal so that authorization does not scan them.
//!
//! A persistent structure, like the image that holds it: clones share their data.

use super::{Acl, Cidr, Filter, Operation, PatternType, Permission, ResourceType};
use imbl::OrdMap;
use std::ops::Bound;
use std::sync::Arc;
use types::{Text, Uuid};

impl FromIterator<Acl> for Rules {
    fn from_iter<I: IntoIterator<Item = Acl>>(acls: I) -> Rules {
        let mut rules = Rules::default();
        acls.into_iter().for_each(|acl| rules.add(&acl));
        rules
    }
}

/// What a rule names: its resources, and whom it is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    pattern: Pattern,
    principal: Text,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    kind: PatternType,
    resource: ResourceType,
    name: Text,
}

/// The rest of a rule.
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
pub struct Rules {
    /// As the log has them.
    acls: OrdMap<Uuid, Arc<Acl>>,
    entries: OrdMap<Place, Arc<Vec<Entry>>>,
    /// How many rules there are of each pattern, whomever they are for.
    patterns: OrdMap<Pattern, usize>,
}

/// A rule whose numbers this version knows. Others are kept, and decide nothing, as with Kafka.
fn read(acl: &Acl) -> Option<(Place, Entry)> {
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
    Some((Place { pattern, principal: acl.principal.clone() }, entry))
}

impl Rules {
    #[must_use]
    pub fn len(&self) -> usize {
        self.acls.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.acls.is_empty()
    }

    /// All of them, by their ids.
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

    /// Whether there is a rule that says the same.
    pub(crate) fn has(&self, acl: &Acl) -> bool {
        read(acl).is_some_and(|(place, wanted)| {
            let known = self.entries.get(&place);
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
        if let Some((place, entry)) = read(&acl) {
            *self.patterns.entry(place.pattern.clone()).or_default() += 1;
            Arc::make_mut(self.entries.entry(place).or_default()).push(entry);
        }
        self.acls.insert(acl.id, Arc::new(acl));
    }

    /// Gives back the rule that is gone.
    pub(crate) fn remove(&mut self, id: Uuid) -> Option<Arc<Acl>> {
        let gone = self.acls.remove(&id)?;
        let Some((place, _)) = read(&gone) else { return Some(gone) };
        match self.patterns.get(&place.pattern).copied().unwrap_or_default() {
            0 | 1 => self.patterns.remove(&place.pattern),
            count => self.patterns.insert(place.pattern.clone(), count - 1),
        };
        if let Some(entries) = self.entries.get_mut(&place) {
            let entries = Arc::make_mut(entries);
            entries.retain(|entry| entry.id != id);
            if entries.is_empty() {
                self.entries.remove(&place);
            }
        }
        Some(gone)
    }

    /// The patterns that a resource falls under: its own name, any name, and each prefix of it that has rules.
    pub(super) fn over(&self, resource: ResourceType, name: &str) -> Vec<Found<'_>> {
        let literal = |name: &str| Pattern { kind: PatternType::Literal, resource, name: Text::from(name) };
        let mut found = vec![literal(name)];
        found.extend((name != super::ANY).then(|| literal(super::ANY)));
        found.retain(|pattern| self.patterns.contains_key(pattern));
        found.extend(self.prefixes(resource, name));
        found.into_iter().map(|pattern| Found { rules: self, pattern }).collect()
    }

    /// All patterns of one type of resource, with the rules for one principal.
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
            let place = Place { pattern: pattern.clone(), principal: principal.clone() };
            let entries = self.entries.get(&place).map_or(&[][..], |entries| entries.as_slice());
            entries.iter().map(move |entry| (pattern.kind, &pattern.name, entry))
        };
        PatternType::EACH.iter().flat_map(move |kind| of(*kind)).flat_map(entries)
    }

    /// The prefixes of a name that have rules, the longest first. Between two of them nothing is looked at: what sorts
    /// there shares less of the name than the last one looked at.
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

/// How many bytes two names have in common at their beginning, in whole characters.
fn common(one: &str, other: &str) -> usize {
    let same = one.bytes().zip(other.bytes()).take_while(|(one, other)| one == other).count();
    other.floor_char_boundary(same).min(one.floor_char_boundary(same))
}

/// A pattern that has rules.
pub(super) struct Found<'a> {
    rules: &'a Rules,
    pattern: Pattern,
}

impl<'a> Found<'a> {
    /// What is there for one principal.
    pub fn entries(&self, principal: &Text) -> &'a [Entry] {
        let place = Place { pattern: self.pattern.clone(), principal: principal.clone() };
        self.rules.entries.get(&place).map_or(&[], |entries| entries.as_slice())
    }
}
