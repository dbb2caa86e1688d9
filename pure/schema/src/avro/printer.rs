//! Prints a schema with the keys, order and spelling of Java's `Schema.toString`.

use super::document::{Json, is_integer, java_double, key, quote, separate};
use super::model::{Field, Kind, Logical, Name, Named, Primitive, Properties, Schema, Type, TypeId};
use crate::limits::SCHEMA_DEPTH_MAX;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Canonical,
    /// With aliases, properties and the keys of their values in order.
    Normalized,
    /// With the definitions of imported types.
    Resolved,
    /// Resolved, and in the order of `Normalized`.
    Identity,
}

/// `None` if the types are nested too deeply, which only resolved imports can cause.
pub fn print(schema: &Schema, form: Form) -> Option<String> {
    let is_imported = |index| matches!(form, Form::Canonical | Form::Normalized) && index < schema.first_own.0;
    let is_defined = (0..schema.types.len()).map(is_imported).collect();
    let is_sorted = matches!(form, Form::Normalized | Form::Identity);
    let mut printer = Printer { schema, form, is_sorted, is_defined, out: String::new() };
    printer.any(schema.root, "", 0)?;
    Some(printer.out)
}

struct Printer<'a> {
    schema: &'a Schema,
    form: Form,
    is_sorted: bool,
    is_defined: Vec<bool>,
    out: String,
}

impl<'a> Printer<'a> {
    fn any(&mut self, id: TypeId, namespace: &'a str, depth: usize) -> Option<()> {
        if depth > SCHEMA_DEPTH_MAX {
            return None;
        }
        let printed = &self.schema[id];
        match (&printed.kind, &printed.named) {
            (_, Some(named)) if self.is_defined[id.0] => self.reference(&named.name, namespace),
            (Kind::Primitive(primitive), _) if printed.properties.is_empty() => quote(primitive.name(), &mut self.out),
            (Kind::Union(branches), _) => {
                self.out.push('[');
                for &branch in branches {
                    separate(&mut self.out);
                    self.any(branch, namespace, depth + 1)?;
                }
                self.out.push(']');
            }
            _ => {
                self.is_defined[id.0] = true;
                self.definition(printed, namespace, depth)?;
            }
        }
        Some(())
    }

    fn reference(&mut self, name: &Name, namespace: &str) {
        if name.namespace() == namespace {
            return quote(local_name(name), &mut self.out);
        }
        // Java omits the dot, and its text then means the type of that name in the enclosing namespace.
        let homonym = self.schema.names.get(&Name::new(&name.0, namespace).0).filter(|id| self.is_defined[id.0]);
        let is_hidden = name.namespace().is_empty() && !namespace.is_empty() && homonym.is_some();
        quote(&[if is_hidden { "." } else { "" }, &name.0].concat(), &mut self.out);
    }

    fn definition(&mut self, printed: &'a Type, mut namespace: &'a str, depth: usize) -> Option<()> {
        self.out.push('{');
        let is_record = matches!(printed.kind, Kind::Record(_));
        self.text("type", Some(if self.is_sorted && is_record { "record" } else { printed.keyword() }));
        if let Some(named) = &printed.named {
            self.text("name", Some(named.name.simple()));
            self.text("namespace", Some(named.name.namespace()).filter(|&own| own != namespace));
            self.text("doc", named.doc.as_deref().filter(|doc| !(self.form == Form::Normalized && doc.is_empty())));
            namespace = named.name.namespace();
        }
        match &printed.kind {
            Kind::Primitive(_) | Kind::Union(_) => {}
            Kind::Record(record) => {
                key("fields", &mut self.out);
                self.out.push('[');
                record.fields.iter().try_for_each(|field| self.field(field, namespace, depth + 1))?;
                self.out.push(']');
            }
            Kind::Enum(enumeration) => {
                self.list("symbols", &enumeration.symbols);
                self.text("default", enumeration.default.as_deref());
            }
            Kind::Fixed(size) => self.json("size", &size.to_string()),
            Kind::Array(inner) | Kind::Map(inner) => {
                key(if matches!(printed.kind, Kind::Array(_)) { "items" } else { "values" }, &mut self.out);
                self.any(*inner, namespace, depth + 1)?;
            }
        }
        self.properties(&printed.properties, leading_keys(printed));
        self.aliases(printed.named.as_deref().map(|named| relative_aliases(named, self.is_sorted)).unwrap_or_default());
        self.out.push('}');
        Some(())
    }

    fn field(&mut self, field: &Field, namespace: &'a str, depth: usize) -> Option<()> {
        separate(&mut self.out);
        self.out.push('{');
        self.text("name", Some(&field.name));
        key("type", &mut self.out);
        self.any(field.type_id, namespace, depth)?;
        self.text("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            let first =
                if let Kind::Union(branches) = &self.schema[field.type_id].kind { branches.first() } else { None };
            let kind = &self.schema[*first.unwrap_or(&field.type_id)].kind;
            let is_float = matches!(kind, Kind::Primitive(Primitive::Float | Primitive::Double));
            match default.parse::<f64>() {
                Ok(number) if self.form == Form::Normalized && is_float && is_integer(default) => {
                    self.json("default", &java_double(number));
                }
                _ => self.json("default", default),
            }
        }
        self.text("order", field.order);
        let mut aliases = field.aliases.clone();
        if self.is_sorted {
            aliases.sort();
        }
        self.aliases(aliases);
        self.properties(&field.properties, &[]);
        self.out.push('}');
        Some(())
    }

    fn properties(&mut self, properties: &Properties, leading: &[&str]) {
        let mut properties = Vec::from_iter(properties);
        if self.is_sorted {
            properties
                .sort_by_key(|(key, _)| (leading.iter().position(|first| first == key).unwrap_or(usize::MAX), key));
        }
        properties.into_iter().for_each(|(key, value)| self.json(key, value));
    }

    fn aliases(&mut self, aliases: Vec<String>) {
        if !aliases.is_empty() {
            self.list("aliases", &aliases);
        }
    }

    fn list(&mut self, name: &str, items: &[String]) {
        key(name, &mut self.out);
        self.out.push('[');
        for item in items {
            separate(&mut self.out);
            quote(item, &mut self.out);
        }
        self.out.push(']');
    }

    fn text(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            key(name, &mut self.out);
            quote(value, &mut self.out);
        }
    }

    fn json(&mut self, name: &str, value: &str) {
        key(name, &mut self.out);
        match self.is_sorted.then(|| Json::parse_schema(value)) {
            Some(Ok(json)) => self.out.push_str(&json.printed(true)),
            Some(Err(_)) | None => self.out.push_str(value),
        }
    }
}

/// The normalized form starts with the properties of a logical type that Java knows.
fn leading_keys(printed: &Type) -> &'static [&'static str] {
    let is_uuid = |(key, value): &(String, String)| key == "logicalType" && value == "\"uuid\"";
    // Java ignores a logical type beside a property that chooses a class.
    let chooses_class = |(key, _): &(String, String)| matches!(&**key, "avro.java.string" | "java-class");
    match printed.logical {
        _ if printed.properties.iter().any(chooses_class) => &[],
        None if printed.keyword() == "string" && printed.properties.iter().any(is_uuid) => &["logicalType"],
        Some(Logical::Decimal(decimal)) if decimal.scale > 0 => &["logicalType", "precision", "scale"],
        Some(Logical::Decimal(_)) => &["logicalType", "precision"],
        Some(Logical::Temporal(_)) => &["logicalType"],
        Some(Logical::Uuid) | None => &[],
    }
}

/// How a name is written within its own namespace.
fn local_name(name: &Name) -> &str {
    let simple = name.simple();
    let is_keyword = matches!(simple, "record" | "enum" | "array" | "map" | "union" | "fixed");
    if is_keyword || Primitive::from_name(simple).is_some() { &name.0 } else { simple }
}

fn relative_aliases(named: &Named, is_sorted: bool) -> Vec<String> {
    let mut aliases = Vec::from_iter(&named.aliases);
    if is_sorted {
        aliases.sort();
    }
    let relative = |alias: &Name| match alias.namespace() {
        namespace if namespace == named.name.namespace() => local_name(alias).to_owned(),
        "" => format!(".{}", alias.0),
        _ => alias.0.clone(),
    };
    aliases.into_iter().map(relative).collect()
}
