//! Types shared by all crates: ids, offsets, epochs, time, error codes, byte codecs, limits and coverage marks.
//!
//! Independent of messages, files and connections.

pub mod acl;
pub mod codec;
mod error;
pub mod fair_share;
mod grouping;
mod hashers;
mod host;
mod ids;
pub mod limits;
pub mod marks;
pub mod memory;
mod protocol;
mod rng;
pub mod streams_topics;
mod text;
mod time;

pub use error::ErrorCode;
pub use grouping::group_by;
pub use hashers::{FixedHasher, LookupHasher};
pub use host::{host_and_port, is_loopback, is_wildcard};
pub use ids::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    ShardId, TopicId, TopicPartition, Uuid,
};
pub use protocol::SecurityProtocol;
pub use rng::Rng;
pub use text::Text;
pub use time::{Instant, Now, Timestamp};

/// A hash map whose hasher is fixed, so that a run repeats under a seed. For look-ups only: never iterate it.
#[allow(clippy::disallowed_types)]
pub type HashMap<K, V> = std::collections::HashMap<K, V, std::hash::BuildHasherDefault<LookupHasher>>;

/// Defines a struct with a default value beside each field.
#[macro_export]
macro_rules! with_defaults {
    ($(#[$about:meta])* $visibility:vis struct $name:ident $(<$parameter:ident: $bound:path>)? {
        $($(#[$what:meta])* $access:vis $field:ident: $type:ty = $default:expr,)*
    }) => {
        $(#[$about])*
        $visibility struct $name $(<$parameter: $bound>)? {
            $($(#[$what])* $access $field: $type,)*
        }

        impl $(<$parameter: $bound>)? Default for $name $(<$parameter>)? {
            fn default() -> Self {
                $name { $($field: $default,)* }
            }
        }
    };
}

/// Defines an enum with a name beside each variant, and the list of its variants, which therefore cannot miss one.
#[macro_export]
macro_rules! named_enum {
    ($(#[$about:meta])* pub enum $name:ident { $($(#[$what:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$about])*
        pub enum $name {
            $($(#[$what])* $variant,)*
        }

        impl $name {
            /// All variants, in the order of their definition.
            pub const ALL: [$name; [$($text),*].len()] = [$($name::$variant),*];

            /// Its name for users and other programs.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)*
                }
            }
        }
    };
}
