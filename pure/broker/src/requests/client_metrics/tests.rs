use super::otlp::Malformed;
use super::*;
use crate::interface::metrics::ClientSeries;
use types::{Rng, Text};

fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value > 0x7f {
        bytes.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    bytes.push(value.to_le_bytes()[0]);
    bytes
}

fn field(number: u64, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [varint(number << 3 | 2), varint(body.len() as u64), body].concat()
}

fn attributes(number: u64, pairs: &[(&str, &str)]) -> Vec<u8> {
    let pair = |(key, value): &(&str, &str)| {
        field(number, &[&field(1, &[key.as_bytes()]), &field(2, &[&field(1, &[value.as_bytes()])])])
    };
    pairs.iter().flat_map(pair).collect()
}

fn point(value: f64, labels: &[(&str, &str)]) -> Vec<u8> {
    field(1, &[&attributes(7, labels), &[4 << 3 | 1], &value.to_le_bytes()])
}

/// A message with one metric. Messages can be concatenated.
fn message(resource: &[(&str, &str)], name: &str, data: &[u8]) -> Vec<u8> {
    let metric = field(2, &[data, &field(1, &[name.as_bytes()])]);
    field(1, &[&field(2, &[&metric]), &field(1, &[&attributes(1, resource)])])
}

fn gauge(name: &str, value: f64, labels: &[(&str, &str)]) -> Vec<u8> {
    message(&[], name, &field(5, &[&point(value, labels)]))
}

fn decode_all(data: &[u8]) -> Result<Decoded, Malformed> {
    decode(data, &[Text::from_static("*")])
}

#[track_caller]
fn check(data: &[u8], expected: &[&str], dropped: u64) {
    let decoded = decode_all(data).expect("a valid message");
    let line = |one: &ClientSeries| {
        let labels: Vec<String> = one.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        format!("{}{{{}}} {}", one.name, labels.join(","), one.value)
    };
    assert_eq!(decoded.series.iter().map(line).collect::<Vec<_>>(), expected);
    assert_eq!(decoded.dropped, dropped);
}

#[test]
fn gauges_and_sums_become_series() {
    let integer = field(1, &[&[6 << 3 | 1], &(-7_i64).to_le_bytes()]);
    let sum = |temporality| field(7, &[&integer, &[2 << 3, temporality, 3 << 3, 1]]);
    check(
        &message(&[("group_id", "g")], "org.apache.kafka.a.b", &sum(2)),
        &["kafka_client_a_b_total{group_id=g} -7"],
        0,
    );
    check(&message(&[], "a.total", &sum(2)), &["kafka_client_a_total{} -7"], 0);
    check(&message(&[], "delta", &sum(1)), &["kafka_client_delta{} -7"], 0);
    check(&message(&[], "histogram", &field(9, &[&point(1.0, &[])])), &[], 1);
    let typed = |key: &str, value: &[u8]| field(7, &[&field(1, &[key.as_bytes()]), &field(2, &[value])]);
    let labels = [typed("node", &[3 << 3, 5]), typed("up", &[2 << 3, 1]), typed("list", &field(5, &[]))].concat();
    let data = field(5, &[&field(1, &[&labels, &[4 << 3 | 1], &1.5_f64.to_le_bytes()])]);
    check(&message(&[], "a", &data), &["kafka_client_a{node=5,up=true} 1.5"], 0);
}

#[test]
fn a_client_cannot_choose_the_names_that_brokers_or_prometheus_use() {
    check(&gauge("vltava_ready{} 1\n", 1.0, &[]), &["kafka_client_vltava_ready___1_{} 1"], 0);
    let labels = [("__name__", "up"), ("job", "a\nb"), ("principal", "User:admin"), ("empty", "")];
    let expected = "kafka_client_a{exported___name__=up,exported_job=a b,exported_principal=User:admin} 1";
    check(&gauge("a", 1.0, &labels), &[expected], 0);
    check(&[gauge("a.b", 1.0, &[]), gauge("a-b", 2.0, &[])].concat(), &["kafka_client_a_b{} 2"], 0);
}

#[test]
fn names_labels_and_points_are_bounded() {
    check(&gauge(&"n".repeat(201), 1.0, &[]), &[], 1);
    let keys: Vec<String> = (0..17).map(|key| format!("k{key}")).collect();
    check(&gauge("a", 1.0, &keys.iter().map(|key| (key.as_str(), "v")).collect::<Vec<_>>()), &[], 1);
    check(&gauge("a", 1.0, &[("k", &"€".repeat(100))]), &[&format!("kafka_client_a{{k={}}} 1", "€".repeat(85))], 0);
    check(&gauge("a", 1.0, &[]).repeat(2003), &["kafka_client_a{} 1"], 3);
    assert!(decode_all(&message(&[("k", &"v".repeat(5000))], "a", &[])).is_err());
}

#[test]
fn only_requested_metrics_are_kept() {
    let data = [gauge("a.b", 1.0, &[]), gauge("c", 1.0, &[])].concat();
    let count = |requested: &[Text]| decode(&data, requested).expect("a valid message").series.len();
    assert_eq!((count(&[]), count(&["a.".into()])), (0, 1));
}

#[test]
fn any_message_round_trips_with_unknown_fields_and_fails_when_it_is_cut() {
    for seed in 0..300 {
        let mut rng = Rng::new(seed);
        let (value, label) =
            (f64::from_bits(rng.next_u64()), format!("ž\"{}", "v".repeat(rng.below(200).try_into().unwrap())));
        let mut unknown = || match rng.below(4) {
            0 => [varint(20 << 3), varint(rng.next_u64())].concat(),
            1 => [&varint(21 << 3 | 1)[..], &rng.next_u64().to_le_bytes()].concat(),
            2 => field(22, &[&rng.next_u64().to_le_bytes()]),
            _ => [&varint(23 << 3 | 5)[..], &[0xff; 4]].concat(),
        };
        let points = field(5, &[&unknown(), &point(value, &[("k", &label)]), &unknown()]);
        let data = message(&[], "a", &[unknown(), points, unknown()].concat());
        let series = decode_all(&data).expect("a valid message").series;
        let found: Vec<_> = series.iter().map(|one| (one.value.to_bits(), one.labels.clone())).collect();
        assert_eq!(found, [(value.to_bits(), vec![("k".to_owned(), label)])], "seed {seed}");
        assert!((1..data.len()).all(|length| decode_all(&data[..length]).is_err()), "seed {seed}");
    }
}

/// Pushes `series` series at `second`, and returns how many each client has.
fn push(store: &mut PushedMetrics, second: u64, principal: &str, id: u8, series: usize) -> Vec<usize> {
    let data: Vec<u8> = (0..series).flat_map(|name| gauge(&name.to_string(), 1.0, &[])).collect();
    let (client, now) =
        (Client { instance_id: Uuid([id; 16]), ..Client::default() }, Instant(0).plus_ms(second * 1000));
    store.expire(now);
    store.store(
        now,
        Push { client: &client, principal, interval_ms: 30_000 },
        decode_all(&data).expect("a valid message"),
    );
    store.metrics().iter().map(|client| client.series.len()).collect()
}

#[test]
fn a_full_store_keeps_its_clients_until_they_are_gone() {
    let room = Size { series: 5, bytes: 1 << 20 };
    let store = &mut PushedMetrics::with_room(room);
    assert_eq!(push(store, 0, "alice", 1, 3), [3]);
    assert_eq!(push(store, 0, "bob", 1, 3), [3, 2]);
    assert_eq!(push(store, 0, "bob", 2, 3), [3, 2]);
    assert_eq!(push(store, 89, "alice", 1, 3), [3, 2]);
    assert_eq!(push(store, 90, "bob", 2, 1), [3, 1]);
    assert_eq!(store.dropped(), 4);
    assert_eq!((push(store, 500, "bob", 2, 0), store.free), (vec![], room));
    assert_eq!(push(&mut PushedMetrics::with_room(Size { series: 5, bytes: 700 }), 0, "alice", 1, 3), [2]);
}

#[test]
fn a_principal_that_fills_the_store_yields_to_another_until_they_are_even() {
    let room = Size { series: 8, bytes: 1 << 20 };
    let store = &mut PushedMetrics::with_room(room);
    let mut round = |second, principal| (1..=5).map(|id| push(store, second, principal, id, 2)).last();
    assert_eq!(round(0, "alice"), Some(vec![2; 4]));
    for (second, principal) in [(1, "bob"), (2, "alice"), (3, "bob"), (4, "alice")] {
        assert_eq!(round(second, principal), Some(vec![2; 4]));
    }
    let clients = Vec::from_iter(store.clients.keys().map(|(principal, id)| (principal.as_str(), id.0[0])));
    assert_eq!(clients, [("alice", 3), ("alice", 4), ("bob", 1), ("bob", 2)]);
    assert_eq!((push(store, 500, "bob", 2, 0), store.free, store.used.len()), (vec![], room, 0));
}
