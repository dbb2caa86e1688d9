//! Checks of a descriptor that `prost-reflect` and the printer take for granted.

use super::bounds::{NAME_BYTES_MAX, RANGES_MAX, Totals, at_most, is_identifier};
use super::declarations::qualified;
use super::excerpt;
use crate::Error;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

/// The limit of `protox`, which a serialized descriptor must meet too.
const MESSAGE_DEPTH_MAX: usize = 31;

pub fn check(file: &FileDescriptorProto, totals: &mut Totals) -> Result<(), Error> {
    let mut scope = String::new();
    for part in file.package().split('.').filter(|_| !file.package().is_empty()) {
        scope = totals.declare(&scope, part)?;
    }
    for service in &file.service {
        let name = totals.declare(&scope, service.name())?;
        service.method.iter().try_for_each(|method| totals.declare(&name, method.name()).map(drop))?;
    }
    totals.extensions(&scope, &file.extension)?;
    file.enum_type.iter().try_for_each(|inner| totals.enumeration(&scope, inner))?;
    file.message_type.iter().try_for_each(|inner| totals.message(&scope, inner, 1))
}

impl Totals {
    fn declare(&mut self, scope: &str, name: &str) -> Result<String, Error> {
        self.declarations += 1;
        self.name_bytes += scope.len() + name.len();
        self.check()?;
        if !is_identifier(name) {
            return Err(Error(format!("{:?} is not a valid name", excerpt(name, 100))));
        }
        at_most(scope.len() + name.len(), NAME_BYTES_MAX, "bytes in a full name")?;
        Ok(qualified(scope, name))
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto, depth: usize) -> Result<(), Error> {
        let name = self.declare(scope, message.name())?;
        let is_map_entry = is_map_entry(message);
        at_most(depth - usize::from(is_map_entry), MESSAGE_DEPTH_MAX, "levels of nested messages")?;
        if is_map_entry && !has_key_and_value(message) {
            return Err(Error(format!(
                "the map entry {name} must have only an integer or string key = 1 and a value = 2"
            )));
        }
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end()));
        let extensions = message.extension_range.iter().map(|range| (range.start(), range.end()));
        check_ranges(
            &name,
            reserved.chain(extensions).map(|(start, end)| (start.into(), i64::from(end) - 1)).collect(),
        )?;
        message.oneof_decl.iter().try_for_each(|oneof| self.declare(&name, oneof.name()).map(drop))?;
        message.field.iter().try_for_each(|field| self.field(&name, field))?;
        self.extensions(&name, &message.extension)?;
        message.enum_type.iter().try_for_each(|inner| self.enumeration(&name, inner))?;
        message.nested_type.iter().try_for_each(|inner| self.message(&name, inner, depth + 1))
    }

    fn extensions(&mut self, scope: &str, extensions: &[FieldDescriptorProto]) -> Result<(), Error> {
        self.extensions += extensions.len();
        extensions.iter().try_for_each(|extension| self.field(scope, extension))
    }

    fn field(&mut self, scope: &str, field: &FieldDescriptorProto) -> Result<(), Error> {
        let name = self.declare(scope, field.name())?;
        if field.oneof_index.is_some() && field.label() != Label::Optional {
            return Err(Error(format!("the field {name} is in a oneof, so it cannot be repeated or required")));
        }
        if field.r#type() == Type::Bytes && !is_escaped(field.default_value()) {
            return Err(Error(format!("the default of the field {name} has an invalid escape")));
        }
        Ok(())
    }

    fn enumeration(&mut self, scope: &str, enumeration: &EnumDescriptorProto) -> Result<(), Error> {
        let name = self.declare(scope, enumeration.name())?;
        let reserved = enumeration.reserved_range.iter().map(|range| (range.start().into(), range.end().into()));
        check_ranges(&name, reserved.collect())?;
        enumeration.value.iter().try_for_each(|value| self.declare(scope, value.name()).map(drop))
    }
}

/// Confluent's Java client writes a map as its entry message with this option.
pub fn is_map_entry(message: &DescriptorProto) -> bool {
    let is_set = |option: &UninterpretedOption| {
        option.identifier_value() == "true" && option.name.iter().all(|part| part.name_part == "map_entry")
    };
    message
        .options
        .as_ref()
        .is_some_and(|options| options.map_entry() || options.uninterpreted_option.iter().any(is_set))
}

fn has_key_and_value(entry: &DescriptorProto) -> bool {
    let [key, value] = &entry.field[..] else { return false };
    [key, value].map(|field| (field.number(), field.label())) == [(1, Label::Optional), (2, Label::Optional)]
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        && value.r#type() != Type::Group
        && entry.nested_type.len() + entry.enum_type.len() + entry.extension.len() + entry.extension_range.len() == 0
}

fn check_ranges(name: &str, mut inclusive: Vec<(i64, i64)>) -> Result<(), Error> {
    at_most(inclusive.len(), RANGES_MAX, "reserved and extension ranges in a type")?;
    inclusive.sort_unstable();
    if inclusive.iter().any(|(start, end)| start > end) || inclusive.windows(2).any(|pair| pair[0].1 >= pair[1].0) {
        return Err(Error(format!("{name} has reserved or extension ranges that overlap or are empty")));
    }
    Ok(())
}

fn is_escaped(default: &str) -> bool {
    let is_above_a_byte = |escape: &str| escape.starts_with(['4', '5', '6', '7']);
    default.is_ascii() && !default.replace("\\\\", "").split('\\').skip(1).any(is_above_a_byte)
}
