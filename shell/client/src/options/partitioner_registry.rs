//! The partitioners that `partitioner.class` selects by name.

use crate::panics::lock;
use client::{Partitioner, Partitioning};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

type Factories = BTreeMap<String, Arc<dyn Fn() -> Partitioning + Send + Sync>>;

/// Lets `partitioner.class=NAME` select a custom partitioner in the configurations that this process parses from now
/// on. Each of them calls `create` for its own instance.
///
/// The name must match exactly, and may be that of a Java class. Registering it again replaces the earlier entry.
pub fn register_partitioner<P: Partitioner + 'static>(name: &str, create: impl Fn() -> P + Send + Sync + 'static) {
    factories().insert(name.to_owned(), Arc::new(move || Partitioning::Custom(Arc::new(create()))));
}

pub(super) fn named(name: &str) -> Result<Partitioning, String> {
    let registered = factories().get(name).cloned();
    if let Some(create) = registered {
        return Ok(create());
    }
    match name.rsplit('.').next().unwrap_or_default() {
        "" | "DefaultPartitioner" => Ok(Partitioning::Default),
        "UniformStickyPartitioner" => Ok(Partitioning::UniformSticky),
        "RoundRobinPartitioner" => Ok(Partitioning::RoundRobin),
        _ => Err(format!(
            "expected {}DefaultPartitioner, UniformStickyPartitioner or RoundRobinPartitioner; for a custom \
             `Partitioner`, call `register_partitioner` first",
            String::from_iter(factories().keys().flat_map(|name| [name.as_str(), ", "]))
        )),
    }
}

fn factories() -> MutexGuard<'static, Factories> {
    static FACTORIES: Mutex<Factories> = Mutex::new(BTreeMap::new());
    lock(&FACTORIES)
}
