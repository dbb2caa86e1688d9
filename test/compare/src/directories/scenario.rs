//! One seed: Kafka, Vltava and Kafka again extend a history, and after each round both open copies of the result.

use super::client::Client;
use super::files::{self, Coverage};
use super::launcher::{Broker, Launcher, Programs, Stop};
use super::layout::Layout;
use super::view::View;
use super::workload::Workload;
use super::{Result, observe, wait_for};
use crate::differences::{self, Accepted};
use crate::random::Dice;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

/// Longer than the interval of retention checks and of follower fetches.
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Outcome {
    /// Empty if the seed passed.
    pub report: Vec<String>,
    pub values_compared: usize,
    pub coverage: Coverage,
}

/// What the broker that wrote a directory makes of it after a restart.
struct Reference {
    opened: View,
    resumed: View,
}

struct Scenario<'a> {
    layout: &'a Layout,
    directory: &'a Path,
    launcher: Launcher<'a>,
    client: Client<'a>,
    dice: Dice,
    accepted: Vec<Accepted>,
    /// The broker that wrote the current round, and so produced the expected views.
    writer: Broker,
    running: Broker,
    /// What is being done, for the report.
    phase: String,
    /// A difference that persists across restarts is reported once.
    reported: BTreeSet<String>,
    outcome: Outcome,
}

pub fn run(programs: &Programs, layout: &Layout, directory: &Path, dice: Dice) -> Result<Outcome> {
    let mut scenario = Scenario {
        layout,
        directory,
        launcher: Launcher::new(programs, layout, directory),
        client: Client::new(layout),
        dice,
        accepted: differences::accepted()?,
        writer: Broker::Kafka,
        running: Broker::Kafka,
        phase: "formatting".to_owned(),
        reported: BTreeSet::new(),
        outcome: Outcome::default(),
    };
    // A response that lacks the requested entry panics. That fails this seed only.
    let result = catch_unwind(AssertUnwindSafe(|| scenario.rounds()));
    if let Err(error) = result.unwrap_or_else(|_| Err("panicked; see standard error".to_owned())) {
        scenario.outcome.report.push(format!("start {:02}, {}: {error}", scenario.launcher.starts, scenario.phase));
        scenario.outcome.report.extend(scenario.launcher.crash());
    }
    Ok(scenario.outcome)
}

impl Scenario<'_> {
    fn rounds(&mut self) -> Result<()> {
        let rounds =
            [(Broker::Kafka, Broker::Vltava), (Broker::Vltava, Broker::Kafka), (Broker::Kafka, Broker::Vltava)];
        let rounds = rounds.map(|(writer, successor)| (writer, self.any_stop(), successor));
        self.launcher.format()?;
        self.start(Broker::Kafka, "creates the cluster")?;
        let mut workload = Workload::start(&mut self.client, &mut self.dice)?;
        let mut original_cluster = None;
        for (round, (writer, stop, successor)) in (1..).zip(rounds) {
            self.phase = format!("{writer:?} writes round {round}");
            self.writer = writer;
            let before_stop = self.write(&mut workload, writer, stop)?;
            let copy = self.directory.join(format!("round-{round}"));
            files::copy(&self.layout.data, &copy)?;
            let opens = format!("opens round-{round} (written by {writer:?}, stop: {stop:?})");
            let resume_seed = self.dice.range(0, 1 << 60).unsigned_abs();

            self.start(writer, &opens)?;
            let reference = self.reference(workload.clone(), before_stop, resume_seed)?;
            if writer == Broker::Kafka {
                // Vltava's round must not have changed features, voters or listeners.
                let cluster = reference.opened.filtered(|name| name.starts_with("cluster "));
                self.compare("cluster", original_cluster.get_or_insert_with(|| cluster.clone()), &cluster)?;
            }
            self.launcher.stop(Stop::Kill)?;

            files::copy(&copy, &self.layout.data)?;
            self.take_over(successor, &opens, &reference.opened)?;
            let resumed = workload.resume(&mut self.client, resume_seed)?;
            self.compare("resumed", &reference.resumed, &resumed)?;
        }
        self.launcher.stop(Stop::Clean)
    }

    fn any_stop(&mut self) -> Stop {
        self.dice.pick(&[Stop::Clean, Stop::Kill])
    }

    fn start(&mut self, broker: Broker, purpose: &str) -> Result<()> {
        self.phase = format!("{broker:?} {purpose}");
        self.running = broker;
        self.launcher.start(broker)?;
        self.client = Client::new(self.layout);
        self.client.wait_until_ready()
    }

    /// Runs a round of the workload and stops the cluster. Returns Vltava's last view, which a restart must preserve.
    fn write(&mut self, workload: &mut Workload, writer: Broker, stop: Stop) -> Result<Option<View>> {
        workload.writes_expired_batches = writer == Broker::Kafka;
        workload.run(&mut self.client, &mut self.dice)?;
        if writer == Broker::Kafka {
            files::wait_for_kafka_checkpoint(self.layout)?;
        }
        workload.write_tail(&mut self.client, &mut self.dice)?;
        let view = (writer == Broker::Vltava).then(|| self.observe(None)).transpose()?;
        self.launcher.stop(stop)?;
        self.outcome.coverage.add(self.layout);
        Ok(view)
    }

    fn reference(&mut self, mut workload: Workload, before_stop: Option<View>, resume_seed: u64) -> Result<Reference> {
        let opened = self.observe(before_stop.as_ref())?;
        if let Some(before_stop) = before_stop {
            self.compare("opened", &before_stop, &opened)?;
        }
        Ok(Reference { opened, resumed: workload.resume(&mut self.client, resume_seed)? })
    }

    /// Starts `successor` on the other broker's directories. Vltava then restarts twice, once as after a reboot.
    fn take_over(&mut self, successor: Broker, opens: &str, expected: &View) -> Result<()> {
        self.phase = format!("`vltava takeover` before {successor:?} {opens}");
        self.launcher.hand_over(successor)?;
        self.start(successor, opens)?;
        self.expect(expected)?;
        if successor == Broker::Kafka {
            return Ok(());
        }
        for reboots in self.dice.pick(&[[false, true], [true, false]]) {
            let stop = self.any_stop();
            self.launcher.stop(stop)?;
            if reboots {
                files::simulate_reboot(self.layout)?;
            }
            self.start(successor, &format!("{opens} again (stop: {stop:?}, reboot: {reboots})"))?;
            self.expect(expected)?;
        }
        Ok(())
    }

    /// Observes until the view is the expected one or has stopped changing.
    fn observe(&mut self, expected: Option<&View>) -> Result<View> {
        let mut previous = None;
        wait_for("two equal observations", || {
            let view = observe::everything(&mut self.client)?;
            if expected.is_some_and(|expected| self.differences(expected, &view).is_empty())
                || previous.as_ref() == Some(&view)
            {
                return Ok(Some(view));
            }
            previous = Some(view);
            std::thread::sleep(OBSERVATION_INTERVAL);
            Ok(None)
        })
    }

    fn expect(&mut self, expected: &View) -> Result<()> {
        let found = self.observe(Some(expected))?;
        self.compare("opened", expected, &found)
    }

    /// No difference is accepted between two views of the same broker.
    fn differences(&self, expected: &View, found: &View) -> Vec<String> {
        expected.differences(found, |name, mut values| {
            if self.writer == Broker::Vltava {
                values.reverse();
            }
            self.writer != self.running && self.accepted.iter().any(|row| row.explains_directories(name, values))
        })
    }

    fn compare(&mut self, what: &str, expected: &View, found: &View) -> Result<()> {
        self.outcome.values_compared += expected.count();
        let mut differences = self.differences(expected, found);
        differences.retain(|line| self.reported.insert(line.clone()));
        if differences.is_empty() {
            return Ok(());
        }
        let start = self.launcher.starts;
        self.outcome.report.push(format!("start {start:02}, {}: the {what} view differs", self.phase));
        self.outcome.report.extend(differences.iter().map(|line| format!("  {line}")));
        files::write(&self.directory.join(format!("{start:02}-{what}.expected")), expected.to_string())?;
        files::write(&self.directory.join(format!("{start:02}-{what}.found")), found.to_string())
    }
}
