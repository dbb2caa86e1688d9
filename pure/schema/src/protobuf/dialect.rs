//! What a file says that the libraries cannot represent. They get a file of an edition as proto2, with its features as options.

use super::declarations::{self, Kind};
use super::wire::{self, Reader};
use super::{excerpt, json_names, structure};
use crate::Error;
use prost_reflect::DynamicMessage;
use prost_reflect::prost_types::DescriptorProto;
use std::collections::BTreeMap;

pub const SYNTAX_FIELD: u32 = 12;
const EDITION_FIELD: u32 = 14;
pub const OPTION_DEPENDENCY_FIELD: u32 = 15;
/// With their numbers in a descriptor.
const EDITIONS: [(&str, u64); 2] = [("2023", 1000), ("2024", 1001)];
pub const VISIBILITIES: [(&str, u64); 2] = [("local", 1), ("export", 2)];

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Syntax {
    #[default]
    Proto2,
    Proto3,
    Edition(&'static str, u64),
}

#[derive(Default)]
pub struct Dialect {
    pub syntax: Syntax,
    /// The messages and enums that have one of [`VISIBILITIES`], by their names within the package.
    pub visibilities: BTreeMap<String, (&'static str, u64)>,
    pub option_imports: Vec<String>,
}

impl Syntax {
    /// By its name or its number.
    pub fn edition(text: &str) -> Result<Syntax, Error> {
        let found = EDITIONS.into_iter().find(|(name, number)| *name == text || format!("number {number}") == text);
        found.map(|(name, number)| Syntax::Edition(name, number)).ok_or_else(|| {
            let known = EDITIONS.map(|(name, _)| name).join(", ");
            Error(format!("the edition {} is not supported; use one of {known}", excerpt(text, 100)))
        })
    }

    pub fn is_edition(self) -> bool {
        matches!(self, Syntax::Edition(..))
    }

    pub fn statement(self) -> String {
        match self {
            Syntax::Proto2 => r#"syntax = "proto2";"#.to_owned(),
            Syntax::Proto3 => r#"syntax = "proto3";"#.to_owned(),
            Syntax::Edition(name, _) => format!("edition = {name:?};"),
        }
    }
}

impl Dialect {
    /// That of a serialized file, whose names are known to be within the limits.
    pub fn read(file: &[u8]) -> Result<Dialect, Error> {
        let syntax = match wire::last(file, SYNTAX_FIELD).map(|it| String::from_utf8_lossy(it.bytes)).as_deref() {
            None | Some("proto2") => return Ok(Dialect::default()),
            Some("proto3") => return Ok(Dialect { syntax: Syntax::Proto3, ..Dialect::default() }),
            Some("editions") => {
                Syntax::edition(&format!("number {}", wire::last(file, EDITION_FIELD).unwrap_or_default().bits))?
            }
            Some(syntax) => return Err(Error(format!("the syntax {:?} is unknown", excerpt(syntax, 100)))),
        };
        let mut visibilities = BTreeMap::new();
        declarations::rewrite(file, &mut |kind, name, bytes| {
            let number = visibility_field(kind).and_then(|field| wire::last(bytes, field)).unwrap_or_default().bits;
            visibilities.extend(VISIBILITIES.into_iter().find(|it| it.1 == number).map(|it| (name.to_owned(), it)));
        });
        let imports = Reader(file).fields().filter(|(number, _)| *number == OPTION_DEPENDENCY_FIELD);
        let option_imports = imports.map(|(_, name)| String::from_utf8_lossy(name.bytes).into_owned()).collect();
        Ok(Dialect { syntax, visibilities, option_imports })
    }

    /// The serialized file as protoc would have it, from the one in the pool.
    pub fn restore(&self, file: &[u8]) -> Vec<u8> {
        declarations::rewrite(file, &mut |kind, name, bytes| {
            if let Some((field, (_, number))) = visibility_field(kind).zip(self.visibilities.get(name)) {
                wire::put_integer(bytes, field, number.cast_signed());
            }
            match (kind, self.syntax) {
                (Kind::Field, _) => json_names::restore(bytes),
                (Kind::File, Syntax::Proto3) => wire::replace(bytes, SYNTAX_FIELD, b"proto3"),
                (Kind::File, Syntax::Edition(_, number)) => {
                    wire::replace(bytes, SYNTAX_FIELD, b"editions");
                    wire::put_integer(bytes, EDITION_FIELD, number.cast_signed());
                }
                _ => {}
            }
        })
    }
}

/// protoc repeats the features of a map on its key and value, which is where runtimes look for them.
pub fn copy_map_features(message: &mut DescriptorProto) {
    let fields =
        BTreeMap::from_iter(message.field.iter().filter_map(|it| Some((it.type_name(), it.options.as_ref()?))));
    for inner in &mut message.nested_type {
        copy_map_features(inner);
        let Some(options) = fields.get(inner.name()).filter(|_| structure::is_map_entry(inner)) else { continue };
        for feature in options.uninterpreted_option.iter().filter(|it| it.name[0].name_part == "features") {
            for field in inner.field.iter_mut().take(2) {
                field.options.get_or_insert_default().uninterpreted_option.push(feature.clone());
            }
        }
    }
}

fn visibility_field(kind: Kind) -> Option<u32> {
    (kind == Kind::Message).then_some(11).or((kind == Kind::Enum).then_some(6))
}

/// How the fields and enums within a declaration behave.
#[derive(Clone, Copy)]
pub struct Features {
    pub presence: Presence,
    pub is_closed: bool,
    pub is_packed: bool,
    pub is_delimited: bool,
    pub has_strict_json: bool,
    is_edition: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Explicit,
    Implicit,
    Required,
}

impl Features {
    pub fn new(syntax: Syntax) -> Features {
        Features {
            presence: if syntax == Syntax::Proto3 { Presence::Implicit } else { Presence::Explicit },
            is_closed: syntax == Syntax::Proto2,
            is_packed: syntax != Syntax::Proto2,
            is_delimited: false,
            has_strict_json: syntax != Syntax::Proto2,
            is_edition: syntax.is_edition(),
        }
    }

    /// Those within a declaration that has these options.
    pub fn within(mut self, options: impl FnOnce() -> DynamicMessage) -> Features {
        let options = self.is_edition.then(options);
        let features = options.as_ref().and_then(|options| options.get_field_by_name("features"));
        for (field, value) in features.iter().filter_map(|it| it.as_message()).flat_map(DynamicMessage::fields) {
            match (field.name(), value.as_enum_number().unwrap_or_default()) {
                ("field_presence", 1) => self.presence = Presence::Explicit,
                ("field_presence", 2) => self.presence = Presence::Implicit,
                ("field_presence", 3) => self.presence = Presence::Required,
                ("enum_type", number) => self.is_closed = number == 2,
                ("repeated_field_encoding", number) => self.is_packed = number == 1,
                ("message_encoding", number) => self.is_delimited = number == 2,
                ("json_format", number) => self.has_strict_json = number == 1,
                _ => {}
            }
        }
        self
    }
}
