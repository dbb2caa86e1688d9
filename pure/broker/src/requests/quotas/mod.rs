//! Client quotas: measures usage and computes throttle times.
//!
//! A client over its quota gets an immediate response with the throttle time, and its connection is muted for that
//! long.
//!
//! A quota applies to the whole broker, while a client's connections are spread over shards. All shards therefore share
//! counters attached to the image's quotas, which are atomic so that no shard waits for another.
//!
//! The accounting here is independent of messages and connections; `Throttler` applies it to them.

mod controller_mutations;
mod throttler;

pub(crate) use throttler::Throttler;

use crate::interface::node::EffectiveSettings;
use crate::requests::Request;
use crate::requests::authorizer::Requester;
use crate::requests::cache::Cache;
use metadata::config::Setting;
use metadata::quotas::{Counters, Limit, Quotas as Limits, Share};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use types::{Instant, Text};

/// The most clients that are tracked at once. A client that finds no free slot is not throttled, which is better than
/// sharing another's usage.
const CLIENTS_MAX: usize = 16_384;
/// The number of slots that are probed for a client.
const PROBES: usize = 16;
/// The most windows that are tracked separately. Beyond that, several are merged into one.
const WINDOWS_MAX: u64 = 60;
/// The header cells of a slot: the client's key, when the slot expires, and when its windows began.
const HEAD: usize = 3;
/// The low bits of a window's cell hold its amount, and the rest its number.
const AMOUNT_BITS: u32 = 44;
const AMOUNT_MAX: u64 = (1 << AMOUNT_BITS) - 1;
const NUMBER_MAX: u64 = u64::MAX >> AMOUNT_BITS;
/// Effectively forever.
const LONG_US: u64 = u64::MAX / 4;

/// The sample windows over which a rate is averaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Windows {
    count: u64,
    us: u64,
}

impl Windows {
    fn of(settings: &EffectiveSettings, number_and_seconds: [Setting<i64>; 2]) -> Windows {
        let [given, seconds] = number_and_seconds.map(|setting| settings.unsigned(setting).max(1));
        let count = given.min(WINDOWS_MAX);
        Windows { count, us: given.saturating_mul(seconds).saturating_mul(1_000_000) / count }
    }

    /// The length of all windows together.
    fn span_us(self) -> u64 {
        self.count.saturating_mul(self.us)
    }
}

/// A quota as it applies to one client.
#[derive(Clone, Copy, Debug)]
struct Account {
    /// Per second.
    rate: f64,
    key: u64,
}

/// One client's quotas, indexed by `Limit`.
type Accounts = [Option<Account>; 4];

#[derive(Debug)]
pub(crate) struct Quotas {
    rates: Windows,
    mutations: Windows,
    /// The longest throttle time for the request time and connection rate quotas.
    short_us: u64,
    /// The quotas that `known` was derived from.
    limits: Limits,
    known: Cache<(Arc<Requester>, Text), Accounts>,
    /// The request that this input's time is charged to.
    pub timed: Option<Request>,
}

impl Quotas {
    pub fn new(settings: &EffectiveSettings) -> Quotas {
        Quotas {
            rates: Windows::of(settings, [setting!("quota.window.num"), setting!("quota.window.size.seconds")]),
            mutations: Windows::of(
                settings,
                [setting!("controller.quota.window.num"), setting!("controller.quota.window.size.seconds")],
            ),
            short_us: settings.unsigned(setting!("quota.window.size.seconds")).saturating_mul(1_000_000),
            limits: Limits::default(),
            known: Cache::default(),
            timed: None,
        }
    }

    /// Records a client's usage. Returns its throttle time in microseconds.
    pub fn charge(&mut self, limits: &Limits, now: Instant, client: &Client, limit: Limit, amount: u64) -> u64 {
        let Some((account, tally)) = self.tally(limits, now, client, limit) else { return 0 };
        tally.add(now, amount);
        self.bounded(limit, tally.wait_us(now, account.rate, 0))
    }

    /// How many microseconds a client must wait before it may use `amount`. A client without recent usage need not
    /// wait, or it would never get anything larger than its quota.
    pub fn wait_us(&mut self, limits: &Limits, now: Instant, client: &Client, limit: Limit, amount: u64) -> u64 {
        let Some((account, tally)) = self.tally(limits, now, client, limit) else { return 0 };
        let has_used = tally.used(now) > 0;
        if has_used { tally.wait_us(now, account.rate, amount) } else { 0 }
    }

    /// The most that a client may use at once.
    pub fn most(&mut self, limits: &Limits, client: &Client, limit: Limit) -> u64 {
        let Some(account) = self.account(limits, client, limit) else { return u64::MAX };
        let whole = Duration::from_micros(self.rates.us.saturating_mul(self.rates.count.max(2) - 1));
        // `Duration` only converts the float to an integer; its seconds are bytes here.
        Duration::try_from_secs_f64(account.rate * whole.as_secs_f64()).map_or(u64::MAX, |most| most.as_secs())
    }

    /// Records the creation or deletion of partitions, unless `is_strict` and the client already exceeds its quota.
    /// Returns the throttle time in microseconds.
    pub fn mutate(&mut self, limits: &Limits, now: Instant, client: &Client, partitions: u64, is_strict: bool) -> u64 {
        let burst_us = self.mutations.span_us();
        let Some((account, tally)) = self.tally(limits, now, client, Limit::Mutations) else { return 0 };
        let before = tally.debt_us(now).saturating_sub(burst_us);
        if is_strict && before > 0 {
            return before;
        }
        let after = tally.owe(now, time_us(partitions, account.rate));
        if is_strict { 0 } else { after.saturating_sub(burst_us) }
    }

    /// Records a new connection from an address. Above the quota it is not counted, and the result is the delay in
    /// microseconds before it is closed.
    pub fn connect(&mut self, limits: &Limits, now: Instant, ip: IpAddr, host: &str) -> u64 {
        let written = ip.to_canonical().to_string();
        let Some(rate) = limits.connections(&[&written, host]) else { return 0 };
        let account = Account { rate, key: key(Limit::Connections, Some(host), None) };
        self.admit(limits.counters(), now, account)
    }

    /// As `connect`, for the broker-wide rate. A delayed connection is served afterwards, so it always counts.
    pub fn connect_any(&mut self, limits: &Limits, now: Instant, rate: u32) -> u64 {
        let account = Account { rate: f64::from(rate), key: key(Limit::Connections, None, None) };
        let wait_us = self.admit(limits.counters(), now, account);
        if let Some(tally) = self.find(limits.counters(), now, account.key).filter(|_| wait_us > 0) {
            tally.add(now, 1);
        }
        wait_us
    }

    fn admit(&self, counters: &Counters, now: Instant, account: Account) -> u64 {
        let Some(tally) = self.find(counters, now, account.key) else { return 0 };
        let wait_us = tally.wait_us(now, account.rate, 1);
        if wait_us == 0 {
            tally.add(now, 1);
        }
        self.bounded(Limit::Connections, wait_us)
    }

    fn bounded(&self, limit: Limit, wait_us: u64) -> u64 {
        match limit {
            Limit::Time | Limit::Connections => wait_us.min(self.short_us),
            Limit::Produce | Limit::Fetch | Limit::Mutations => wait_us,
        }
    }

    fn tally<'a>(
        &mut self,
        limits: &'a Limits,
        now: Instant,
        client: &Client,
        limit: Limit,
    ) -> Option<(Account, Tally<'a>)> {
        let account = self.account(limits, client, limit)?;
        Some((account, self.find(limits.counters(), now, account.key)?))
    }

    /// A client's quota, cached until the quotas change.
    fn account(&mut self, limits: &Limits, client: &Client, limit: Limit) -> Option<Account> {
        if limits.is_empty() {
            return None;
        }
        if !self.limits.is_same(limits) {
            self.limits = limits.clone();
            self.known.clear();
        }
        let cache_key = (client.requester.clone(), client.id.clone());
        if let Some(known) = self.known.get(&cache_key) {
            return known[limit as usize];
        }
        let user = client.requester.principal.split_once(':').map_or("", |(_, name)| name);
        let accounts = [Limit::Produce, Limit::Fetch, Limit::Time, Limit::Mutations].map(|limit| {
            let Share { value, by_user, by_client } = limits.share(limit, user, &client.id)?;
            // The percentage is of one thread's time, which is measured in microseconds.
            let rate = if limit == Limit::Time { value * 10_000.0 } else { value };
            Some(Account { rate, key: key(limit, by_user.then_some(user), by_client.then_some(&client.id)) })
        });
        self.known.insert(
            (cache_key.0, cache_key.1.detached()),
            accounts,
            client.requester.principal.len() + client.id.len(),
        );
        accounts[limit as usize]
    }

    /// The client's slot, or else an expired one that it claims.
    fn find<'a>(&self, counters: &'a Counters, now: Instant, key: u64) -> Option<Tally<'a>> {
        let size = HEAD + usize::try_from(self.rates.count).expect("there are few windows");
        let all = counters.all(CLIENTS_MAX * size);
        let first = usize::try_from(key % CLIENTS_MAX as u64).expect("there are few places");
        let place = |at: usize| Tally { windows: self.rates, cells: &all[at * size..][..size] };
        let places = || (first..first + PROBES).map(|at| place(at % CLIENTS_MAX));
        places().find(|tally| tally.is_of(key)).or_else(|| places().find(|tally| tally.claim(now, key)))
    }
}

/// The identity that quotas apply to.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub requester: Arc<Requester>,
    pub id: Text,
}

/// The key of a quota's slot. A client cannot choose an id that collides with another's.
fn key(limit: Limit, user: Option<&str>, client: Option<&str>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (limit, user, client).hash(&mut hasher);
    // 0 marks an unused slot.
    hasher.finish().max(1)
}

/// The time in which `rate` allows `amount`, in microseconds.
fn time_us(amount: u64, rate: f64) -> u64 {
    let time = Duration::try_from_secs_f64(amount as f64 / rate);
    // Capped, so that later additions cannot overflow.
    time.map_or(LONG_US, |time| u64::try_from(time.as_micros()).map_or(LONG_US, |us| us.min(LONG_US)))
}

/// One client's usage, shared by all shards.
struct Tally<'a> {
    windows: Windows,
    cells: &'a [AtomicU64],
}

impl Tally<'_> {
    fn is_of(&self, key: u64) -> bool {
        self.cells[0].load(Relaxed) == key
    }

    fn has_expired(&self, now: Instant) -> bool {
        self.cells[1].load(Relaxed) <= now.0
    }

    /// Claims this slot if it has expired. Another shard may win the race, for the same client or another.
    fn claim(&self, now: Instant, key: u64) -> bool {
        let owner = self.cells[0].load(Relaxed);
        self.has_expired(now)
            && self.cells[0].compare_exchange(owner, key, Relaxed, Relaxed).map_or_else(|by| by == key, |_| true)
    }

    /// For how many microseconds the client has been continuously active.
    fn age_us(&self, now: Instant) -> u64 {
        if self.has_expired(now) { 0 } else { now.0.saturating_sub(self.cells[2].load(Relaxed)) }
    }

    fn add(&self, now: Instant, amount: u64) {
        if self.has_expired(now) {
            self.cells[2].store(now.0, Relaxed);
            self.cells[HEAD..].iter().for_each(|cell| cell.store(0, Relaxed));
        }
        let number = self.age_us(now) / self.windows.us;
        let cell = &self.cells[HEAD + usize::try_from(number % self.windows.count).expect("there are few windows")];
        let number = number & NUMBER_MAX;
        let add = |before: u64| {
            let kept = if before >> AMOUNT_BITS == number { before & AMOUNT_MAX } else { 0 };
            number << AMOUNT_BITS | kept.saturating_add(amount).min(AMOUNT_MAX)
        };
        cell.update(Relaxed, Relaxed, add);
        self.cells[1].fetch_max(now.0.saturating_add(self.windows.span_us()), Relaxed);
    }

    /// The total of all windows.
    fn used(&self, now: Instant) -> u64 {
        if self.has_expired(now) {
            return 0;
        }
        let number = (self.age_us(now) / self.windows.us) & NUMBER_MAX;
        let windows = self.cells[HEAD..].iter().map(|cell| cell.load(Relaxed));
        let lives = |cell: &u64| number.wrapping_sub(cell >> AMOUNT_BITS) & NUMBER_MAX < self.windows.count;
        windows.filter(lives).map(|cell| cell & AMOUNT_MAX).sum()
    }

    /// The time until the usage plus `more` is within the rate. As in Kafka, the rate is measured over all windows, of
    /// which the last is partial.
    fn wait_us(&self, now: Instant, rate: f64, more: u64) -> u64 {
        let over_us = (self.windows.count - 1) * self.windows.us + self.age_us(now) % self.windows.us;
        time_us(self.used(now).saturating_add(more), rate).saturating_sub(over_us.max(1000))
    }

    /// The time until the debt is paid. A slot that holds a debt is used for nothing else.
    fn debt_us(&self, now: Instant) -> u64 {
        self.cells[1].load(Relaxed).saturating_sub(now.0)
    }

    /// Adds `us` to the debt, and returns the total.
    fn owe(&self, now: Instant, us: u64) -> u64 {
        let add = |paid_at: u64| paid_at.max(now.0).saturating_add(us);
        add(self.cells[1].update(Relaxed, Relaxed, add)) - now.0
    }
}

#[cfg(test)]
mod tests;
