//! Applies the dynamic broker settings that the server enforces: listener security and connection limits.
//!
//! A change is validated by building the security of all listeners from it. Once committed, it applies to new
//! connections as a whole. Values can hold placeholders, but only for the config providers that the broker was started
//! with.

use super::security::{ListenerAccess, ListenerOverrides, OutboundSecurity, secure};
use super::{Listener, bytes, enforcement};
use crate::network::connection_limits::{ConnectionLimits, Endpoint};
use crate::security::tls;
use broker::config::{Overrides, Settings};
use broker::{ListenerValidator, PeerListener};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use vltava_client::sources::Providers;

/// The current security configuration of all listeners and of connections to other nodes. Updates affect new
/// connections.
pub struct DynamicSecurity {
    own: ListenerOverrides,
    providers: Providers,
    current: Mutex<Arc<SecuritySnapshot>>,
    /// The newest settings, until they are applied.
    pending: Mutex<Option<Settings>>,
    /// Held while settings are applied, so that older ones never replace newer ones.
    applying: Mutex<()>,
}

/// The security configuration built from one version of the settings.
pub struct SecuritySnapshot {
    pub overrides: Overrides,
    pub listeners: Vec<Listener>,
    pub peer: Option<Listener>,
    pub outward: OutboundSecurity,
}

impl SecuritySnapshot {
    /// The controller listener comes after the others.
    fn all(&self) -> Vec<&Listener> {
        self.listeners.iter().chain(&self.peer).collect()
    }

    /// Kafka's checks of changed key and trust stores.
    fn check_tls(&self, next: &SecuritySnapshot) -> Result<(), String> {
        let clients =
            self.outward.link_tls.get(&PeerListener::Brokers).zip(next.outward.link_tls.get(&PeerListener::Brokers));
        for (before, after) in self.all().into_iter().zip(next.all()) {
            let (Some(old), Some(new)) = (&before.door.tls, &after.door.tls) else { continue };
            let named = |why| format!("listener {}: {why}", before.name);
            tls::check_names(old, new).map_err(named)?;
            if let Some((old_client, new_client)) = clients.filter(|_| self.is_inter_broker(before)) {
                tls::check_inter_broker((old_client, old), (new_client, new)).map_err(named)?;
            }
        }
        Ok(())
    }

    fn is_inter_broker(&self, listener: &Listener) -> bool {
        self.outward.inter_broker.as_deref() == Some(&listener.name)
    }
}

/// Omits the overrides, which contain passwords.
impl fmt::Debug for DynamicSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DynamicSecurity").field("own", &self.own).finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl DynamicSecurity {
    pub fn new(own: ListenerOverrides, providers: Providers, secured: SecuritySnapshot) -> DynamicSecurity {
        DynamicSecurity {
            own,
            providers,
            current: Mutex::new(Arc::new(secured)),
            pending: Mutex::default(),
            applying: Mutex::default(),
        }
    }

    pub fn current(&self) -> Arc<SecuritySnapshot> {
        lock(&self.current).clone()
    }

    pub fn at(&self, listener: usize) -> ListenerAccess {
        self.current().all()[listener].door.clone()
    }

    pub fn endpoint(&self, number: usize) -> Endpoint {
        let current = self.current();
        let listener = current.all()[number];
        let is_protected = number >= current.listeners.len() || current.is_inter_broker(listener);
        Endpoint { name: listener.name.to_ascii_uppercase().into(), is_protected }
    }

    pub fn link_tls(&self, side: PeerListener) -> Option<Arc<tls::Client>> {
        self.current().outward.link_tls.get(&side).cloned()
    }

    /// Queues settings for `apply`, without blocking.
    pub fn submit(&self, settings: Settings) {
        *lock(&self.pending) = Some(settings);
    }

    /// Applies the newest settings, all or nothing. Reads files.
    pub fn apply(&self) -> Result<(), String> {
        let _applying = lock(&self.applying);
        let Some(settings) = lock(&self.pending).take() else { return Ok(()) };
        if let Some(next) = self.rebuild(&settings)? {
            *lock(&self.current) = Arc::new(next);
        }
        Ok(())
    }

    /// None if no security setting has changed.
    fn rebuild(&self, settings: &Settings) -> Result<Option<SecuritySnapshot>, String> {
        let (current, overrides) = (self.current(), settings.dynamic_security(None));
        if overrides == current.overrides {
            return Ok(None);
        }
        let (mut listeners, mut peer) = (current.listeners.clone(), current.peer.clone());
        let mut used = overrides.clone();
        used.retain(|name, _| matches!(enforcement::check_prefix(settings, &current.all(), name), Ok(None)));
        let own = self.own.with_dynamic(&used, &self.providers);
        let outward = own.and_then(|own| {
            secure(settings, &own, &mut listeners, peer.as_mut()).map_err(|problems| problems.join("; "))
        });
        // The error goes to the client and could quote a resolved secret.
        let outward = outward.map_err(|why| match used.iter().find(|(_, value)| value.contains("${")) {
            Some((name, _)) => {
                format!("invalid security settings; details are withheld because {name} has a placeholder")
            }
            None => why,
        })?;
        let outward = outward.with_tickets_of(&current.outward);
        Ok(Some(SecuritySnapshot { overrides, listeners, peer, outward }))
    }
}

impl ListenerValidator for DynamicSecurity {
    fn validate(&self, settings: &Settings) -> Result<(), String> {
        // A client must not choose which files and variables the broker reads.
        if let Some(name) =
            settings.get(setting!("config.providers")).iter().find(|name| !self.providers.declares(name))
        {
            return Err(format!("config provider {name} must be declared in the broker's configuration file"));
        }
        let current = self.current();
        for name in settings.own_listener_limits() {
            enforcement::check_prefix(settings, &current.all(), name)?;
        }
        let Some(next) = self.rebuild(settings)? else { return Ok(()) };
        let listeners = next.all();
        for name in next.overrides.keys().filter(|name| !current.overrides.contains_key(*name)) {
            enforcement::check_prefix(settings, &listeners, name)?.map_or(Ok(()), Err)?;
            if name.to_ascii_lowercase().starts_with("listener.name.http.") {
                return Err(format!("{name} cannot change while the broker runs"));
            }
        }
        if !next.outward.has_credentials_of(&current.outward) {
            return Err(
                "this node's own SASL credentials cannot change while it runs: set them in its configuration file"
                    .to_owned(),
            );
        }
        current.check_tls(&next)
    }
}

/// Reads the connection limits. Blocks on DNS if an override has a host name.
pub fn limits(settings: &Settings) -> Result<ConnectionLimits, String> {
    let name = setting!("max.connections.per.ip.overrides");
    let pairs = settings.get(name).map_or("", |text| text.as_str()).split(',').map(str::trim);
    let mut overrides = Vec::new();
    for pair in pairs.filter(|pair| !pair.is_empty()) {
        let invalid = || format!("{name}: `{pair}` is not ADDRESS:COUNT");
        let (host, count) = pair.rsplit_once(':').ok_or_else(invalid)?;
        let count = count.parse().map_err(|_| invalid())?;
        let addresses = std::net::ToSocketAddrs::to_socket_addrs(&(host, 0))
            .map_err(|error| format!("{name}: cannot resolve {host}: {error}"))?;
        overrides.extend(addresses.map(|address| (address.ip().to_canonical(), count)));
    }
    Ok(ConnectionLimits {
        total: bytes(settings, setting!("max.connections")).unwrap_or(usize::MAX),
        per_ip: bytes(settings, setting!("max.connections.per.ip")).unwrap_or(usize::MAX),
        overrides,
        per_listener: settings.listener_limits("max.connections").into_iter().collect(),
        rates: settings.listener_limits("max.connection.creation.rate").into_iter().collect(),
    })
}
