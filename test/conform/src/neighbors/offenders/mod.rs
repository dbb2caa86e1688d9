//! The badly behaved clients and their sizes.

mod connections;
mod context;
mod state;
mod storage;
mod unread;

use super::trial::{Load, Site};
use crate::drills::Outcome;
use Kind::{Connections, Requests, State};
pub use context::{Context, RETRY_PAUSE, Tally};
use std::pin::Pin;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub type Action = fn(Context) -> Pin<Box<dyn Future<Output = Outcome>>>;

pub struct Offender {
    pub name: &'static str,
    pub usual: usize,
    pub unit: &'static str,
    kind: Kind,
    prepare: Action,
    run: Action,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Holds as many connections as its size until it is stopped.
    Connections,
    /// Sends a number of requests that leave nothing behind.
    Requests,
    /// Leaves state or data behind, so the next run needs a new cluster. `max` bounds the disk space and the setup time.
    State { max: usize },
}

macro_rules! offenders {
    ($($name:literal, $usual:literal $unit:literal, $kind:expr, $prepare:path, $run:path;)*) => {
        &[$(Offender {
            name: $name,
            usual: $usual,
            unit: $unit,
            kind: $kind,
            prepare: |context| Box::pin($prepare(context)),
            run: |context| Box::pin($run(context)),
        }),*]
    };
}

/// Those that can share a cluster come first.
pub static ALL: &[Offender] = offenders! {
    "frozen-requests", 200 "connections", Connections, nothing, connections::freeze;
    "trickling-requests", 200 "connections", Connections, nothing, connections::trickle;
    "idle-connections", 1000 "connections", Connections, nothing, connections::idle;
    "connection-churn", 2000 "client ids", Requests, nothing, connections::churn;
    "slow-consumers", 300 "consumers", Connections, unread::prepare, unread::fetches;
    "fetch-sessions", 200 "sessions", Requests, unread::prepare, unread::sessions;
    "metadata-floods", 100 "connections", Connections, unread::prepare, unread::metadata;
    "slow-http", 100 "connections", Connections, unread::prepare, unread::pages;
    "large-requests", 4 "requests of 32 MB", State { max: 40 }, connections::prepare_large, connections::large;
    "producer-ids", 400_000 "ids", State { max: 4_000_000 }, state::prepare_producers, state::producers;
    "groups", 10_000 "groups", State { max: 1_000_000 }, state::prepare_groups, state::groups;
    "transactional-ids", 40_000 "ids", State { max: 1_000_000 }, nothing, state::transactional_ids;
    "schemas", 400 "schemas of 100 KB", State { max: 10_000 }, nothing, state::schemas;
    "compaction", 900_000 "keys in each of 12 partitions", State { max: 1_800_000 }, storage::prepare_keys, storage::compact;
    "cold-fetch", 600 "partitions of 1 MB", State { max: 1200 }, storage::prepare_cold, storage::fetch_cold;
    "delete-records", 500 "partitions", State { max: 5000 }, storage::prepare_trimmed, storage::delete_records;
    "segment-expiry", 3000 "segments", State { max: 30_000 }, storage::prepare_segments, storage::expire;
};

async fn nothing(_: Context) -> Outcome {
    Ok(())
}

/// Offenders that run at the same time.
pub struct Offense {
    parts: Vec<Part>,
    scale: usize,
    duration: Duration,
    site: Option<Site>,
}

struct Part {
    offender: &'static Offender,
    size: usize,
    tally: Tally,
}

impl Offense {
    /// Half of the `descriptors` of a process are for the offenders' connections.
    pub fn new(offenders: &[&'static Offender], scale: usize, descriptors: usize, duration: Duration) -> Offense {
        let holders = offenders.iter().filter(|offender| offender.kind == Connections).count();
        let part = |offender: &&'static Offender| {
            let max = match offender.kind {
                Connections => descriptors / 2 / holders,
                Requests => usize::MAX,
                State { max } => max,
            };
            Part { offender, size: (offender.usual * scale).min(max), tally: Tally::default() }
        };
        Offense { parts: offenders.iter().map(part).collect(), scale, duration, site: None }
    }

    pub fn name(&self) -> String {
        if let [part] = &self.parts[..] { part.offender.name.to_owned() } else { "together".to_owned() }
    }

    pub fn size(&self) -> String {
        let capped = self.parts.iter().filter(|part| part.size < part.offender.usual * self.scale);
        let caps = String::from_iter(capped.map(|part| format!(", {} capped at {}", part.offender.name, part.size)));
        match &self.parts[..] {
            [part] => format!("{} {}{}", part.size, part.offender.unit, if caps.is_empty() { "" } else { " (capped)" }),
            _ => format!("scale {}{caps}", self.scale),
        }
    }

    pub fn leaves_state(&self) -> bool {
        self.parts.iter().any(|part| matches!(part.offender.kind, State { .. }))
    }
}

impl Part {
    fn context(&self, site: &Site) -> Context {
        Context { site: site.clone(), name: self.offender.name, size: self.size, tally: self.tally.clone() }
    }
}

impl Load for Offense {
    const RECORD_INTERVAL: Duration = Duration::from_millis(20);
    const MONITORING_INTERVAL: Duration = Duration::from_secs(3);

    async fn prepare(&mut self, site: &Site) -> Outcome {
        self.site = Some(site.clone());
        for part in &self.parts {
            (part.offender.prepare)(part.context(site))
                .await
                .map_err(|error| format!("{}: {error}", part.offender.name))?;
        }
        Ok(())
    }

    async fn run(&mut self) -> Outcome<JoinSet<Outcome>> {
        let site = self.site.as_ref().expect("it is prepared");
        let (mut holding, mut working, limit) = (JoinSet::new(), JoinSet::new(), 3 * self.duration);
        for part in &self.parts {
            let (tally, run) = (part.tally.clone(), (part.offender.run)(part.context(site)));
            if part.offender.kind == Connections {
                holding.spawn_local(run);
                continue;
            }
            working.spawn_local(async move {
                timeout(limit, run).await.unwrap_or_else(|_| {
                    tally.add("unfinished run", 1);
                    Ok(())
                })
            });
        }
        // The neighbor restarts at least once, also after an offender that is done at once.
        let shortest = sleep(if holding.is_empty() { self.duration / 2 } else { self.duration });
        let outcomes = working.join_all().await;
        shortest.await;
        outcomes.into_iter().collect::<Outcome>().map(|()| holding)
    }

    fn seen(&self) -> Vec<String> {
        let prefix =
            |part: &Part| if self.parts.len() > 1 { format!("{}: ", part.offender.name) } else { String::new() };
        self.parts.iter().filter_map(|part| Some(prefix(part) + &part.tally.summary()?)).collect()
    }
}
