//! Regular expressions. The engine cannot be interrupted, so its worst case is estimated from the pattern and paid beforehand.
//! Where that is expensive, `metered` tries first, and pays only for the work that it does.

mod engine;
#[cfg(test)]
mod generator;
mod java;
mod metered;
mod scanner;

use super::text::quoted;
use engine::{CACHE_BYTES_MAX, Engine, Syntax};
use metered::Program;
use scanner::{STATES_OF_UNICODE_CLASS, Scanner, Shape};
use std::collections::BTreeMap;
use std::sync::Arc;

pub const PATTERN_BYTES_MAX: usize = 4096;
/// The states of the automata of one schema's patterns, as [`Shape`] estimates them.
pub const STATES_MAX: usize = 500_000;
/// What every automaton counts for, which limits a schema to fewer than 1,000.
const STATES_BASE: usize = 500;
/// The memory of an automaton, for each of those states.
const STATE_BYTES: usize = 40;
/// A match is tried with each limit in turn, so that an easy one pays little.
const BACKTRACKS: [usize; 2] = [64, 4096];
/// Up to these steps for each byte, the engine runs at once.
const CHEAP_STEPS: usize = 4;
const INVALID: &str = "is not a valid regular expression";

pub struct Pattern {
    pub source: String,
    /// A match satisfies all of them.
    parts: Vec<Part>,
    states: usize,
}

struct Part {
    must_match: bool,
    shape: Shape,
    /// Each with its limit of backtracks. A linear one has none.
    matchers: Vec<(Engine, Option<usize>)>,
    program: Option<Program>,
}

impl Pattern {
    /// With the caches that matching fills.
    pub fn memory_bytes(&self) -> usize {
        let part = |part: &Part| {
            part.matchers.len() * CACHE_BYTES_MAX + part.program.as_ref().map_or(0, Program::memory_bytes)
        };
        self.states * STATE_BYTES + self.parts.iter().map(part).sum::<usize>()
    }

    /// Takes the work from `steps`. `None` if they do not suffice.
    pub fn is_match(&self, text: &str, steps: &mut usize) -> Option<bool> {
        for part in &self.parts {
            if part.is_match(text, steps)? != part.must_match {
                return Some(false);
            }
        }
        Some(true)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.source == other.source
    }
}

impl Part {
    fn worst_case(&self, text: &str, backtracks: Option<usize>) -> usize {
        let positions = text.len() + 1;
        let scan = self.shape.width.min(self.shape.atoms.saturating_mul(positions)).max(1).saturating_mul(positions);
        // Each position and each backtrack may scan again, on average half of the text.
        4 + scan.saturating_mul(backtracks.map_or(1, |backtracks| (positions + backtracks) / 2)) / 4
    }

    fn is_match(&self, text: &str, steps: &mut usize) -> Option<bool> {
        let worst_case = self.worst_case(text, self.matchers[0].1);
        if let Some(program) = self.program.as_ref().filter(|_| worst_case > CHEAP_STEPS * (text.len() + 1)) {
            // If it gives up, the engine's charge covers its work too.
            match program.run(text, worst_case.min(*steps)) {
                Some((is_match, used)) => {
                    *steps -= used;
                    return Some(is_match);
                }
                None if worst_case > *steps => *steps = 0,
                None => {}
            }
        }
        for (matcher, backtracks) in &self.matchers {
            *steps = steps.checked_sub(self.worst_case(text, *backtracks))?;
            if let Some(is_match) = matcher.is_match(text) {
                return Some(is_match);
            }
        }
        None
    }
}

/// The patterns of one schema.
#[derive(Default)]
pub struct Patterns {
    compiled: BTreeMap<String, Arc<Pattern>>,
    states: usize,
}

impl Patterns {
    pub fn compile(&mut self, source: &str) -> Result<Arc<Pattern>, String> {
        if let Some(pattern) = self.compiled.get(source) {
            return Ok(pattern.clone());
        }
        let states_before = self.states;
        let parts = self.parts(source).map_err(|problem| format!("the pattern {} {problem}", quoted(source)))?;
        let pattern = Arc::new(Pattern { source: source.to_owned(), parts, states: self.states - states_before });
        self.compiled.insert(source.to_owned(), pattern.clone());
        Ok(pattern)
    }

    /// Lookaheads at the start, as in `^(?!tmp)\w+`, become patterns of their own, which need no backtracking.
    fn parts(&mut self, source: &str) -> Result<Vec<Part>, String> {
        if source.len() > PATTERN_BYTES_MAX {
            return Err(format!("is longer than the limit of {PATTERN_BYTES_MAX} bytes"));
        }
        let source = &java::translate(source);
        let (mut whole, mut parts) = (Scanner::new(source), Vec::new());
        whole.alternatives(0, false)?;
        let Some(mut rest) = source.strip_prefix('^').filter(|_| !whole.has_alternatives && !whole.has_backreference)
        else {
            return Ok(vec![self.part(source, true)?]);
        };
        while let Some(body) = rest.strip_prefix("(?=").or(rest.strip_prefix("(?!")) {
            let mut scanner = Scanner::new(body);
            scanner.alternatives(0, false)?;
            let after = scanner.rest.strip_prefix(')').filter(|after| !after.starts_with(['*', '+', '?', '{']));
            let Some(after) = after else { break };
            parts.push(self.part(&format!("^(?:{}", &body[..body.len() - after.len()]), rest.starts_with("(?="))?);
            rest = after;
        }
        parts.push(self.part(&format!("^{rest}"), true)?);
        Ok(parts)
    }

    fn part(&mut self, source: &str, must_match: bool) -> Result<Part, String> {
        let mut scanner = Scanner::new(source);
        let shape = scanner.alternatives(0, false)?;
        if !scanner.rest.is_empty() || scanner.has_subroutine {
            return Err(INVALID.to_owned());
        }
        let limits = match scanner.lookarounds > 0 || scanner.has_backreference {
            true => BACKTRACKS.map(Some).to_vec(),
            false => vec![None],
        };
        // Confluent's registry takes Java's syntax, and the engine's own has most of it, such as `(?i)`.
        for syntax in [Syntax::Ecma262, Syntax::Engine] {
            let unicode_classes = if syntax == Syntax::Engine { shape.shorthands } else { 0 };
            // The backtracking engine has an automaton for each stretch between lookarounds.
            let extra = unicode_classes.saturating_mul(STATES_OF_UNICODE_CLASS);
            let states = shape.states.saturating_add(extra).saturating_add(scanner.lookarounds * STATES_BASE);
            let mut matchers = Vec::new();
            for &backtracks in &limits {
                let matcher = Engine::compile(source, syntax, self.reserve(states)?, backtracks);
                matchers.extend(matcher.map(|matcher| (matcher, backtracks)));
            }
            if matchers.len() == limits.len() {
                let program = Program::compile(source).filter(|_| syntax == Syntax::Ecma262);
                return Ok(Part { must_match, shape, matchers, program });
            }
        }
        Err(INVALID.to_owned())
    }

    /// Returns the bytes that the engine may use, which holds it to the estimate.
    fn reserve(&mut self, states: usize) -> Result<usize, String> {
        let states = states.saturating_add(STATES_BASE);
        self.states = self.states.saturating_add(states);
        if self.states > STATES_MAX {
            return Err(format!("takes the schema's patterns over the limit of {STATES_MAX} states"));
        }
        Ok(states * 200)
    }
}
