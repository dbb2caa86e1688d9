//! What Kafka's command-line tools share: their argument syntax, connection and output formats.

/// Like `eprintln!`, but the tool continues if the reader is gone, as after `2>&1 | grep -q`.
#[macro_export]
macro_rules! notice {
    ($($arguments:tt)*) => {
        drop(std::io::Write::write_all(&mut std::io::stderr(), (format!($($arguments)*) + "\n").as_bytes()))
    };
}

pub mod arguments;
pub mod connection;
pub mod output;

use crate::error::CliError;
use vltava_client::Uuid;

/// A version 4 UUID whose text does not look like an option.
pub fn random_uuid() -> Result<Uuid, CliError> {
    loop {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).map_err(|error| CliError::failed(format!("cannot get random bytes: {error}")))?;
        (bytes[6], bytes[8]) = ((bytes[6] & 0x0f) | 0x40, (bytes[8] & 0x3f) | 0x80);
        if !Uuid(bytes).to_string().starts_with('-') {
            return Ok(Uuid(bytes));
        }
    }
}
