//! Connects the broker's schema validation to the registry of this process.

use registry::validation::{self, Check, Part};
use registry::{Catalog, Registry};
use server::schemas::{Checker, Refresh, Rule, Rules, Snapshot, Validator};
use std::sync::mpsc;
use std::time::Duration;

/// Shorter than an append waits, so that the producer learns the reason.
const REFRESH_MAX: Duration = Duration::from_secs(4);

struct ShardValidator {
    registry: Registry,
    inner: validation::Validator,
}

pub fn validator(registry: &Registry) -> Box<dyn Validator> {
    Box::new(ShardValidator { registry: registry.clone(), inner: validation::Validator::of(registry) })
}

impl Validator for ShardValidator {
    fn checker<'a>(&'a mut self, topic: &'a str, rules: Rules) -> Checker<'a> {
        let mut checks = [(Part::Key, rules.key), (Part::Value, rules.value)]
            .map(|(part, rule)| rule.map(|rule| (part.header().as_bytes(), check(topic, part, rule))));
        Box::new(move |record| {
            for (check, data) in checks.iter_mut().zip([record.key, record.value]) {
                let (Some((name, check)), Some(data)) = (check, data) else { continue };
                let header = record.headers.filter(|(key, _)| key == name).last().and_then(|(_, value)| value);
                self.inner.check(check, data, header)?;
            }
            Ok(())
        })
    }

    fn refresh(&self) -> Refresh {
        let registry = self.registry.clone();
        Box::new(move || Ok(Box::new(read_catalog(&registry)?)))
    }

    fn replace(&mut self, snapshot: Snapshot) {
        self.inner.replace(*snapshot.downcast().expect("a refresh returns a catalog"));
    }
}

fn read_catalog(registry: &Registry) -> Result<Catalog, String> {
    let (sender, receiver) = mpsc::channel();
    // The receiver may have timed out.
    registry.refresh(Box::new(move |catalog| drop(sender.send(catalog))));
    receiver.recv_timeout(REFRESH_MAX).map_err(|_| format!("no response in {} s", REFRESH_MAX.as_secs()))?
}

fn check(topic: &str, part: Part, rule: Rule) -> Check<'_> {
    Check::new(topic, part, rule.strategy, rule.checks_payload)
}
