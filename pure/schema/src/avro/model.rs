//! A parsed schema. Its types refer to each other by index, so that a named type exists once however often it is used.

use super::decimal::Decimal;
use super::temporal::Temporal;
use crate::{Flaw, memory};
use std::collections::BTreeMap;
use std::ops::Index;

pub struct Schema {
    pub(super) types: Vec<Type>,
    pub(super) names: BTreeMap<String, TypeId>,
    pub(super) root: TypeId,
    /// The types before this one come from imports.
    pub(super) first_own: TypeId,
    /// Without the invalid defaults, which take longer to find.
    pub flaws: Vec<Flaw>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeId(pub usize);

impl Index<TypeId> for Schema {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.types[id.0]
    }
}

impl Schema {
    pub fn memory_bytes(&self) -> usize {
        memory::list(&self.types)
            + memory::map(&self.names)
            + memory::flaws(&self.flaws)
            + self.types.iter().map(Type::memory_bytes).sum::<usize>()
    }

    /// Confluent's serializers write the value of a schema that is just `bytes` without its length.
    pub(super) fn is_raw_bytes(&self) -> bool {
        matches!(self[self.root].kind, Kind::Primitive(Primitive::Bytes))
    }
}

pub struct Type {
    pub kind: Kind,
    /// Of a record, an enum or a fixed.
    pub named: Option<Box<Named>>,
    pub logical: Option<Logical>,
    pub properties: Properties,
    /// Set if the type's only value takes no bytes.
    pub empty: Option<Extent>,
}

/// Keys that Avro does not reserve, with their values as JSON.
pub type Properties = Vec<(String, String)>;

impl Type {
    pub fn new(kind: Kind) -> Type {
        let is_empty = matches!(kind, Kind::Primitive(Primitive::Null) | Kind::Fixed(0));
        let empty = is_empty.then_some(Extent { values: 1, depth: 0 });
        Type { kind, named: None, logical: None, properties: Vec::new(), empty }
    }

    pub const fn plain(primitive: Primitive) -> Type {
        Type { kind: Kind::Primitive(primitive), named: None, logical: None, properties: Vec::new(), empty: None }
    }

    /// Whether a Rust type or variant has its name, with or without the namespace, and in any case.
    pub fn is_called(&self, name: &str) -> bool {
        name.eq_ignore_ascii_case(self.label())
            || self.named.as_ref().is_some_and(|named| name.eq_ignore_ascii_case(named.name.simple()))
    }

    /// The value of `type` in its definition.
    pub fn keyword(&self) -> &'static str {
        match &self.kind {
            Kind::Primitive(primitive) => primitive.name(),
            Kind::Record(record) if record.is_error => "error",
            Kind::Record(_) => "record",
            Kind::Enum(_) => "enum",
            Kind::Fixed(_) => "fixed",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
        }
    }

    /// What identifies it among the branches of a union.
    pub fn label(&self) -> &str {
        self.named.as_ref().map_or(self.keyword(), |named| &named.name.0)
    }

    /// The key that selects it in the JSON of a union. For a decimal, `{"bytes": ..}` has its bytes and not its text.
    pub fn branch_name(&self) -> &str {
        if self.named.is_none() && matches!(self.logical, Some(Logical::Decimal(_))) { "decimal" } else { self.label() }
    }

    fn memory_bytes(&self) -> usize {
        let texts = |texts: &mut dyn Iterator<Item = &String>| texts.map(|text| memory::text(text)).sum::<usize>();
        let properties = |properties: &Properties| {
            memory::list(properties) + texts(&mut properties.iter().flat_map(|(key, value)| [key, value]))
        };
        let field = |field: &Field| {
            texts(&mut field.aliases.iter().chain(&field.doc).chain(&field.default).chain([&field.name]))
                + memory::list(&field.aliases)
                + properties(&field.properties)
        };
        let content = match &self.kind {
            Kind::Record(record) => {
                let tables =
                    memory::list(&record.fields) + memory::list(&record.sized) + memory::map(&record.positions);
                size_of::<Record>() + tables + record.fields.iter().map(field).sum::<usize>()
            }
            Kind::Enum(inner) => {
                let tables = memory::list(&inner.symbols) + memory::map(&inner.positions);
                size_of::<Enum>() + tables + texts(&mut inner.symbols.iter().chain(&inner.default))
            }
            Kind::Union(branches) => memory::list(branches),
            Kind::Primitive(_) | Kind::Fixed(_) | Kind::Array(_) | Kind::Map(_) => 0,
        };
        let named = self.named.as_ref().map_or(0, |named| {
            let names = named.aliases.iter().chain([&named.name]).map(|name| &name.0);
            size_of::<Named>() + memory::list(&named.aliases) + texts(&mut names.chain(&named.doc))
        });
        content + named + properties(&self.properties)
    }
}

pub enum Kind {
    Primitive(Primitive),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(usize),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

impl Primitive {
    pub const ALL: [Primitive; 8] =
        [Self::Null, Self::Boolean, Self::Int, Self::Long, Self::Float, Self::Double, Self::Bytes, Self::String];

    pub fn from_name(name: &str) -> Option<Primitive> {
        Primitive::ALL.into_iter().find(|primitive| primitive.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Primitive::Null => "null",
            Primitive::Boolean => "boolean",
            Primitive::Int => "int",
            Primitive::Long => "long",
            Primitive::Float => "float",
            Primitive::Double => "double",
            Primitive::Bytes => "bytes",
            Primitive::String => "string",
        }
    }
}

/// A logical type that is valid for its underlying type and has its own form in JSON.
#[derive(Clone, Copy)]
pub enum Logical {
    Decimal(Decimal),
    Temporal(Temporal),
    /// On a fixed of 16 bytes.
    Uuid,
}

pub struct Named {
    pub name: Name,
    pub doc: Option<String>,
    pub aliases: Vec<Name>,
}

/// A full name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name(pub String);

impl Name {
    /// A name with a dot has its own namespace, which may be empty.
    pub fn new(name: &str, namespace: &str) -> Name {
        match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", simple) => Name(simple.to_owned()),
            (namespace, simple) => Name([namespace, simple].join(".")),
        }
    }

    pub fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |parts| parts.0)
    }

    pub fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |parts| parts.1)
    }
}

#[derive(Default)]
pub struct Record {
    pub is_error: bool,
    pub fields: Vec<Field>,
    pub positions: BTreeMap<String, usize>,
    /// The positions of the fields that take bytes. Visiting only these keeps validation linear in the payload.
    pub sized: Vec<usize>,
    /// The other fields together.
    pub empty_fields: Extent,
}

pub struct Field {
    pub name: String,
    pub type_id: TypeId,
    pub doc: Option<String>,
    /// As JSON. It may not be a value of the field's type.
    pub default: Option<String>,
    /// Unless it is ascending.
    pub order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub properties: Properties,
}

pub struct Enum {
    pub symbols: Vec<String>,
    pub positions: BTreeMap<String, usize>,
    pub default: Option<String>,
}

/// How many values something has, and how many levels.
#[derive(Clone, Copy, Default)]
pub struct Extent {
    pub values: usize,
    pub depth: usize,
}
