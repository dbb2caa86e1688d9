//! The subschemas of a schema and its references, without annotations and without the differences between drafts.

use super::number::Number;
use super::pattern::Pattern;
use super::value::Value;
use crate::memory;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::{BitAnd, BitOr, Index};
use std::sync::Arc;

/// Every cycle in it passes into an item, a property or a property's name.
pub struct Graph(pub Vec<Node>);

impl Graph {
    pub fn memory_bytes(&self) -> usize {
        let patterns = self.0.iter().flat_map(|node| {
            node.pattern_properties.iter().map(|(pattern, _)| pattern).chain(&node.assertions.pattern)
        });
        let distinct = BTreeMap::from_iter(patterns.map(|pattern| (Arc::as_ptr(pattern), pattern.memory_bytes())));
        memory::list(&self.0) + self.0.iter().map(Node::memory_bytes).chain(distinct.into_values()).sum::<usize>()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(pub usize);

pub const ROOT: Id = Id(0);

impl Index<Id> for Graph {
    type Output = Node;

    fn index(&self, id: Id) -> &Node {
        &self.0[id.0]
    }
}

#[derive(Default)]
pub struct Node {
    pub assertions: Assertions,
    /// Includes the target of `$ref`.
    pub all_of: Vec<Id>,
    pub any_of: Vec<Id>,
    pub one_of: Vec<Id>,
    pub not: Option<Id>,
    pub condition: Option<Id>,
    pub then: Option<Id>,
    pub otherwise: Option<Id>,
    pub dependent_schemas: BTreeMap<String, Id>,
    pub properties: BTreeMap<String, Id>,
    pub pattern_properties: Vec<(Arc<Pattern>, Id)>,
    pub additional_properties: Option<Id>,
    pub unevaluated_properties: Option<Id>,
    pub property_names: Option<Id>,
    pub prefix_items: Vec<Id>,
    /// The items after the prefix.
    pub items: Option<Id>,
    pub unevaluated_items: Option<Id>,
    pub contains: Option<Id>,
    /// The steps that looking up a value in `enum` can take.
    pub values_weight: usize,
    /// The steps that reading the names in this node takes.
    pub names_weight: usize,
    /// Only chooses the wording of an incompatibility.
    pub has_default: bool,
}

/// The keywords that have no subschemas.
#[derive(Default, PartialEq)]
pub struct Assertions {
    pub types: Types,
    /// `enum` and `const`.
    pub values: Option<BTreeSet<Value<'static>>>,
    pub minimum: Option<Bound>,
    pub maximum: Option<Bound>,
    pub multiple_of: Option<Number>,
    pub length: Counts,
    pub pattern: Option<Arc<Pattern>>,
    pub item_count: Counts,
    pub has_unique_items: bool,
    pub contains_count: Counts,
    /// Since 2020-12, `unevaluatedItems` skips what `contains` matched.
    pub contains_evaluates: bool,
    pub property_count: Counts,
    pub required: BTreeSet<String>,
    pub dependent_required: BTreeMap<String, BTreeSet<String>>,
}

impl Node {
    /// The subschemas that apply to the same value as this one.
    pub fn in_place(&self) -> impl Iterator<Item = Id> {
        let lists = self.all_of.iter().chain(&self.any_of).chain(&self.one_of).chain(self.dependent_schemas.values());
        lists.copied().chain([self.not, self.condition, self.then, self.otherwise].into_iter().flatten())
    }

    fn memory_bytes(&self) -> usize {
        let Assertions { values, required, dependent_required, .. } = &self.assertions;
        let lists = [&self.all_of, &self.any_of, &self.one_of, &self.prefix_items].map(memory::list);
        let maps = [&self.dependent_schemas, &self.properties].map(memory::map);
        let sets = dependent_required.values().chain([required]).map(memory::set);
        let values = values.iter().map(|values| {
            memory::tree::<Value<'_>>(values.len()) + values.iter().map(Value::memory_bytes).sum::<usize>()
        });
        let others = [memory::list(&self.pattern_properties), memory::map(dependent_required)];
        lists.into_iter().chain(maps).chain(sets).chain(values).chain(others).sum()
    }
}

/// A set of JSON types, in which a number is either an integer or a fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types(u8);

impl Types {
    pub const NONE: Types = Types(0);
    pub const NULL: Types = Types(1);
    pub const BOOLEAN: Types = Types(2);
    pub const INTEGER: Types = Types(4);
    pub const FRACTION: Types = Types(8);
    pub const NUMBER: Types = Types(4 | 8);
    pub const STRING: Types = Types(16);
    pub const ARRAY: Types = Types(32);
    pub const OBJECT: Types = Types(64);
    pub const ALL: Types = Types(127);

    const NAMES: [(&str, Types); 7] = [
        ("null", Types::NULL),
        ("boolean", Types::BOOLEAN),
        ("number", Types::NUMBER),
        ("integer", Types::INTEGER),
        ("string", Types::STRING),
        ("array", Types::ARRAY),
        ("object", Types::OBJECT),
    ];

    pub fn named(name: &str) -> Types {
        Types::NAMES.iter().find(|(known, _)| *known == name).map_or(Types::NONE, |(_, types)| *types)
    }

    pub fn of(value: &Value<'_>) -> Types {
        match value {
            Value::Null => Types::NULL,
            Value::Bool(_) => Types::BOOLEAN,
            Value::Number(number) if number.is_integer() => Types::INTEGER,
            Value::Number(_) => Types::FRACTION,
            Value::String(_) => Types::STRING,
            Value::Array(_) => Types::ARRAY,
            Value::Object(_) => Types::OBJECT,
        }
    }

    pub fn overlaps(self, other: Types) -> bool {
        self & other != Types::NONE
    }

    pub fn without(self, other: Types) -> Types {
        Types(self.0 & !other.0)
    }

    pub fn each(self) -> impl Iterator<Item = Types> {
        (0..7).map(|bit| Types(1 << bit)).filter(move |one| self.overlaps(*one))
    }
}

impl Default for Types {
    fn default() -> Types {
        Types::ALL
    }
}

impl BitAnd for Types {
    type Output = Types;

    fn bitand(self, other: Types) -> Types {
        Types(self.0 & other.0)
    }
}

impl BitOr for Types {
    type Output = Types;

    fn bitor(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }
}

impl fmt::Display for Types {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hidden = if self.overlaps(Types::FRACTION) { Types::INTEGER } else { Types::NUMBER };
        let names = Types::NAMES.iter().filter(|(_, types)| self.overlaps(*types) && *types != hidden);
        let names: Vec<_> = names.map(|(name, _)| *name).collect();
        formatter.write_str(&if names.is_empty() { "nothing".to_owned() } else { names.join(" or ") })
    }
}

/// A minimum or a maximum.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bound {
    pub number: Number,
    /// The side of the numbers that it allows.
    pub side: Ordering,
    pub is_exclusive: bool,
}

impl Bound {
    pub fn allows(self, number: Number) -> bool {
        let order = number.cmp(&self.number);
        order == self.side || (order.is_eq() && !self.is_exclusive)
    }

    /// Whether it allows all that another bound of its side does.
    pub fn covers(self, other: Bound) -> bool {
        self.allows(other.number) || (self.number == other.number && other.is_exclusive)
    }

    pub fn tighter(self, other: Bound) -> Bound {
        if self.covers(other) { other } else { self }
    }

    pub fn for_integers(self) -> Bound {
        let next = self.number.next_integer(self.side, !self.is_exclusive);
        next.map_or(self, |number| Bound { number, is_exclusive: false, ..self })
    }

    pub fn keyword(self) -> &'static str {
        match (self.side.is_gt(), self.is_exclusive) {
            (true, false) => "minimum",
            (true, true) => "exclusiveMinimum",
            (false, false) => "maximum",
            (false, true) => "exclusiveMaximum",
        }
    }
}

/// An inclusive range of lengths or counts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Counts {
    pub min: usize,
    pub max: usize,
}

impl Counts {
    pub const ANY: Counts = Counts { min: 0, max: usize::MAX };

    pub fn and(self, other: Counts) -> Counts {
        Counts { min: self.min.max(other.min), max: self.max.min(other.max) }
    }

    pub fn is_empty(self) -> bool {
        self.min > self.max
    }
}

impl Default for Counts {
    fn default() -> Counts {
        Counts::ANY
    }
}
