//! The metrics that clients push: no input panics or allocates much, and every series is valid in Prometheus.

use crate::{allocations, damage, pick};
use types::{Rng, Text};

const TEXTS: &[&str] = &["org.apache.kafka.a.total", "a", "", "__name__", "job", "client_id", "1", "\"} 1\n", "ž\0\\"];
/// A resource's labels are copied for each of its points.
const ALLOCATED_BYTES_PER_BYTE: usize = 256;

pub fn run(rng: &mut Rng) {
    let mut bytes = repeated(rng, 1, resource_metrics);
    let is_intact = rng.one_in(4);
    if !is_intact {
        damage::damage(rng, &mut bytes, 0);
    }
    let all = [Text::from_static("*")];
    let (decoded, allocated) = allocations::count(|| broker::decode_client_metrics(&bytes, &all));
    assert!(allocated <= ALLOCATED_BYTES_PER_BYTE * bytes.len(), "{allocated} bytes allocated for {bytes:?}");
    assert!(decoded.is_ok() || !is_intact, "{bytes:?}");
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    for series in decoded.unwrap_or_default().series {
        assert!(series.name.starts_with(broker::CLIENT_METRIC_PREFIX) && is_name(&series.name), "{series:?}");
        assert!(series.labels.is_sorted_by(|(one, _), (next, _)| one < next), "{series:?}");
        for (name, value) in &series.labels {
            assert!(is_name(name) && !broker::CLIENT_LABELS.contains(&name.as_str()), "{series:?}");
            assert!(!value.is_empty() && !value.contains(char::is_control), "{series:?}");
        }
    }
}

fn resource_metrics(rng: &mut Rng) -> Vec<u8> {
    [field(1, &repeated(rng, 1, attribute)), field(2, &repeated(rng, 2, metric))].concat()
}

fn metric(rng: &mut Rng) -> Vec<u8> {
    let data = [repeated(rng, 1, point), vec![2 << 3, *pick(rng, &[1, 2]), 3 << 3, 1]].concat();
    [text(rng, 1), field(*pick(rng, &[5, 7, 9]), &data)].concat()
}

fn point(rng: &mut Rng) -> Vec<u8> {
    [repeated(rng, 7, attribute), vec![*pick(rng, &[4, 6]) << 3 | 1], rng.next_u64().to_le_bytes().to_vec()].concat()
}

fn attribute(rng: &mut Rng) -> Vec<u8> {
    let value = if rng.one_in(4) { vec![*pick(rng, &[2, 3]) << 3, 1] } else { text(rng, 1) };
    [text(rng, 1), field(2, &value)].concat()
}

fn text(rng: &mut Rng, number: u8) -> Vec<u8> {
    field(number, pick(rng, TEXTS).as_bytes())
}

fn repeated(rng: &mut Rng, number: u8, element: fn(&mut Rng) -> Vec<u8>) -> Vec<u8> {
    (0..rng.below(4)).flat_map(|_| field(number, &element(rng))).collect()
}

/// With a length of two bytes, which is valid even if one would do.
fn field(number: u8, body: &[u8]) -> Vec<u8> {
    let [low, high] = [body.len() & 0x7f | 0x80, body.len() >> 7].map(|byte| u8::try_from(byte).expect("a short body"));
    [&[number << 3 | 2, low, high], body].concat()
}
