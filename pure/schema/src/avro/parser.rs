//! Parses a schema as Confluent's Java client does with Avro 1.11. Like that client, it does not check defaults.
//! A mistake that leaves the binary encoding unambiguous is only noted as a flaw.

use super::decimal::Decimal;
use super::document::{Json, java_double};
use super::fault::{Excerpt, Fault, fault};
use super::model::{
    Enum, Extent, Field, Kind, Logical, Name, Named, Primitive, Properties, Record, Schema, Type, TypeId,
};
use super::temporal::Temporal;
use crate::limits::FLAWS_MAX;
use crate::{Error, Flaw, Import};
use std::collections::{BTreeMap, BTreeSet};

/// A full name, a field's name or a symbol.
const NAME_BYTES_MAX: usize = 1024;
/// All definitions, aliases and uses of names. A namespace is written once, and each of them repeats it.
const FULL_NAMES_BYTES_MAX: usize = 16 << 20;

const TYPE_KEYS: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_KEYS: &[&str] = &["name", "type", "doc", "default", "order", "aliases"];

pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
    let types = Primitive::ALL.into_iter().map(|primitive| Type::new(Kind::Primitive(primitive))).collect();
    let schema = Schema { types, names: BTreeMap::new(), root: TypeId(0), first_own: TypeId(0), flaws: Vec::new() };
    let mut parser = Parser { schema, full_names_bytes: 0, flaws: Vec::new() };
    let mut seen = BTreeSet::new();
    // One schema may be imported under the names of several of its types.
    for import in imports.iter().filter(|import| seen.insert(import.text)) {
        let in_import = |fault| Error(format!("reference '{}': {}", Excerpt(import.name), Error::from(fault)));
        parser.document(import.text).map_err(in_import)?;
    }
    parser.schema.first_own = TypeId(parser.schema.types.len());
    parser.flaws.clear();
    parser.schema.root = parser.document(text)?;
    parser.schema.flaws = parser.flaws.into_iter().map(Error::from).map(Flaw::from).collect();
    Ok(parser.schema)
}

struct Parser {
    schema: Schema,
    full_names_bytes: usize,
    flaws: Vec<Fault>,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<TypeId, Fault> {
        self.any(&Json::parse_schema(text)?, "")
    }

    /// The depth of the JSON bounds the recursion.
    fn any(&mut self, json: &Json<'_>, namespace: &str) -> Result<TypeId, Fault> {
        match json {
            Json::String(name) => self.reference(name, namespace),
            Json::Array(branches) => self.union(branches, namespace),
            Json::Object(_) => self.object(json, namespace),
            Json::Null | Json::Boolean(_) | Json::Number(_) => {
                Err(fault!("a type is a name, an object or an array, not {}", Excerpt(&json.printed(false))))
            }
        }
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Result<TypeId, Fault> {
        if let Some(position) = Primitive::ALL.iter().position(|primitive| primitive.name() == name) {
            return Ok(TypeId(position));
        }
        let full = self.qualify(name, namespace)?;
        let found = self.schema.names.get(&full.0).or_else(|| self.schema.names.get(name));
        found.copied().ok_or_else(|| undefined(&full))
    }

    fn union(&mut self, branches: &[Json<'_>], namespace: &str) -> Result<TypeId, Fault> {
        let ids = branches.iter().map(|branch| self.any(branch, namespace)).collect::<Result<Vec<_>, _>>()?;
        let mut labels = BTreeSet::new();
        for branch in ids.iter().map(|&id| &self.schema[id]) {
            if matches!(branch.kind, Kind::Union(_)) {
                return Err(fault!("a union cannot contain a union"));
            }
            if !labels.insert(branch.label()) {
                return Err(fault!("the union has '{}' twice", Excerpt(branch.label())));
            }
        }
        Ok(self.add(Type::new(Kind::Union(ids))))
    }

    fn object(&mut self, json: &Json<'_>, namespace: &str) -> Result<TypeId, Fault> {
        let keyword = json.text("type").ok_or_else(|| fault!("a type needs a string as its 'type'"))?;
        let required = |key| json.get(key).ok_or_else(|| fault!("the {keyword} has no '{key}'"));
        let kind = match keyword {
            "record" | "error" => Kind::Record(Box::new(Record { is_error: keyword == "error", ..Record::default() })),
            "enum" => Kind::Enum(Box::new(self.enumeration(json)?)),
            "fixed" => Kind::Fixed(fixed_size(required("size")?)?),
            "array" => Kind::Array(self.any(required("items")?, namespace)?),
            "map" => Kind::Map(self.any(required("values")?, namespace)?),
            name => match Primitive::from_name(name) {
                Some(primitive) => Kind::Primitive(primitive),
                None => {
                    let full = self.qualify(name, namespace)?;
                    return self.schema.names.get(&full.0).copied().ok_or_else(|| undefined(&full));
                }
            },
        };
        let mut properties = properties(json, TYPE_KEYS);
        properties.retain(|(key, _)| keyword != "enum" || key != "default");
        let id = self.add(Type { logical: logical(json, &kind), properties, ..Type::new(kind) });
        if matches!(keyword, "record" | "error" | "enum" | "fixed") {
            let name = self.define(id, json, namespace)?;
            if matches!(keyword, "record" | "error") {
                self.record(id, json, &name)?;
            }
        }
        Ok(id)
    }

    fn define(&mut self, id: TypeId, json: &Json<'_>, enclosing: &str) -> Result<Name, Fault> {
        let keyword = self.schema[id].keyword();
        let name = json.text("name").ok_or_else(|| fault!("the {keyword} has no 'name'"))?;
        let name = self.qualify(name, json.text("namespace").unwrap_or(enclosing))?;
        self.check_name(name.simple())?;
        if Primitive::from_name(&name.0).is_some() {
            return Err(fault!("the {keyword} cannot have the name of the primitive type '{}'", name.0));
        }
        if self.schema.names.insert(name.0.clone(), id).is_some() {
            return Err(fault!("the type '{}' is defined twice", Excerpt(&name.0)));
        }
        let mut aliases = Vec::new();
        for alias in self.tolerate(alias_texts(json)).unwrap_or_default() {
            let alias = self.qualify(alias, name.namespace())?;
            self.check_name(alias.simple())?;
            aliases.push(alias);
        }
        let doc = json.text("doc").map(str::to_owned);
        self.schema.types[id.0].named = Some(Box::new(Named { name: name.clone(), doc, aliases: distinct(aliases) }));
        Ok(name)
    }

    /// Adds the fields to a record that is already defined, so that they can refer to it.
    fn record(&mut self, id: TypeId, json: &Json<'_>, name: &Name) -> Result<(), Fault> {
        let Some(Json::Array(fields)) = json.get("fields") else {
            return Err(fault!("the record '{}' needs an array as its 'fields'", Excerpt(&name.0)));
        };
        let mut record = Record { is_error: self.schema[id].keyword() == "error", ..Record::default() };
        for (position, field) in fields.iter().enumerate() {
            let field_name = field.text("name");
            let field_name = field_name.ok_or_else(|| fault!("a field of '{}' has no 'name'", Excerpt(&name.0)))?;
            let flaws_before = self.flaws.len();
            let field = self.field(field, field_name, name.namespace()).map_err(|fault| fault.in_field(field_name))?;
            let flaws = self.flaws.split_off(flaws_before);
            self.flaws.extend(flaws.into_iter().map(|flaw| flaw.in_field(field_name)));
            if record.positions.insert(field.name.clone(), position).is_some() {
                return Err(fault!("the record '{}' has the field '{}' twice", Excerpt(&name.0), Excerpt(field_name)));
            }
            match self.schema[field.type_id].empty {
                Some(Extent { values, depth }) => {
                    record.empty_fields.values = record.empty_fields.values.saturating_add(values);
                    record.empty_fields.depth = record.empty_fields.depth.max(depth);
                }
                None => record.sized.push(position),
            }
            record.fields.push(field);
        }
        let Extent { values, depth } = record.empty_fields;
        let defined = &mut self.schema.types[id.0];
        defined.empty =
            record.sized.is_empty().then_some(Extent { values: values.saturating_add(1), depth: depth + 1 });
        defined.kind = Kind::Record(Box::new(record));
        Ok(())
    }

    fn field(&mut self, json: &Json<'_>, name: &str, namespace: &str) -> Result<Field, Fault> {
        self.check_name(name)?;
        let type_id = self.any(json.get("type").ok_or_else(|| fault!("it has no 'type'"))?, namespace)?;
        let order = match json.get("order").map(|order| order.as_str().unwrap_or("").to_ascii_lowercase()).as_deref() {
            None | Some("ascending") => None,
            Some("descending") => Some("descending"),
            Some("ignore") => Some("ignore"),
            Some(_) => self.tolerate(Err(fault!("its 'order' must be ascending, descending or ignore"))),
        };
        let default = json.get("default").map(|value| {
            self.tolerate(default(value, &self.schema[type_id].kind)).unwrap_or_else(|| value.printed(false))
        });
        Ok(Field {
            name: name.to_owned(),
            type_id,
            doc: json.text("doc").map(str::to_owned),
            default,
            order,
            aliases: distinct(self.tolerate(alias_texts(json)).unwrap_or_default())
                .into_iter()
                .map(str::to_owned)
                .collect(),
            properties: properties(json, FIELD_KEYS),
        })
    }

    fn enumeration(&mut self, json: &Json<'_>) -> Result<Enum, Fault> {
        let symbols = json.get("symbols").and_then(texts);
        let symbols = symbols.ok_or_else(|| fault!("an enum needs an array of strings as its 'symbols'"))?;
        let mut positions = BTreeMap::new();
        for (position, &symbol) in symbols.iter().enumerate() {
            self.check_name(symbol)?;
            if positions.insert(symbol.to_owned(), position).is_some() {
                return Err(fault!("the enum has the symbol '{}' twice", Excerpt(symbol)));
            }
        }
        let mut default = json.text("default");
        if let Some(unknown) = default.filter(|&default| !positions.contains_key(default)) {
            default = self.tolerate(Err(fault!("the enum's default '{}' is not one of its symbols", Excerpt(unknown))));
        }
        Ok(Enum {
            symbols: symbols.into_iter().map(str::to_owned).collect(),
            positions,
            default: default.map(str::to_owned),
        })
    }

    fn check_name(&mut self, name: &str) -> Result<(), Fault> {
        check_length(name)?;
        self.tolerate(check_spelling(name));
        Ok(())
    }

    fn tolerate<T>(&mut self, result: Result<T, Fault>) -> Option<T> {
        result.map_err(|flaw| self.flaws.extend((self.flaws.len() < FLAWS_MAX).then_some(flaw))).ok()
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<Name, Fault> {
        let full = Name::new(name, namespace);
        check_length(&full.0)?;
        self.full_names_bytes += full.0.len();
        if self.full_names_bytes > FULL_NAMES_BYTES_MAX {
            return Err(fault!("the names with their namespaces have more than {FULL_NAMES_BYTES_MAX} bytes"));
        }
        Ok(full)
    }

    fn add(&mut self, new: Type) -> TypeId {
        self.schema.types.push(new);
        TypeId(self.schema.types.len() - 1)
    }
}

fn undefined(name: &Name) -> Fault {
    fault!("the type '{}' is not defined before its use, or in a reference", Excerpt(&name.0))
}

fn fixed_size(json: &Json<'_>) -> Result<usize, Fault> {
    // Java's longest array.
    const SIZE_MAX: usize = (1 << 31) - 9;
    let size = json.as_integer().filter(|&size| size <= SIZE_MAX);
    size.ok_or_else(|| fault!("the 'size' of a fixed must be an integer from 0 to {SIZE_MAX}"))
}

/// A float's default may be a string, because JSON has no number for NaN.
fn default(json: &Json<'_>, kind: &Kind) -> Result<String, Fault> {
    let (Json::String(text), Kind::Primitive(Primitive::Float | Primitive::Double)) = (json, kind) else {
        return Ok(json.printed(false));
    };
    let word = text.trim_ascii();
    let is_name = matches!(word.trim_start_matches(['+', '-']), "NaN" | "Infinity");
    let digits = word.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(word);
    let number = digits.parse().ok().filter(|_| is_name || digits.contains(|digit: char| digit.is_ascii_digit()));
    number.map(java_double).ok_or_else(|| fault!("its default '{}' is not a number", Excerpt(text)))
}

/// A logical type that is unknown or invalid is only a property.
fn logical(json: &Json<'_>, kind: &Kind) -> Option<Logical> {
    match (json.text("logicalType")?, kind) {
        ("decimal", Kind::Primitive(Primitive::Bytes)) => Decimal::new(json, None).map(Logical::Decimal),
        ("decimal", &Kind::Fixed(size)) => Decimal::new(json, Some(size)).map(Logical::Decimal),
        ("uuid", Kind::Fixed(16)) => Some(Logical::Uuid),
        (name, &Kind::Primitive(primitive)) => Temporal::new(name, primitive).map(Logical::Temporal),
        _ => None,
    }
}

fn properties(json: &Json<'_>, reserved: &[&str]) -> Properties {
    let members = json.members().iter().filter(|(key, _)| !reserved.contains(&&**key));
    members.map(|(key, value)| (key.to_string(), value.printed(false))).collect()
}

fn alias_texts<'a>(json: &'a Json<'_>) -> Result<Vec<&'a str>, Fault> {
    json.get("aliases").map_or(Some(Vec::new()), texts).ok_or_else(|| fault!("'aliases' must be an array of strings"))
}

fn texts<'a>(json: &'a Json<'_>) -> Option<Vec<&'a str>> {
    if let Json::Array(items) = json { items.iter().map(Json::as_str).collect() } else { None }
}

fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}

/// Java allows the letters and digits of every script, and does not check namespaces.
fn check_spelling(name: &str) -> Result<(), Fault> {
    let starts_well = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
    if starts_well && name.chars().all(|character| character.is_alphanumeric() || character == '_') {
        return Ok(());
    }
    Err(fault!("the name '{}' must start with a letter or '_', and have only those and digits", Excerpt(name)))
}

fn check_length(name: &str) -> Result<(), Fault> {
    if name.len() > NAME_BYTES_MAX {
        return Err(fault!("the name '{}' has {} bytes, and the limit is {NAME_BYTES_MAX}", Excerpt(name), name.len()));
    }
    Ok(())
}
