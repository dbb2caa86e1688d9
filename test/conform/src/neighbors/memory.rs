//! Measures the brokers' peak memory: their RSS plus the kernel's buffers of their clients' sockets, which cgroup v2 charges.

use super::brokers::{BUDGET_BYTES, Brokers, Node};
use crate::drills::{Outcome, ensure};
use std::fmt;
use std::process::Command;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Listing thousands of sockets is too expensive for every sample.
const SAMPLES_PER_LISTING: usize = 5;

#[derive(Clone, Copy, Default)]
pub struct Peak {
    total_bytes: u64,
    socket_bytes: u64,
}

impl Peak {
    fn raise(&mut self, node: &Node, socket_bytes: u64) {
        self.total_bytes = self.total_bytes.max(node.usage.peak_rss_bytes()).max(node.usage.rss_bytes() + socket_bytes);
        self.socket_bytes = self.socket_bytes.max(socket_bytes);
    }
}

impl fmt::Display for Peak {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.total_bytes >> 20, self.socket_bytes >> 20)
    }
}

/// Returns each broker's peak during `work`, and all failures. It cancels the work when a broker dies or exceeds the
/// budget, because without a cgroup nothing else would stop the growth.
pub async fn watch(cluster: &mut Brokers, work: impl Future<Output = Outcome>) -> (Vec<Peak>, Vec<String>) {
    let mut peaks = vec![Peak::default(); cluster.nodes.len()];
    let outcome = tokio::select! {
        outcome = work => outcome,
        outcome = sample_until_failure(cluster, &mut peaks) => outcome,
    };
    peaks.iter_mut().zip(&cluster.nodes).for_each(|(peak, node)| peak.raise(node, 0));
    let mut errors = failures(cluster, &peaks);
    errors.extend(outcome.err().map(|error| error.to_string()));
    (peaks, errors)
}

/// The kernel keeps no peak for sockets, and that of a killed broker is gone with it.
async fn sample_until_failure(cluster: &mut Brokers, peaks: &mut [Peak]) -> Outcome {
    for sample in (0..SAMPLES_PER_LISTING).cycle() {
        for (index, (peak, node)) in peaks.iter_mut().zip(&cluster.nodes).enumerate() {
            peak.raise(node, if sample == index { socket_bytes(node).await? } else { 0 });
        }
        if !failures(cluster, peaks).is_empty() {
            break;
        }
        sleep(SAMPLE_INTERVAL).await;
    }
    Ok(())
}

fn failures(cluster: &mut Brokers, peaks: &[Peak]) -> Vec<String> {
    let mut failures = cluster.deaths();
    if !cluster.is_kafka() && peaks.iter().any(|peak| peak.total_bytes > BUDGET_BYTES) {
        failures.push("memory above the budget".to_owned());
    }
    failures
}

/// Selects by port, which includes the sockets that the broker has closed with unsent data.
async fn socket_bytes(node: &Node) -> Outcome<u64> {
    let addresses = [node.kafka, node.http, node.registry].into_iter().chain(node.tls.as_ref().map(|tls| tls.address));
    let filter = Vec::from_iter(addresses.map(|address| format!("sport = :{}", address.port()))).join(" or ");
    let list = move || {
        let output = Command::new("ss").args(["--tcp", "--memory", "--numeric", &filter]).output();
        let output = output.map_err(|error| format!("failed to run ss: {error}; install iproute2"))?;
        ensure(output.status.success(), format!("ss failed: {}", String::from_utf8_lossy(&output.stderr)))?;
        Ok(charged_bytes(str::from_utf8(&output.stdout)?))
    };
    spawn_blocking(list).await?
}

/// Sums the receive queues (`r`), the send queues (`w`) and the memory that is reserved for either (`f`).
fn charged_bytes(listing: &str) -> u64 {
    let fields = listing.split('(').skip(1).flat_map(|socket| socket.split(','));
    fields.filter_map(|field| field.strip_prefix(['r', 'w', 'f'])?.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_and_reserved_bytes_count_but_limits_do_not() {
        let socket = "ESTAB 7 9 127.0.0.1:1 127.0.0.1:2\n\t skmem:(r100,rb131072,t5,tb2626560,f20,w3,o0,bl0,d0)\n";
        assert_eq!(charged_bytes(&socket.repeat(2)), 246);
    }
}
