//! Whether one schema reads the data of another, by the rules of Confluent's registry.
//!
//! These changes are refused too, since data would fail to parse: `bytes` to `string`, a packed field to a singular one,
//! a group to a message or back, a field that becomes required, and a required enum field that loses values.

use super::model::{Field, Label, Message, Model, Type};
use super::printer::keyword;
use crate::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub fn compare(reader: &Model, writer: &Model) -> Vec<Incompatibility> {
    let mut comparison =
        Comparison { reader, writer, seen: BTreeSet::new(), pending: VecDeque::new(), found: Vec::new() };
    if reader.package != writer.package {
        let (new, old) = (&reader.package, &writer.package);
        comparison.report("PACKAGE_CHANGED", format!("The package is '{new}' in the reader and '{old}' in the writer"));
    }
    comparison.declared(&reader.roots, &writer.roots, &[]);
    while let Some(pair) = comparison.pending.pop_front().filter(|_| comparison.found.len() < INCOMPATIBILITIES_MAX) {
        comparison.pair(&pair);
    }
    comparison.found
}

struct Comparison<'a> {
    reader: &'a Model,
    writer: &'a Model,
    seen: BTreeSet<(usize, usize)>,
    /// A queue, since a chain of message types can be longer than the stack allows.
    pending: VecDeque<Pair<'a>>,
    found: Vec<Incompatibility>,
}

struct Pair<'a> {
    reader: &'a Message,
    writer: &'a Message,
    /// The reader's field that led to these types.
    origin: Option<Place<'a>>,
}

#[derive(Clone, Copy)]
struct Place<'a>(&'a Message, &'a Field);

impl std::fmt::Display for Place<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "field '{}' (number {}) of message '{}'", self.1.name, self.1.number, self.0.name)
    }
}

impl<'a> Comparison<'a> {
    fn report(&mut self, kind: &'static str, description: String) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility { kind, description });
        }
    }

    fn enqueue(&mut self, types: (usize, usize), origin: Option<Place<'a>>) {
        if self.seen.insert(types) {
            let (reader, writer) = (&self.reader.messages[types.0], &self.writer.messages[types.1]);
            self.pending.push_back(Pair { reader, writer, origin });
        }
    }

    /// The messages of one scope. The types of maps and groups come and go with their fields.
    fn declared(&mut self, readers: &[usize], writers: &[usize], writer_fields: &[Field]) {
        let (reader, writer) = (self.reader, self.writer);
        let by_name: BTreeMap<_, _> = readers.iter().map(|&new| (&reader.messages[new].local_name, new)).collect();
        let groups: BTreeSet<_> =
            writer_fields.iter().filter(|field| field.kind == Type::Group).map(|field| field.target).collect();
        for &old in writers.iter().filter(|&old| !writer.messages[*old].is_map_entry && !groups.contains(old)) {
            let Message { name, local_name, .. } = &writer.messages[old];
            match by_name.get(local_name) {
                Some(&new) => self.enqueue((new, old), None),
                None => self.report("MESSAGE_REMOVED", format!("The reader lacks the writer's message '{name}'")),
            }
        }
    }

    fn pair(&mut self, pair: &Pair<'a>) {
        let &Pair { reader, writer, origin } = pair;
        let found_before = self.found.len();
        self.declared(&reader.nested, &writer.nested, &writer.fields);
        self.removed_fields(pair);
        self.merged_oneofs(pair);
        for new in &reader.fields {
            let (place, old) = (Place(reader, new), writer.field(new.number));
            let is_comparable = old.is_none_or(|old| self.types(place, new, old) && self.labels(place, old));
            if is_comparable && new.label == Label::Required && old.is_none_or(|old| old.label != Label::Required) {
                self.report(
                    "REQUIRED_FIELD_ADDED",
                    format!("The reader requires the {place}, and the writer does not"),
                );
            }
        }
        if let Some(place) = origin.filter(|_| reader.is_imported && self.found.len() > found_before) {
            let description =
                format!("The {place} has the imported type '{}', which differs in the writer", reader.name);
            self.report("FIELD_NAMED_TYPE_CHANGED", description);
        }
    }

    fn removed_fields(&mut self, &Pair { reader, writer, .. }: &Pair<'a>) {
        // A oneof may be removed as a whole.
        let names: BTreeSet<_> = reader.oneofs.iter().collect();
        let mut remains: Vec<_> = writer.oneofs.iter().map(|name| names.contains(name)).collect();
        let (kept, removed): (Vec<_>, Vec<_>) =
            writer.fields.iter().partition(|old| reader.field(old.number).is_some());
        kept.into_iter().filter_map(Field::oneof).for_each(|oneof| remains[oneof] = true);
        for old in removed {
            let place = Place(writer, old);
            if old.label == Label::Required {
                self.report("REQUIRED_FIELD_REMOVED", format!("The reader lacks the writer's required {place}"));
            } else if let Some(oneof) = old.oneof().filter(|&oneof| remains[oneof]) {
                let description =
                    format!("The reader lacks the {place}, in the writer's oneof '{}'", writer.oneofs[oneof]);
                self.report("ONEOF_FIELD_REMOVED", description);
            }
        }
    }

    /// The reader would keep only one of several fields that the writer can set together.
    fn merged_oneofs(&mut self, &Pair { reader, writer, .. }: &Pair<'a>) {
        let mut members: BTreeMap<usize, Vec<&Field>> = BTreeMap::new();
        for (oneof, old) in reader.fields.iter().filter_map(|new| new.oneof().zip(writer.field(new.number))) {
            members.entry(oneof).or_default().push(old);
        }
        for (oneof, fields) in members {
            let first = fields[0];
            let is_independent = |old: &&&Field| old.oneof().is_none() || old.oneof() != first.oneof();
            let Some(second) = fields[1..].iter().find(is_independent) else { continue };
            let moved = fields.iter().filter(|old| old.oneof().is_none()).count();
            self.report(
                if moved > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" },
                format!(
                    "The reader's oneof '{}' of message '{}' has the fields '{}' and '{}', which the writer can set together",
                    reader.oneofs[oneof], reader.name, first.name, second.name
                ),
            );
        }
    }

    /// `new` is the field of `place`, or the key or value of that map. Returns whether the types agree.
    fn types(&mut self, place: Place<'a>, new: &Field, old: &Field) -> bool {
        let (reader, writer) = (self.reader, self.writer);
        let shape = |field: &Field| (field.label == Label::Map, field.is_message().then_some(field.kind));
        // Karapace stores the map of a descriptor as a list of its entries, which has the same encoding.
        let is_list =
            |field: &Field| field.kind == Type::Message && matches!(field.label, Label::Map | Label::Repeated);
        let is_same_shape = shape(new) == shape(old);
        let are_messages =
            if is_same_shape { new.is_message() && new.label != Label::Map } else { is_list(new) && is_list(old) };
        if are_messages && reader.messages[new.target].local_name == writer.messages[old.target].local_name {
            self.enqueue((new.target, old.target), Some(place));
            return true;
        }
        let kind = if !is_same_shape {
            "FIELD_KIND_CHANGED"
        } else if new.label == Label::Map {
            let mut parts = reader.messages[new.target].fields.iter().zip(&writer.messages[old.target].fields);
            return parts.all(|(new, old)| self.types(place, new, old));
        } else if new.is_message() {
            "FIELD_NAMED_TYPE_CHANGED"
        } else if encoding(new.kind) != encoding(old.kind) || (new.kind, old.kind) == (Type::String, Type::Bytes) {
            "FIELD_SCALAR_KIND_CHANGED"
        } else {
            return self.required_enum(place, new, old);
        };
        let (new, old) = (type_name(reader, new), type_name(writer, old));
        self.report(kind, format!("The {place} has the type {new} in the reader and {old} in the writer"));
        false
    }

    /// A parser sets a number aside that a closed enum lacks, and then misses the required field.
    fn required_enum(&mut self, place: Place<'a>, new: &Field, old: &Field) -> bool {
        if new.label != Label::Required || new.kind != Type::Enum || !self.reader.enums[new.target].is_closed {
            return true;
        }
        let known = &self.reader.enums[new.target].names;
        let (kind, value) = if old.kind == Type::Enum {
            let mut written = self.writer.enums[old.target].names.iter();
            let Some((_, name)) = written.find(|(number, _)| !known.contains_key(number)) else { return true };
            ("ENUM_CONST_REMOVED", format!("value {name}"))
        } else {
            ("FIELD_SCALAR_KIND_CHANGED", format!("values of type {}", keyword(old.kind)))
        };
        self.report(kind, format!("The reader requires the {place}, and its enum lacks the writer's {value}"));
        false
    }

    fn labels(&mut self, place: Place<'a>, old: &Field) -> bool {
        let new = place.1;
        let is_changed = match (label_name(new.label), label_name(old.label)) {
            (Some(new), Some(old)) => new != old,
            _ => old.label == Label::Repeated && old.is_packed,
        };
        if !is_changed || !new.is_numeric() {
            return true;
        }
        let [new, old] = [new, old].map(|field| label_name(field.label).unwrap_or("singular"));
        self.report(
            "FIELD_NUMERIC_LABEL_CHANGED",
            format!("The {place} is {new} in the reader and {old} in the writer"),
        );
        false
    }
}

/// One type for all that share their representation.
fn encoding(kind: Type) -> Type {
    match kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}

fn label_name(label: Label) -> Option<&'static str> {
    match label {
        Label::Optional => Some("optional"),
        Label::Required => Some("required"),
        Label::Repeated => Some("repeated"),
        Label::Implicit | Label::Map | Label::Oneof(_) => None,
    }
}

fn type_name(model: &Model, field: &Field) -> String {
    match field.kind {
        _ if field.label == Label::Map => "map".to_owned(),
        Type::Message | Type::Group => format!("{} {}", keyword(field.kind), model.messages[field.target].name),
        Type::Enum => format!("enum {}", model.enums[field.target].name),
        kind => keyword(kind),
    }
}
