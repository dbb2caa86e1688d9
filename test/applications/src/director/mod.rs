//! Runs one seed: starts, commands and kills its applications, and adds what the cluster shows to their history.

mod handover;
mod link;
mod proxy;
pub mod topics;

use crate::peers::Peer;
use crate::plan::Plan;
use crate::records::Records;
use crate::{Result, history};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use vltava_client::{AdminConfig, Client, Offset, PartitionIndex};
use vltava_process::Process;

const TICK: Duration = Duration::from_millis(200);
/// Half of the session timeout. If the coordinator takes this long to respond, sessions may expire without a fault.
const OVERLOAD: Duration = Duration::from_secs(3);
/// A response that takes this long delays new seeds.
const CONGESTION: Duration = Duration::from_millis(300);
pub const OVERLOADED: &str = "disturbed by an overloaded machine";

/// What the seeds of a run share.
pub struct Site {
    pub bootstrap: String,
    /// Distinguishes the topics and groups of this run.
    pub prefix: String,
    /// The other clients that run each seed too.
    pub peers: Vec<Peer>,
    pub limit: Duration,
    pub kills_broker: bool,
    pub next_start: Mutex<Instant>,
}

impl Site {
    /// Starts seeds one by one, and only while the broker keeps up.
    async fn admit(&self) {
        while *self.next_start.lock().expect("no holder panics") > Instant::now() {
            sleep(TICK).await;
        }
        self.delay_starts(Duration::from_millis(40));
    }

    fn delay_starts(&self, delay: Duration) {
        *self.next_start.lock().expect("no holder panics") = Instant::now() + delay;
    }
}

struct Director<'a> {
    site: &'a Site,
    plan: &'a Plan,
    /// The client of the members, unless it is ours.
    peer: Option<&'a Peer>,
    name: String,
    admin: Client,
    history: File,
    tail: (File, Vec<u8>),
    proxy: Vec<String>,
    /// Connects member 1 to the cluster, in seeds that cut it off.
    link: Option<link::Link>,
    members: BTreeMap<u32, (Process, ChildStdin)>,
    inputs: Vec<(i64, PartitionIndex, Offset)>,
    ended: BTreeSet<i64>,
    /// What each member has reported so far.
    verbs: BTreeSet<(u32, String)>,
    committed: BTreeMap<PartitionIndex, Offset>,
    observed_at: Option<Instant>,
    progressed_at: &'a Cell<Instant>,
    awaited: String,
}

/// Returns the history, which is also at `path`.
pub async fn run(site: &Site, plan: &Plan, peer: Option<&Peer>, path: &Path) -> Result<String> {
    site.admit().await;
    let progressed_at = &Cell::new(Instant::now());
    let mut director = Director {
        site,
        plan,
        peer,
        name: format!("{}-{}{}", site.prefix, plan.seed, peer.map_or("", |peer| peer.name)),
        admin: Client::lazy(AdminConfig::from_map([("bootstrap.servers", &site.bootstrap)])?)?,
        history: File::options().create_new(true).append(true).open(path)?,
        tail: (File::open(path)?, Vec::new()),
        proxy: Vec::new(),
        link: None,
        members: BTreeMap::new(),
        inputs: Vec::new(),
        ended: BTreeSet::new(),
        verbs: BTreeSet::new(),
        committed: BTreeMap::new(),
        observed_at: None,
        progressed_at,
        awaited: "the topics".to_owned(),
    };
    let hang = async {
        while let Some(left) = site.limit.checked_sub(progressed_at.get().elapsed()) {
            sleep(left).await;
        }
    };
    tokio::select! {
        result = director.direct() => result.unwrap_or_else(|error| director.event(format_args!("error {error}"))),
        () = hang => director.event(format_args!("hang waiting for {}", director.awaited)),
    }
    director.members.clear();
    for topic in [format!("{}-output", director.name), director.name] {
        // Most seeds have only one of them.
        let _ = director.admin.delete_topic(topic).await;
    }
    Ok(std::fs::read_to_string(path)?)
}

impl Director<'_> {
    async fn direct(&mut self) -> Result {
        let plan = self.plan;
        let loses_session = plan.is("group", "idle") || plan.is("fault", "stall suspend cut all");
        if self.site.kills_broker || plan.is("network", "cuts") || loses_session {
            self.event(format_args!("disturbed by plan"));
        }
        if !plan.is("network", "sound") {
            let (host, port) = vltava_client::addresses(&self.site.bootstrap)?.swap_remove(0);
            let proxy = proxy::start(plan, (host.clone(), port)).await?;
            self.proxy = vec![host, port.to_string(), proxy.to_string()];
        }
        let only_produces = plan.is("role", "producer") || plan.is("fault", "unclosed");
        if !only_produces && !plan.is("api", "transform") {
            return self.direct_consumers().await;
        }
        let output = topics::create(&self.admin, &format!("{}-output", self.name), plan.number("partitions")).await?;
        if only_produces {
            self.start(1)?;
            self.reap(1).await?;
        } else {
            self.direct_consumers().await?;
            for (id, partition, _) in &self.inputs {
                self.event(format_args!("send {id} {partition}"));
                self.event(format_args!("acked {id}"));
            }
        }
        self.audit(output).await
    }

    async fn direct_consumers(&mut self) -> Result {
        if self.plan.is("role", "handover") {
            self.direct_handover().await?
        } else {
            self.direct_group().await?
        }
        let members = Vec::from_iter(self.members.keys().copied());
        members.iter().try_for_each(|member| self.command(*member, "close"))?;
        for member in members {
            self.reap(member).await?;
        }
        self.observe_commits().await;
        Ok(())
    }

    /// Writes the input in waves, and changes the group while its members work on each.
    async fn direct_group(&mut self) -> Result {
        let (plan, producer) = (self.plan, self.prepare_input().await?);
        if plan.is("start", "reset") && plan.is("auto.offset.reset", "latest") {
            self.start(1)?;
            self.until("the first positions", |it| it.has_reported(1, "positioned")).await?;
        }
        let waves = if plan.is("load", "bulk") { 1 } else { 4 };
        let (size, mut rng) = (Records::of(plan).count / waves, types::Rng::new(plan.seed));
        for wave in 0..waves {
            self.feed(&producer, wave * size..(wave + 1) * size).await?;
            sleep(Duration::from_millis(rng.below(150))).await;
            self.change_group(wave).await?;
            self.until("a record of the last wave", |it| it.ended.last() >= Some(&(wave * size))).await?;
        }
        self.until("all records", |it| it.inputs.iter().all(|(id, ..)| it.ended.contains(id))).await?;
        // Otherwise the run could end before the survivors have taken over.
        if plan.is("api", "transform") || plan.is("api", "process") && plan.is("group", "kill") {
            self.until_committed().await?;
        }
        Ok(())
    }

    async fn until_committed(&mut self) -> Result {
        let is_done = |it: &Self| it.inputs.iter().all(|(_, index, offset)| it.committed.get(index) > Some(offset));
        self.until("the last commits", is_done).await
    }

    async fn change_group(&mut self, wave: i64) -> Result {
        match (wave, self.plan.get("group")) {
            (0, _) if self.members.is_empty() => self.start(1),
            (_, "single") => Ok(()),
            (1, _) => self.start(2),
            (2, "join") | (3, "kill") => self.start(3),
            (2, "kill") => self.kill(1).await,
            (2, command @ ("idle" | "resubscribe")) => {
                self.command(1, command)?;
                self.until(&format!("member 1 to {command}"), |it| it.has_reported(1, "obeyed")).await
            }
            (2, change) => {
                self.command(1, if change == "drop" { "drop" } else { "close" })?;
                self.reap(1).await?;
                // It has the `group.instance.id` of member 1.
                if change == "restart" { self.start(11) } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }

    fn start(&mut self, member: u32) -> Result {
        let link = self.link.as_ref().filter(|_| member == 1);
        let place = [&member.to_string(), &self.name, link.map_or(&self.site.bootstrap, |link| &link.bootstrap)];
        let mut command;
        if let Some(peer) = self.peer {
            command = peer.command();
            command.args(place).args(self.plan.to_string().split_whitespace()).stderr(self.history.try_clone()?);
        } else {
            command = Command::new(std::env::args_os().next().ok_or("the program has no name")?);
            command.args(["member", &self.plan.seed.to_string()]).args(place).args(&self.proxy);
        }
        let mut child = command.stdin(Stdio::piped()).stdout(self.history.try_clone()?).spawn()?;
        let commands = child.stdin.take().expect("it is piped");
        self.members.insert(member, (Process::adopt(child), commands));
        self.observed_at.get_or_insert_with(Instant::now);
        Ok(())
    }

    fn command(&self, member: u32, command: &str) -> Result {
        self.event(format_args!("command {member} {command}"));
        Ok(writeln!(&self.members.get(&member).ok_or("a member exited early")?.1, "{command}")?)
    }

    async fn kill(&mut self, member: u32) -> Result {
        self.members.remove(&member);
        history::append(&self.history, member, format_args!("killed"));
        self.reap(member).await
    }

    async fn reap(&mut self, member: u32) -> Result {
        self.until(&format!("member {member} to exit"), |it| !it.members.contains_key(&member)).await?;
        if self.plan.is("api", "transform") {
            self.producer(Some(member)).await?;
        }
        Ok(())
    }

    async fn until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Result {
        self.awaited = what.to_owned();
        while !is_done(self) {
            self.tick().await?;
        }
        self.progressed_at.set(Instant::now());
        self.awaited = "the cluster".to_owned();
        Ok(())
    }

    async fn tick(&mut self) -> Result {
        sleep(TICK).await;
        self.observe_members()?;
        if !self.plan.is("role", "producer") {
            self.observe_commits().await;
        }
        Ok(())
    }

    fn has_reported(&self, member: u32, verb: &str) -> bool {
        self.verbs.contains(&(member, verb.to_owned()))
    }

    fn observe_members(&mut self) -> Result {
        let (file, unread) = &mut self.tail;
        file.read_to_end(unread)?;
        let partial = unread.split_off(unread.iter().rposition(|byte| *byte == b'\n').unwrap_or(0));
        for event in history::parse(&String::from_utf8(std::mem::replace(unread, partial))?) {
            match event.verb {
                "end" | "acked" if self.ended.insert(event.numbers[0]) => self.progressed_at.set(Instant::now()),
                "positioned" | "obeyed" | "parked" | "begin" => {
                    _ = self.verbs.insert((event.member, event.verb.to_owned()))
                }
                "error" => return Err("stopped after a member's error".into()),
                _ => {}
            }
        }
        for (member, (mut process, commands)) in std::mem::take(&mut self.members) {
            match process.status()? {
                None => _ = self.members.insert(member, (process, commands)),
                Some(status) if status.success() => {}
                Some(status) => return Err(format!("member {member} ended with {status}").into()),
            }
        }
        Ok(())
    }

    async fn observe_commits(&mut self) {
        let asked_at = Instant::now();
        // The group may not exist yet.
        for ((_, partition), offset) in self.admin.committed_offsets(self.name.as_str()).await.unwrap_or_default() {
            if self.committed.insert(partition, offset) != Some(offset) {
                self.event(format_args!("committed {partition} {offset}"));
            }
        }
        if asked_at.elapsed() > CONGESTION {
            self.site.delay_starts(asked_at.elapsed().min(OVERLOAD));
        }
        if self.observed_at.replace(Instant::now()).is_some_and(|at| at.elapsed() > OVERLOAD) && !self.site.kills_broker
        {
            self.event(format_args!("{OVERLOADED}"));
        }
    }

    fn event(&self, event: std::fmt::Arguments<'_>) {
        history::append(&self.history, 0, event);
    }
}
