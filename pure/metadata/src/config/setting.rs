//! Typed references to settings, which the compiler checks against the table of definitions.
//!
//! `setting!("num.partitions")` finds its definition at compile time, so an unknown name does not compile. The definition
//! also decides the type of the value:
//!
//! | Definition | `Setting<T>` | `Settings::get` returns |
//! |---|---|---|
//! | `boolean` | `bool` | `bool` |
//! | `short`, `int`, `long` | `i64`, or `Option<i64>` if the default is `NULL` | the same |
//! | `double` | `f64` | `f64` |
//! | `string`, `class`, `password` | `Option<Text>` | `Option<&Text>` |
//! | `list` | `Vec<Text>` | `&[Text]`, which is empty if the setting is unset |

use super::definition::{Definition, Kind, Value, is_same};
use super::{ResourceKind, definitions, table};
use std::fmt;
use std::marker::PhantomData;
use types::Text;

/// A broker setting, as `setting!("log.segment.bytes")`, or another resource's, as `setting!(Topic, "segment.bytes")`.
/// The name is a literal or a constant.
#[macro_export]
macro_rules! setting {
    ($name:expr) => {
        $crate::setting!(Broker, $name)
    };
    ($resource:ident, $name:expr) => {{
        use $crate::config::setting::{Position, Setting, Shape, Typed};
        const POSITION: Position = Position::of($crate::config::ResourceKind::$resource, $name);
        Setting::<<Shape<{ POSITION.shape }> as Typed>::Type, { POSITION.resource }>::at(POSITION)
    }};
}

pub const BROKER: i8 = ResourceKind::Broker as i8;
pub const TOPIC: i8 = ResourceKind::Topic as i8;
pub const GROUP: i8 = ResourceKind::Group as i8;

/// A setting with values of type `T`. It is displayed as its name.
pub struct Setting<T, const RESOURCE: i8 = BROKER> {
    pub name: &'static str,
    /// Its place among the `definitions` of its resource.
    pub(super) index: usize,
    value: PhantomData<T>,
}

impl<T, const RESOURCE: i8> Setting<T, RESOURCE> {
    #[doc(hidden)]
    #[must_use]
    pub const fn at(position: Position) -> Self {
        Setting { name: position.name, index: position.index, value: PhantomData }
    }
}

impl Setting<i64> {
    /// The number with a name that is derived from another setting's, if there is one.
    pub(super) fn derived(name: &str) -> Option<Setting<i64>> {
        let (index, found) = definitions(ResourceKind::Broker).enumerate().find(|(_, known)| known.name == name)?;
        (shape(found) == NUMBER).then_some(Setting { name: found.name, index, value: PhantomData })
    }
}

impl<T, const RESOURCE: i8> Clone for Setting<T, RESOURCE> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T, const RESOURCE: i8> Copy for Setting<T, RESOURCE> {}

impl<T, const RESOURCE: i8> fmt::Display for Setting<T, RESOURCE> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl<T, const RESOURCE: i8> fmt::Debug for Setting<T, RESOURCE> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// What `setting!` learns from the table.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct Position {
    pub resource: i8,
    pub shape: u8,
    name: &'static str,
    pub(super) index: usize,
}

impl Position {
    #[must_use]
    pub const fn of(resource: ResourceKind, name: &'static str) -> Position {
        let (mut tables, mut index) = (table::of(resource), 0);
        while let [table, others @ ..] = tables {
            let mut rest = *table;
            while let [definition, after @ ..] = rest {
                if is_same(definition.name, name) {
                    return Position { resource: resource as i8, shape: shape(definition), name, index };
                }
                (rest, index) = (after, index + 1);
            }
            tables = others;
        }
        panic!("no setting in config/table has this name")
    }
}

const fn shape(definition: &Definition) -> u8 {
    match definition.kind {
        Kind::Short | Kind::Int | Kind::Long if definition.default().is_none() => OPTIONAL_NUMBER,
        Kind::Short | Kind::Int | Kind::Long => NUMBER,
        Kind::Boolean => BOOLEAN,
        Kind::Double if definition.default().is_none() => panic!("a double without a default has no type yet"),
        Kind::Double => REAL,
        Kind::String | Kind::Class | Kind::Password => TEXT,
        Kind::List => LIST,
    }
}

/// Turns the number that `shape` computes into a type.
#[doc(hidden)]
pub struct Shape<const SHAPE: u8>;

#[doc(hidden)]
pub trait Typed {
    type Type;
}

/// The type of a setting's value.
pub trait Type {
    type Borrowed<'a>;
    /// `value` was parsed by a definition of this type, and is `None` only if that has no default.
    fn read(value: Option<&Value>) -> Self::Borrowed<'_>;
    fn read_owned(value: Option<&Value>) -> Self;
}

macro_rules! value_types {
    ($($shape:ident = $code:literal: $type:ty, $borrowed:ty, $own:expr, { $($value:pat => $read:expr),* })*) => {$(
        const $shape: u8 = $code;

        impl Typed for Shape<$code> {
            type Type = $type;
        }

        impl Type for $type {
            type Borrowed<'a> = $borrowed;

            #[inline]
            fn read(value: Option<&Value>) -> Self::Borrowed<'_> {
                match value {
                    $($value => $read,)*
                    _ => panic!("the setting is not of type {}", stringify!($type)),
                }
            }

            fn read_owned(value: Option<&Value>) -> Self {
                $own(Self::read(value))
            }
        }
    )*};
}

value_types! {
    BOOLEAN = 0: bool, bool, bool::from, { Some(Value::Boolean(it)) => *it, None => false }
    NUMBER = 1: i64, i64, i64::from, { Some(Value::Integer(it)) => *it }
    OPTIONAL_NUMBER = 2: Option<i64>, Option<i64>, Option::from, { Some(Value::Integer(it)) => Some(*it), None => None }
    REAL = 3: f64, f64, f64::from, { Some(Value::Real(it)) => *it }
    TEXT = 4: Option<Text>, Option<&'a Text>, Option::<&Text>::cloned, { Some(Value::Text(it)) => Some(it), None => None }
    LIST = 5: Vec<Text>, &'a [Text], Vec::from, { Some(Value::List(it)) => it, None => &[] }
}
