//! Seeded schemas and changes to them. The comparison with Java's client in `test/conform` includes this file too.

use types::Rng;

const PRIMITIVES: &[&str] = &["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const ANNOTATED: &[(&str, &str)] = &[
    ("int", r#""logicalType":"date""#),
    ("int", r#""logicalType":"time-millis""#),
    ("long", r#""logicalType":"time-micros""#),
    ("long", r#""logicalType":"timestamp-millis","connect.version":1"#),
    ("long", r#""logicalType":"local-timestamp-micros""#),
    ("bytes", r#""scale":2,"precision":9,"logicalType":"decimal""#),
    ("string", r#""logicalType":"uuid","avro.java.string":"String""#),
    ("string", r#""doc":"not kept""#),
    ("double", r#""z":{"b":1.50,"a":[1e10,-0.00001,9007199254740993]},"logicalType":"date""#),
];
// Few names, so that they meet by chance.
const TYPE_NAMES: &[&str] = &["A", "B", "C", "D", "E", "F"];
const NAMESPACES: &[&str] = &["", "x", "x.y"];
const FIELD_NAMES: &[&str] = &["a", "b", "c", "d", "e", "f", "g"];
const SYMBOLS: &[&str] = &["P", "Q", "R", "S", "T"];

#[derive(Clone)]
pub struct Model {
    pub definitions: Vec<Definition>,
    pub root: Shape,
}

#[derive(Clone)]
pub enum Shape {
    /// With its properties.
    Primitive(&'static str, &'static str),
    Named(usize),
    Array(Box<Shape>),
    Map(Box<Shape>),
    Union(Vec<Shape>),
}

#[derive(Clone)]
pub struct Definition {
    name: &'static str,
    namespace: &'static str,
    aliases: Vec<String>,
    pub body: Body,
}

#[derive(Clone)]
pub enum Body {
    Record(Vec<Field>),
    /// The flag makes the first symbol the default.
    Enum(Vec<&'static str>, bool),
    Fixed(u64),
}

#[derive(Clone)]
pub struct Field {
    name: &'static str,
    pub shape: Shape,
    has_default: bool,
    aliases: Vec<&'static str>,
}

pub fn below(rng: &mut Rng, bound: usize) -> usize {
    usize::try_from(rng.below(bound as u64)).expect("below a length")
}

pub fn pick<T: Clone>(rng: &mut Rng, among: &[T]) -> T {
    among[below(rng, among.len())].clone()
}

fn subset(rng: &mut Rng, among: &[&'static str]) -> Vec<&'static str> {
    among.iter().copied().filter(|_| rng.one_in(2)).collect()
}

impl Model {
    /// A valid schema, which may be recursive.
    pub fn new(rng: &mut Rng) -> Model {
        let count = 1 + below(rng, 5);
        let definition = |index: usize| {
            let body = match rng.below(5) {
                0 if index > 0 => Body::Enum([vec!["O"], subset(rng, SYMBOLS)].concat(), rng.one_in(3)),
                1 if index > 0 => Body::Fixed(rng.below(4)),
                _ => Body::Record(
                    subset(rng, FIELD_NAMES).into_iter().map(|name| Field::new(rng, name, count)).collect(),
                ),
            };
            Definition { name: TYPE_NAMES[index], namespace: pick(rng, NAMESPACES), aliases: Vec::new(), body }
        };
        let definitions = (0..count).map(definition).collect();
        Model { definitions, root: if rng.one_in(5) { Shape::new(rng, count, 0) } else { Shape::Named(0) } }
    }

    /// Makes one change that shows in the text. It may make the schema invalid.
    pub fn mutate(&mut self, rng: &mut Rng) {
        let (before, count) = (self.text(), self.definitions.len());
        while self.text() == before {
            let definition = &mut self.definitions[below(rng, count)];
            match (rng.below(10), &mut definition.body) {
                (0, _) => self.root.mutate(rng, count),
                (1, _) => {
                    let old = [definition.namespace, ".", definition.name].concat();
                    let old = if rng.one_in(2) { old.trim_start_matches('.') } else { definition.name };
                    definition.aliases.extend((!rng.one_in(3)).then(|| old.to_owned()));
                    definition.name = pick(rng, &["G", "H", "I", "A", "B"]);
                }
                (2, _) => definition.namespace = pick(rng, NAMESPACES),
                (_, Body::Fixed(size)) => *size = rng.below(4),
                (3 | 4, Body::Enum(_, has_default)) => *has_default = !*has_default,
                (_, Body::Enum(symbols, _)) => {
                    let symbol = pick(rng, SYMBOLS);
                    match symbols.iter().position(|other| *other == symbol) {
                        Some(position) => drop(symbols.remove(position)),
                        None => symbols.insert(below(rng, symbols.len()), symbol),
                    }
                }
                (_, Body::Record(fields)) => mutate_fields(rng, fields, count),
            }
        }
    }

    pub fn text(&self) -> String {
        self.print(&self.root, "", &mut Vec::new())
    }

    fn print(&self, shape: &Shape, namespace: &str, defined: &mut Vec<usize>) -> String {
        match shape {
            Shape::Primitive(name, "") => format!(r#""{name}""#),
            Shape::Primitive(name, properties) => format!(r#"{{{properties}, "type": "{name}"}}"#),
            Shape::Array(item) => format!(r#"{{"items": {}, "type": "array"}}"#, self.print(item, namespace, defined)),
            Shape::Map(item) => format!(r#"{{"type": "map", "values": {}}}"#, self.print(item, namespace, defined)),
            Shape::Union(branches) => {
                format!("[{}]", Vec::from_iter(branches.iter().map(|it| self.print(it, namespace, defined))).join(", "))
            }
            Shape::Named(index) if defined.contains(index) => match &self.definitions[*index] {
                Definition { name, namespace: "", .. } => format!(r#""{name}""#),
                Definition { name, namespace, .. } => format!(r#""{namespace}.{name}""#),
            },
            Shape::Named(index) => {
                defined.push(*index);
                self.define(&self.definitions[*index], namespace, defined)
            }
        }
    }

    fn define(&self, definition: &Definition, enclosing: &str, defined: &mut Vec<usize>) -> String {
        let Definition { name, namespace, aliases, body } = definition;
        let body = match body {
            Body::Fixed(size) => format!(r#""type": "fixed", "size": {size}"#),
            Body::Enum(symbols, false) => format!(r#""type": "enum", "symbols": {symbols:?}"#),
            Body::Enum(symbols, true) => {
                format!(r#""default": "{}", "type": "enum", "symbols": {symbols:?}"#, symbols[0])
            }
            Body::Record(fields) => {
                let print = |Field { name, shape, has_default, aliases }: &Field| {
                    let default =
                        if *has_default { format!(r#""default": {}, "#, self.default(shape)) } else { String::new() };
                    let shape = self.print(shape, namespace, defined);
                    format!(r#"{{{default}"aliases": {aliases:?}, "name": "{name}", "type": {shape}}}"#)
                };
                let fields = Vec::from_iter(fields.iter().map(print)).join(", ");
                format!(r#""type": "record", "doc": "\"\u00e9\u001f\n", "fields": [{fields}]"#)
            }
        };
        let namespace =
            if *namespace == enclosing { String::new() } else { format!(r#""namespace": "{namespace}", "#) };
        format!(r#"{{{namespace}"aliases": {aliases:?}, "name": "{name}", {body}}}"#)
    }

    /// That of a record is valid only if all its fields have defaults.
    fn default(&self, shape: &Shape) -> String {
        match shape {
            Shape::Primitive("null", _) => "null".to_owned(),
            Shape::Primitive("boolean", _) => "true".to_owned(),
            Shape::Primitive("bytes" | "string", _) => r#""a""#.to_owned(),
            Shape::Primitive(..) => "7".to_owned(),
            Shape::Array(_) => "[]".to_owned(),
            Shape::Map(_) => "{}".to_owned(),
            Shape::Union(branches) => self.default(&branches[0]),
            Shape::Named(index) => match &self.definitions[*index].body {
                Body::Record(_) => "{}".to_owned(),
                Body::Enum(symbols, _) => format!("{:?}", symbols[0]),
                Body::Fixed(size) => format!("{:?}", String::from_iter((0..*size).map(|_| 'x'))),
            },
        }
    }
}

fn mutate_fields(rng: &mut Rng, fields: &mut Vec<Field>, definitions: usize) {
    let (name, position) = (pick(rng, FIELD_NAMES), below(rng, fields.len()));
    let is_new = fields.iter().all(|field| field.name != name);
    match (rng.below(10), fields.get_mut(position)) {
        (0 | 1, _) if is_new => fields.insert(position, Field::new(rng, name, definitions)),
        (2, Some(_)) => drop(fields.remove(position)),
        (3, Some(_)) => fields.rotate_left(1),
        (4, Some(field)) => field.has_default = !field.has_default,
        (5, Some(field)) if is_new => {
            field.aliases.extend(rng.one_in(2).then_some(field.name));
            field.name = name;
        }
        (6, Some(field)) if rng.one_in(2) => field.aliases.push(name),
        (_, Some(field)) => field.shape.mutate(rng, definitions),
        (_, None) => {}
    }
}

impl Field {
    fn new(rng: &mut Rng, name: &'static str, definitions: usize) -> Field {
        Field { name, shape: Shape::new(rng, definitions, 0), has_default: rng.one_in(3), aliases: Vec::new() }
    }
}

impl Shape {
    fn new(rng: &mut Rng, definitions: usize, depth: usize) -> Shape {
        let inner = |rng: &mut Rng| Shape::new(rng, definitions, depth + 1);
        match rng.below(if depth < 3 { 12 } else { 7 }) {
            0..4 => Shape::Primitive(pick(rng, PRIMITIVES), ""),
            4 => {
                let (name, properties) = pick(rng, ANNOTATED);
                Shape::Primitive(name, properties)
            }
            5 | 6 => Shape::Named(below(rng, definitions)),
            7 => Shape::Array(Box::new(inner(rng))),
            8 => Shape::Map(Box::new(inner(rng))),
            9 => Shape::union(vec![Shape::Primitive("null", ""), Shape::Named(below(rng, definitions))]),
            _ => Shape::union((0..=rng.below(4)).map(|_| inner(rng)).collect()),
        }
    }

    /// Without nested unions and repeated branches.
    fn union(shapes: Vec<Shape>) -> Shape {
        let mut branches: Vec<Shape> = Vec::new();
        for shape in
            shapes.into_iter().flat_map(|shape| if let Shape::Union(inner) = shape { inner } else { vec![shape] })
        {
            let is_repeat = |other: &Shape| match (other, &shape) {
                (Shape::Primitive(left, _), Shape::Primitive(right, _)) => left == right,
                (Shape::Named(left), Shape::Named(right)) => left == right,
                (left, right) => std::mem::discriminant(left) == std::mem::discriminant(right),
            };
            if !branches.iter().any(is_repeat) {
                branches.push(shape);
            }
        }
        Shape::Union(branches)
    }

    fn mutate(&mut self, rng: &mut Rng, definitions: usize) {
        let other = Shape::new(rng, definitions, 2);
        match (rng.below(6), &mut *self) {
            (0, _) => *self = other,
            (1, _) => *self = Shape::union(vec![other, self.clone()]),
            (_, Shape::Primitive("bytes" | "string", _)) => *self = Shape::Primitive(pick(rng, &PRIMITIVES[6..]), ""),
            (_, Shape::Primitive(..)) => *self = Shape::Primitive(pick(rng, &PRIMITIVES[2..6]), ""),
            (_, Shape::Named(index)) => *index = below(rng, definitions),
            (_, Shape::Array(item) | Shape::Map(item)) => item.mutate(rng, definitions),
            (choice, Shape::Union(branches)) => {
                let position = below(rng, branches.len());
                match choice {
                    2 => return *self = branches[position].clone(),
                    3 if branches.len() > 1 => drop(branches.remove(position)),
                    4 => branches.rotate_left(1),
                    _ => branches[position].mutate(rng, definitions),
                }
                *self = Shape::union(branches.clone());
            }
        }
    }
}
