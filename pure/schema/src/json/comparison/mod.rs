//! Proves that the reader's schema accepts every value that the writer's does. What it cannot prove is an incompatibility.
//!
//! The same rules run in two modes. A proof stops at the first rule that fails. If it does, a report runs the rules again,
//! records each failure, and descends into the goals that did not hold.

mod arrays;
mod case;
mod combinations;
mod objects;
mod sameness;
mod scalars;

use super::graph::{Graph, Id, Node, ROOT, Types};
use super::text;
use crate::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;
use case::Case;
use std::collections::{BTreeMap, BTreeSet};

pub const STEPS_MAX: usize = 5_000_000;
/// The goals in progress, which is what takes stack.
pub const NESTING_MAX: usize = 300;
/// Memory is paid for in steps too.
const STEPS_OF_GOAL: usize = 16;

pub fn incompatibilities(reader: &Graph, writer: &Graph) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader,
        writer,
        steps: STEPS_MAX,
        nesting: 0,
        is_cut_short: false,
        proven: BTreeSet::new(),
        trail: Vec::new(),
        failed: BTreeSet::new(),
        sameness: BTreeMap::new(),
        last_branches: BTreeMap::new(),
        is_reporting: false,
        reported: BTreeSet::new(),
        path: Vec::new(),
        found: Vec::new(),
    };
    let goal = Goal::new(&[Part::Writer(ROOT)], Types::ALL, Part::Reader(ROOT));
    if comparison.holds(&goal) {
        return Vec::new();
    }
    comparison.is_reporting = true;
    _ = comparison.require(&goal, &[]);
    let mut found = comparison.found;
    if comparison.is_cut_short || found.is_empty() {
        let description = format!(
            "The reader and the writer differ, and comparing them takes more than the limit of {STEPS_MAX} steps or \
             {NESTING_MAX} nested subschemas"
        );
        found.insert(0, Incompatibility { kind: "SCHEMA_TOO_COMPLEX", description });
        found.truncate(INCOMPATIBILITIES_MAX);
    }
    found
}

/// A subschema of either side. Under `not` and `oneOf`, the sides change roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Writer(Id),
    Reader(Id),
}

impl Part {
    /// Another subschema of the same side.
    fn to(self, id: Id) -> Part {
        match self {
            Part::Writer(_) => Part::Writer(id),
            Part::Reader(_) => Part::Reader(id),
        }
    }
}

/// The claim that `target` accepts every value of `types` that all of `given` accept.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Goal {
    target: Part,
    types: Types,
    given: Vec<Part>,
}

impl Goal {
    fn new(given: &[Part], types: Types, target: Part) -> Goal {
        let mut given = given.to_vec();
        given.sort_unstable();
        given.dedup();
        Goal { target, types, given }
    }
}

/// A proof has failed, or a report is full or out of steps.
struct Stop;

type Outcome = Result<(), Stop>;

struct Comparison<'g> {
    reader: &'g Graph,
    writer: &'g Graph,
    steps: usize,
    nesting: usize,
    is_cut_short: bool,
    /// Includes the goals in progress. One can recur only for a smaller value, so assuming it is induction.
    proven: BTreeSet<Goal>,
    /// `proven` in order. A failure withdraws what came after it, which may have assumed it.
    trail: Vec<Goal>,
    failed: BTreeSet<Goal>,
    sameness: BTreeMap<(Part, Part), bool>,
    /// The branch of each union that matched last. Unions mostly keep their order, so the search continues there.
    last_branches: BTreeMap<Part, usize>,
    is_reporting: bool,
    reported: BTreeSet<Goal>,
    path: Vec<String>,
    found: Vec<Incompatibility>,
}

impl<'g> Comparison<'g> {
    fn locate(&self, part: Part) -> (&'g Graph, Id) {
        match part {
            Part::Writer(id) => (self.writer, id),
            Part::Reader(id) => (self.reader, id),
        }
    }

    fn node(&self, part: Part) -> &'g Node {
        let (graph, id) = self.locate(part);
        &graph[id]
    }

    fn spend(&mut self, steps: usize) -> Outcome {
        self.steps = self.steps.saturating_sub(steps);
        self.limit((self.steps > 0).then_some(()))
    }

    fn limit<T>(&mut self, within: Option<T>) -> Result<T, Stop> {
        self.is_cut_short |= within.is_none();
        within.ok_or(Stop)
    }

    fn holds(&mut self, goal: &Goal) -> bool {
        if self.spend(1 + goal.given.len()).is_err() || self.failed.contains(goal) {
            return false;
        }
        if !self.proven.insert(goal.clone()) {
            return true;
        }
        let start = self.trail.len();
        self.trail.push(goal.clone());
        let was_reporting = std::mem::replace(&mut self.is_reporting, false);
        let holds = self.pursue(goal).is_ok();
        self.is_reporting = was_reporting;
        if !holds {
            self.trail.drain(start..).for_each(|goal| _ = self.proven.remove(&goal));
            self.failed.insert(goal.clone());
        }
        holds
    }

    /// `steps` lead from the current subschema to the goal's target.
    fn require(&mut self, goal: &Goal, steps: &[&str]) -> Outcome {
        // Otherwise a recursive schema would have each reason twice. A branch among several parts must stay as it is,
        // or its union would still be open, and the goal would recur for the same value.
        let given = if let [part] = goal.given[..] { &[self.referent(part)?] } else { &goal.given[..] };
        let goal = &Goal::new(given, goal.types, self.referent(goal.target)?);
        if self.holds(goal) {
            return Ok(());
        } else if !self.is_reporting {
            return Err(Stop);
        } else if !self.reported.insert(goal.clone()) {
            return self.spend(1);
        }
        self.path.extend(steps.iter().map(|step| text::step(step)));
        let outcome = self.pursue(goal);
        self.path.truncate(self.path.len() - steps.len());
        outcome
    }

    /// Like `require`, with one reason in place of the goal's own.
    fn require_as(&mut self, goal: &Goal, kind: &'static str, steps: &[&str], problem: &str) -> Outcome {
        if self.holds(goal) { Ok(()) } else { self.fail(kind, steps, format_args!("{problem}")) }
    }

    #[inline(never)]
    fn fail(&mut self, kind: &'static str, steps: &[&str], problem: std::fmt::Arguments<'_>) -> Outcome {
        // Without steps, every goal fails, whatever the schemas say.
        if !self.is_reporting || self.spend(self.path.len()).is_err() {
            return Err(Stop);
        }
        let path: Vec<_> = self.path.iter().cloned().chain(steps.iter().map(|step| text::step(step))).collect();
        let found = Incompatibility { kind, description: format!("At {}, {problem}", text::pointer(&path)) };
        if !self.found.contains(&found) {
            self.found.push(found);
        }
        if self.found.len() < INCOMPATIBILITIES_MAX { Ok(()) } else { Err(Stop) }
    }

    fn pursue(&mut self, goal: &Goal) -> Outcome {
        self.limit((self.nesting < NESTING_MAX).then_some(()))?;
        self.spend(STEPS_OF_GOAL)?;
        let case = self.case(&goal.given, goal.types)?;
        if self.is_evident(&case, goal.target)? {
            return Ok(());
        }
        self.nesting += 1;
        let outcome = self.apply_rules(&case, goal.target);
        self.nesting -= 1;
        outcome
    }

    #[inline(never)]
    fn is_evident(&mut self, case: &Case<'g>, target: Part) -> Result<bool, Stop> {
        for &(part, _) in &case.parts {
            if self.is_same(part, target)? {
                return Ok(true);
            }
        }
        let Some(values) = self.values(case)? else { return Ok(false) };
        for value in values {
            if !self.accepts(target, value)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn apply_rules(&mut self, case: &Case<'g>, target: Part) -> Outcome {
        let node = self.node(target);
        for &id in &node.all_of {
            self.require(&case.goal(target.to(id)), &[])?;
        }
        let Some(branches) = self.open_union(case)? else { return self.compare_keywords(case, target) };
        // Splitting multiplies the work, and the keywords beside the union often suffice.
        let was_reporting = std::mem::replace(&mut self.is_reporting, false);
        let outcome = self.compare_keywords(case, target);
        self.is_reporting = was_reporting;
        if outcome.is_err() {
            for branch in branches {
                self.require(&case.goal_with(&[branch], target), &[])?;
            }
        }
        Ok(())
    }

    fn compare_keywords(&mut self, case: &Case<'g>, target: Part) -> Outcome {
        let node = self.node(target);
        self.compare_scalars(case, node)?;
        let shared = case.types & node.assertions.types;
        if shared.overlaps(Types::OBJECT) {
            self.compare_objects(case, target)?;
        }
        if shared.overlaps(Types::ARRAY) {
            self.compare_arrays(case, target)?;
        }
        self.compare_combinations(case, target)
    }
}
