//! Prints options and their values. Options that no imported file defines are left out, as text cannot name them.

use super::compiler::is_meta_option;
use super::option_filter::ESSENTIAL;
use super::printer::Style;
use crate::limits::SCHEMA_BYTES_MAX;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt::Write;

pub struct Options {
    pool: DescriptorPool,
    /// Every package and its parents.
    packages: BTreeSet<String>,
    style: Style,
    /// The bytes of names and values so far. One serialized byte can stand for a long name, so printing stops once the
    /// text is sure to be refused for its size.
    bytes: Cell<usize>,
}

impl Options {
    pub fn new(pool: &DescriptorPool, style: Style) -> Options {
        let packages =
            pool.file_descriptor_protos().flat_map(|file| scopes(file.package())).map(str::to_owned).collect();
        Options { pool: pool.clone(), packages, style, bytes: Cell::new(0) }
    }

    /// Each option of the declaration `scope` as `name = value`: the standard ones, then the custom ones, by name.
    pub fn assignments(&self, scope: &str, options: &DynamicMessage) -> Vec<String> {
        let has_custom = !matches!(self.style, Style::WithoutExtensions | Style::Outline);
        let standard = options
            .fields()
            .filter(|_| self.style != Style::Outline)
            .map(|(field, value)| (false, field.name().to_owned(), field.kind(), value));
        let custom = options
            .extensions()
            .filter(|(extension, _)| has_custom || is_meta_option(extension.full_name()))
            .map(|(extension, value)| (true, extension.full_name().to_owned(), extension.kind(), value));
        let mut all: Vec<_> = standard.chain(custom).collect();
        // The members of `features` are essential too.
        if self.style == Style::Bare && options.descriptor().name() != "FeatureSet" {
            all.retain(|(is_custom, name, ..)| !is_custom && ESSENTIAL.contains(&name.as_str()));
        }
        all.sort_by(|left, right| (left.0, &left.1).cmp(&(right.0, &right.1)));
        let mut assignments = Vec::new();
        for (is_custom, name, kind, value) in all {
            if let Some(features) = value.as_message().filter(|_| !is_custom && name == "features") {
                assignments.extend(self.assignments(scope, features).iter().map(|it| format!("features.{it}")));
                continue;
            }
            let name = if is_custom { format!("({}{name})", self.anchor(scope, &name)) } else { name };
            for element in self.elements(value, &kind) {
                let name = if self.is_full() { String::new() } else { self.counted(name.clone()) };
                assignments.push(format!("{name} = {element}"));
            }
        }
        assignments
    }

    /// A leading dot, where an enclosing scope has something with the first part of the name.
    fn anchor(&self, scope: &str, name: &str) -> &'static str {
        let first = name.split('.').next().unwrap_or_default();
        let is_taken = |name: String| {
            self.packages.contains(&name)
                || self.pool.get_message_by_name(&name).is_some()
                || self.pool.get_enum_by_name(&name).is_some()
                || self.pool.get_service_by_name(&name).is_some()
                || self.pool.get_extension_by_name(&name).is_some()
        };
        if !is_meta_option(name) && scopes(scope).any(|scope| is_taken(format!("{scope}.{first}"))) { "." } else { "" }
    }

    /// One literal, or one for each element of a list or map.
    pub fn elements(&self, value: &Value, kind: &Kind) -> Vec<String> {
        if self.is_full() {
            return Vec::new();
        }
        let literal = match value {
            Value::Bool(value) => value.to_string(),
            Value::I32(value) => value.to_string(),
            Value::I64(value) => value.to_string(),
            Value::U32(value) => value.to_string(),
            Value::U64(value) => value.to_string(),
            Value::F32(value) => format!("{value:?}").to_lowercase(),
            Value::F64(value) => format!("{value:?}").to_lowercase(),
            Value::String(text) => quoted(text.as_bytes()),
            Value::Bytes(bytes) => quoted(bytes),
            Value::EnumNumber(number) => {
                let named = kind.as_enum().and_then(|inner| inner.get_value(*number));
                named.map_or_else(|| number.to_string(), |value| value.name().to_owned())
            }
            Value::Message(message) => return vec![self.aggregate(message)],
            Value::List(list) => return list.iter().flat_map(|element| self.elements(element, kind)).collect(),
            Value::Map(map) => {
                let Some(entry) = kind.as_message() else { return Vec::new() };
                let mut pairs: Vec<_> = map.iter().collect();
                pairs.sort_by_key(|(key, _)| *key);
                let pair = |(key, value): (&prost_reflect::MapKey, &Value)| {
                    let key = self.elements(&key.clone().into(), &entry.map_entry_key_field().kind()).concat();
                    format!(
                        "{{ key: {key}, value: {} }}",
                        self.elements(value, &entry.map_entry_value_field().kind()).concat()
                    )
                };
                return pairs.into_iter().map(pair).collect();
            }
        };
        vec![self.counted(literal)]
    }

    fn aggregate(&self, message: &DynamicMessage) -> String {
        let fields = message.fields().map(|(field, value)| {
            let kind = field.kind();
            let name = kind.as_message().filter(|_| field.is_group()).map_or(field.name(), |group| group.name());
            self.member(name.to_owned(), value, &kind)
        });
        let extensions = message
            .extensions()
            .map(|(extension, value)| self.member(format!("[{}]", extension.full_name()), value, &extension.kind()));
        let members: Vec<_> = fields.chain(extensions).collect();
        if members.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", members.join(", ")) }
    }

    fn member(&self, name: String, value: &Value, kind: &Kind) -> String {
        let (name, elements) = (self.counted(name), self.elements(value, kind).join(", "));
        if matches!(value, Value::List(_) | Value::Map(_)) {
            format!("{name}: [{elements}]")
        } else {
            format!("{name}: {elements}")
        }
    }

    fn counted(&self, text: String) -> String {
        self.bytes.set(self.bytes.get() + text.len());
        text
    }

    fn is_full(&self) -> bool {
        self.bytes.get() > SCHEMA_BYTES_MAX
    }
}

pub fn scopes(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('.').map(|(end, _)| &name[..end]).chain([name])
}

pub fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    let octal = |text: &mut String, bytes: &[u8]| {
        bytes.iter().for_each(|byte| write!(text, "\\{byte:03o}").expect("a string takes any text"));
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' | '\n' | '\r' | '\t' => text.extend(character.escape_default()),
                _ if character.is_control() => octal(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes()),
                _ => text.push(character),
            }
        }
        octal(&mut text, chunk.invalid());
    }
    text + "\""
}
