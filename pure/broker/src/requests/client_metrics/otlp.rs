//! Reads the gauges and sums of an OpenTelemetry `MetricsData` message, in the Protocol Buffers encoding.
//!
//! It allocates nothing and does not recurse. A generated decoder would first build the whole message in memory, at dozens
//! of times the size of a hostile input.

/// The bytes are not a `MetricsData` message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// One data point of a metric.
#[derive(Clone, Copy, Debug)]
pub struct Point<'a> {
    pub name: &'a str,
    /// A monotonic sum since the client started.
    pub is_counter: bool,
    /// `None` for a histogram or a summary, and for a point without a value.
    pub value: Option<f64>,
    /// Those of the resource, which is the client, and those of the point.
    pub attributes: [Attributes<'a>; 2],
}

/// The attributes in a message, decoded on demand.
#[derive(Clone, Copy, Debug)]
pub struct Attributes<'a> {
    message: &'a [u8],
    field: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum AttributeValue<'a> {
    Text(&'a str),
    Boolean(bool),
    Integer(i64),
    Float(f64),
}

/// The field numbers of opentelemetry-proto.
mod number {
    pub const DATA_RESOURCE_METRICS: u64 = 1;
    pub const RESOURCE_METRICS_RESOURCE: u64 = 1;
    pub const RESOURCE_METRICS_SCOPES: u64 = 2;
    pub const RESOURCE_ATTRIBUTES: u64 = 1;
    pub const SCOPE_METRICS: u64 = 2;
    pub const METRIC_NAME: u64 = 1;
    pub const METRIC_GAUGE: u64 = 5;
    pub const METRIC_SUM: u64 = 7;
    pub const METRIC_HISTOGRAM: u64 = 9;
    pub const METRIC_SUMMARY: u64 = 11;
    pub const POINTS: u64 = 1;
    pub const SUM_TEMPORALITY: u64 = 2;
    pub const SUM_IS_MONOTONIC: u64 = 3;
    pub const POINT_DOUBLE: u64 = 4;
    pub const POINT_INTEGER: u64 = 6;
    pub const POINT_ATTRIBUTES: u64 = 7;
    pub const KEY: u64 = 1;
    pub const VALUE: u64 = 2;
    pub const VALUE_STRING: u64 = 1;
    pub const VALUE_BOOLEAN: u64 = 2;
    pub const VALUE_INTEGER: u64 = 3;
    pub const VALUE_DOUBLE: u64 = 4;
}

const TEMPORALITY_CUMULATIVE: u64 = 2;
/// A larger resource is refused, because it is read again for each of its points.
const RESOURCE_BYTES_MAX: usize = 4096;

/// Visits every data point.
pub fn read<'a>(data: &'a [u8], mut visit: impl FnMut(Point<'a>) -> Result<(), Malformed>) -> Result<(), Malformed> {
    each(data, number::DATA_RESOURCE_METRICS, |of_resource| {
        let message = last(of_resource, number::RESOURCE_METRICS_RESOURCE)?;
        if message.len() > RESOURCE_BYTES_MAX {
            return Err(Malformed);
        }
        let resource = Attributes { message, field: number::RESOURCE_ATTRIBUTES };
        each(of_resource, number::RESOURCE_METRICS_SCOPES, |scope| {
            each(scope, number::SCOPE_METRICS, |metric| read_metric(metric, resource, &mut visit))
        })
    })
}

fn read_metric<'a>(
    metric: &'a [u8],
    resource: Attributes<'a>,
    visit: &mut dyn FnMut(Point<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let name = text(last(metric, number::METRIC_NAME)?)?;
    fields(metric, |kind, field| {
        let Field::Bytes(data) = field else { return Ok(()) };
        let is_number = matches!(kind, number::METRIC_GAUGE | number::METRIC_SUM);
        if !is_number && !(number::METRIC_HISTOGRAM..=number::METRIC_SUMMARY).contains(&kind) {
            return Ok(());
        }
        let is_counter = kind == number::METRIC_SUM && is_counter(data)?;
        each(data, number::POINTS, |point| {
            let message = if is_number { point } else { &[] };
            let attributes = [resource, Attributes { message, field: number::POINT_ATTRIBUTES }];
            visit(Point { name, is_counter, value: point_value(message)?, attributes })
        })
    })
}

fn is_counter(sum: &[u8]) -> Result<bool, Malformed> {
    let (mut is_cumulative, mut is_monotonic) = (false, false);
    fields(sum, |number, field| {
        match (number, field) {
            (number::SUM_TEMPORALITY, Field::Varint(value)) => is_cumulative = value == TEMPORALITY_CUMULATIVE,
            (number::SUM_IS_MONOTONIC, Field::Varint(value)) => is_monotonic = value != 0,
            _ => {}
        }
        Ok(())
    })?;
    Ok(is_cumulative && is_monotonic)
}

fn point_value(point: &[u8]) -> Result<Option<f64>, Malformed> {
    let mut value = None;
    fields(point, |number, field| {
        match (number, field) {
            (number::POINT_DOUBLE, Field::Fixed64(bytes)) => value = Some(f64::from_le_bytes(bytes)),
            (number::POINT_INTEGER, Field::Fixed64(bytes)) => value = Some(i64::from_le_bytes(bytes) as f64),
            _ => {}
        }
        Ok(())
    })?;
    Ok(value)
}

impl<'a> Attributes<'a> {
    /// Visits each key with its value, unless that is a list, a map or bytes.
    pub fn each(self, mut visit: impl FnMut(&'a str, AttributeValue<'a>)) -> Result<(), Malformed> {
        each(self.message, self.field, |pair| {
            let key = text(last(pair, number::KEY)?)?;
            let mut value = None;
            fields(last(pair, number::VALUE)?, |number, field| {
                value = match (number, field) {
                    (number::VALUE_STRING, Field::Bytes(bytes)) => Some(AttributeValue::Text(text(bytes)?)),
                    (number::VALUE_BOOLEAN, Field::Varint(value)) => Some(AttributeValue::Boolean(value != 0)),
                    (number::VALUE_INTEGER, Field::Varint(value)) => Some(AttributeValue::Integer(value.cast_signed())),
                    (number::VALUE_DOUBLE, Field::Fixed64(bytes)) => {
                        Some(AttributeValue::Float(f64::from_le_bytes(bytes)))
                    }
                    _ => value,
                };
                Ok(())
            })?;
            value.into_iter().for_each(|value| visit(key, value));
            Ok(())
        })
    }
}

#[derive(Clone, Copy)]
enum Field<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Bytes(&'a [u8]),
    Fixed32,
}

/// Visits every field of a message with its number.
fn fields<'a>(
    mut rest: &'a [u8],
    mut visit: impl FnMut(u64, Field<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    while !rest.is_empty() {
        let tag = varint(&mut rest)?;
        let field = match tag & 7 {
            _ if tag >> 3 == 0 => return Err(Malformed),
            0 => Field::Varint(varint(&mut rest)?),
            1 => Field::Fixed64(take(&mut rest, 8)?.try_into().expect("eight bytes were taken")),
            2 => varint(&mut rest).and_then(|length| take(&mut rest, length)).map(Field::Bytes)?,
            5 => take(&mut rest, 4).map(|_| Field::Fixed32)?,
            _ => return Err(Malformed),
        };
        visit(tag >> 3, field)?;
    }
    Ok(())
}

/// Visits the elements of a repeated field.
fn each<'a>(
    message: &'a [u8],
    wanted: u64,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    fields(message, |number, field| match field {
        Field::Bytes(bytes) if number == wanted => visit(bytes),
        Field::Bytes(_) | Field::Varint(_) | Field::Fixed64(_) | Field::Fixed32 => Ok(()),
    })
}

/// A string or a message, which is empty if it is absent.
fn last(message: &[u8], wanted: u64) -> Result<&[u8], Malformed> {
    let mut found: &[u8] = &[];
    each(message, wanted, |bytes| {
        found = bytes;
        Ok(())
    })?;
    Ok(found)
}

fn varint(rest: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = rest.split_off_first().ok_or(Malformed)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(Malformed)
}

fn take<'a>(rest: &mut &'a [u8], length: u64) -> Result<&'a [u8], Malformed> {
    usize::try_from(length).ok().and_then(|length| rest.split_off(..length)).ok_or(Malformed)
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(bytes).map_err(|_| Malformed)
}
