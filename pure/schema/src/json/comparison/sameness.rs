//! Finds subschemas that differ only in annotations and in where they are. They are compatible whatever keywords they use.

use super::{Comparison, Part, Stop};
use crate::json::graph::{Id, Node};
use std::collections::BTreeSet;

impl Comparison<'_> {
    /// Follows a subschema that is only a reference.
    pub(super) fn referent(&mut self, mut part: Part) -> Result<Part, Stop> {
        while let [id] = self.node(part).all_of[..]
            && has_same_keywords(self.node(part), &Node { all_of: vec![id], ..Node::default() })
        {
            self.spend(1)?;
            part = part.to(id);
        }
        Ok(part)
    }

    /// A loop, because references can make a graph deeper than any stack.
    pub(super) fn is_same(&mut self, left: Part, right: Part) -> Result<bool, Stop> {
        // Each pair, with the position of the pair that led to it.
        let mut pairs = vec![((left, right), 0)];
        let mut seen = BTreeSet::from([(left, right)]);
        let mut position = 0;
        while let Some(&((left, right), _)) = pairs.get(position) {
            let known = self.sameness.get(&(left, right)).copied();
            let (left_node, right_node) = (self.node(left), self.node(right));
            self.spend(if known.is_some() { 1 } else { 8 + weight(left_node).min(weight(right_node)) })?;
            if !known.unwrap_or_else(|| has_same_keywords(left_node, right_node)) {
                while position > 0 {
                    self.sameness.insert(pairs[position].0, false);
                    position = pairs[position].1;
                }
                self.sameness.insert(pairs[0].0, false);
                return Ok(false);
            }
            if known.is_none() {
                let below = children(left_node).zip(children(right_node));
                let below = below.map(|(left_id, right_id)| (left.to(left_id), right.to(right_id)));
                pairs.extend(below.filter(|pair| seen.insert(*pair)).map(|pair| (pair, position)));
            }
            position += 1;
        }
        self.sameness.extend(seen.into_iter().map(|pair| (pair, true)));
        Ok(true)
    }
}

fn has_same_keywords(left: &Node, right: &Node) -> bool {
    lists(left).map(Vec::len) == lists(right).map(Vec::len)
        && singles(left).map(|id| id.is_some()) == singles(right).map(|id| id.is_some())
        && left.assertions == right.assertions
        && left.properties.keys().eq(right.properties.keys())
        && left.dependent_schemas.keys().eq(right.dependent_schemas.keys())
        && left.pattern_properties.iter().map(|rule| &rule.0).eq(right.pattern_properties.iter().map(|rule| &rule.0))
}

fn weight(node: &Node) -> usize {
    let values = node.assertions.values.as_ref().map_or(0, BTreeSet::len);
    let maps = node.properties.len() + node.dependent_schemas.len() + node.pattern_properties.len();
    values + node.values_weight + node.names_weight + maps + lists(node).map(Vec::len).iter().sum::<usize>()
}

fn children(node: &Node) -> impl Iterator<Item = Id> {
    let named = node.properties.values().chain(node.dependent_schemas.values());
    let patterns = node.pattern_properties.iter().map(|(_, id)| id);
    lists(node).into_iter().flatten().chain(named).chain(patterns).copied().chain(singles(node).into_iter().flatten())
}

fn lists(node: &Node) -> [&Vec<Id>; 4] {
    [&node.all_of, &node.any_of, &node.one_of, &node.prefix_items]
}

fn singles(node: &Node) -> [Option<Id>; 10] {
    [
        node.not,
        node.condition,
        node.then,
        node.otherwise,
        node.additional_properties,
        node.unevaluated_properties,
        node.property_names,
        node.items,
        node.unevaluated_items,
        node.contains,
    ]
}
