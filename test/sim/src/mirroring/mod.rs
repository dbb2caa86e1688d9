//! The kind `mirror`: two clusters, and a mirror link from its creation to one of its endings. README.md lists the invariants.
//!
//! The operator, the clients and the checks are tasks of one actor. Faults are injected between short steps of the world.

mod endings;
mod failback;
mod faults;
mod link;
mod logs;
mod lost_history;
mod monitors;
mod observer;
mod paths;
mod process;
mod quirks;
mod runtime;
mod site;
mod workload;

pub use paths::Paths;

use crate::oracle::Counts;
use crate::scenario::{Kind, Outcome};
use crate::world::World;
use client::TopicPartition;
use client::admin::AdminRequest;
use endings::Ending;
use faults::Faults;
use lost_history::Loss;
use observer::{Attempt, Observer, require};
use paths::Path;
use process::MirrorProgram;
use runtime::{Executor, Runtime};
use site::Site;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{Instant, Rng};
use workload::Acknowledged;

const LINK: &str = "link";
const STEP_MS: u64 = 4;
const RETRY_MS: u64 = 200;
/// How long one step of the operator may take without faults. A fetch from a dead machine times out after half of it.
const LIVENESS_MS: u64 = 60_000;

type Sim = World<MirrorProgram, Executor>;

/// What the tasks and the faults share.
struct Run {
    runtime: Rc<Runtime>,
    counts: Cell<Counts>,
    acknowledged: RefCell<Vec<Acknowledged>>,
    /// The highest offset of each partition's DeleteRecords requests.
    trimmed: RefCell<BTreeMap<TopicPartition, i64>>,
    /// The processes that are killed and not restarted.
    held_down: RefCell<Vec<usize>>,
    /// No traffic flows between the clusters.
    is_severed: Cell<bool>,
    /// What the operator is doing, and since when. `None` when it has finished.
    step: Cell<Option<(&'static str, Instant)>>,
    /// Why the step's last attempt has failed.
    obstacle: RefCell<String>,
    /// For the trace.
    lines: RefCell<Vec<String>>,
}

/// Tasks that are stopped together. Each holds a clone while it runs.
#[derive(Clone, Default)]
struct Tasks(Rc<Cell<bool>>);

pub fn run(mut rng: Rng, print: bool) -> Outcome {
    let (rng, mut programs) = (&mut rng, Vec::new());
    let ending = Ending::draw(rng);
    let [east, west] = draw_sites(rng, ending);
    let pairs = [(&east, &west), (&west, &east)];
    for (site, remote) in pairs {
        let brokers = site.nodes().map(|node| site.program(node, rng));
        programs.extend(brokers.map(|broker| MirrorProgram { broker, site: site.clone(), remote: remote.clone() }));
    }
    let mut world = Sim::new(rng.next_u64(), programs, print);
    world.power_loss_is_silent = rng.one_in(2);
    world.pace.network_us.1 = pick(rng, &[500, 500, 4_000]);
    let executor = Executor::new(world.now(), rng.next_u64());
    let run = Rc::new(Run::new(executor.runtime.clone()));
    for site in [&east, &west] {
        run.say(format!(
            "{ending:?}: {} has processes {:?}, old: {}, {:?}, {:?}",
            site.id, site.processes, site.is_old, site.quirks, site.settings
        ));
    }
    run.runtime.spawn(endings::operate(run.clone(), [east.clone(), west.clone()], ending));
    world.add_actor(executor);
    let mut faults = pairs.map(|(site, remote)| Faults::new(rng, site, remote));
    while let Some((step, since)) = run.step.get() {
        faults.iter_mut().for_each(|faults| faults.step(&mut world, &run));
        world.run(world.now().at.plus_ms(STEP_MS));
        run.lines.take().iter().for_each(|line| world.trace.say(world.now().at, format_args!("operator: {line}")));
        let deadline = since.max(east.faults_until.get()).max(west.faults_until.get()).plus_ms(LIVENESS_MS);
        assert!(
            world.now().at < deadline,
            "cannot {step} within {LIVENESS_MS} ms without faults: {}",
            run.obstacle.borrow()
        );
    }
    run.count(|it| it.failed = it.sent - it.acknowledged);
    let (mix, overlaps) = Default::default();
    Outcome { kind: Kind::Mirror, mix, overlaps, counts: run.counts.get(), hash: world.trace.hash() }
}

fn draw_sites(rng: &mut Rng, ending: Ending) -> [Rc<Site>; 2] {
    let sources = if ending == Ending::Lost(Loss::UncleanElection) { 3 } else { pick(rng, &[1, 2, 2, 3]) };
    let all = sources + pick(rng, &[1, 2, 3, 3]);
    let mut east = Site::draw(rng, "east", (0..sources).collect());
    match ending {
        Ending::Failback if rng.one_in(2) => east.add_bucket(rng),
        Ending::Failback | Ending::Reversal => {}
        Ending::Promoted(_) | Ending::Lost(_) => {
            (east.is_old, east.quirks) = (rng.one_in(3), quirks::Quirks::draw(rng))
        }
    }
    [east, Site::draw(rng, "west", (sources..all).collect())].map(Rc::new)
}

fn pick<T: Clone>(rng: &mut Rng, among: &[T]) -> T {
    among[usize::try_from(rng.below(among.len() as u64)).expect("below a length")].clone()
}

impl Run {
    fn new(runtime: Rc<Runtime>) -> Run {
        let (counts, acknowledged, trimmed, held_down, is_severed, obstacle, lines) = Default::default();
        let step = Cell::new(Some(("start", runtime.now().at)));
        Run { runtime, counts, acknowledged, trimmed, held_down, is_severed, step, obstacle, lines }
    }

    fn count(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.get();
        change(&mut counts);
        self.counts.set(counts);
    }

    fn reach(&self, path: Path) {
        self.count(|it| it.mirror.reach(path));
    }

    fn say(&self, line: String) {
        self.lines.borrow_mut().push(line);
    }

    /// Repeats an attempt until it succeeds, which it must within the time limit.
    async fn until<T>(&self, step: &'static str, mut attempt: impl AsyncFnMut() -> Attempt<T>) -> T {
        let since = self.runtime.now().at;
        self.say(step.to_owned());
        loop {
            self.step.set(Some((step, since)));
            match attempt().await {
                Ok(result) => return result,
                Err(why) if self.obstacle.replace(why.clone()) != why => self.say(format!("cannot {step} yet: {why}")),
                Err(_) => {}
            }
            // The attempt may have had steps of its own.
            self.step.set(Some((step, since)));
            self.runtime.sleep(RETRY_MS).await;
        }
    }

    /// Repeats a request until the metadata shows its effect.
    async fn apply(
        &self,
        step: &'static str,
        observer: &Observer,
        request: impl AdminRequest + Clone,
        is_done: &dyn Fn() -> bool,
    ) {
        let attempt = async || {
            if !is_done() {
                observer.request(request.clone()).await?;
            }
            require(is_done(), "the metadata does not show it")
        };
        self.until(step, attempt).await;
        self.count(|it| it.admin += 1);
    }

    /// A cluster has faults from now on for this long.
    fn inject_faults(&self, site: &Site, for_ms: u64) {
        site.faults_until.set(self.runtime.now().at.plus_ms(for_ms));
    }

    /// Ends a cluster's faults, and waits until its pauses are over and it has recovered.
    async fn heal(&self, site: &Site) {
        self.inject_faults(site, 0);
        self.runtime.sleep(4_000).await;
        self.until("recover", async || require(site.is_replicated(), "a replica is out of sync")).await;
    }
}

impl Tasks {
    /// Starts a task that repeats an attempt, with pauses of up to `pause_ms`.
    fn repeat(
        &self,
        run: &Rc<Run>,
        pause_ms: u64,
        mut attempt: impl AsyncFnMut(&Rc<Run>, &Tasks) -> Attempt<()> + 'static,
    ) {
        let (tasks, shared) = (self.clone(), run.clone());
        run.runtime.spawn(async move {
            while !tasks.is_stopped() {
                if let Err(why) = attempt(&shared, &tasks).await {
                    shared.say(format!("a client will try again: {why}"));
                }
                shared.runtime.sleep_up_to(pause_ms).await;
            }
        });
    }

    fn is_stopped(&self) -> bool {
        self.0.get()
    }

    async fn stop(self, run: &Run) {
        self.0.set(true);
        run.until("stop the clients", async || require(Rc::strong_count(&self.0) == 1, "one is still running")).await;
    }
}
