//! The order in which the fields, extensions and messages of one scope are printed.
//!
//! Records name their type by position, and maps and groups declare types too. Each message therefore keeps its index,
//! even if that puts it before or between fields.

use super::model::{Type, camel_case, capitalized};
use super::structure::is_map_entry;
use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::{
    DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Value,
};
use std::collections::{BTreeMap, BTreeSet};

/// A field or an extension.
pub struct Member {
    pub proto: FieldDescriptorProto,
    pub full_name: String,
    pub kind: Kind,
    pub options: DynamicMessage,
    pub default: Option<Value>,
    /// For a map or a group, the index of the message that it declares.
    pub declares: Option<usize>,
}

pub enum Item {
    Field(Box<Member>),
    Oneof(OneofDescriptor, Vec<Member>),
    Extend(String, Vec<Member>),
    Message(MessageDescriptor),
}

impl Item {
    fn declared(&self) -> impl Iterator<Item = usize> {
        let members = match self {
            Item::Field(member) => std::slice::from_ref(&**member),
            Item::Oneof(_, members) | Item::Extend(_, members) => members,
            Item::Message(_) => &[],
        };
        members.iter().filter_map(|member| member.declares)
    }
}

pub fn arrange(
    fields: &[FieldDescriptor],
    extensions: &[ExtensionDescriptor],
    messages: Vec<MessageDescriptor>,
) -> Vec<Item> {
    let indexes: Indexes = messages.iter().map(|message| message.full_name().to_owned()).zip(0..).collect();
    let (fields, extensions) = (field_items(fields, &indexes), extension_items(extensions, &indexes));
    let declared: BTreeSet<_> = fields.iter().chain(&extensions).flat_map(Item::declared).collect();
    let messages = messages.into_iter().enumerate().filter(|(index, _)| !declared.contains(index));
    let mut items = place(fields, None);
    items.extend(messages.map(|(index, message)| (Some(index), Item::Message(message))));
    items.extend(place(extensions, Some(usize::MAX)));
    items.sort_by_key(|(index, _)| *index);
    items.into_iter().map(|(_, item)| item).collect()
}

/// The order of Confluent's registry and Karapace, which disregard the indexes of maps and groups.
pub fn group_by_kind(items: &mut [Item]) {
    items.sort_by_key(|item| match item {
        Item::Field(member) if member.proto.r#type() != Type::Group => 0,
        Item::Oneof(..) => 1,
        Item::Field(_) => 2,
        Item::Message(_) => 3,
        Item::Extend(..) => 4,
    });
}

/// With each map as a repeated field and a message.
pub fn outline(fields: &[FieldDescriptor], messages: Vec<MessageDescriptor>) -> Vec<Item> {
    field_items(fields, &Indexes::new()).into_iter().chain(messages.into_iter().map(Item::Message)).collect()
}

type Indexes = BTreeMap<String, usize>;

/// Gives each item the index of the next type that its list declares, so that sorting keeps the list's order. Sorted
/// maps trade their indexes among themselves.
fn place(items: Vec<Item>, default: Option<usize>) -> Vec<(Option<usize>, Item)> {
    let mut indexes: Vec<_> = items.iter().flat_map(Item::declared).collect();
    indexes.sort_unstable();
    let mut next = 0;
    let placed = items.into_iter().map(|item| {
        let index = indexes.get(next).or(indexes.last()).copied().or(default);
        next += item.declared().count();
        (index, item)
    });
    placed.collect()
}

fn field_items(fields: &[FieldDescriptor], indexes: &Indexes) -> Vec<Item> {
    let (mut items, mut oneofs) = (Vec::new(), BTreeMap::new());
    for field in fields {
        let proto = field.field_descriptor_proto();
        let member = Member {
            proto: proto.clone(),
            full_name: field.full_name().to_owned(),
            kind: field.kind(),
            options: field.options(),
            default: proto.default_value.is_some().then(|| field.default_value()),
            declares: declared_type(proto, &field.kind(), indexes),
        };
        let Some(oneof) = field.containing_oneof().filter(|_| !proto.proto3_optional()) else {
            items.push(Item::Field(Box::new(member)));
            continue;
        };
        let position = *oneofs.entry(proto.oneof_index).or_insert(items.len());
        match items.get_mut(position) {
            Some(Item::Oneof(_, members)) => members.push(member),
            _ => items.push(Item::Oneof(oneof, vec![member])),
        }
    }
    items
}

fn extension_items(extensions: &[ExtensionDescriptor], indexes: &Indexes) -> Vec<Item> {
    let mut items = Vec::new();
    for extension in extensions {
        let proto = extension.field_descriptor_proto();
        let member = Member {
            proto: proto.clone(),
            full_name: extension.full_name().to_owned(),
            kind: extension.kind(),
            options: extension.options(),
            default: proto.default_value.is_some().then(|| extension.default_value()),
            declares: declared_type(proto, &extension.kind(), indexes).filter(|_| proto.r#type() == Type::Group),
        };
        match items.last_mut() {
            // A message may come between two groups.
            Some(Item::Extend(extendee, members)) if extendee == proto.extendee() && member.declares.is_none() => {
                members.push(member);
            }
            _ => items.push(Item::Extend(proto.extendee().to_owned(), vec![member])),
        }
    }
    items
}

fn declared_type(field: &FieldDescriptorProto, kind: &Kind, indexes: &Indexes) -> Option<usize> {
    let message = kind.as_message()?;
    let is_declared = if field.r#type() == Type::Group {
        message.name().to_ascii_lowercase() == field.name()
    } else {
        field.label() == Label::Repeated
            && is_map_entry(message.descriptor_proto())
            && message.name() == capitalized(&camel_case(field.name())) + "Entry"
    };
    indexes.get(message.full_name()).copied().filter(|_| is_declared)
}
