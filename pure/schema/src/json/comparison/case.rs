//! What is known about a value that several subschemas accept. Leaving a keyword out only allows more values, which is safe.

use super::{Comparison, Goal, Part, Stop};
use crate::json::graph::{Assertions, Bound, Counts, Node, Types};
use crate::json::validation;
use crate::json::value::Value;
use std::collections::BTreeSet;

/// The levels of required properties and unions that are searched for a contradiction.
const CONTRADICTION_DEPTH_MAX: usize = 4;

static CONSTANTS: [Value<'static>; 3] = [Value::Null, Value::Bool(false), Value::Bool(true)];

pub(super) struct Case<'g> {
    pub given: Vec<Part>,
    /// `given`, and all that `allOf` and `$ref` add, in order.
    pub parts: Vec<(Part, &'g Node)>,
    pub types: Types,
}

impl<'g> Case<'g> {
    pub fn goal(&self, target: Part) -> Goal {
        Goal::new(&self.given, self.types, target)
    }

    pub fn goal_with(&self, more: &[Part], target: Part) -> Goal {
        Goal::new(&[&self.given, more].concat(), self.types, target)
    }

    pub fn has(&self, part: Part) -> bool {
        self.parts.binary_search_by_key(&part, |(part, _)| *part).is_ok()
    }

    pub fn assertions(&self) -> impl Iterator<Item = &'g Assertions> {
        self.parts.iter().map(|&(_, node)| &node.assertions)
    }

    pub fn counts(&self, keyword: fn(&Assertions) -> Counts) -> Counts {
        self.assertions().map(keyword).fold(Counts::ANY, Counts::and)
    }

    pub fn bound(&self, keyword: fn(&Assertions) -> Option<Bound>) -> Option<Bound> {
        let bound = self.assertions().filter_map(keyword).reduce(Bound::tighter)?;
        Some(if self.types.overlaps(Types::FRACTION) { bound } else { bound.for_integers() })
    }

    pub fn required(&self) -> BTreeSet<&'g str> {
        self.assertions().flat_map(|assertions| &assertions.required).map(String::as_str).collect()
    }

    /// The types whose ranges no value is in.
    fn impossible_types(&self) -> Types {
        let bounds = self.bound(|assertions| assertions.minimum).zip(self.bound(|assertions| assertions.maximum));
        let verdicts = [
            (Types::NUMBER, bounds.is_some_and(|(min, max)| !min.allows(max.number) || !max.allows(min.number))),
            (Types::STRING, self.counts(|assertions| assertions.length).is_empty()),
            (Types::ARRAY, self.counts(|assertions| assertions.item_count).is_empty()),
            (Types::OBJECT, self.counts(|assertions| assertions.property_count).is_empty()),
        ];
        verdicts.into_iter().filter(|(_, is_empty)| *is_empty).fold(Types::NONE, |all, (types, _)| all | types)
    }
}

impl<'g> Comparison<'g> {
    #[inline(never)]
    pub(super) fn case(&mut self, given: &[Part], mut types: Types) -> Result<Case<'g>, Stop> {
        let (mut parts, mut pending) = (BTreeSet::new(), given.to_vec());
        while let Some(part) = pending.pop() {
            if parts.insert(part) {
                let node = self.node(part);
                self.spend(1 + node.all_of.len())?;
                types = types & node.assertions.types;
                pending.extend(node.all_of.iter().map(|&id| part.to(id)));
            }
        }
        let parts = parts.into_iter().map(|part| (part, self.node(part))).collect();
        let case = Case { given: given.to_vec(), parts, types };
        Ok(Case { types: types.without(case.impossible_types()), ..case })
    }

    /// The branches of the first `anyOf` or `oneOf` of which the case has none.
    #[inline(never)]
    pub(super) fn open_union(&mut self, case: &Case<'g>) -> Result<Option<Vec<Part>>, Stop> {
        for &(part, node) in &case.parts {
            for union in [&node.any_of, &node.one_of] {
                self.spend(union.len() / 8)?;
                if !union.is_empty() && !union.iter().any(|&id| case.has(part.to(id))) {
                    return Ok(Some(union.iter().map(|&id| part.to(id)).collect()));
                }
            }
        }
        Ok(None)
    }

    pub(super) fn accepts(&mut self, part: Part, value: &Value<'_>) -> Result<bool, Stop> {
        let (graph, id) = self.locate(part);
        let verdict = validation::accepts(graph, id, value, &mut self.steps);
        self.limit(verdict)
    }

    /// All values of the case, if they are few.
    pub(super) fn values(&mut self, case: &Case<'g>) -> Result<Option<Vec<&'g Value<'static>>>, Stop> {
        let listed = case.assertions().filter_map(|assertions| assertions.values.as_ref());
        let candidates: Vec<&'g Value<'static>> = match listed.min_by_key(|values| values.len()) {
            Some(values) => values.iter().collect(),
            None if case.types.without(Types::NULL | Types::BOOLEAN) == Types::NONE => CONSTANTS.iter().collect(),
            None => return Ok(None),
        };
        self.spend(candidates.len())?;
        let mut values = Vec::new();
        'candidates: for value in candidates.into_iter().filter(|value| case.types.overlaps(Types::of(value))) {
            // The last is the most specific, so it is the likeliest to refuse.
            for &part in case.given.iter().rev() {
                if !self.accepts(part, value)? {
                    continue 'candidates;
                }
            }
            values.push(value);
        }
        Ok(Some(values))
    }

    /// Whether the case surely has no value. This pursues no goal, because assuming one here would be circular.
    pub(super) fn is_empty(&mut self, case: &Case<'g>, depth: usize) -> Result<bool, Stop> {
        if let Some(values) = self.values(case)? {
            return Ok(values.is_empty());
        } else if depth == 0 {
            return Ok(false);
        }
        if case.types == Types::OBJECT {
            self.spend(case.parts.iter().map(|(_, node)| node.names_weight).sum())?;
            let layers = self.layers(case)?;
            for name in case.required() {
                let given = self.property(&layers, name)?;
                let property = self.case(&given, Types::ALL)?;
                if self.is_empty(&property, depth - 1)? {
                    return Ok(true);
                }
            }
        }
        let Some(branches) = self.open_union(case)? else { return Ok(false) };
        for branch in branches {
            let branch = self.case(&[&case.given[..], &[branch]].concat(), case.types)?;
            if !self.is_empty(&branch, depth - 1)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether `other` surely accepts no value of the case.
    pub(super) fn excludes(&mut self, case: &Case<'g>, other: Part) -> Result<bool, Stop> {
        let both = self.case(&[&case.given[..], &[other]].concat(), case.types)?;
        // Most branches differ in a type or a tag, which a shallow search finds.
        if self.is_empty(&both, 1)? || self.is_empty(&both, CONTRADICTION_DEPTH_MAX)? {
            return Ok(true);
        }
        for &(part, node) in &case.parts {
            self.spend(node.one_of.len())?;
            let chosen = node.one_of.iter().position(|&id| case.has(part.to(id)));
            let rivals = node.one_of.iter().enumerate().filter(|(index, _)| chosen.is_some_and(|one| one != *index));
            for &refused in rivals.map(|(_, id)| id).chain(&node.not) {
                if self.holds(&Goal::new(&[other], both.types, part.to(refused))) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
