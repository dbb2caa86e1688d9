//! Builds the graph of the subschemas that the root reaches, and refuses a graph that cannot be walked within the limits.

use super::graph::{Assertions, Bound, Counts, Graph, Id, Node, Types};
use super::keywords;
use super::number::Number;
use super::pattern::Patterns;
use super::resources::{Draft, Place, Resources};
use super::text::quoted;
use super::value::{Member, Value};
use crate::Error;
use crate::limits::{FLAWS_MAX, SCHEMA_DEPTH_MAX};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};

pub const SUBSCHEMAS_MAX: usize = 50_000;

/// Also returns the flaws: the keywords that cannot be read, and so have no effect.
pub fn compile<'a>(root: &'a Value<'a>, imports: &'a [(&'a str, Value<'a>)]) -> Result<(Graph, Vec<Error>), Error> {
    let resources = Resources::new(root, imports)?;
    let place = resources.root();
    let mut compiler = Compiler {
        draft: resources.draft(place),
        resources,
        place,
        places: vec![place],
        ids: BTreeMap::from([(root.address(), Id(0))]),
        patterns: Patterns::default(),
        ignored: Vec::new(),
        flaws: Vec::new(),
    };
    let mut nodes = Vec::new();
    while let Some(&place) = compiler.places.get(nodes.len()) {
        (compiler.place, compiler.draft) = (place, compiler.resources.draft(place));
        nodes.push(compiler.node().map_err(|problem| compiler.error(Id(nodes.len()), &problem))?);
    }
    nodes.shrink_to_fit();
    let graph = Graph(nodes);
    let mut heights = vec![Height::Unknown; graph.0.len()];
    for id in (0..graph.0.len()).map(Id) {
        height(&graph, id, &mut heights, 0).map_err(|(id, problem)| compiler.error(id, &problem))?;
    }
    Ok((graph, compiler.flaws))
}

struct Compiler<'a> {
    resources: Resources<'a>,
    /// The subschema being read.
    place: Place<'a>,
    draft: Draft,
    places: Vec<Place<'a>>,
    ids: BTreeMap<usize, Id>,
    patterns: Patterns,
    /// The invalid keywords of this subschema.
    ignored: Vec<&'a str>,
    flaws: Vec<Error>,
}

impl<'a> Compiler<'a> {
    fn error(&self, id: Id, problem: &str) -> Error {
        Error(format!("at {}: {problem}", self.resources.describe(self.places[id.0])))
    }

    fn tolerate<T>(&mut self, result: Result<T, String>) -> Option<T> {
        if let Err(problem) = &result
            && self.flaws.len() < FLAWS_MAX
        {
            self.flaws.push(Error(format!("at {}: {problem}", self.resources.describe(self.place))));
        }
        result.ok()
    }

    fn node(&mut self) -> Result<Node, String> {
        self.ignored.clear();
        let mut node = Node::default();
        match self.place.value {
            Value::Object(_) => {}
            Value::Bool(accepts) => {
                node.assertions.types = if *accepts { Types::ALL } else { Types::NONE };
                return Ok(node);
            }
            other @ (Value::Null | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
                return Err(format!("a schema must be an object or a boolean, not {other}"));
            }
        }
        node.has_default = self.get("default").is_some();
        node.all_of = self.references()?;
        // Up to draft 7, `$ref` replaces the keywords beside it.
        if node.all_of.is_empty() || self.draft > Draft::V7 {
            self.check_keywords();
            node.assertions = self.assertions()?;
            self.read_combinations(&mut node)?;
            self.read_properties(&mut node)?;
            self.read_items(&mut node)?;
            simplify(&mut node);
            weigh(&mut node);
        }
        Ok(node)
    }

    /// The value of a keyword, if the draft has that keyword.
    fn get(&self, keyword: &str) -> Option<&'a Value<'a>> {
        let value = self.place.value.get(keyword).filter(|_| !self.ignored.contains(&keyword))?;
        let drafts = match keyword {
            "const" | "contains" | "propertyNames" => Draft::V6..=Draft::V2020,
            "if" => Draft::V7..=Draft::V2020,
            "dependentRequired" | "dependentSchemas" | "maxContains" | "minContains" => Draft::V2019..=Draft::V2020,
            "unevaluatedItems" | "unevaluatedProperties" => Draft::V2019..=Draft::V2020,
            "$recursiveRef" => Draft::V2019..=Draft::V2019,
            "$dynamicRef" | "prefixItems" => Draft::V2020..=Draft::V2020,
            _ => Draft::V4..=Draft::V2020,
        };
        drafts.contains(&self.draft).then_some(value)
    }

    fn references(&mut self) -> Result<Vec<Id>, String> {
        let mut targets = Vec::new();
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(value) = self.get(keyword) else { continue };
            if let Some(target) = self.tolerate(self.target(keyword, value)) {
                targets.push(self.id(target)?);
            }
        }
        Ok(targets)
    }

    fn target(&self, keyword: &str, value: &Value<'_>) -> Result<Place<'a>, String> {
        let reference = value.as_str().ok_or_else(|| format!("{keyword} must be a string, not {value}"))?;
        let target = self
            .resources
            .resolve(self.place, reference)
            .ok_or_else(|| format!("{keyword} {value} is neither in the schema nor in one of its references"))?;
        if keyword == "$ref" {
            return Ok(target);
        }
        self.resources.outermost(target, reference).ok_or_else(|| {
            format!("{keyword} {value} has several targets and none in the root schema, which is not supported")
        })
    }

    fn check_keywords(&mut self) {
        let schema: &'a Value<'a> = self.place.value;
        for keyword in schema.members().iter().map(|(keyword, _)| &**keyword) {
            let Some(value) = self.get(keyword) else { continue };
            // Draft 4's form also appears under a `$schema` that names no draft.
            let is_flag = keyword.starts_with("exclusive") && matches!(value, Value::Bool(_));
            if !(is_flag && self.draft <= Draft::V7) && self.tolerate(keywords::check(keyword, value)).is_none() {
                self.ignored.push(keyword);
            }
        }
    }

    fn assertions(&mut self) -> Result<Assertions, String> {
        let types = self.get("type").map(|value| {
            let names = value.items().iter().chain([value]).filter_map(Value::as_str);
            names.fold(Types::NONE, |types, name| types | Types::named(name))
        });
        let pattern = self.get("pattern").and_then(Value::as_str).map(|source| self.patterns.compile(source));
        Ok(Assertions {
            types: types.unwrap_or_default(),
            values: self.values()?,
            minimum: self.bound("minimum", "exclusiveMinimum", Ordering::Greater),
            maximum: self.bound("maximum", "exclusiveMaximum", Ordering::Less),
            multiple_of: self.number("multipleOf"),
            length: self.counts(["minLength", "maxLength"], 0),
            pattern: pattern.and_then(|compiled| self.tolerate(compiled)),
            item_count: self.counts(["minItems", "maxItems"], 0),
            has_unique_items: self.get("uniqueItems") == Some(&Value::Bool(true)),
            property_count: self.counts(["minProperties", "maxProperties"], 0),
            required: self
                .get("required")
                .and_then(|value| self.tolerate(names("required", value)))
                .unwrap_or_default(),
            ..Assertions::default()
        })
    }

    fn values(&self) -> Result<Option<BTreeSet<Value<'static>>>, String> {
        let constant = self.get("const");
        match self.get("enum") {
            Some(Value::Array(items)) => {
                let items = items.iter().filter(|item| constant.is_none_or(|constant| constant == *item));
                Ok(Some(items.map(Value::owned).collect()))
            }
            Some(other) => Err(format!("enum must be an array, not {other}")),
            None => Ok(constant.map(|constant| BTreeSet::from([constant.owned()]))),
        }
    }

    fn number(&self, keyword: &str) -> Option<Number> {
        self.get(keyword)?.as_number()
    }

    fn bound(&self, inclusive: &str, exclusive: &str, side: Ordering) -> Option<Bound> {
        let bound = |keyword, is_exclusive| Some(Bound { number: self.number(keyword)?, side, is_exclusive });
        let bounds = [bound(inclusive, self.get(exclusive) == Some(&Value::Bool(true))), bound(exclusive, true)];
        bounds.into_iter().flatten().reduce(Bound::tighter)
    }

    fn counts(&self, keywords: [&str; 2], default_min: usize) -> Counts {
        let [min, max] = keywords.map(|keyword| self.number(keyword).map(Number::count));
        Counts { min: min.unwrap_or(default_min), max: max.unwrap_or(usize::MAX) }
    }

    fn read_combinations(&mut self, node: &mut Node) -> Result<(), String> {
        node.all_of.extend(self.list("allOf")?);
        node.any_of = self.list("anyOf")?;
        node.one_of = self.list("oneOf")?;
        if ["anyOf", "oneOf"].iter().any(|keyword| self.get(keyword).is_some_and(|list| list.items().is_empty())) {
            node.assertions.types = Types::NONE;
        }
        node.not = self.single("not")?;
        node.condition = self.single("if")?;
        if node.condition.is_some() {
            (node.then, node.otherwise) = (self.single("then")?, self.single("else")?);
        }
        Ok(())
    }

    fn read_properties(&mut self, node: &mut Node) -> Result<(), String> {
        for (name, value) in self.members("properties")? {
            node.properties.insert(name.to_string(), self.child(value)?);
        }
        for (source, value) in self.members("patternProperties")? {
            node.pattern_properties.push((self.patterns.compile(source)?, self.child(value)?));
        }
        node.additional_properties = self.single("additionalProperties")?;
        node.unevaluated_properties = self.single("unevaluatedProperties")?;
        node.property_names = self.single("propertyNames")?;
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, value) in self.members(keyword)? {
                if keyword == "dependentRequired" || (keyword == "dependencies" && matches!(value, Value::Array(_))) {
                    let required = node.assertions.dependent_required.entry(name.to_string()).or_default();
                    required.extend(names(keyword, value)?);
                } else if node.dependent_schemas.insert(name.to_string(), self.child(value)?).is_some() {
                    return Err(format!("{} is in both dependencies and dependentSchemas", quoted(name)));
                }
            }
        }
        Ok(())
    }

    fn read_items(&mut self, node: &mut Node) -> Result<(), String> {
        let is_tuple = matches!(self.get("items"), Some(Value::Array(_)));
        // Karapace reads every schema as draft 7.
        if is_tuple && self.draft == Draft::V2020 {
            self.tolerate::<()>(Err("items cannot be an array in draft 2020-12: use prefixItems".to_owned()));
        }
        let (prefix, rest) = if is_tuple { ("items", "additionalItems") } else { ("prefixItems", "items") };
        (node.prefix_items, node.items) = (self.list(prefix)?, self.single(rest)?);
        node.unevaluated_items = self.single("unevaluatedItems")?;
        node.contains = self.single("contains")?;
        if node.contains.is_some() {
            node.assertions.contains_count = self.counts(["minContains", "maxContains"], 1);
            node.assertions.contains_evaluates = self.draft == Draft::V2020;
        }
        Ok(())
    }

    fn members(&self, keyword: &str) -> Result<&'a [Member<'a>], String> {
        match self.get(keyword) {
            Some(Value::Object(members)) => Ok(members),
            Some(other) => Err(format!("{keyword} must be an object, not {other}")),
            None => Ok(&[]),
        }
    }

    fn list(&mut self, keyword: &str) -> Result<Vec<Id>, String> {
        match self.get(keyword) {
            Some(Value::Array(items)) => items.iter().map(|item| self.child(item)).collect(),
            Some(other) => Err(format!("{keyword} must be an array, not {other}")),
            None => Ok(Vec::new()),
        }
    }

    fn single(&mut self, keyword: &str) -> Result<Option<Id>, String> {
        self.get(keyword).map(|value| self.child(value)).transpose()
    }

    fn child(&mut self, value: &'a Value<'a>) -> Result<Id, String> {
        self.id(self.resources.child(self.place, value))
    }

    fn id(&mut self, place: Place<'a>) -> Result<Id, String> {
        match self.ids.entry(place.value.address()) {
            Entry::Occupied(entry) => Ok(*entry.get()),
            Entry::Vacant(_) if self.places.len() == SUBSCHEMAS_MAX => {
                Err(format!("the schema has more than the limit of {SUBSCHEMAS_MAX} subschemas"))
            }
            Entry::Vacant(entry) => {
                self.places.push(place);
                Ok(*entry.insert(Id(self.places.len() - 1)))
            }
        }
    }
}

fn names(keyword: &str, value: &Value<'_>) -> Result<BTreeSet<String>, String> {
    let names: Option<_> = value.items().iter().map(|name| name.as_str().map(str::to_owned)).collect();
    names.filter(|_| matches!(value, Value::Array(_))).ok_or_else(|| format!("{keyword} needs an array of strings"))
}

/// Replaces keywords with equivalent ones that a comparison knows more about.
fn simplify(node: &mut Node) {
    if let Some(values) = &node.assertions.values {
        let listed = values.iter().fold(Types::NONE, |types, value| types | Types::of(value));
        // With only fractions, an integer would be refused as "not a number".
        let listed = if listed.overlaps(Types::FRACTION) { listed | Types::NUMBER } else { listed };
        node.assertions.types = node.assertions.types & listed;
    }
    for union in [&mut node.any_of, &mut node.one_of] {
        if union.len() == 1 {
            node.all_of.append(union);
        }
    }
    let is_alone = node.in_place().next().is_none();
    if is_alone || node.additional_properties.is_some() {
        node.additional_properties = node.additional_properties.or(node.unevaluated_properties.take());
    }
    if (is_alone && node.contains.is_none()) || node.items.is_some() {
        node.items = node.items.or(node.unevaluated_items.take());
    }
}

fn weigh(node: &mut Node) {
    let assertions = &node.assertions;
    if let Some(values) = &assertions.values {
        let comparisons = 1 + values.len().max(1).ilog2() as usize;
        node.values_weight = values.iter().map(Value::weight).max().unwrap_or(0) * comparisons;
    }
    let dependent = assertions.dependent_required.iter().flat_map(|(name, others)| others.iter().chain([name]));
    let names = assertions.required.iter().chain(dependent).chain(node.dependent_schemas.keys());
    node.names_weight = names.map(|name| 1 + name.len() / 64).sum();
}

#[derive(Clone, Copy)]
enum Height {
    Unknown,
    Measuring,
    Known(usize),
}

/// The longest chain of subschemas that apply to one value, below this one.
fn height(graph: &Graph, id: Id, heights: &mut [Height], depth: usize) -> Result<usize, (Id, String)> {
    let below = match heights[id.0] {
        Height::Known(below) => below,
        Height::Measuring => {
            return Err((id, "a cycle of $ref returns here without entering a property or an item".to_owned()));
        }
        Height::Unknown if depth > SCHEMA_DEPTH_MAX => 0,
        Height::Unknown => {
            heights[id.0] = Height::Measuring;
            let mut below = 0;
            for child in graph[id].in_place() {
                below = below.max(1 + height(graph, child, heights, depth + 1)?);
            }
            below
        }
    };
    if depth + below > SCHEMA_DEPTH_MAX {
        return Err((id, format!("a chain of $ref and subschemas is longer than the limit of {SCHEMA_DEPTH_MAX}")));
    }
    heights[id.0] = Height::Known(below);
    Ok(below)
}
