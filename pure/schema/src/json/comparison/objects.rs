//! The rules for objects, whose content model is open, closed or partially open.

use super::scalars::Limits;
use super::{Case, Comparison, Goal, Outcome, Part, Stop};
use crate::json::graph::{Node, Types};
use crate::json::pattern::Pattern;
use crate::json::text::quoted;
use std::collections::BTreeSet;

const PROPERTIES: Limits = [
    ["minProperties", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"],
    ["maxProperties", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"],
];

/// Subschemas that declare properties by name or pattern, and the schema of all other properties.
pub(super) struct Layer<'g> {
    declaring: Vec<(Part, &'g Node)>,
    rest: Option<Part>,
    /// `rest` is `unevaluatedProperties`, so the layer says nothing about the declared properties.
    is_unevaluated: bool,
}

impl<'g> Layer<'g> {
    fn of(part: Part, node: &'g Node) -> Layer<'g> {
        let rest = node.additional_properties.map(|id| part.to(id));
        Layer { declaring: vec![(part, node)], rest, is_unevaluated: false }
    }

    fn names(&self) -> impl Iterator<Item = &'g str> {
        self.declaring.iter().flat_map(|&(_, node)| node.properties.keys()).map(String::as_str)
    }

    fn has_name(&self, name: &str) -> bool {
        self.declaring.iter().any(|(_, node)| node.properties.contains_key(name))
    }

    fn patterns(&self) -> impl Iterator<Item = (&'g Pattern, Option<Part>)> {
        self.declaring.iter().flat_map(move |&(part, node)| {
            let rules = node.pattern_properties.iter();
            rules.map(move |(pattern, id)| (&**pattern, (!self.is_unevaluated).then(|| part.to(*id))))
        })
    }
}

impl<'g> Comparison<'g> {
    #[inline(never)]
    pub(super) fn compare_objects(&mut self, case: &Case<'g>, target: Part) -> Outcome {
        let written = self.layers(case)?;
        self.compare_presence(case, &written, target)?;
        let node = self.node(target);
        self.compare_layer(&written, &Layer::of(target, node))?;
        if let Some(id) = node.unevaluated_properties {
            // Only what `allOf` and `$ref` declare is sure to be evaluated.
            let declaring = self.case(&[target], Types::ALL)?.parts;
            if !evaluates_all(target, &declaring) {
                self.compare_layer(&written, &Layer { declaring, rest: Some(target.to(id)), is_unevaluated: true })?;
            }
        }
        if let Some(id) = node.property_names {
            let given = case.parts.iter().filter_map(|(part, node)| Some(part.to(node.property_names?)));
            self.require(&Goal::new(&given.collect::<Vec<_>>(), Types::STRING, target.to(id)), &["propertyNames"])?;
        }
        self.compare_dependent_schemas(case, &written, target)
    }

    pub(super) fn layers(&mut self, case: &Case<'g>) -> Result<Vec<Layer<'g>>, Stop> {
        let mut layers = Vec::new();
        for &(part, node) in &case.parts {
            layers.push(Layer::of(part, node));
            if let Some(id) = node.unevaluated_properties {
                let declaring = self.scope(part)?;
                if !evaluates_all(part, &declaring) {
                    layers.push(Layer { declaring, rest: Some(part.to(id)), is_unevaluated: true });
                }
            }
        }
        Ok(layers)
    }

    /// A subschema and all that may apply to the same value through it.
    pub(super) fn scope(&mut self, part: Part) -> Result<Vec<(Part, &'g Node)>, Stop> {
        let (mut parts, mut pending) = (BTreeSet::new(), vec![part]);
        while let Some(part) = pending.pop() {
            self.spend(1)?;
            if parts.insert(part) {
                pending.extend(self.node(part).in_place().map(|id| part.to(id)));
            }
        }
        Ok(parts.into_iter().map(|part| (part, self.node(part))).collect())
    }

    /// The subschemas that apply to a property.
    #[inline(never)]
    pub(super) fn property(&mut self, layers: &[Layer<'g>], name: &str) -> Result<Vec<Part>, Stop> {
        let mut given = Vec::new();
        for layer in layers {
            self.spend(layer.declaring.len() * (1 + name.len() / 64))?;
            let named = layer.declaring.iter().filter_map(|(part, node)| Some(part.to(*node.properties.get(name)?)));
            given.extend(named.filter(|_| !layer.is_unevaluated));
            let mut is_declared = layer.has_name(name);
            for (pattern, schema) in layer.patterns() {
                let verdict = pattern.is_match(name, &mut self.steps);
                if self.limit(verdict)? {
                    is_declared = true;
                    given.extend(schema);
                }
            }
            given.extend(layer.rest.filter(|_| !is_declared));
        }
        Ok(given)
    }

    fn compare_layer(&mut self, written: &[Layer<'g>], read: &Layer<'g>) -> Outcome {
        let mut names: BTreeSet<_> = read.names().collect();
        if read.rest.is_some() || read.patterns().next().is_some() {
            names.extend(written.iter().flat_map(Layer::names));
        }
        self.spend(names.len())?;
        for name in names {
            let given = self.property(written, name)?;
            for target in self.property(std::slice::from_ref(read), name)? {
                let goal = Goal::new(&given, Types::ALL, target);
                if written.iter().any(|layer| layer.has_name(name)) && read.has_name(name) {
                    self.require(&goal, &["properties", name])?;
                } else if !self.holds(&goal) {
                    self.report_property(read, name, &goal)?;
                }
            }
        }
        self.compare_unnamed(written, read)
    }

    /// For a property that only one side names.
    #[inline(never)]
    fn report_property(&mut self, read: &Layer<'g>, name: &str, goal: &Goal) -> Outcome {
        let is_required = read.declaring.iter().any(|(_, node)| node.assertions.required.contains(name));
        let (kind, problem) = if read.has_name(name) && goal.given.is_empty() {
            let kind = match (is_required, self.node(goal.target).has_default) {
                (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
            };
            let problem = "the reader restricts a property that may be anything in the writer, which does not name it \
                           and does not have \"additionalProperties\": false";
            (kind, problem)
        } else if read.has_name(name) {
            let problem = "the reader's property does not accept all that the writer allows under this name";
            ("PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", problem)
        } else if self.is_forbidden(&[goal.target])? {
            ("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the writer has a property that the reader does not allow")
        } else {
            let problem = "the writer has a property that the reader's additional or pattern properties do not cover";
            ("PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", problem)
        };
        self.fail(kind, &["properties", name], format_args!("{problem}"))
    }

    /// The properties that neither side names.
    #[inline(never)]
    fn compare_unnamed(&mut self, written: &[Layer<'g>], read: &Layer<'g>) -> Outcome {
        for (pattern, target) in read.patterns() {
            let Some(target) = target else { continue };
            self.spend(written.iter().map(|layer| 1 + layer.patterns().count()).sum())?;
            let same = written.iter().flat_map(Layer::patterns).filter(|(other, _)| *other == pattern);
            let given: Vec<_> = same.filter_map(|(_, schema)| schema).collect();
            let (goal, steps) = (Goal::new(&given, Types::ALL, target), ["patternProperties", &pattern.source]);
            if !given.is_empty() {
                self.require(&goal, &steps)?;
            } else if !self.covers_unnamed(written, target, &BTreeSet::new())? {
                let problem = "the reader restricts properties that the writer allows with other values";
                self.require_as(&goal, "ADDITIONAL_PROPERTIES_NARROWED", &steps, problem)?;
            }
        }
        let Some(target) = read.rest else { return Ok(()) };
        if self.covers_unnamed(written, target, &read.patterns().map(|(pattern, _)| &*pattern.source).collect())? {
            return Ok(());
        } else if !self.is_reporting {
            return Err(Stop);
        }
        let (keyword, removed, narrowed) = if read.is_unevaluated {
            ("unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED")
        } else {
            ("additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED")
        };
        if self.is_forbidden(&[target])? {
            let problem = format_args!("the writer allows further properties, and the reader does not");
            return self.fail(removed, &[keyword], problem);
        }
        let goal = Goal::new(&written.iter().filter_map(|layer| layer.rest).collect::<Vec<_>>(), Types::ALL, target);
        if goal.given.is_empty() || self.holds(&goal) {
            let problem = format_args!("the writer allows further properties with values that the reader does not");
            return self.fail(narrowed, &[keyword], problem);
        }
        self.require(&goal, &[keyword])
    }

    /// Whether `target` accepts every unnamed property of the writer that matches none of the `exempt` patterns.
    /// In each layer, such a property falls under a pattern or under the rest, and one layer suffices.
    fn covers_unnamed(&mut self, written: &[Layer<'g>], target: Part, exempt: &BTreeSet<&str>) -> Result<bool, Stop> {
        for layer in written {
            self.spend(layer.declaring.len() + layer.patterns().count())?;
            let patterns = layer.patterns().filter(|(pattern, _)| !exempt.contains(&*pattern.source));
            let mut schemas = patterns.map(|(_, schema)| schema).chain([layer.rest]);
            if schemas.all(|schema| self.holds(&Goal::new(schema.as_slice(), Types::ALL, target))) {
                return Ok(true);
            }
        }
        Ok(self.holds(&Goal::new(&[], Types::ALL, target)))
    }

    /// The keywords that say which properties exist.
    #[inline(never)]
    fn compare_presence(&mut self, case: &Case<'g>, written: &[Layer<'g>], target: Part) -> Outcome {
        let node = self.node(target);
        self.spend(case.parts.iter().map(|(_, node)| node.names_weight).sum::<usize>() + node.names_weight)?;
        let required = case.required();
        let mut counts = case.counts(|assertions| assertions.property_count);
        counts.min = counts.min.max(required.len());
        self.compare_counts(counts, node.assertions.property_count, &PROPERTIES)?;
        for name in node.assertions.required.iter().filter(|name| !required.contains(name.as_str())) {
            self.report_required(written, target, name)?;
        }
        for (name, needed) in &node.assertions.dependent_required {
            let lists: Vec<_> = case.assertions().filter_map(|written| written.dependent_required.get(name)).collect();
            self.spend(case.parts.len() + lists.len() * needed.len())?;
            let is_sure = |other: &String| {
                other == name || required.contains(other.as_str()) || lists.iter().any(|list| list.contains(other))
            };
            let Some(missing) = needed.iter().find(|other| !is_sure(other)) else { continue };
            let given = self.property(written, name)?;
            if !self.is_forbidden(&given)? {
                let kind = match lists.first() {
                    Some(list) if list.is_subset(needed) => "DEPENDENCY_ARRAY_EXTENDED",
                    Some(_) => "DEPENDENCY_ARRAY_CHANGED",
                    None => "DEPENDENCY_ARRAY_ADDED",
                };
                let missing = quoted(missing);
                let problem = format_args!("the reader needs {missing} with this property, and the writer does not");
                self.fail(kind, &["dependencies", name], problem)?;
            }
        }
        Ok(())
    }

    fn report_required(&mut self, written: &[Layer<'g>], target: Part, name: &str) -> Outcome {
        let schema = self.node(target).properties.get(name);
        let has_default = schema.is_some_and(|&id| self.node(target.to(id)).has_default);
        let is_new = schema.is_some() && !written.iter().any(|layer| layer.has_name(name));
        let kind = match (is_new && !self.property(written, name)?.is_empty(), has_default) {
            (true, false) => "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
            (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_UNOPEN_CONTENT_MODEL",
            (false, false) => "REQUIRED_ATTRIBUTE_ADDED",
            (false, true) => "REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED",
        };
        let hint = if has_default { ". Validation does not fill in its default, so make it optional" } else { "" };
        let problem = format_args!("the reader requires a property that the writer may leave out{hint}");
        self.fail(kind, &["required", name], problem)
    }

    #[inline(never)]
    fn compare_dependent_schemas(&mut self, case: &Case<'g>, written: &[Layer<'g>], target: Part) -> Outcome {
        for (name, &id) in &self.node(target).dependent_schemas {
            let given = self.property(written, name)?;
            if self.is_forbidden(&given)? {
                continue;
            }
            let more = case.parts.iter().filter_map(|(part, node)| Some(part.to(*node.dependent_schemas.get(name)?)));
            let more: Vec<_> = more.collect();
            let goal = Goal { types: Types::OBJECT, ..case.goal_with(&more, target.to(id)) };
            if more.is_empty() {
                let problem = "the reader applies a schema to objects with this property, and the writer does not";
                self.require_as(&goal, "DEPENDENCY_SCHEMA_ADDED", &["dependencies", name], problem)?;
            } else {
                self.require(&goal, &["dependencies", name])?;
            }
        }
        Ok(())
    }
}

/// Whether one of the subschemas leaves no property to the `unevaluatedProperties` of `outer`.
fn evaluates_all(outer: Part, parts: &[(Part, &Node)]) -> bool {
    parts.iter().any(|&(part, node)| {
        node.additional_properties.is_some() || (part != outer && node.unevaluated_properties.is_some())
    })
}
