//! Makes one node sick, observes the writers until they are steady, and restores the cluster.

use super::super::fault::{Fault, How};
use super::super::nodes::NamespacedNodes;
use super::table::{Pause, Pauses, Trial};
use super::writers::{Writer, Writers, partitions};
use super::{NODES, TOPIC};
use crate::chaos::disk::Disk;
use crate::drills::{DEADLINE, Outcome, ensure, snapshot};
use crate::mixed::Implementation;
use std::thread;
use std::time::{Duration, Instant};
use vltava_client::{Client, NewTopic, NodeId};

/// A longer gap between two acknowledgements is not normal latency.
const NORMAL_GAP_MAX: Duration = Duration::from_secs(1);
/// An observation ends when latency has been normal for this long: more than a broker session, or two cycles of a slow node.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// How long latency must have been normal before a fault.
const STEADY_BEFORE: Duration = Duration::from_secs(3);
const SLOW_CYCLE_MS: u128 = 4500;
const SLOW_PAUSED_MS: u128 = 4000;
const TICK: Duration = Duration::from_millis(50);
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sickness {
    Kill,
    Hang,
    DroppedPackets,
    FrozenDisk,
    FullDisk,
    Slow,
}

impl Sickness {
    pub const ALL: [Sickness; 6] = [
        Sickness::Kill,
        Sickness::Hang,
        Sickness::DroppedPackets,
        Sickness::FrozenDisk,
        Sickness::FullDisk,
        Sickness::Slow,
    ];

    /// The name in `--faults`.
    pub fn name(self) -> &'static str {
        match self {
            Sickness::Kill => "kill",
            Sickness::Hang => "hang",
            Sickness::DroppedPackets => "drop",
            Sickness::FrozenDisk => "freeze",
            Sickness::FullDisk => "full",
            Sickness::Slow => "slow",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Sickness::Kill => "`kill -9`",
            Sickness::Hang => "Hang",
            Sickness::DroppedPackets => "Dropped packets",
            Sickness::FrozenDisk => "Frozen disk",
            Sickness::FullDisk => "Full disk",
            Sickness::Slow => "Slow node",
        }
    }
}

/// A cluster under the load of the writers.
pub struct Testbed<'a> {
    system: Implementation,
    writers: Writers,
    cluster: NamespacedNodes,
    disks: &'a [Disk],
}

impl<'a> Testbed<'a> {
    pub fn start(system: Implementation, cluster: NamespacedNodes, disks: &'a [Disk]) -> Outcome<Testbed<'a>> {
        let replicas = |first| partitions().map(|step| NodeId((first + step) % partitions().end + 1)).collect();
        let topic = NewTopic {
            name: TOPIC.into(),
            assignment: partitions().map(replicas).collect(),
            configs: vec![("min.insync.replicas".into(), "2".into())],
            ..NewTopic::default()
        };
        let topic_id = retry(|| {
            query(&cluster, async |client| {
                let created = client.create_topic(topic.clone()).await;
                // An earlier attempt may have created it.
                Ok(client.topic(TOPIC).await.map_err(|error| created.err().unwrap_or(error))?.id)
            })
        })?;
        Ok(Testbed { system, writers: Writers::start(&cluster.processes.bootstrap(), topic_id)?, cluster, disks })
    }

    pub fn run(&mut self, sickness: Sickness, is_controller: bool, limit: Duration) -> Outcome<Trial> {
        let controller = self.wait_sound()?;
        let node = if is_controller { controller } else { controller % NODES + 1 };
        let fault = |how| Fault { how, nodes: vec![node], lasts: limit, calm: Duration::ZERO };
        let (disk, start) = (&self.disks[node - 1], Instant::now());
        let mut frozen = None;
        match sickness {
            Sickness::Kill => self.cluster.strike(&fault(How::Kill))?,
            Sickness::Hang | Sickness::Slow => self.cluster.strike(&fault(How::Pause))?,
            Sickness::DroppedPackets => self.cluster.strike(&fault(How::Cut))?,
            Sickness::FrozenDisk => frozen = Some(disk.freeze()?),
            Sickness::FullDisk => disk.fill()?,
        }
        let end = self.observe(start, limit, (sickness == Sickness::Slow).then_some(node))?;
        let led = i32::try_from(node)? - 1;
        let pauses = |is_selected: &dyn Fn(&i32) -> bool| {
            let [cluster, client] = [Writer::Prober, Writer::Client].map(|writer| {
                let times = partitions().filter(is_selected).map(|it| self.writers.times(writer, it, start));
                times.map(|times| pause(sickness, start, &times, end)).max().expect("a partition is selected")
            });
            Pauses { cluster, client }
        };
        let trial = Trial { is_controller, leader: pauses(&|it| *it == led), follower: pauses(&|it| *it != led) };
        drop(frozen);
        match sickness {
            Sickness::Kill | Sickness::FrozenDisk => {}
            Sickness::Hang | Sickness::Slow => self.cluster.heal(&fault(How::Pause))?,
            Sickness::DroppedPackets => self.cluster.heal(&fault(How::Cut))?,
            Sickness::FullDisk => disk.free()?,
        }
        // Kafka exits when its disk is full. Vltava remembers a demotion until a restart, and trials must not affect each other.
        if matches!(sickness, Sickness::Kill | Sickness::FullDisk) || self.system == Implementation::Vltava {
            self.cluster.strike(&fault(How::Kill))?;
            self.cluster.heal(&fault(How::Kill))?;
        }
        Ok(trial)
    }

    /// Waits until the writers are steady or the limit is reached, and meanwhile pauses and resumes the `slow` node.
    fn observe(&mut self, start: Instant, limit: Duration, slow: Option<usize>) -> Outcome<Instant> {
        let mut is_paused = true;
        while start.elapsed() < limit && !(start.elapsed() > STEADY_AFTER && self.is_steady(STEADY_AFTER)) {
            if let Some(node) = slow
                && is_paused != (start.elapsed().as_millis() % SLOW_CYCLE_MS < SLOW_PAUSED_MS)
            {
                is_paused = !is_paused;
                self.cluster.processes.signal(node, if is_paused { "STOP" } else { "CONT" })?;
            }
            thread::sleep(TICK);
        }
        Ok(Instant::now())
    }

    /// Whether both writers have had normal latency on all partitions for this long.
    fn is_steady(&self, period: Duration) -> bool {
        let start = Instant::now() - period;
        [Writer::Prober, Writer::Client].into_iter().all(|writer| {
            partitions().all(|partition| {
                let times = self.writers.times(writer, partition, start);
                gaps(start, &times, Instant::now()).all(|(from, to)| to - from <= NORMAL_GAP_MAX)
            })
        })
    }

    /// Waits until all replicas are in sync, each node leads its partition and the writers are steady. Returns the controller.
    fn wait_sound(&mut self) -> Outcome<usize> {
        let mut since = None;
        let controller = retry(|| {
            let controller = query(&self.cluster, sound_controller).inspect_err(|_| since = None)?;
            let has_lasted = since.get_or_insert_with(Instant::now).elapsed() > STEADY_BEFORE;
            ensure(has_lasted && self.is_steady(STEADY_BEFORE), "the writers are not steady")?;
            Ok(controller)
        });
        self.cluster.check()?;
        self.writers.check_running()?;
        controller
    }

    /// Checks that no acknowledged record is lost, and returns a summary.
    pub fn finish(mut self) -> Outcome<String> {
        self.wait_sound()?;
        self.writers.stop();
        let until = Instant::now();
        self.writers.verify(&query(&self.cluster, async |client| snapshot::read(client, TOPIC).await)?, until)
    }
}

/// The active controller, if all replicas are in sync and the preferred ones lead. Starts the elections for that.
async fn sound_controller(client: &Client) -> Outcome<usize> {
    let partitions = client.topic(TOPIC).await?.partitions;
    ensure(partitions.iter().all(|it| it.isr.len() == NODES), format!("a replica is out of sync: {partitions:?}"))?;
    if partitions.iter().any(|it| it.leader != it.replicas.first().copied()) {
        let results = client.elect_leaders(false, None).await?;
        return Err(format!("the preferred replicas do not lead: {results:?}").into());
    }
    Ok(usize::try_from(client.quorum().await?.leader.ok_or("there is no controller")?.0)?)
}

/// The longest gap between acknowledgements. For a slow node, the time until the last abnormal gap has ended.
fn pause(sickness: Sickness, start: Instant, times: &[Instant], end: Instant) -> Pause {
    let last_abnormal = gaps(start, times, end).filter(|(from, to)| *to - *from > NORMAL_GAP_MAX).last();
    match last_abnormal {
        Some((_, to)) if sickness == Sickness::Slow => {
            let has_recovered = (end - to).as_millis() > SLOW_CYCLE_MS;
            if has_recovered { Pause::Ended(to - start) } else { Pause::Exceeds(end - start) }
        }
        Some((from, to)) if to == end => Pause::Exceeds(to - from),
        _ => Pause::Ended(gaps(start, times, end).map(|(from, to)| to - from).max().unwrap_or_default()),
    }
}

fn gaps(start: Instant, times: &[Instant], end: Instant) -> impl Iterator<Item = (Instant, Instant)> {
    let times = times.iter().copied().filter(move |time| *time < end);
    [start].into_iter().chain(times.clone()).zip(times.chain([end]))
}

fn query<T>(cluster: &NamespacedNodes, requests: impl AsyncFnOnce(&Client) -> Outcome<T>) -> Outcome<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let requests = async { requests(&Client::connect(&cluster.processes.bootstrap()).await?).await };
    runtime.block_on(async { tokio::time::timeout(QUERY_TIMEOUT, requests).await })?
}

fn retry<T>(mut attempt: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < DEADLINE => thread::sleep(10 * TICK),
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes for 20 s, with an acknowledgement every 100 ms outside the pauses.
    fn check(sickness: Sickness, pauses_ms: &[(u64, u64)], expected: &str) {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let is_served = |ms: &u64| !pauses_ms.iter().any(|(from, to)| from < ms && ms < to);
        let times = Vec::from_iter((0..20_000).step_by(100).filter(is_served).map(at));
        assert_eq!(pause(sickness, start, &times, at(20_000)).to_string(), expected);
    }

    #[test]
    fn a_pause_is_the_longest_gap_and_a_slow_node_counts_until_the_last() {
        check(Sickness::Hang, &[], "0.1 s");
        check(Sickness::Hang, &[(0, 2500), (5000, 6500)], "2.5 s");
        check(Sickness::Hang, &[(1000, 30_000)], "> 19 s");
        check(Sickness::Slow, &[(0, 4000), (4500, 8500)], "8.5 s");
        check(Sickness::Slow, &[(0, 4000), (15_700, 19_700)], "> 20 s");
    }
}
