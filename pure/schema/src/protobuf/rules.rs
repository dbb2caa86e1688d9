//! The rules on JSON names and enum values, where those of `prost-reflect` are stricter than protoc's, or than a stored
//! schema can bear. [`relax`] turns the library's off for a file that they would refuse, and [`flaws`] applies protoc's.

use super::compiler::File;
use super::declarations::{self, Kind};
use super::dialect::{Features, Presence, SYNTAX_FIELD, Syntax};
use super::model::camel_case;
use super::{json_names, wire};
use crate::Error;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{EnumDescriptor, FieldDescriptor, MessageDescriptor};
use std::collections::{BTreeMap, BTreeSet};

/// `EnumOptions` with `allow_alias = true`.
const ALLOW_ALIAS: [u8; 2] = [0x10, 1];

/// `bytes` are those of `file`.
pub fn relax(file: &FileDescriptorProto, bytes: Vec<u8>, syntax: Syntax, flaws: &mut Vec<Error>) -> Vec<u8> {
    if !syntax.is_edition() && !may_be_refused(&file.message_type, &file.enum_type) {
        return bytes;
    }
    declarations::rewrite(&bytes, &mut |kind, name, bytes| {
        if kind == Kind::File && syntax != Syntax::Proto2 {
            wire::replace(bytes, SYNTAX_FIELD, b"proto2");
        } else if kind == Kind::Field {
            json_names::make_unique(bytes);
        } else if kind == Kind::Enum && EnumDescriptorProto::decode(&bytes[..]).is_ok_and(|it| lacks_allow_alias(&it)) {
            flaws.push(Error(format!("the enum {name} uses a number twice, without the option allow_alias")));
            let options = wire::last(bytes, kind.options_field()).unwrap_or_default();
            let options = [options.bytes, &ALLOW_ALIAS].concat();
            wire::replace(bytes, kind.options_field(), &options);
        }
    })
}

fn may_be_refused(messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> bool {
    enums.iter().any(|it| it.value.first().is_some_and(|first| first.number() != 0) || lacks_allow_alias(it))
        || messages.iter().any(|message| {
            let fields = || message.field.iter();
            has_repeat(fields().map(|field| field.name().replace('_', "").to_ascii_lowercase()))
                || has_repeat(fields().map(|field| field.json_name.clone().unwrap_or_else(|| camel_case(field.name()))))
                || may_be_refused(&message.nested_type, &message.enum_type)
        })
}

fn lacks_allow_alias(enumeration: &EnumDescriptorProto) -> bool {
    let is_given = enumeration.options.as_ref().is_some_and(|options| {
        let mut names = options.uninterpreted_option.iter().flat_map(|option| &option.name);
        options.allow_alias.is_some() || names.any(|name| name.name_part == "allow_alias")
    });
    !is_given && has_repeat(enumeration.value.iter().map(|value| value.number))
}

fn has_repeat<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.any(|item| !seen.insert(item))
}

pub fn flaws(file: &File) -> Vec<Error> {
    let (features, mut checker) = (file.features(&file.descriptor), Checker { file, flaws: Vec::new() });
    file.descriptor.messages().for_each(|message| checker.message(&message, features));
    file.descriptor.enums().for_each(|inner| checker.enumeration(&inner, features));
    checker.flaws
}

struct Checker<'a> {
    file: &'a File,
    flaws: Vec<Error>,
}

impl Checker<'_> {
    fn message(&mut self, message: &MessageDescriptor, outer: Features) {
        let features = outer.within(|| message.options());
        self.json_names(message, features);
        if self.file.dialect.syntax.is_edition() {
            message.fields().for_each(|field| self.edition_field(&field, features.within(|| field.options())));
        }
        message.child_messages().for_each(|inner| self.message(&inner, features));
        message.child_enums().for_each(|inner| self.enumeration(&inner, features));
    }

    /// Without strict JSON, only two custom names conflict.
    fn json_names(&mut self, message: &MessageDescriptor, features: Features) {
        let (mut defaults, mut actual) = (BTreeMap::new(), BTreeMap::new());
        for field in &message.descriptor_proto().field {
            let (default, name) = (camel_case(field.name()), json_names::original(field.json_name()));
            let same_name = (features.has_strict_json || name != default).then(|| actual.insert(name, field.name()));
            let same_default = defaults.insert(default, field.name()).filter(|_| features.has_strict_json);
            if let Some(other) = same_name.flatten().or(same_default) {
                let (name, message) = (field.name(), message.full_name());
                self.flaws.push(Error(format!("the fields {other} and {name} of {message} have the same JSON name")));
            }
        }
    }

    fn edition_field(&mut self, field: &FieldDescriptor, features: Features) {
        let proto = field.field_descriptor_proto();
        let is_implicit = features.presence == Presence::Implicit && proto.oneof_index.is_none();
        let problem = if proto.options.as_ref().is_some_and(|options| options.packed.is_some()) {
            "has the option packed: in an edition, use features.repeated_field_encoding"
        } else if is_implicit && proto.default_value.is_some() {
            "has implicit presence, so it cannot have a default"
        } else {
            return;
        };
        self.flaws.push(Error(format!("the field {} {problem}", field.full_name())));
    }

    fn enumeration(&mut self, inner: &EnumDescriptor, outer: Features) {
        let first = inner.enum_descriptor_proto().value.first();
        if first.is_some_and(|first| first.number() != 0) && !outer.within(|| inner.options()).is_closed {
            self.flaws.push(Error(format!("the enum {} is open, so its first value must be 0", inner.full_name())));
        }
    }
}
