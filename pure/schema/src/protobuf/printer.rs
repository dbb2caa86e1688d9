//! Prints a descriptor as .proto text, with full type names and without comments.

use super::bounds::is_identifier;
use super::compiler::{File, Modifier};
use super::dialect::Syntax;
use super::json_names;
use super::layout::{self, Item, Member, arrange};
use super::model::{Type, camel_case};
use super::options::{Options, quoted};
use super::wire::{NUMBER_MAX, Reader};
use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, MessageDescriptor,
    ServiceDescriptor, Value,
};
use std::cell::OnceCell;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Style {
    Canonical,
    /// Sorts imports, fields, enum values and reservations.
    Normalized,
    /// Without extensions, their ranges, and custom options other than Confluent's.
    WithoutExtensions,
    /// Only for comparisons: with the kinds of declarations and imports in the order of other registries.
    Grouped,
    /// Grouped, with only the options that affect the encoding.
    Bare,
    /// Grouped, without what Karapace drops from a descriptor: maps, defaults, services, extensions, and options. Confluent's
    /// options stay, because they tag fields for encryption.
    Outline,
}

pub fn print(file: &File, style: Style) -> String {
    let options = Options::new(file.descriptor.parent_pool(), style);
    let mut printer = Printer { file, style, options, serialized: OnceCell::new(), out: String::new(), indent: 0 };
    printer.file();
    printer.out
}

pub fn keyword(kind: Type) -> String {
    kind.as_str_name().trim_start_matches("TYPE_").to_lowercase()
}

struct Printer<'a> {
    file: &'a File,
    style: Style,
    options: Options,
    serialized: OnceCell<Vec<u8>>,
    out: String,
    indent: usize,
}

impl Printer<'_> {
    fn file(&mut self) {
        let file = self.file.descriptor.clone();
        self.line(&self.file.dialect.syntax.statement());
        if !file.package_name().is_empty() {
            self.line(&format!("package {};", file.package_name()));
        }
        self.gap();
        let mut dependencies = self.file.dependencies.clone();
        if self.style == Style::Normalized {
            dependencies.sort();
        } else if matches!(self.style, Style::Grouped | Style::Bare | Style::Outline) {
            dependencies.sort_by_key(|dependency| dependency.modifier);
        }
        for dependency in dependencies {
            let modifier = match dependency.modifier {
                Modifier::Plain => "",
                Modifier::Public => "public ",
                Modifier::Weak => "weak ",
                Modifier::Option => "option ",
            };
            self.line(&format!("import {modifier}{};", quoted(dependency.name.as_bytes())));
        }
        self.gap();
        self.option_lines(file.package_name(), &file.options());
        self.items(Vec::new(), file.extensions().collect(), file.messages().collect());
        file.enums().for_each(|inner| self.enumeration(&inner));
        self.gap();
        if self.style != Style::Outline {
            file.services().for_each(|service| self.service(&service));
        }
        self.close_gap();
    }

    fn message_body(&mut self, message: &MessageDescriptor) {
        let proto = message.descriptor_proto();
        let ranges = proto.reserved_range.iter().map(|range| (range.start(), range.end() - 1));
        self.reserved(ranges.collect(), NUMBER_MAX.cast_signed(), &proto.reserved_name);
        self.option_lines(message.full_name(), &message.options());
        let mut fields: Vec<_> =
            proto.field.iter().filter_map(|field| message.get_field(field.number().cast_unsigned())).collect();
        // Unlike the entry of a map, a group can be the type of a record, so it must keep its index.
        if self.style == Style::Normalized && !fields.iter().any(FieldDescriptor::is_group) {
            fields.sort_by_key(FieldDescriptor::number);
        }
        self.items(fields, message.child_extensions().collect(), message.child_messages().collect());
        message.child_enums().for_each(|inner| self.enumeration(&inner));
        if !matches!(self.style, Style::WithoutExtensions | Style::Outline) && !proto.extension_range.is_empty() {
            self.gap();
            self.extension_ranges(message);
        }
    }

    fn items(
        &mut self,
        fields: Vec<FieldDescriptor>,
        mut extensions: Vec<ExtensionDescriptor>,
        messages: Vec<MessageDescriptor>,
    ) {
        if self.style == Style::WithoutExtensions {
            extensions.clear();
        }
        let mut items = if self.style == Style::Outline {
            layout::outline(&fields, messages)
        } else {
            arrange(&fields, &extensions, messages)
        };
        if matches!(self.style, Style::Grouped | Style::Bare | Style::Outline) {
            layout::group_by_kind(&mut items);
        }
        let mut was_field = None;
        for item in items {
            let is_field = matches!(item, Item::Field(_));
            if was_field.replace(is_field).is_some_and(|was_field| was_field != is_field) {
                self.gap();
            }
            match item {
                Item::Field(member) => self.member(&member, true),
                Item::Oneof(oneof, members) => self.block(&format!("oneof {}", oneof.name()), |printer| {
                    printer.option_lines(oneof.full_name(), &oneof.options());
                    members.iter().for_each(|member| printer.member(member, false));
                }),
                Item::Extend(extendee, members) => self.block(&format!("extend {extendee}"), |printer| {
                    members.iter().for_each(|member| printer.member(member, true));
                }),
                Item::Message(message) => {
                    let head = format!("{}message {}", self.visibility(message.full_name()), message.name());
                    self.block(&head, |printer| printer.message_body(&message));
                }
            }
        }
        if was_field == Some(true) {
            self.gap();
        }
    }

    fn visibility(&self, full_name: &str) -> String {
        let name = full_name[self.file.descriptor.package_name().len()..].trim_start_matches('.');
        self.file.dialect.visibilities.get(name).map(|(keyword, _)| format!("{keyword} ")).unwrap_or_default()
    }

    fn member(&mut self, member: &Member, has_label: bool) {
        let proto = &member.proto;
        let is_optional = proto.proto3_optional() || self.file.dialect.syntax == Syntax::Proto2;
        let label = match proto.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if has_label && is_optional => "optional ",
            Label::Optional => "",
        };
        let (name, tail) = (proto.name(), format!("= {}{}", proto.number(), bracketed(&self.member_options(member))));
        match member.kind.as_message().filter(|_| member.declares.is_some()) {
            Some(group) if proto.r#type() == Type::Group => {
                self.block(&format!("{label}group {} {tail}", group.name()), |printer| printer.message_body(group));
            }
            Some(entry) => {
                let types: Vec<_> = entry.descriptor_proto().field.iter().map(type_name).collect();
                self.line(&format!("map<{}> {name} {tail};", types.join(", ")));
            }
            // No text declares a group apart from its type. This line makes the parser refuse it.
            None if proto.r#type() == Type::Group => self.line(&format!("{label}group {} {tail};", proto.type_name())),
            None => self.line(&format!("{label}{} {name} {tail};", type_name(proto))),
        }
    }

    fn member_options(&self, member: &Member) -> Vec<String> {
        let assignments = self.options.assignments(&member.full_name, &member.options);
        if self.style == Style::Outline {
            return assignments;
        }
        let (proto, mut options) = (&member.proto, Vec::new());
        match &member.default {
            Some(Value::EnumNumber(_)) => options.push(format!("default = {}", proto.default_value())),
            Some(value) => options.push(format!("default = {}", self.options.elements(value, &member.kind).concat())),
            None => {}
        }
        let json_name = json_names::original(proto.json_name());
        if json_name != camel_case(proto.name()) {
            options.push(format!("json_name = {}", quoted(json_name.as_bytes())));
        }
        options.extend(assignments);
        options
    }

    fn extension_ranges(&mut self, message: &MessageDescriptor) {
        let mut ranges: Vec<_> = message.descriptor_proto().extension_range.iter().zip(0..).collect();
        if self.style == Style::Normalized {
            ranges.sort_by_key(|(range, _)| range.start());
        }
        for (range, index) in ranges {
            let options = range.options.as_ref().and_then(|_| self.range_options(message, index));
            let options = options.map(|options| self.options.assignments(message.full_name(), &options));
            let range = range_text((range.start(), range.end() - 1), NUMBER_MAX.cast_signed());
            self.line(&format!("extensions {range}{};", bracketed(&options.unwrap_or_default())));
        }
    }

    /// `prost-reflect` has these only in the serialized file.
    fn range_options(&self, message: &MessageDescriptor, index: i32) -> Option<DynamicMessage> {
        let (extension_range, options) = (5, 3);
        let mut bytes = &self.serialized.get_or_init(|| self.file.descriptor.encode_to_vec())[..];
        for step in [message.path(), &[extension_range, index, options, 0]].concat().chunks(2) {
            let mut values = Reader(bytes).fields().filter(|(number, _)| number.cast_signed() == step[0]);
            bytes = values.nth(usize::try_from(step[1]).ok()?)?.1.bytes;
        }
        let find = |pool: &DescriptorPool| pool.get_message_by_name("google.protobuf.ExtensionRangeOptions");
        DynamicMessage::decode(find(message.parent_pool()).or_else(|| find(&DescriptorPool::global()))?, bytes).ok()
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        let proto = enumeration.enum_descriptor_proto();
        let mut values: Vec<_> =
            proto.value.iter().filter_map(|value| enumeration.get_value_by_name(value.name())).collect();
        // The first value is the default, and the first of several aliases is the name in JSON.
        if let (Style::Normalized, [_, rest @ ..]) = (self.style, &mut values[..]) {
            rest.sort_by_key(prost_reflect::EnumValueDescriptor::number);
        }
        self.block(&format!("{}enum {}", self.visibility(enumeration.full_name()), enumeration.name()), |printer| {
            let ranges = proto.reserved_range.iter().map(|range| (range.start(), range.end()));
            if printer.style != Style::Outline {
                printer.reserved(ranges.collect(), i32::MAX, &proto.reserved_name);
            }
            printer.option_lines(enumeration.full_name(), &enumeration.options());
            for value in values {
                let options = bracketed(&printer.options.assignments(value.full_name(), &value.options()));
                printer.line(&format!("{} = {}{options};", value.name(), value.number()));
            }
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.block(&format!("service {}", service.name()), |printer| {
            printer.option_lines(service.full_name(), &service.options());
            for method in service.methods() {
                let stream = |is_stream| if is_stream { "stream " } else { "" };
                let input = format!("{}.{}", stream(method.is_client_streaming()), method.input().full_name());
                let output = format!("{}.{}", stream(method.is_server_streaming()), method.output().full_name());
                let options = printer.options.assignments(method.full_name(), &method.options());
                let head = format!("rpc {} ({input}) returns ({output})", method.name());
                if options.is_empty() {
                    printer.line(&format!("{head};"));
                } else {
                    printer.block(&head, |printer| {
                        options.iter().for_each(|option| printer.line(&format!("option {option};")))
                    });
                }
            }
        });
    }

    fn reserved(&mut self, mut ranges: Vec<(i32, i32)>, max: i32, names: &[String]) {
        let is_bare = |name: &str| self.file.dialect.syntax.is_edition() && is_identifier(name);
        let mut names: Vec<_> =
            names.iter().map(|name| if is_bare(name) { name.clone() } else { quoted(name.as_bytes()) }).collect();
        if self.style == Style::Normalized {
            names.sort();
            ranges.sort_unstable();
            ranges.dedup_by(|next, kept| {
                let is_adjacent = kept.1.checked_add(1) == Some(next.0);
                kept.1 = if is_adjacent { next.1 } else { kept.1 };
                is_adjacent
            });
        }
        for list in [ranges.into_iter().map(|range| range_text(range, max)).collect(), names] {
            if !list.is_empty() {
                self.line(&format!("reserved {};", list.join(", ")));
            }
        }
        self.gap();
    }

    fn option_lines(&mut self, scope: &str, options: &DynamicMessage) {
        for assignment in self.options.assignments(scope, options) {
            self.line(&format!("option {assignment};"));
        }
        self.gap();
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Self)) {
        self.line(&format!("{head} {{"));
        self.indent += 1;
        body(self);
        self.indent -= 1;
        self.close_gap();
        if self.out.ends_with("{\n") {
            self.out.insert(self.out.len() - 1, '}');
        } else {
            self.line("}");
        }
    }

    fn line(&mut self, text: &str) {
        self.out.extend(std::iter::repeat_n("  ", self.indent).chain([text, "\n"]));
    }

    fn gap(&mut self) {
        if !self.out.ends_with("\n\n") && !self.out.ends_with("{\n") {
            self.out.push('\n');
        }
    }

    fn close_gap(&mut self) {
        if self.out.ends_with("\n\n") {
            self.out.pop();
        }
    }
}

fn type_name(field: &FieldDescriptorProto) -> String {
    if field.type_name().is_empty() { keyword(field.r#type()) } else { field.type_name().to_owned() }
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn range_text((start, end): (i32, i32), max: i32) -> String {
    match end {
        _ if end == start => start.to_string(),
        _ if end >= max => format!("{start} to max"),
        _ => format!("{start} to {end}"),
    }
}
