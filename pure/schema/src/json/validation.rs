//! Checks a value against a graph, within a budget of steps and of stack.

use super::graph::{Bound, Counts, Graph, Id, Node, ROOT, Types};
use super::number::Number;
use super::pattern::Pattern;
use super::text::quoted;
use super::value::{Member, Value};
use crate::Error;
use crate::limits::Allowance;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A step is about the work of applying one small subschema to one value. Every payload gets these.
pub const STEPS_BASE: usize = 100_000;
pub const STEPS_PER_BYTE: usize = 32;
pub const STEPS_MAX: usize = 50_000_000;
/// The subschemas being applied at once, which is what takes stack.
pub const NESTING_MAX: usize = 1000;
const REMEMBERED_MAX: usize = 50_000;

pub fn validate(graph: &Graph, value: &Value<'_>, bytes: usize, allowance: &mut Allowance) -> Result<(), Error> {
    let steps = STEPS_MAX.min(STEPS_BASE + STEPS_PER_BYTE * bytes);
    let mut validation = Validation::new(graph, steps);
    validation.remembers_below = steps.saturating_sub(1000 + bytes);
    let verdict = validation.apply(ROOT, Subject::new(value));
    allowance.0 = allowance.0.saturating_sub(steps - validation.steps);
    let Err(failure) = verdict else { return Ok(()) };
    let pointer = value.pointer_to(failure.address);
    Err(Error(match failure.reason {
        Reason::Steps => {
            format!("at {pointer}: validation takes more than the limit of {steps} steps for {bytes} bytes")
        }
        reason => format!("at {pointer}: {reason}"),
    }))
}

/// Takes its work from `steps`. `None` if that or another limit does not suffice.
pub fn accepts(graph: &Graph, id: Id, value: &Value<'_>, steps: &mut usize) -> Option<bool> {
    let mut validation = Validation::new(graph, *steps);
    // The comparison that asks has used stack too.
    validation.nesting = NESTING_MAX * 3 / 4;
    let verdict = validation.attempt(id, Subject::new(value));
    *steps = validation.steps;
    verdict.ok().map(|verdict| verdict.is_ok())
}

#[derive(Clone, Copy)]
struct Subject<'v> {
    value: &'v Value<'v>,
    depth: u16,
    /// Whether an enclosing `unevaluatedProperties` or `unevaluatedItems` needs to know what is evaluated.
    is_tracked: bool,
    /// A property's name is a temporary value, so its address means nothing.
    is_name: bool,
}

impl<'v> Subject<'v> {
    fn new(value: &'v Value<'v>) -> Subject<'v> {
        Subject { value, depth: 0, is_tracked: false, is_name: false }
    }

    fn child(self, value: &'v Value<'v>) -> Subject<'v> {
        Subject { depth: self.depth + 1, ..Subject::new(value) }
    }

    fn fail<'g, T>(self, reason: Reason<'g>) -> Result<T, Failure<'g>> {
        Err(Failure { address: self.value.address(), depth: self.depth, reason })
    }

    fn check(self, holds: bool, reason: Reason<'_>) -> Verdict<'_> {
        if holds { Ok(()) } else { self.fail(reason) }
    }

    fn check_count(self, count: usize, counts: Counts, what: &'static Counted) -> Verdict<'static> {
        self.check(count >= counts.min, Reason::TooFew(what, counts.min))?;
        self.check(count <= counts.max, Reason::TooMany(what, counts.max))
    }
}

type Verdict<'g> = Result<(), Failure<'g>>;
type Counted = &'static str;

#[derive(Clone, Copy)]
struct Failure<'g> {
    address: usize,
    depth: u16,
    reason: Reason<'g>,
}

/// It repeats no value of the payload, which may be huge or confidential.
#[derive(Clone, Copy)]
enum Reason<'g> {
    Type { expected: Types, found: Types },
    Enum,
    Bound(&'g Bound),
    MultipleOf(&'g Number),
    TooFew(&'static Counted, usize),
    TooMany(&'static Counted, usize),
    Pattern(&'g Pattern),
    Duplicate,
    Required(&'g String),
    Name,
    NoBranch(&'static str),
    SeveralBranches,
    Not,
    Steps,
    Nesting,
}

impl Reason<'_> {
    fn is_limit(self) -> bool {
        matches!(self, Reason::Steps | Reason::Nesting)
    }
}

impl fmt::Display for Reason<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Type { expected: Types::NONE, .. } => write!(out, "the schema allows no value here"),
            Reason::Type { expected, found } => write!(out, "expected {expected}, found {found}"),
            Reason::Enum => write!(out, "the value is not one of those in enum or const"),
            Reason::Bound(bound) => write!(out, "the number violates {} {}", bound.keyword(), bound.number),
            Reason::MultipleOf(divisor) => write!(out, "the number is not a multiple of {divisor}"),
            Reason::TooFew(what, min) => write!(out, "too few {what}: the minimum is {min}"),
            Reason::TooMany(what, max) => write!(out, "too many {what}: the maximum is {max}"),
            Reason::Pattern(pattern) => write!(out, "the string does not match {}", quoted(&pattern.source)),
            Reason::Duplicate => write!(out, "the items are not unique"),
            Reason::Required(name) => write!(out, "the required property {} is missing", quoted(name)),
            Reason::Name => write!(out, "the property's name violates propertyNames"),
            Reason::NoBranch(keyword) => write!(out, "the value matches no schema in {keyword}"),
            Reason::SeveralBranches => write!(out, "the value matches more than one schema in oneOf"),
            Reason::Not => write!(out, "the value matches the schema in not"),
            Reason::Steps => write!(out, "validation takes too many steps"),
            Reason::Nesting => write!(out, "validation nests more than the limit of {NESTING_MAX} subschemas"),
        }
    }
}

struct Validation<'g> {
    graph: &'g Graph,
    steps: usize,
    nesting: usize,
    /// The positions of the evaluated members or items, for each tracked value being validated.
    evaluated: Vec<usize>,
    /// Without these, a recursive union takes exponential time. Most payloads are done before it pays to keep them.
    remembered: BTreeMap<(Id, usize), Verdict<'g>>,
    remembers_below: usize,
}

impl<'g> Validation<'g> {
    fn new(graph: &'g Graph, steps: usize) -> Validation<'g> {
        Validation { graph, steps, nesting: 0, evaluated: Vec::new(), remembered: BTreeMap::new(), remembers_below: 0 }
    }

    fn spend(&mut self, steps: usize, subject: Subject<'_>) -> Verdict<'g> {
        self.steps = self.steps.saturating_sub(steps);
        subject.check(self.steps > 0, Reason::Steps)
    }

    /// For a subschema that may fail. The outer error is a limit, which `not` must not turn into success.
    fn attempt(&mut self, id: Id, subject: Subject<'_>) -> Result<Verdict<'g>, Failure<'g>> {
        match self.apply(id, subject) {
            Err(failure) if failure.reason.is_limit() => Err(failure),
            verdict => Ok(verdict),
        }
    }

    fn apply(&mut self, id: Id, subject: Subject<'_>) -> Verdict<'g> {
        self.spend(1, subject)?;
        subject.check(self.nesting < NESTING_MAX, Reason::Nesting)?;
        let start = self.evaluated.len();
        self.nesting += 1;
        let verdict = self.apply_keywords(&self.graph[id], subject);
        self.nesting -= 1;
        if verdict.is_err() || !subject.is_tracked {
            self.evaluated.truncate(start);
        }
        verdict
    }

    /// For the target of a `$ref`, which is the only way to reach a subschema twice.
    fn apply_once(&mut self, id: Id, subject: Subject<'_>) -> Verdict<'g> {
        let key = (id, subject.value.address());
        let is_kept = |steps, below| steps < below && !subject.is_name;
        if is_kept(self.steps, self.remembers_below)
            && let Some(verdict) = self.recall(key, subject)
        {
            return verdict.and_then(|()| self.spend(1, subject));
        }
        let verdict = self.apply(id, subject);
        if is_kept(self.steps, self.remembers_below) {
            self.remember(key, verdict);
        }
        verdict
    }

    #[inline(never)]
    fn recall(&mut self, key: (Id, usize), subject: Subject<'_>) -> Option<Verdict<'g>> {
        self.steps = self.steps.saturating_sub(2);
        self.remembered.get(&key).copied().filter(|verdict| verdict.is_err() || !subject.is_tracked)
    }

    #[inline(never)]
    fn remember(&mut self, key: (Id, usize), verdict: Verdict<'g>) {
        if self.remembered.len() == REMEMBERED_MAX {
            self.remembered.clear();
        }
        self.remembered.insert(key, verdict);
    }

    fn apply_keywords(&mut self, node: &'g Node, mut subject: Subject<'_>) -> Verdict<'g> {
        self.assert(node, subject)?;
        let start = self.evaluated.len();
        let mut unevaluated = None;
        if let Value::Object(members) = subject.value {
            unevaluated = node.unevaluated_properties;
            subject.is_tracked |= unevaluated.is_some();
            self.apply_to_members(node, members, subject)?;
        } else if let Value::Array(items) = subject.value {
            unevaluated = node.unevaluated_items;
            subject.is_tracked |= unevaluated.is_some();
            self.apply_to_items(node, items, subject)?;
        }
        for &id in &node.all_of {
            self.apply_once(id, subject)?;
        }
        if !node.any_of.is_empty() {
            self.apply_union(&node.any_of, false, subject)?;
        }
        if !node.one_of.is_empty() {
            self.apply_union(&node.one_of, true, subject)?;
        }
        if node.not.is_some() || node.condition.is_some() {
            self.apply_conditions(node, subject)?;
        }
        unevaluated.map_or(Ok(()), |id| self.apply_to_unevaluated(id, start, subject))
    }

    #[inline(never)]
    fn assert(&mut self, node: &'g Node, subject: Subject<'_>) -> Verdict<'g> {
        let (assertions, found) = (&node.assertions, Types::of(subject.value));
        subject.check(assertions.types.overlaps(found), Reason::Type { expected: assertions.types, found })?;
        if let Some(values) = &assertions.values {
            self.spend(node.values_weight, subject)?;
            let values: &BTreeSet<Value<'_>> = values;
            subject.check(values.contains(subject.value), Reason::Enum)?;
        }
        match subject.value {
            Value::Null | Value::Bool(_) => Ok(()),
            Value::Number(number) => self.assert_number(node, *number, subject),
            Value::String(string) => self.assert_string(node, string, subject),
            Value::Array(items) => self.assert_array(node, items, subject),
            Value::Object(_) => self.assert_object(node, subject),
        }
    }

    fn assert_number(&mut self, node: &'g Node, number: Number, subject: Subject<'_>) -> Verdict<'g> {
        for bound in node.assertions.minimum.iter().chain(&node.assertions.maximum) {
            subject.check(bound.allows(number), Reason::Bound(bound))?;
        }
        let Some(divisor) = &node.assertions.multiple_of else { return Ok(()) };
        self.spend(16, subject)?;
        subject.check(number.is_multiple_of(*divisor), Reason::MultipleOf(divisor))
    }

    fn assert_string(&mut self, node: &'g Node, string: &str, subject: Subject<'_>) -> Verdict<'g> {
        if node.assertions.length != Counts::ANY {
            self.spend(string.len() / 64, subject)?;
            subject.check_count(string.chars().count(), node.assertions.length, &"characters")?;
        }
        let Some(pattern) = &node.assertions.pattern else { return Ok(()) };
        subject.check(self.is_match(pattern, string, subject)?, Reason::Pattern(pattern))
    }

    fn is_match(&mut self, pattern: &Pattern, string: &str, subject: Subject<'_>) -> Result<bool, Failure<'g>> {
        pattern.is_match(string, &mut self.steps).map_or_else(|| subject.fail(Reason::Steps), Ok)
    }

    fn assert_array(&mut self, node: &'g Node, items: &[Value<'_>], subject: Subject<'_>) -> Verdict<'g> {
        subject.check_count(items.len(), node.assertions.item_count, &"items")?;
        if !node.assertions.has_unique_items || items.len() < 2 {
            return Ok(());
        }
        self.spend(subject.value.weight() * items.len().ilog2() as usize, subject)?;
        let mut sorted: Vec<_> = items.iter().collect();
        sorted.sort_unstable();
        subject.check(sorted.windows(2).all(|pair| pair[0] != pair[1]), Reason::Duplicate)
    }

    fn assert_object(&mut self, node: &'g Node, subject: Subject<'_>) -> Verdict<'g> {
        let has = |name: &str| subject.value.get(name).is_some();
        subject.check_count(subject.value.members().len(), node.assertions.property_count, &"properties")?;
        self.spend(node.names_weight, subject)?;
        let dependent = node.assertions.dependent_required.iter().filter(|(name, _)| has(name));
        let mut required = node.assertions.required.iter().chain(dependent.flat_map(|(_, names)| names));
        required.find(|name| !has(name)).map_or(Ok(()), |name| subject.fail(Reason::Required(name)))
    }

    #[inline(never)]
    fn apply_to_members(&mut self, node: &'g Node, members: &[Member<'_>], subject: Subject<'_>) -> Verdict<'g> {
        let has_rules = !node.properties.is_empty()
            || !node.pattern_properties.is_empty()
            || node.additional_properties.or(node.property_names).is_some();
        for (position, (name, value)) in members.iter().enumerate().take_while(|_| has_rules) {
            let member = subject.child(value);
            self.spend(1 + name.len() / 64, member)?;
            if let Some(id) = node.property_names {
                self.apply_to_name(id, name, member)?;
            }
            let mut is_evaluated = false;
            if let Some(&id) = node.properties.get(&**name) {
                self.apply(id, member)?;
                is_evaluated = true;
            }
            for (pattern, id) in &node.pattern_properties {
                if self.is_match(pattern, name, member)? {
                    self.apply(*id, member)?;
                    is_evaluated = true;
                }
            }
            match node.additional_properties {
                Some(id) if !is_evaluated => self.apply(id, member)?,
                None if !is_evaluated => continue,
                Some(_) | None => {}
            }
            self.mark(position, subject);
        }
        for (name, &id) in &node.dependent_schemas {
            if subject.value.get(name).is_some() {
                self.apply(id, subject)?;
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn apply_to_name(&mut self, id: Id, name: &str, member: Subject<'_>) -> Verdict<'g> {
        let name = Value::String(name.into());
        let verdict = self.apply(id, Subject { is_name: true, ..Subject::new(&name) });
        verdict.or_else(|failure| member.fail(if failure.reason.is_limit() { failure.reason } else { Reason::Name }))
    }

    #[inline(never)]
    fn apply_to_items(&mut self, node: &'g Node, items: &[Value<'_>], subject: Subject<'_>) -> Verdict<'g> {
        for (position, item) in items.iter().enumerate() {
            let Some(id) = node.prefix_items.get(position).copied().or(node.items) else { break };
            self.apply(id, subject.child(item))?;
            self.mark(position, subject);
        }
        let Some(id) = node.contains else { return Ok(()) };
        let mut count = 0;
        for (position, item) in items.iter().enumerate() {
            if self.attempt(id, subject.child(item))?.is_ok() {
                count += 1;
                if node.assertions.contains_evaluates {
                    self.mark(position, subject);
                }
            }
        }
        subject.check_count(count, node.assertions.contains_count, &"items that match contains")
    }

    fn mark(&mut self, position: usize, subject: Subject<'_>) {
        if subject.is_tracked {
            // A step for each byte, so that the budget bounds this memory too.
            self.steps = self.steps.saturating_sub(size_of::<usize>());
            self.evaluated.push(position);
        }
    }

    #[inline(never)]
    fn apply_to_unevaluated(&mut self, id: Id, start: usize, subject: Subject<'_>) -> Verdict<'g> {
        let (items, members) = (subject.value.items(), subject.value.members());
        let mut is_evaluated = vec![false; items.len() + members.len()];
        self.spend(is_evaluated.len(), subject)?;
        self.evaluated.drain(start..).for_each(|position| is_evaluated[position] = true);
        for (position, value) in items.iter().chain(members.iter().map(|(_, value)| value)).enumerate() {
            if !is_evaluated[position] {
                self.apply(id, subject.child(value))?;
            }
            self.mark(position, subject);
        }
        Ok(())
    }

    /// If one branch gets further than the others, as in a nullable object, its failure is the useful one.
    #[inline(never)]
    fn apply_union(&mut self, branches: &[Id], is_exclusive: bool, subject: Subject<'_>) -> Verdict<'g> {
        let (mut matches, mut furthest, mut best) = (0, (subject.depth, false), None);
        for &id in branches {
            match self.attempt(id, subject)? {
                Ok(()) if !is_exclusive && !subject.is_tracked => return Ok(()),
                Ok(()) => matches += 1,
                Err(failure) => {
                    let progress = (failure.depth, !matches!(failure.reason, Reason::Type { .. }));
                    if progress >= furthest {
                        best = (progress > furthest).then_some(failure);
                        furthest = progress;
                    }
                }
            }
        }
        match (matches, best) {
            (0, Some(failure)) => Err(failure),
            (0, None) => subject.fail(Reason::NoBranch(if is_exclusive { "oneOf" } else { "anyOf" })),
            _ => subject.check(matches == 1 || !is_exclusive, Reason::SeveralBranches),
        }
    }

    #[inline(never)]
    fn apply_conditions(&mut self, node: &'g Node, subject: Subject<'_>) -> Verdict<'g> {
        if let Some(id) = node.not {
            subject.check(self.attempt(id, Subject { is_tracked: false, ..subject })?.is_err(), Reason::Not)?;
        }
        let Some(condition) = node.condition else { return Ok(()) };
        let branch = if self.attempt(condition, subject)?.is_ok() { node.then } else { node.otherwise };
        branch.map_or(Ok(()), |id| self.apply(id, subject))
    }
}
