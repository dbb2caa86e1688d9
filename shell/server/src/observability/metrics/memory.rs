//! The metrics of the memory budget.

use super::definition::{Sample, Value, sample, single};
use super::scrape::{Metric, Scrape};
use crate::network::memory::NetworkMemory;
use broker::types::memory::Pool;

pub const METRICS: &[Metric] = &[
    Metric::gauge("vltava_memory_budget_bytes", |scrape| single(scrape.process.memory.budget().bytes()))
        .help("The memory budget of the process. See vltava.memory.bytes."),
    Metric::gauge("vltava_memory_used_bytes", |scrape| per_pool(scrape, |memory, pool| memory.budget().used(pool)))
        .labels(&["pool"])
        .help("Memory in use, by pool of the budget."),
    Metric::gauge("vltava_memory_limit_bytes", |scrape| per_pool(scrape, NetworkMemory::max))
        .labels(&["pool"])
        .help("What each pool may hold now. It falls while other pools grow."),
    Metric::counter("vltava_memory_refusals", |scrape| per_pool(scrape, |memory, pool| memory.budget().refusals(pool)))
        .labels(&["pool"])
        .help("Requests refused and connections closed because the pool was full."),
];

fn per_pool<V: Into<Value>>(scrape: &Scrape, value: fn(&NetworkMemory, Pool) -> V) -> Vec<Sample> {
    Pool::ALL.into_iter().map(|pool| sample(&[&pool.name()], value(&scrape.process.memory, pool))).collect()
}
