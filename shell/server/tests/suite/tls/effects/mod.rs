//! Every active security setting has its effect on a running broker, in each scope that accepts it.
//!
//! Each case is tried in all scopes. A scope may reject the setting's name; one that accepts it must show the effect.

mod cases;
mod node;
mod probes;
mod rotation;

use broker::config::{ResourceKind, Status, UpdateMode, definitions, find};
use cases::CASES;
use node::Node;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The beginnings of the names that need a case here. Kerberos is tested against a KDC.
const COVERED: &[&str] = &[
    "allow.everyone.",
    "authorizer.",
    "connection.",
    "connections.",
    "delegation.token.",
    "max.connection",
    "sasl.",
    "security.inter.broker.protocol",
    "ssl.",
    "super.users",
    "vltava.sasl.",
    "vltava.security.",
    "vltava.ssl.",
];

/// Their effects are shown with `vltava secure`, in `shell/cli/tests/commands/security/secure.rs`.
const TESTED_ELSEWHERE: &[&str] = &["vltava.security.initial.admin", "vltava.security.node.alternate"];

/// How a broker says that a setting does not exist in a scope.
const WRONG_SCOPE: &[&str] = &[
    "is the same for all listeners",
    "does not depend on the SASL mechanism",
    "for the whole broker",
    "Cannot update these configs",
    "only for one broker",
    "need a listener.name.NAME. prefix",
    "Unknown broker config",
];

struct Case {
    /// The configuration file before the change.
    base: &'static [&'static str],
    /// The setting under test, then any that must change with it.
    change: &'static str,
    probe: fn(&Node) -> String,
    /// What the probe reports before and after. `error: TEXT` means that the change is rejected with that text.
    expected: [&'static str; 2],
}

impl Case {
    fn name(&self) -> &str {
        self.change.split('=').next().unwrap_or_default()
    }

    /// The scopes that accepted the change.
    fn run(&self) -> Result<Vec<String>, String> {
        let (base, [before, after]) = (self.base.join("\n"), self.expected);
        let mechanism = if self.base.contains(&cases::OAUTH) { "oauthbearer" } else { "plain" };
        let running = Node::start(&base)?;
        self.observe(&running, before, "before the change")?;
        let mut accepted = Vec::new();
        for prefix in ["", "listener.name.test.", &format!("listener.name.test.{mechanism}.")] {
            let change: String = self.change.lines().flat_map(|line| [prefix, line.trim(), "\n"]).collect();
            for (place, resource) in [("file", None), ("broker", Some("1")), ("cluster", Some(""))] {
                let scope = format!("{place}:{prefix}");
                let outcome = match resource {
                    None => Node::start(&format!("{base}\n{change}")).map(Some),
                    Some(resource) => running.alter(resource, &change, node::SET).map(|()| None),
                };
                match outcome {
                    Err(why) if WRONG_SCOPE.iter().any(|text| why.contains(text)) => continue,
                    Err(why) if why.contains("own SASL credentials cannot change") => {}
                    Err(why) if after.strip_prefix("error: ").is_some_and(|text| why.contains(text)) => {}
                    Err(why) => return Err(format!("{scope}: {why}")),
                    Ok(Some(started)) => self.observe(&started, after, &scope)?,
                    Ok(None) => {
                        self.observe(&running, after, &scope)?;
                        running.alter(resource.unwrap_or_default(), &change, node::DELETE)?;
                        self.observe(&running, before, &format!("deleted from {scope}"))?;
                    }
                }
                accepted.push(scope);
            }
        }
        let is_dynamic =
            find(ResourceKind::Broker, self.name()).is_some_and(|known| known.mode != UpdateMode::ReadOnly);
        let has = |place: &str| accepted.iter().any(|scope| scope.starts_with(place));
        if has("file") && has("broker") == is_dynamic { Ok(accepted) } else { Err(format!("accepted in {accepted:?}")) }
    }

    /// Retries, because a dynamic change is applied shortly after it is acknowledged.
    fn observe(&self, node: &Node, expected: &str, scope: &str) -> Result<(), String> {
        let started = Instant::now();
        loop {
            match (self.probe)(node) {
                found if found == expected => return Ok(()),
                found if started.elapsed() > crate::tls::TIMEOUT_MAX => {
                    return Err(format!("{scope}: {found}, not {expected}"));
                }
                _ => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }
}

#[test]
fn every_active_security_setting_has_a_case() {
    let active =
        definitions(ResourceKind::Broker).filter(|known| known.status == Status::Active).map(|known| known.name);
    let needed =
        active.filter(|name| COVERED.iter().any(|start| name.starts_with(start)) && !name.contains("kerberos"));
    let needed = needed.filter(|name| !TESTED_ELSEWHERE.contains(name));
    let missing: Vec<_> = needed.filter(|name| !CASES.iter().any(|case| case.name() == *name)).collect();
    assert!(missing.is_empty(), "add cases for {missing:?}");
}

/// `SETTING=ssl.key` runs only the cases whose name begins so.
#[test]
fn every_accepted_security_setting_has_its_effect() {
    let (only, next) = (std::env::var("SETTING").unwrap_or_default(), AtomicUsize::new(0));
    let work = || {
        let mut failures = Vec::new();
        let cases = std::iter::from_fn(|| CASES.get(next.fetch_add(1, Ordering::Relaxed)));
        for case in cases.filter(|case| case.name().starts_with(&only)) {
            if case.name() == "vltava.ssl.in.kernel" && crate::tls::sealed_by_linux().is_none() {
                vltava_process::skip("vltava.ssl.in.kernel needs the kernel's TLS module");
                continue;
            }
            match case.run() {
                Ok(scopes) => println!("{}: {}", case.name(), scopes.join(" ")),
                Err(why) => failures.push(format!("{}: {why}", case.name())),
            }
        }
        failures
    };
    // Most of the time is spent waiting.
    let failures = std::thread::scope(|scope| {
        [(); 8].map(|()| scope.spawn(work)).map(|worker| worker.join().expect("no probe panics")).concat()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
