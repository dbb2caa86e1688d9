//! The hooks through which the producer and the consumer record spans, and the publication of metrics.

#[cfg(not(feature = "opentelemetry"))]
mod disabled;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
#[cfg(feature = "opentelemetry")]
pub(crate) mod propagation;
#[cfg(feature = "opentelemetry")]
pub(crate) mod spans;

#[cfg(not(feature = "opentelemetry"))]
pub(crate) use disabled::{ProcessSpan, SendSpan, on_send};
#[cfg(feature = "opentelemetry")]
pub(crate) use spans::{ProcessSpan, SendSpan, on_send};
