//! Enforces connection limits per broker, listener and IP address. The acceptor and all shards share this state, but
//! lock it only when a connection opens or closes.

use crate::platform::descriptors::Descriptor;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The configured connection limits.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    pub total: usize,
    pub per_ip: usize,
    /// `max.connections.per.ip.overrides`
    pub overrides: Vec<(IpAddr, usize)>,
    /// `listener.name.NAME.max.connections`, by upper-case listener name.
    pub per_listener: HashMap<String, usize>,
    /// `listener.name.NAME.max.connection.creation.rate`
    pub rates: HashMap<String, usize>,
}

/// A listener, as far as limits are concerned.
#[derive(Debug)]
pub struct Endpoint {
    pub name: Arc<str>,
    /// Nodes connect through it, so clients on other listeners must not use up its `max.connections`.
    pub is_protected: bool,
}

/// The connections that a listener has accepted in the current second.
#[derive(Debug, Default)]
pub struct RateWindow {
    end: Option<Instant>,
    count: usize,
}

/// Counts open connections against the limits.
#[derive(Debug)]
pub struct ConnectionLimiter {
    limits: RwLock<Arc<ConnectionLimits>>,
    open: Mutex<Open>,
    one_closed: Notify,
}

#[derive(Debug, Default)]
struct Open {
    total: usize,
    per_listener: HashMap<Arc<str>, usize>,
    /// Only addresses that have a connection.
    per_ip: HashMap<IpAddr, usize>,
    /// How long each listener has waited for its limits.
    blocked: BTreeMap<Arc<str>, Duration>,
}

/// One connection's slot, released on drop.
#[derive(Debug)]
pub struct Permit {
    connections: Arc<ConnectionLimiter>,
    ip: IpAddr,
    listener: Arc<str>,
    _descriptor: Descriptor,
}

impl ConnectionLimiter {
    #[must_use]
    pub fn new(limits: ConnectionLimits) -> Arc<ConnectionLimiter> {
        Arc::new(ConnectionLimiter {
            limits: RwLock::new(Arc::new(limits)),
            open: Mutex::default(),
            one_closed: Notify::new(),
        })
    }

    /// Replaces the limits. Connections above a new limit stay open, but no new ones are accepted until there are
    /// fewer.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        *self.limits.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(limits);
        self.one_closed.notify_waiters();
    }

    fn limits(&self) -> Arc<ConnectionLimits> {
        Arc::clone(&self.limits.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits until the listener's creation rate allows one more connection. Returns whether it had to wait.
    pub async fn throttle(&self, listener: &Endpoint, window: &mut RateWindow) -> bool {
        let Some(rate) = self.limits().rates.get(&*listener.name).copied() else { return false };
        let full_until = window.end.filter(|_| window.count >= rate);
        if let Some(end) = full_until {
            tokio::time::sleep_until(end.into()).await;
        }
        let now = Instant::now();
        if window.end.is_none_or(|end| now >= end) {
            *window = RateWindow { end: Some(now + Duration::from_secs(1)), count: 0 };
        }
        window.count += 1;
        full_until.is_some()
    }

    /// Waits until the limits allow another connection. Returns whether it had to wait.
    pub async fn room(&self, listener: &Endpoint) -> bool {
        let mut waited = false;
        loop {
            // Register before checking, so that a close in between is not missed.
            let closed = self.one_closed.notified();
            let limits = self.limits();
            let (all, own) =
                self.with(|open| (open.total, open.per_listener.get(&listener.name).copied().unwrap_or(0)));
            let counted = if listener.is_protected { own } else { all };
            if counted < limits.total && limits.per_listener.get(&*listener.name).is_none_or(|max| own < *max) {
                return waited;
            }
            waited = true;
            closed.await;
        }
    }

    pub fn note_blocked(&self, listener: &Endpoint, time: Duration) {
        self.with(|open| *open.blocked.entry(listener.name.clone()).or_default() += time);
    }

    pub fn blocked(&self) -> BTreeMap<Arc<str>, Duration> {
        self.with(|open| open.blocked.clone())
    }

    /// Admits a connection, or returns the limit of its IP address.
    pub fn admit(self: &Arc<ConnectionLimiter>, ip: IpAddr, listener: &Endpoint) -> Result<Permit, usize> {
        let limits = self.limits();
        let overridden = limits.overrides.iter().find(|(address, _)| *address == ip);
        let max = overridden.map_or(limits.per_ip, |(_, max)| *max);
        self.with(|open| {
            let count = open.per_ip.get(&ip).copied().unwrap_or(0);
            if count >= max {
                return Err(max);
            }
            open.total += 1;
            *open.per_listener.entry(listener.name.clone()).or_default() += 1;
            open.per_ip.insert(ip, count + 1);
            Ok(Permit {
                connections: Arc::clone(self),
                ip,
                listener: listener.name.clone(),
                _descriptor: Descriptor::by_connection(),
            })
        })
    }

    fn with<T>(&self, act: impl FnOnce(&mut Open) -> T) -> T {
        act(&mut self.open.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.connections.with(|open| {
            open.total -= 1;
            if let Some(count) = open.per_listener.get_mut(&self.listener) {
                *count -= 1;
            }
            if let Some(count) = open.per_ip.get_mut(&self.ip) {
                *count -= 1;
                if *count == 0 {
                    open.per_ip.remove(&self.ip);
                }
            }
        });
        self.connections.one_closed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn per_ip_limit_is_enforced_and_released() {
        let [local, blocked] = [IpAddr::from([127, 0, 0, 1]), IpAddr::from([10, 0, 0, 9])];
        let limits = ConnectionLimits {
            total: 9,
            per_ip: 2,
            overrides: vec![(blocked, 0)],
            per_listener: HashMap::new(),
            rates: HashMap::new(),
        };
        let listener = Endpoint { name: "A".into(), is_protected: false };
        let connections = ConnectionLimiter::new(limits);
        let first = connections.admit(local, &listener).expect("one of two");
        let _second = connections.admit(local, &listener).expect("two of two");
        assert_eq!(connections.admit(local, &listener).err(), Some(2));
        assert_eq!(connections.admit(blocked, &listener).err(), Some(0));
        drop(first);
        assert!(connections.admit(local, &listener).is_ok());
    }
}
