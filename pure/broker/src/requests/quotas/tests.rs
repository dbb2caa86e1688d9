//! Quotas over simulated time, compared with the throttle times of Kafka 4.3.1.

use super::*;
use metadata::Image;
use metadata::config::Settings;
use metadata::controller::{Command, Controller, QuotaChange};
use types::Rng;

struct World {
    limits: Limits,
    /// Of two shards.
    shards: [Quotas; 2],
    now: Instant,
}

impl World {
    /// With a quota on an entity such as `user=alice client-id=c`. A type without a name is its default.
    fn new(entity: &str, limit: Limit, value: f64) -> World {
        let part = |word: &str| match word.split_once('=') {
            Some((kind, name)) => (Text::from(kind), Some(Text::from(name))),
            None => (Text::from(word), None),
        };
        let entity = entity.split_whitespace().map(part).collect();
        let changes = vec![QuotaChange { entity, limits: vec![(Text::from_static(limit.name()), Some(value))] }];
        let settings = Settings::read([("node.id", "1")]).expect("valid settings");
        let mut controller = Controller::new(Image::default(), settings.clone());
        controller.decide(&Command::AlterQuotas { changes, validate_only: false }, &mut Rng::new(1));
        let live = EffectiveSettings::new(settings);
        let limits = controller.image().quotas().clone();
        assert_eq!(limits.count(), 1);
        World { limits, shards: [Quotas::new(&live), Quotas::new(&live)], now: Instant(7_000_000) }
    }

    fn charge(&mut self, shard: usize, sender: &Client, limit: Limit, amount: u64) -> u64 {
        self.shards[shard].charge(&self.limits, self.now, sender, limit, amount) / 1000
    }
}

fn client(user: &str, id: &str) -> Client {
    let requester = Requester::new(Text::from(format!("User:{user}")), IpAddr::from([10, 0, 0, 7]));
    Client { requester: Arc::new(requester), id: Text::from(id) }
}

#[test]
fn throttle_times_match_kafkas() {
    let mut world = World::new("client-id=p", Limit::Produce, 10_000.0);
    let p = client("ANONYMOUS", "p");
    assert_eq!(world.charge(0, &p, Limit::Produce, 50_105), 0);
    assert_eq!(world.charge(1, &p, Limit::Produce, 70_105), 2021);
    assert_eq!(world.charge(0, &client("ANONYMOUS", "q"), Limit::Produce, 1 << 40), 0);
    assert_eq!(world.charge(0, &p, Limit::Fetch, 1 << 40), 0);
    world.now = world.now.plus_ms(11_000);
    assert_eq!(world.charge(0, &p, Limit::Produce, 1_000), 0);
}

#[test]
fn connections_of_one_client_share_its_limit_whatever_their_shard() {
    const SECONDS: u64 = 120;
    let mut world = World::new("user", Limit::Produce, 10_000.0);
    let alice = client("alice", "any");
    let (end, mut free, mut sent) = (world.now.plus_ms(SECONDS * 1000), [world.now; 4], [0_u64; 4]);
    while world.now < end {
        for connection in 0..4 {
            if free[connection] <= world.now {
                let wait_ms = world.charge(connection % 2, &alice, Limit::Produce, 5_000);
                sent[connection] += 5_000;
                free[connection] = world.now.plus_ms(wait_ms + 1);
            }
        }
        world.now = world.now.plus_ms(1);
    }
    let rate = sent.iter().sum::<u64>() / SECONDS;
    assert!((9_000..=13_000).contains(&rate), "{rate} bytes in a second: {sent:?}");
    let (least, most) = (sent.iter().min(), sent.iter().max());
    assert!(least.zip(most).is_some_and(|(least, most)| most * 2 <= least * 3), "{sent:?}");
}

#[test]
fn a_fetch_larger_than_the_quota_is_allowed_after_an_idle_period() {
    let mut world = World::new("client-id=f", Limit::Fetch, 1_000.0);
    let f = client("ANONYMOUS", "f");
    let wait =
        |world: &mut World, amount| world.shards[0].wait_us(&world.limits, world.now, &f, Limit::Fetch, amount) / 1000;
    assert_eq!(world.shards[0].most(&world.limits, &f, Limit::Fetch), 10_000);
    assert_eq!(wait(&mut world, 50_000), 0);
    assert_eq!(world.charge(0, &f, Limit::Fetch, 50_000), 40_000);
    assert_eq!(wait(&mut world, 50_000), 90_000);
    world.now = world.now.plus_ms(40_000);
    assert_eq!(wait(&mut world, 50_000), 0);
}

#[test]
fn request_time_is_a_percentage_of_a_thread_and_its_throttle_is_capped() {
    let mut world = World::new("user=alice", Limit::Time, 10.0);
    let alice = client("alice", "any");
    assert_eq!(world.charge(0, &alice, Limit::Time, 1_000_000), 0);
    assert_eq!(world.charge(1, &alice, Limit::Time, 50_000), 500);
    assert_eq!(world.charge(0, &alice, Limit::Time, 900_000), 1_000);
}

#[test]
fn partitions_are_created_in_bursts() {
    let mut world = World::new("user=alice client-id=m", Limit::Mutations, 1.0);
    let m = client("alice", "m");
    let mutate = |world: &mut World, partitions, is_strict| {
        world.shards[0].mutate(&world.limits, world.now, &m, partitions, is_strict) / 1000
    };
    // The burst is 11, and a client with any tokens left may exceed it.
    assert_eq!([5, 20].map(|partitions| mutate(&mut world, partitions, true)), [0, 0]);
    assert_eq!(mutate(&mut world, 1, true), 14_000);
    assert_eq!(mutate(&mut world, 1, false), 15_000);
    world.now = world.now.plus_ms(15_000);
    assert_eq!(mutate(&mut world, 1, true), 0);
}

#[test]
fn the_connection_rate_is_limited_per_address() {
    let mut world = World::new("ip", Limit::Connections, 1.0);
    let connect = |world: &mut World, last: u8| {
        let ip = IpAddr::from([10, 0, 0, last]);
        world.shards[usize::from(last % 2)].connect(&world.limits, world.now, ip, &ip.to_string()) / 1000
    };
    for _ in 0..10 {
        assert_eq!([connect(&mut world, 7), connect(&mut world, 8)], [0, 0]);
    }
    assert_eq!(connect(&mut world, 7), 1_000);
    world.now = world.now.plus_ms(11_000);
    assert_eq!([connect(&mut world, 7), connect(&mut world, 7)], [0, 0]);
}

#[test]
fn a_client_without_a_free_slot_is_not_throttled() {
    let mut world = World::new("client-id", Limit::Produce, 1.0);
    let clients = CLIENTS_MAX as u64 * 2;
    let held = (0..clients).filter(|id| world.charge(0, &client("a", &id.to_string()), Limit::Produce, 100) > 0);
    let held = held.count();
    assert!((CLIENTS_MAX * 9 / 10..=CLIENTS_MAX).contains(&held), "{held}");
    world.now = world.now.plus_ms(11_000);
    assert!(world.charge(0, &client("a", "new"), Limit::Produce, 100) > 0);
}
