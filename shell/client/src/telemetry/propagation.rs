//! Carries a trace context in record headers, in the format of the application's global propagator.

use crate::{Bytes, ConsumedRecord, Text};
use opentelemetry::propagation::{Extractor, Injector};
use opentelemetry::{Context, global};

type Header = (Text, Option<Bytes>);

/// Returns the context in which a record was sent, to use as a parent or a link. It is empty if the record has no valid
/// trace headers. [`start_process_span`](crate::start_process_span) also starts a span in it.
#[must_use]
pub fn trace_context(record: &ConsumedRecord) -> Context {
    extract(&Context::new(), &record.headers)
}

pub(super) fn extract(base: &Context, headers: &[Header]) -> Context {
    global::get_text_map_propagator(|propagator| propagator.extract_with_context(base, &Reader(headers)))
}

pub(super) fn inject(context: &Context, headers: &mut Vec<Header>) {
    global::get_text_map_propagator(|propagator| propagator.inject_context(context, &mut Writer(headers)));
}

struct Reader<'a>(&'a [Header]);

impl Extractor for Reader<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        let (_, value) = self.0.iter().rfind(|(name, _)| name.eq_ignore_ascii_case(key))?;
        str::from_utf8(value.as_deref()?).ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(|(name, _)| name.as_str()).collect()
    }
}

struct Writer<'a>(&'a mut Vec<Header>);

impl Injector for Writer<'_> {
    fn set(&mut self, key: &str, value: String) {
        // A forwarded record still has the headers of its previous send.
        self.0.retain(|(name, _)| !name.eq_ignore_ascii_case(key));
        if !value.is_empty() {
            self.0.push((key.into(), Some(value.into())));
        }
    }
}
