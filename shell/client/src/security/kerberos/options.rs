//! The options of `Krb5LoginModule`, and the `sasl.kerberos.*` settings for ticket renewal.
//!
//! `principal` is required with a keytab and on nodes, and a cached ticket must belong to it. A listener requires a
//! keytab. If a keytab and a ticket cache are both enabled, the cache is tried first, and without `principal` the
//! keytab is not used. `isInitiator=false` is allowed on a listener that nodes do not connect to. The behavior is
//! always that of `renewTGT`, `storeKey`, `doNotPrompt` and `refreshKrb5Config` set to true.
//!
//! Without `keyTab` or `ticketCache`, the default keytab or cache is used. `serviceName` is an alternative to
//! `sasl.kerberos.service.name`, and must equal it if both are set. `debug`, `storePass`, `clearPass`, `tryFirstPass`,
//! `client` and `renewTicket` have no effect.

use std::collections::BTreeMap;
use std::time::Duration;

pub const LOGIN_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

const OPTIONS: [&str; 8] =
    ["principal", "useKeyTab", "keyTab", "useTicketCache", "ticketCache", "renewTGT", "isInitiator", "serviceName"];
/// Options about the JVM's own state and console, and two that guides recommend although Java ignores them.
const JVM_OPTIONS: [&str; 8] =
    ["storeKey", "doNotPrompt", "refreshKrb5Config", "debug", "storePass", "clearPass", "client", "renewTicket"];
const PASSWORD_OPTIONS: [&str; 2] = ["useFirstPass", "tryFirstPass"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginOptions {
    pub principal: Option<String>,
    pub(super) uses_keytab: bool,
    pub(super) keytab: Option<String>,
    pub(super) uses_cache: bool,
    pub(super) cache: Option<String>,
    pub(super) is_initiator: bool,
    /// Empty if it is not set.
    pub service: String,
}

impl LoginOptions {
    /// `service` is `sasl.kerberos.service.name`, or empty.
    pub fn new(options: &BTreeMap<String, String>, service: &str) -> Result<LoginOptions, String> {
        let known = [&OPTIONS[..], &JVM_OPTIONS, &PASSWORD_OPTIONS].concat();
        if options.keys().any(|name| !known.contains(&name.as_str())) {
            return Err(format!("Krb5LoginModule has an unknown option: use {} (case matters)", OPTIONS.join(", ")));
        }
        let is_true = |name: &str| options.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let path = |name: &str| options.get(name).map(|path| path.strip_prefix("file:").unwrap_or(path).to_owned());
        let login = LoginOptions {
            principal: options.get("principal").filter(|name| !name.is_empty()).cloned(),
            // Without a principal, Java can use only the ticket cache.
            uses_keytab: is_true("useKeyTab") && (options.contains_key("principal") || !is_true("useTicketCache")),
            keytab: path("keyTab"),
            uses_cache: is_true("useTicketCache"),
            cache: path("ticketCache"),
            is_initiator: !options.contains_key("isInitiator") || is_true("isInitiator"),
            service: options.get("serviceName").map_or(service, String::as_str).to_owned(),
        };
        let problem = if !login.uses_keytab && !login.uses_cache || is_true("useFirstPass") {
            "cannot use a password: set useKeyTab=true, or run kinit and set useTicketCache=true"
        } else if !login.uses_cache && (login.cache.is_some() || is_true("renewTGT")) {
            "needs useTicketCache=true for ticketCache and renewTGT"
        } else if login.uses_keytab && login.principal.as_deref().is_none_or(|name| name == "*") {
            "needs one principal for useKeyTab=true: set principal=\"NAME@REALM\""
        } else if !service.is_empty() && login.service != service {
            "has a serviceName that conflicts with sasl.kerberos.service.name: remove one of them"
        } else {
            return Ok(login);
        };
        Err(format!("Krb5LoginModule {problem}"))
    }
}

/// When a ticket-granting ticket is renewed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Renewal {
    pub window_factor: f64,
    pub jitter: f64,
    pub interval_ms_min: u64,
}

impl Default for Renewal {
    fn default() -> Renewal {
        Renewal { window_factor: 0.8, jitter: 0.05, interval_ms_min: 60_000 }
    }
}

impl Renewal {
    /// Parses the window factor or the jitter.
    pub fn fraction(text: &str) -> Result<f64, String> {
        let fraction = text.parse().ok().filter(|fraction| (0.0..=1.0).contains(fraction));
        fraction.ok_or_else(|| "expected a number from 0 to 1".to_owned())
    }

    /// The wait before renewing a ticket that has this lifetime left. `random` is from 0 to 1.
    pub(super) fn delay(&self, lifetime: Duration, random: f64) -> Duration {
        /// An expired ticket cannot be renewed.
        const FRACTION_MAX: f64 = 0.95;
        let window = lifetime.mul_f64((self.window_factor + self.jitter * random).min(FRACTION_MAX));
        let interval = Duration::from_millis(self.interval_ms_min);
        let would_expire = !lifetime.is_zero() && interval >= lifetime;
        if would_expire { window } else { window.max(interval) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_comes_before_expiry() {
        let delay = |renewal: Renewal, seconds, random| renewal.delay(Duration::from_secs(seconds), random).as_secs();
        let usual = Renewal::default();
        assert_eq!([delay(usual, 1000, 0.0), delay(usual, 1000, 1.0)], [800, 850]);
        assert_eq!([70, 50, 0].map(|seconds| delay(usual, seconds, 0.0)), [60, 40, 60]);
        assert_eq!(delay(Renewal { jitter: 1.0, ..usual }, 1000, 1.0), 950);
        assert!(["NaN", "-0.1", "1.1", ""].iter().all(|text| Renewal::fraction(text).is_err()));
    }
}
