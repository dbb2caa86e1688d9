use super::meter::NAME_BYTES_MAX;
use super::*;
use std::net::Ipv4Addr;

/// One connection of this client, which has closed.
fn visit(ledger: &mut Ledger, user: &str, client_id: &str, counter: Counter, amount: u64) {
    let mut meter = Meter::new(Instant(0));
    meter.set_client_id(client_id);
    meter.counts[counter] += amount;
    ledger.collect(&mut meter, &Requester::new(format!("User:{user}").into(), Ipv4Addr::LOCALHOST.into()));
}

fn count(report: &ShardUsage, dimension: Dimension, name: &str, counter: Counter) -> u64 {
    let is_wanted = |row: &&(Dimension, RowKey, _, _)| row.0 == dimension && row.1 == RowKey::Named(name.into());
    report.rows.iter().find(is_wanted).map_or(0, |(.., counts)| counts[counter])
}

#[test]
fn made_up_client_ids_displace_no_heavy_client_and_show_under_their_user() {
    for (shards, names) in [(2, 2_000), (16, 2_000), (16, 20_000), (64, 2_000)] {
        let mut ledger = Ledger::new(Instant(0), shards);
        // Each is heavy in another counter, and the last only arrives in small parts.
        visit(&mut ledger, "shop", "orders", Counter::BytesIn, 1 << 30);
        visit(&mut ledger, "shop", "stalled", Counter::EvictedConnections, 1);
        for number in 0..names {
            visit(&mut ledger, "lambda", &format!("function-{number}"), Counter::ProducerIds, 1);
            if number % 3 == 0 {
                visit(&mut ledger, "shop", "cron", Counter::Requests, 1);
            }
        }
        let report = ledger.report(Instant(0), Window::Short);
        assert_eq!(count(&report, Dimension::ClientId, "orders", Counter::BytesIn), 1 << 30);
        assert_eq!(count(&report, Dimension::ClientId, "stalled", Counter::EvictedConnections), 1);
        assert_eq!(count(&report, Dimension::ClientId, "cron", Counter::Requests), u64::div_ceil(names, 3));
        assert_eq!(count(&report, Dimension::User, "lambda", Counter::ProducerIds), names);
        assert_eq!(count(&report, Dimension::Address, "127.0.0.1", Counter::ProducerIds), names);
        let clients = Vec::from_iter(report.rows.iter().filter(|row| row.0 == Dimension::ClientId));
        assert!(clients.len() <= ROWS_PER_NODE_MAX / usize::from(shards) + 1, "{}", clients.len());
        assert_eq!(clients.iter().map(|(.., counts)| counts[Counter::ProducerIds]).sum::<u64>(), names);
    }
}

#[test]
fn a_row_is_bounded_in_bytes() {
    let (mut ledger, long) = (Ledger::new(Instant(0), 1), "€".repeat(10_000));
    visit(&mut ledger, &long, &long, Counter::Requests, 1);
    let report = ledger.report(Instant(0), Window::Short);
    let (_, _, Origin([Some(user), Some(client_id), _]), _) = &report.rows[0] else { panic!("{report:?}") };
    assert_eq!([user.as_str(), client_id.as_str()], [&*format!("{}…", "€".repeat(NAME_BYTES_MAX / 3)); 2]);
    let address = "ffff:".repeat(8);
    assert!(size_of::<table::Row>() + 2 * size_of::<Text>() + 2 * (NAME_BYTES_MAX + 3) + address.len() < 1100);
}

#[test]
fn usage_leaves_each_window_after_two_periods() {
    let check = |steps_ms: &[u64]| {
        let (mut ledger, mut now) = (Ledger::new(Instant(77), 1), Instant(77));
        visit(&mut ledger, "shop", "orders", Counter::Requests, 9);
        for step_ms in steps_ms {
            now = now.plus_ms(*step_ms);
            if ledger.has_period_ended(now) {
                ledger.advance(now);
            }
        }
        let reports = Window::ALL.map(|window| ledger.report(now, window));
        reports.map(|report| (count(&report, Dimension::User, "shop", Counter::Requests), report.elapsed_ms))
    };
    assert_eq!(check(&[4_999]), [(9, 4_999), (9, 4_999)]);
    assert_eq!(check(&[5_000, 4_999]), [(9, 9_999), (9, 9_999)]);
    assert_eq!(check(&[5_000, 5_000]), [(0, 5_000), (9, 10_000)]);
    assert_eq!(check(&[61_000, 58_000]), [(0, 9_000), (9, 119_000)]);
    assert_eq!(check(&[120_000]), [(0, 5_000), (0, 60_000)]);
}
