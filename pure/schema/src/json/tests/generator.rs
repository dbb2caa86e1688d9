//! Seeded schemas and values. They share a few names and numbers, so that values often meet a schema's boundaries.

use serde_json::{Map, Value, json};

const NAMES: [&str; 4] = ["a", "b", "x1", "xy"];
const PATTERNS: [&str; 3] = ["^x", "1$", "^[ab]"];
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

pub struct Generator {
    state: u64,
    /// Draft 2020-12, or else draft 7.
    is_new: bool,
}

impl Generator {
    pub fn new(seed: u64) -> Generator {
        Generator { state: seed, is_new: seed % 2 == 1 }
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 31)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        usize::try_from(mixed >> 33).unwrap() % bound
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    fn several<T, C: FromIterator<T>>(&mut self, min: usize, max: usize, make: impl Fn(&mut Self) -> T) -> C {
        (0..min + self.below(max - min + 1)).map(|_| make(self)).collect()
    }

    fn number(&mut self) -> Value {
        if self.below(3) == 0 {
            json!(self.pick(&[-0.5, 0.5, 1.5, 2.0]))
        } else {
            json!(self.pick(&[-1, 0, 1, 2, 3, 4]))
        }
    }

    pub fn value(&mut self, depth: usize) -> Value {
        match self.below(if depth == 0 { 5 } else { 14 }) {
            0 => [json!(null), json!(true), json!(false)][self.below(3)].clone(),
            1 | 2 => self.number(),
            3 | 4 => json!(self.pick(&["", "a", "b", "x1", "xyz", "\"é\\ [\n"])),
            5..=8 => self.several(0, 3, |it| it.inner_value(depth)),
            _ => Value::Object(self.several(0, 3, |it| (it.pick(&NAMES).to_owned(), it.inner_value(depth)))),
        }
    }

    fn inner_value(&mut self, depth: usize) -> Value {
        let depth = self.below(depth);
        self.value(depth)
    }

    pub fn document(&mut self) -> Value {
        let mut root = Value::Object(self.keywords(2));
        root["$defs"] = json!({ "d": self.schema(2) });
        if self.is_new {
            root["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
        }
        root
    }

    fn schema(&mut self, depth: usize) -> Value {
        match self.below(12) {
            0 => json!(self.below(3) == 0),
            1 => json!({ "$ref": self.pick(&["#", "#/$defs/d", "#/$defs/d"]) }),
            _ => Value::Object(self.keywords(depth)),
        }
    }

    /// Mostly of one family, because keywords of different types do not interact.
    fn keywords(&mut self, depth: usize) -> Map<String, Value> {
        let family = self.below(if depth == 0 { 3 } else { 7 });
        self.several(1, 4, |it| {
            let family = if depth > 0 && it.below(4) == 0 { it.pick(&[0, 6]) } else { family };
            it.keyword(family, depth.saturating_sub(1))
        })
    }

    fn keyword(&mut self, family: usize, depth: usize) -> (String, Value) {
        let keywords = match (family, self.is_new) {
            (0, _) => "type type type type enum const",
            (1, _) => "type minimum maximum exclusiveMinimum exclusiveMaximum multipleOf",
            (2, _) => "type minLength maxLength pattern required",
            (3, false) => "items items additionalItems minItems maxItems uniqueItems contains",
            (3, true) => "items prefixItems unevaluatedItems minItems maxItems contains minContains maxContains",
            (4, _) => "properties properties required additionalProperties patternProperties",
            (5, false) => "properties required dependencies propertyNames minProperties maxProperties",
            (5, true) => "properties dependentRequired dependentSchemas unevaluatedProperties unevaluatedProperties",
            _ => "allOf allOf anyOf anyOf oneOf oneOf not if if then else",
        };
        let keyword = self.pick(&keywords.split(' ').collect::<Vec<_>>());
        (keyword.to_owned(), self.argument(keyword, depth))
    }

    fn argument(&mut self, keyword: &str, depth: usize) -> Value {
        match keyword {
            "type" if self.below(3) == 0 => self.distinct(&TYPES),
            "type" => json!(self.pick(&TYPES)),
            "enum" => self.several(1, 4, |it| it.inner_value(2)),
            "const" => self.inner_value(2),
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => self.number(),
            "multipleOf" => json!(self.pick(&[0.5, 1.0, 1.5, 2.0, 4.0])),
            "pattern" => json!(self.pick(&PATTERNS)),
            "uniqueItems" => json!(self.below(3) > 0),
            "required" => self.distinct(&NAMES),
            "dependencies" if self.below(2) == 0 => self.argument("dependentRequired", depth),
            "dependentRequired" => json!({ self.pick(&NAMES): self.distinct(&NAMES) }),
            "properties" | "dependencies" | "dependentSchemas" => self.schemas_by(&NAMES, depth),
            "patternProperties" => self.schemas_by(&PATTERNS, depth),
            "items" if !self.is_new && self.below(2) == 0 => self.argument("prefixItems", depth),
            "allOf" | "anyOf" | "oneOf" | "prefixItems" => self.several(1, 3, |it| it.schema(depth)),
            _ if keyword.starts_with("min") || keyword.starts_with("max") => json!(self.below(4)),
            _ if keyword.starts_with(['a', 'u']) && self.below(2) == 0 => json!(false),
            _ => self.schema(depth),
        }
    }

    fn distinct(&mut self, options: &[&str]) -> Value {
        json!(self.several::<_, std::collections::BTreeSet<_>>(1, 2, |it| it.pick(options)))
    }

    fn schemas_by(&mut self, keys: &[&str], depth: usize) -> Value {
        Value::Object(self.several(1, 3, |it| (it.pick(keys).to_owned(), it.schema(depth))))
    }

    /// Adds, removes or replaces one keyword, property or branch.
    pub fn mutate(&mut self, schema: &mut Value) {
        let Some(keywords) = schema.as_object_mut() else { return *schema = self.schema(1) };
        let present: Vec<_> = keywords.keys().filter(|key| !matches!(&key[..], "$schema" | "$ref")).cloned().collect();
        let Some(keyword) = present.get(self.below(present.len() + 1)) else {
            let family = self.below(7);
            return keywords.extend([self.keyword(family, 1)]);
        };
        let is_map = keyword.ends_with("Schemas") || matches!(&keyword[..], "properties" | "patternProperties");
        let is_list = keyword.ends_with("Of") || keyword.ends_with("tems");
        match (self.below(6), &mut keywords[keyword]) {
            (_, definitions) if keyword == "$defs" => self.mutate(&mut definitions["d"]),
            (0, _) => _ = keywords.remove(keyword),
            (1, Value::Array(list)) if is_list && list.len() > 1 => _ = list.remove(0),
            (2, Value::Array(list)) if is_list => list.push(self.schema(1)),
            (3.., Value::Array(list)) if is_list => {
                let index = self.below(list.len());
                self.mutate(&mut list[index]);
            }
            (1, Value::Object(map)) if is_map && map.len() > 1 => _ = map.remove(&map.keys().next().unwrap().clone()),
            (2, Value::Object(map)) if is_map => map.extend(self.argument(keyword, 0).as_object().unwrap().clone()),
            (3.., Value::Object(map)) if is_map => {
                let index = self.below(map.len());
                self.mutate(map.values_mut().nth(index).unwrap());
            }
            (2.., inner @ Value::Object(_)) if keyword != "const" && !keyword.starts_with("dependen") => {
                self.mutate(inner);
            }
            (_, argument) => *argument = self.argument(keyword, 1),
        }
    }
}
