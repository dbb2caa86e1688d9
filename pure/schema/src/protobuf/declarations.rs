//! Edits the declarations of a serialized file. The generated types would drop its custom options and newer fields.

use super::wire::{self, Reader};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

impl Kind {
    pub fn options_field(self) -> u32 {
        match self {
            Kind::File | Kind::Field => 8,
            Kind::Message => 7,
            Kind::Oneof => 2,
            Kind::ExtensionRange | Kind::Enum | Kind::EnumValue | Kind::Service => 3,
            Kind::Method => 4,
        }
    }

    pub fn options_type(self) -> String {
        format!("google.protobuf.{self:?}Options")
    }

    fn child(self, field: u32) -> Option<Kind> {
        Some(match (self, field) {
            (Kind::File, 4) | (Kind::Message, 3) => Kind::Message,
            (Kind::File, 5) | (Kind::Message, 4) => Kind::Enum,
            (Kind::File, 6) => Kind::Service,
            (Kind::File, 7) | (Kind::Message, 2 | 6) => Kind::Field,
            (Kind::Message, 5) => Kind::ExtensionRange,
            (Kind::Message, 8) => Kind::Oneof,
            (Kind::Enum, 2) => Kind::EnumValue,
            (Kind::Service, 2) => Kind::Method,
            _ => return None,
        })
    }
}

/// Gets each declaration after those within it, with its name within the package.
type Edit<'a> = dyn FnMut(Kind, &str, &mut Vec<u8>) + 'a;

/// `structure::check` bounds the recursion.
pub fn rewrite(file: &[u8], edit: &mut Edit<'_>) -> Vec<u8> {
    visit(Kind::File, "", file, edit)
}

fn visit(kind: Kind, name: &str, bytes: &[u8], edit: &mut Edit<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len());
    for (number, value) in Reader(bytes).fields() {
        match kind.child(number) {
            Some(child) => wire::put_bytes(
                &mut out,
                number,
                &visit(child, &qualified(name, &name_of(value.bytes)), value.bytes, edit),
            ),
            None => wire::put_field(&mut out, number, value),
        }
    }
    edit(kind, name, &mut out);
    out
}

pub fn name_of(declaration: &[u8]) -> String {
    String::from_utf8_lossy(wire::last(declaration, 1).unwrap_or_default().bytes).into_owned()
}

pub fn qualified(scope: &str, name: &str) -> String {
    [scope, name].join(if scope.is_empty() || name.is_empty() { "" } else { "." })
}
