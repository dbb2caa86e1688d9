//! Security, tested on a broker process. `VLTAVA_BIN` names another binary to test, such as an earlier release.

/// A message with defaults for all other fields.
macro_rules! message {
    ($($type:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        wire::$($type)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}

mod audit;
mod bundle;
mod configuration;
mod connection;
mod console;
mod defaults;
mod enforcement;
mod java_options;
mod manual;
#[cfg(target_os = "linux")]
mod memory;
mod migrate;
pub mod node;
mod output;
mod schema_registry;
mod secure;
mod token;
mod usage;
