//! The definition of a metric, and the samples that it yields.

use broker::LatencyHistogram;
use broker::types::Offset;
use prometheus_client::metrics::MetricType;
use std::fmt::Display;

/// A metric whose samples are computed from an `S`.
pub struct Definition<S> {
    /// Without the `_total` that the encoder appends to a counter.
    pub name: &'static str,
    /// A name from an earlier release, which is exported too.
    pub alias: Option<&'static str>,
    pub kind: MetricType,
    pub labels: &'static [&'static str],
    pub help: &'static str,
    /// The closest JMX MBean of Apache Kafka.
    pub mbean: Option<&'static str>,
    read: Read<S>,
}

pub type Samples<'a> = Box<dyn Iterator<Item = Sample> + 'a>;

enum Read<S> {
    All(fn(&S) -> Vec<Sample>),
    Lazily(fn(&S) -> Samples<'_>),
}

impl<S> Definition<S> {
    pub const fn gauge(name: &'static str, read: fn(&S) -> Vec<Sample>) -> Self {
        Definition {
            name,
            alias: None,
            kind: MetricType::Gauge,
            labels: &[],
            help: "",
            mbean: None,
            read: Read::All(read),
        }
    }

    /// A gauge that may have too many samples to hold them all.
    pub const fn large_gauge(name: &'static str, read: fn(&S) -> Samples<'_>) -> Self {
        Definition { read: Read::Lazily(read), ..Self::gauge(name, |_| Vec::new()) }
    }

    pub fn samples<'a>(&self, source: &'a S) -> Samples<'a> {
        match self.read {
            Read::All(read) => Box::new(read(source).into_iter()),
            Read::Lazily(read) => read(source),
        }
    }

    pub const fn counter(name: &'static str, read: fn(&S) -> Vec<Sample>) -> Self {
        Definition { kind: MetricType::Counter, ..Self::gauge(name, read) }
    }

    /// A counter whose name lacks `_total`, which OpenMetrics allows only for a metric of unknown type.
    pub const fn total(name: &'static str, read: fn(&S) -> Vec<Sample>) -> Self {
        Self::gauge(name, read).untyped(name)
    }

    pub const fn histogram(name: &'static str, read: fn(&S) -> Vec<Sample>) -> Self {
        Definition { kind: MetricType::Histogram, ..Self::gauge(name, read) }
    }

    /// The same metric under another name.
    pub const fn named(self, name: &'static str) -> Self {
        Definition { name, alias: None, ..self }
    }

    /// The same counter under a name without `_total`.
    pub const fn untyped(self, name: &'static str) -> Self {
        Definition { kind: MetricType::Unknown, ..self.named(name) }
    }

    pub const fn alias(self, alias: &'static str) -> Self {
        Definition { alias: Some(alias), ..self }
    }

    pub const fn labels(self, labels: &'static [&'static str]) -> Self {
        Definition { labels, ..self }
    }

    pub const fn help(self, help: &'static str) -> Self {
        Definition { help, ..self }
    }

    pub const fn mbean(self, mbean: &'static str) -> Self {
        Definition { mbean: Some(mbean), ..self }
    }
}

pub struct Sample {
    /// The values of the metric's labels, in order. Empty for a total.
    pub labels: Vec<String>,
    pub value: Value,
}

pub enum Value {
    Integer(u64),
    Signed(i64),
    Float(f64),
    Histogram(Box<LatencyHistogram>),
}

impl From<u64> for Value {
    fn from(value: u64) -> Value {
        Value::Integer(value)
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Value {
        Value::Integer(value as u64)
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Value {
        Value::Float(value)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Value {
        Value::Signed(value)
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Value {
        Value::Integer(value.into())
    }
}

pub fn sample(labels: &[&dyn Display], value: impl Into<Value>) -> Sample {
    Sample { labels: labels.iter().map(ToString::to_string).collect(), value: value.into() }
}

/// One sample without labels.
pub fn single(value: impl Into<Value>) -> Vec<Sample> {
    vec![sample(&[], value)]
}

/// One sample without labels, or none.
pub fn optional(value: Option<impl Into<Value>>) -> Vec<Sample> {
    value.map(single).unwrap_or_default()
}

pub fn number(offset: Offset) -> u64 {
    u64::try_from(offset.0).unwrap_or(0)
}

#[expect(clippy::cast_precision_loss, reason = "a metric needs no more digits than a float has")]
pub fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}
