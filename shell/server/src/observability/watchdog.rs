//! Health checks that need the operating system: slow disks, short memory, unreachable advertised addresses and expiring
//! certificates. They run on the background thread, which continues when a disk blocks the shards.

use crate::StartupTask;
use crate::network::dns::resolve;
use crate::network::memory::NetworkMemory;
use crate::remote::ObjectBucket;
use crate::runtime::{allocator, mirroring};
use crate::security::tls;
use crate::storage::disk_latency::DiskLatency;
use broker::HealthIssue;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(5);
/// The advertised addresses are probed once in this many checks.
const CHECKS_PER_DIAL: u64 = 6;
const DIAL_MAX: Duration = Duration::from_secs(5);

pub struct Watchdog {
    pub(crate) latencies: Vec<Arc<DiskLatency>>,
    /// The advertised addresses.
    pub(crate) advertised: Vec<(String, u16)>,
    /// The unreachable ones, with the connection error.
    pub(crate) unreachable: Mutex<BTreeMap<(String, u16), String>>,
    pub(crate) tls_listeners: tls::Listeners,
    pub(crate) bucket: Option<Arc<ObjectBucket>>,
    pub(crate) memory: Arc<NetworkMemory>,
    pub(crate) mirror: Arc<mirroring::Port>,
    pub(crate) startup_task: StartupTask,
}

impl Watchdog {
    /// The current warnings, and the startup task if it is pending.
    pub fn warnings(&self) -> Vec<HealthIssue> {
        let now = Instant::now();
        let disks =
            self.latencies.iter().filter_map(|latency| Some(HealthIssue::note("slow_disk", latency.warning(now)?)));
        let unreachable = self.unreachable.lock().unwrap_or_else(PoisonError::into_inner);
        let addresses = unreachable.iter().map(|((host, port), reason)| {
            let what = format!("this broker cannot connect to its advertised address {host}:{port}: {reason}");
            HealthIssue::note(
                "advertised_address",
                format!("{what}. Check advertised.listeners, unless only clients can reach that address"),
            )
        });
        let certificates =
            tls::expiry_warnings(&self.tls_listeners).into_iter().map(|text| HealthIssue::note("certificate", text));
        let shortages = self.memory.health_issues(now);
        let excess = allocator::health_issue(self.memory.budget());
        let services = self.mirror.warnings(now).into_iter().chain(self.startup_task.issue());
        disks.chain(addresses).chain(certificates).chain(shortages).chain(excess).chain(services).collect()
    }

    /// Checks periodically, and logs each condition once when it starts and once when it clears.
    pub async fn run(&self) {
        let mut slow = vec![false; self.latencies.len()];
        for check in 1..=u64::MAX {
            sleep(INTERVAL).await;
            let now = Instant::now();
            for (latency, was_slow) in self.latencies.iter().zip(&mut slow) {
                match latency.warning(now) {
                    Some(warning) if !*was_slow => tracing::warn!("{warning}"),
                    None if *was_slow => tracing::info!("the disk of {} has recovered", latency.root().display()),
                    _ => continue,
                }
                *was_slow = !*was_slow;
            }
            if check % CHECKS_PER_DIAL == 1 {
                for address in &self.advertised {
                    self.dial(address).await;
                }
            }
        }
    }

    async fn dial(&self, address: &(String, u16)) {
        let (host, port) = address;
        let reached = timeout(DIAL_MAX, connect(host, *port)).await;
        let reached = reached.unwrap_or_else(|_| Err(io::Error::other("connection timed out")));
        let mut unreachable = self.unreachable.lock().unwrap_or_else(PoisonError::into_inner);
        match reached {
            Ok(()) if unreachable.remove(address).is_some() => {
                tracing::info!("advertised address {host}:{port} is reachable again")
            }
            Ok(()) => {}
            Err(error) => {
                if unreachable.insert(address.clone(), error.to_string()).is_none() {
                    tracing::warn!(
                        "this broker cannot connect to its advertised address {host}:{port}: {error}. Check \
                         advertised.listeners"
                    );
                }
            }
        }
    }
}

async fn connect(host: &str, port: u16) -> io::Result<()> {
    let addresses = resolve(host, port).await?;
    TcpStream::connect(addresses.as_slice()).await.map(drop)
}
