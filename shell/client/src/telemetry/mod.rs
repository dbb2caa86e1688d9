//! The hooks through which the producer and the consumer record spans.

mod disabled;

pub(crate) use disabled::{ProcessSpan, SendSpan, on_send};
