//! The types of a schema as plain tables, which threads can read without touching a reference count.

use super::compiler::{File, Modifier};
use super::dialect::{Features, Presence};
use super::{builtins, json_names, structure, wire};
use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::Label as Cardinality;
pub use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::{EnumDescriptor, FileDescriptor, MessageDescriptor};
use std::collections::BTreeMap;

pub struct Model {
    pub package: String,
    /// The top-level messages, in the order of message indexes.
    pub roots: Vec<usize>,
    /// All messages, also those of imports.
    pub messages: Vec<Message>,
    pub by_name: BTreeMap<String, usize>,
    pub enums: Vec<Enum>,
}

pub struct Message {
    pub name: String,
    /// The name without the package.
    pub local_name: String,
    /// With extensions, sorted by number.
    pub fields: Vec<Field>,
    /// Positions in `fields`, by both spellings of the name.
    pub by_name: BTreeMap<String, usize>,
    /// The positions of fields without presence, which JSON shows even if the payload lacks them.
    pub always_shown: Vec<usize>,
    pub required: Vec<usize>,
    pub oneofs: Vec<String>,
    pub nested: Vec<usize>,
    pub is_map_entry: bool,
    pub is_imported: bool,
    pub json_form: JsonForm,
}

/// Some standard messages are not objects of their fields in JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum JsonForm {
    Object,
    Any,
    Timestamp,
    Duration,
    FieldMask,
    /// The JSON of its only field: `Struct`, `ListValue` and wrappers such as `Int32Value`.
    Wrapper,
    Value,
}

pub struct Field {
    pub number: u32,
    /// For an extension, its full name in brackets.
    pub name: String,
    pub kind: Type,
    /// For a message, group or enum, its position in the model.
    pub target: usize,
    pub label: Label,
    pub is_packed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Label {
    /// A field without presence, as in proto3 without a label.
    Implicit,
    Optional,
    Required,
    Repeated,
    Map,
    Oneof(usize),
}

pub struct Enum {
    pub name: String,
    pub names: BTreeMap<i32, String>,
    pub numbers: BTreeMap<String, i32>,
    /// Parsers treat other numbers than the declared ones as unknown fields.
    pub is_closed: bool,
}

impl Model {
    pub fn new(file: &File) -> Model {
        let pool = file.descriptor.parent_pool();
        let builder = Builder {
            root: file,
            file: defining_file(file),
            messages: pool.all_messages().map(|message| message.full_name().to_owned()).zip(0..).collect(),
            enums: pool.all_enums().map(|inner| inner.full_name().to_owned()).zip(0..).collect(),
            map_entries: pool
                .all_messages()
                .map(|message| structure::is_map_entry(message.descriptor_proto()))
                .collect(),
        };
        Model {
            package: builder.file.package_name().to_owned(),
            roots: builder.file.messages().map(|message| builder.messages[message.full_name()]).collect(),
            messages: pool.all_messages().map(|message| builder.message(&message)).collect(),
            enums: pool.all_enums().map(|inner| Enum::new(&inner, file.features(&inner.parent_file()))).collect(),
            by_name: builder.messages,
        }
    }

    /// The message that the type URL of an `Any` names.
    pub fn by_type_url(&self, url: &str) -> Option<&Message> {
        Some(&self.messages[*self.by_name.get(url.rsplit_once('/')?.1)?])
    }
}

impl Message {
    pub fn position(&self, number: u32) -> Option<usize> {
        self.fields.binary_search_by_key(&number, |field| field.number).ok()
    }

    pub fn field(&self, number: u32) -> Option<&Field> {
        self.position(number).map(|position| &self.fields[position])
    }
}

impl Field {
    pub fn wire_type(&self) -> u8 {
        match self.kind {
            Type::Double | Type::Fixed64 | Type::Sfixed64 => wire::FIXED64,
            Type::Float | Type::Fixed32 | Type::Sfixed32 => wire::FIXED32,
            Type::String | Type::Bytes | Type::Message => wire::BYTES,
            Type::Group => wire::GROUP,
            _ => wire::VARINT,
        }
    }

    pub fn is_numeric(&self) -> bool {
        !matches!(self.wire_type(), wire::BYTES | wire::GROUP)
    }

    pub fn is_message(&self) -> bool {
        matches!(self.kind, Type::Message | Type::Group)
    }

    pub fn oneof(&self) -> Option<usize> {
        if let Label::Oneof(oneof) = self.label { Some(oneof) } else { None }
    }
}

impl Enum {
    fn new(descriptor: &EnumDescriptor, of_file: Features) -> Enum {
        let values = &descriptor.enum_descriptor_proto().value;
        Enum {
            name: descriptor.full_name().to_owned(),
            // The first of several aliases is shown.
            names: values.iter().rev().map(|value| (value.number(), value.name().to_owned())).collect(),
            numbers: values.iter().map(|value| (value.name().to_owned(), value.number())).collect(),
            is_closed: of_file.within(|| descriptor.options()).is_closed,
        }
    }

    pub fn is_null(&self) -> bool {
        self.name == "google.protobuf.NullValue"
    }
}

/// For Confluent's clients, a file with nothing but one public import stands for the imported file.
fn defining_file(file: &File) -> FileDescriptor {
    let own = &file.descriptor;
    let is_empty = own.messages().len() + own.enums().len() + own.services().len() + own.extensions().len() == 0;
    let imported = match &file.dependencies[..] {
        [only] if is_empty && only.modifier == Modifier::Public => own.parent_pool().get_file_by_name(&only.name),
        _ => None,
    };
    imported.unwrap_or_else(|| own.clone())
}

struct Builder<'a> {
    root: &'a File,
    file: FileDescriptor,
    messages: BTreeMap<String, usize>,
    enums: BTreeMap<String, usize>,
    map_entries: Vec<bool>,
}

impl Builder<'_> {
    fn message(&self, descriptor: &MessageDescriptor) -> Message {
        let (proto, file) = (descriptor.descriptor_proto(), descriptor.parent_file());
        // The features of a field are set on itself or on its file.
        let mut features = self.root.features(&file);
        features.is_delimited &= !structure::is_map_entry(proto);
        let fields =
            descriptor.fields().map(|it| self.field(it.field_descriptor_proto(), features.within(|| it.options())));
        let mut fields = Vec::from_iter(fields);
        for extension in descriptor.extensions() {
            let features = self.root.features(&extension.parent_file()).within(|| extension.options());
            let field = self.field(extension.field_descriptor_proto(), features);
            let label = if extension.is_list() { Label::Repeated } else { Label::Optional };
            fields.push(Field { name: format!("[{}]", extension.full_name()), label, ..field });
        }
        fields.sort_by_key(|field| field.number);
        fields.dedup_by_key(|field| field.number);
        let positions = |test: fn(&Field) -> bool| (0..fields.len()).filter(|&at| test(&fields[at])).collect();
        let json_names = fields.iter().zip(0..).filter_map(|(field, position)| {
            Some((json_names::original(descriptor.get_field(field.number)?.json_name()).to_owned(), position))
        });
        Message {
            name: descriptor.full_name().to_owned(),
            local_name: descriptor.full_name()[file.package_name().len()..].trim_start_matches('.').to_owned(),
            by_name: json_names.chain(fields.iter().map(|field| field.name.clone()).zip(0..)).collect(),
            always_shown: positions(|field| match field.label {
                Label::Implicit => !field.is_message(),
                Label::Repeated | Label::Map => !field.name.starts_with('['),
                Label::Optional | Label::Required | Label::Oneof(_) => false,
            }),
            required: positions(|field| field.label == Label::Required),
            oneofs: proto.oneof_decl.iter().map(|oneof| oneof.name().to_owned()).collect(),
            nested: descriptor.child_messages().map(|child| self.messages[child.full_name()]).collect(),
            is_map_entry: structure::is_map_entry(proto),
            is_imported: file != self.file,
            json_form: if builtins::is_standard(file.name()) { json_form(descriptor.name()) } else { JsonForm::Object },
            fields,
        }
    }

    fn field(&self, proto: &FieldDescriptorProto, features: Features) -> Field {
        let targets = if proto.r#type() == Type::Enum { &self.enums } else { &self.messages };
        let target = targets.get(proto.type_name().trim_start_matches('.')).copied();
        // A serialized import can declare a group with the name of an enum.
        let kind = if proto.r#type() == Type::Group && target.is_none() { Type::Bytes } else { proto.r#type() };
        let target = target.unwrap_or_default();
        let label = match (proto.label(), proto.oneof_index.and_then(|oneof| usize::try_from(oneof).ok())) {
            (Cardinality::Repeated, _) if kind == Type::Message && self.map_entries[target] => Label::Map,
            (Cardinality::Repeated, _) => Label::Repeated,
            (Cardinality::Required, _) => Label::Required,
            (Cardinality::Optional, _) if proto.proto3_optional() => Label::Optional,
            (Cardinality::Optional, Some(oneof)) => Label::Oneof(oneof),
            (Cardinality::Optional, None) => match features.presence {
                Presence::Explicit => Label::Optional,
                Presence::Implicit => Label::Implicit,
                Presence::Required => Label::Required,
            },
        };
        let kind =
            if kind == Type::Message && features.is_delimited && label != Label::Map { Type::Group } else { kind };
        let is_packed = proto.options.as_ref().and_then(|options| options.packed).unwrap_or(features.is_packed);
        Field { number: proto.number().cast_unsigned(), name: proto.name().to_owned(), kind, target, label, is_packed }
    }
}

fn json_form(standard_message: &str) -> JsonForm {
    match standard_message {
        "Any" => JsonForm::Any,
        "Timestamp" => JsonForm::Timestamp,
        "Duration" => JsonForm::Duration,
        "FieldMask" => JsonForm::FieldMask,
        "Value" => JsonForm::Value,
        "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value"
        | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => JsonForm::Wrapper,
        _ => JsonForm::Object,
    }
}

/// The default JSON name of a field.
pub fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |camel, word| camel + &capitalized(word))
}

pub fn capitalized(word: &str) -> String {
    let mut characters = word.chars();
    characters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(characters).collect()
}
