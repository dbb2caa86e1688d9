//! The sticky task assignor.
//!
//! Its goals, in order: the members' numbers of active tasks differ by at most one; a process runs at most one copy of
//! a task; its copies differ in their rack-aware tags; a task stays where its state is; and the
//! total load is even across members and processes.
//!
//! A missing tag never counts as different, and active tasks are assigned without regard to tags. Warm-up tasks are
//! never assigned, and the task offsets that members report have no influence.

use super::locations::Locations;
use super::tasks::{Role, Task, TaskId, Tasks};
use std::collections::{BTreeMap, BTreeSet};
use types::Text;

/// Fixed-point unit of a process's tasks per member.
const LOAD_UNIT: u64 = 1 << 20;

/// A member with its previous target assignment.
pub(super) struct Candidate<'a> {
    pub process: &'a Text,
    /// Its value of each rack-aware tag. The first member of a process speaks for all.
    pub tags: Vec<Option<&'a Text>>,
    pub previous: &'a Tasks,
}

/// The tasks of one subtopology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TaskRange {
    pub count: i32,
    /// Only tasks with a changelog have standby replicas.
    pub is_stateful: bool,
}

/// Returns the tasks of each member, in the order of `members`.
pub(super) fn assign(
    members: &[Candidate],
    subtopologies: &BTreeMap<Text, TaskRange>,
    standby_replicas: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut plan = Plan::new(members);
    let mut placements = placements(members, subtopologies);
    // Equal partitions of different subtopologies tend to share a member, so they are kept or moved together.
    let mut by_partition: Vec<usize> = (0..placements.len()).collect();
    by_partition.sort_by_key(|task| placements[*task].id.partition);
    plan.assign_active(&mut placements, &by_partition);
    let replicas = standby_replicas.min(plan.processes.len() - 1);
    let tags = Vec::from_iter(plan.processes.iter().map(|process| members[process[0]].tags.as_slice()));
    plan.assign_standby(&mut placements, &by_partition, replicas, &Locations::new(&tags));
    plan.members.into_iter().map(|member| member.tasks.into_iter().collect()).collect()
}

/// Where one task was, and where it goes. Members and processes are indexes into `Plan`.
struct Placement {
    id: TaskId,
    is_stateful: bool,
    previous_active: Option<usize>,
    previous_standby: Vec<usize>,
    /// The processes that were given a copy.
    processes: Vec<usize>,
}

fn placements(members: &[Candidate], subtopologies: &BTreeMap<Text, TaskRange>) -> Vec<Placement> {
    let mut placements = Vec::new();
    let mut ranges = BTreeMap::new();
    for (subtopology, range) in subtopologies {
        let start = placements.len();
        placements.extend((0..range.count).map(|partition| Placement {
            id: TaskId { subtopology: subtopology.clone(), partition },
            is_stateful: range.is_stateful,
            previous_active: None,
            previous_standby: Vec::new(),
            processes: Vec::new(),
        }));
        ranges.insert(subtopology, start..placements.len());
    }
    for (member, candidate) in members.iter().enumerate() {
        for Task { role, id } in candidate.previous {
            let found = ranges.get(&id.subtopology).zip(usize::try_from(id.partition).ok());
            let Some(placement) = found.and_then(|(range, at)| placements[range.clone()].get_mut(at)) else { continue };
            match role {
                Role::Active => placement.previous_active = Some(member),
                Role::Standby | Role::Warmup => placement.previous_standby.push(member),
            }
        }
    }
    placements
}

/// An even split: every member may have `base` tasks, and `extra` members one more.
struct Quota {
    base: usize,
    extra: usize,
}

impl Quota {
    fn new(tasks: usize, members: &[Member]) -> Quota {
        let base = tasks / members.len();
        let above = members.iter().filter(|member| member.tasks.len() > base).count();
        Quota { base, extra: (tasks % members.len()).saturating_sub(above) }
    }

    /// Reserves one more task for a member that has `count`, if the split allows it.
    fn take(&mut self, count: usize) -> bool {
        if count == self.base && self.extra > 0 {
            self.extra -= 1;
            return true;
        }
        count < self.base
    }
}

struct Member {
    process: usize,
    tasks: Vec<Task>,
}

struct Plan {
    members: Vec<Member>,
    /// The members of each process.
    processes: Vec<Vec<usize>>,
}

impl Plan {
    fn new(candidates: &[Candidate]) -> Plan {
        let mut plan = Plan { members: Vec::new(), processes: Vec::new() };
        let mut indexes = BTreeMap::new();
        for (member, candidate) in candidates.iter().enumerate() {
            let process = *indexes.entry(candidate.process).or_insert(plan.processes.len());
            if process == plan.processes.len() {
                plan.processes.push(Vec::new());
            }
            plan.processes[process].push(member);
            plan.members.push(Member { process, tasks: Vec::new() });
        }
        plan
    }

    fn assign_active(&mut self, placements: &mut [Placement], by_partition: &[usize]) {
        let mut quota = Quota::new(placements.len(), &self.members);
        for task in by_partition {
            let placement = &mut placements[*task];
            self.place_within(&mut quota, placement.previous_active, placement, Role::Active);
        }
        for task in by_partition {
            let placement = &mut placements[*task];
            if placement.processes.is_empty() {
                self.place_within(&mut quota, self.best_previous_standby(placement, |_| true), placement, Role::Active);
            }
        }
        let mut queue = Queue::new(self);
        for placement in placements.iter_mut().filter(|placement| placement.processes.is_empty()) {
            self.place(queue.take(|_| true), placement, Role::Active);
        }
    }

    /// `replicas` must be less than the number of processes.
    fn assign_standby(
        &mut self,
        placements: &mut [Placement],
        by_partition: &[usize],
        replicas: usize,
        locations: &Locations,
    ) {
        let stateful = placements.iter().filter(|placement| placement.is_stateful).count();
        let mut quota = Quota::new(placements.len() + stateful * replicas, &self.members);
        let lacks_replica = |placement: &Placement| placement.is_stateful && placement.processes.len() <= replicas;
        for task in by_partition.iter().rev() {
            let placement = &mut placements[*task];
            while lacks_replica(placement) {
                let is_eligible = locations.farthest_from(&placement.processes);
                let previous_active =
                    placement.previous_active.filter(|member| is_eligible(self.members[*member].process));
                let previous_standby = self.best_previous_standby(placement, is_eligible);
                if !self.place_within(&mut quota, previous_active, placement, Role::Standby)
                    && !self.place_within(&mut quota, previous_standby, placement, Role::Standby)
                {
                    break;
                }
            }
        }
        let mut queue = Queue::new(self);
        for placement in placements.iter_mut().rev() {
            while lacks_replica(placement) {
                self.place(queue.take(locations.farthest_from(&placement.processes)), placement, Role::Standby);
            }
        }
    }

    fn best_previous_standby(&self, placement: &Placement, is_eligible: impl Fn(usize) -> bool) -> Option<usize> {
        let eligible = placement.previous_standby.iter().filter(|member| is_eligible(self.members[**member].process));
        eligible.copied().min_by_key(|member| self.members[*member].tasks.len())
    }

    /// Returns whether there is such a member and its quota allowed the task.
    fn place_within(&mut self, quota: &mut Quota, member: Option<usize>, task: &mut Placement, role: Role) -> bool {
        let member = member.filter(|member| quota.take(self.members[*member].tasks.len()));
        member.map(|member| self.place(member, task, role)).is_some()
    }

    fn place(&mut self, member: usize, placement: &mut Placement, role: Role) {
        let member = &mut self.members[member];
        member.tasks.push(Task { role, id: placement.id.clone() });
        placement.processes.push(member.process);
    }
}

/// Yields the member with the fewest tasks, preferring the process with the fewest tasks per member.
struct Queue {
    loads: Vec<Load>,
    /// The `Load::rank` of each process, with its index.
    order: BTreeSet<((usize, u64), usize)>,
}

struct Load {
    tasks: usize,
    /// Number of tasks and index of each member.
    members: BTreeSet<(usize, usize)>,
}

impl Load {
    fn rank(&self) -> (usize, u64) {
        let fewest = self.members.first().map_or(0, |(tasks, _)| *tasks);
        (fewest, self.tasks as u64 * LOAD_UNIT / self.members.len() as u64)
    }
}

impl Queue {
    fn new(plan: &Plan) -> Queue {
        let load = |process: &Vec<usize>| {
            let members: BTreeSet<_> = process.iter().map(|at| (plan.members[*at].tasks.len(), *at)).collect();
            Load { tasks: members.iter().map(|(tasks, _)| tasks).sum(), members }
        };
        let loads: Vec<Load> = plan.processes.iter().map(load).collect();
        Queue { order: loads.iter().map(Load::rank).zip(0..).collect(), loads }
    }

    /// Counts one more task for the least loaded member of the eligible processes, and returns that member.
    fn take(&mut self, is_eligible: impl Fn(usize) -> bool) -> usize {
        let first = self.order.iter().find(|(_, process)| is_eligible(*process));
        let (rank, process) = *first.expect("a task has fewer copies than there are processes");
        self.order.remove(&(rank, process));
        let load = &mut self.loads[process];
        let (tasks, member) = load.members.pop_first().expect("a process has a member");
        load.members.insert((tasks + 1, member));
        load.tasks += 1;
        self.order.insert((load.rank(), process));
        member
    }
}
