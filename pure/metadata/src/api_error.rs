//! A Kafka error code with a message for the client.

use types::ErrorCode;

/// The message may quote the client's input, and old response versions limit a string to 32 KiB.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A Kafka error code and a message that says what to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    pub code: ErrorCode,
    pub message: String,
}

/// Builds an error result: `refuse!(INVALID_REQUEST, "message with {values}")`.
macro_rules! refuse {
    ($code:ident, $($message:tt)+) => {
        Err($crate::Refused::new(types::ErrorCode::$code, format_args!($($message)+).to_string()))
    };
}
pub(crate) use refuse;

impl Refused {
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refused {
        let mut message = message.into();
        if message.len() > MESSAGE_BYTES_MAX {
            message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
            message.push_str("...");
        }
        Refused { code, message }
    }
}
