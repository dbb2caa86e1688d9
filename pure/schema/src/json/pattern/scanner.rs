//! Estimates the size of a pattern's automaton, and how much of it can be active at once.

pub const GROUP_DEPTH_MAX: usize = 32;
const STATES_OF_CLASS: usize = 10;
pub const STATES_OF_UNICODE_CLASS: usize = 500;

/// Upper estimates for a part of a pattern.
#[derive(Clone, Copy, Default)]
pub struct Shape {
    pub states: usize,
    /// The uses of `\w` and the like.
    pub shorthands: usize,
    /// The states that can be active at once.
    pub width: usize,
    /// The states that can become active with one more character.
    pub atoms: usize,
    has_variable_length: bool,
}

impl Shape {
    fn character(states: usize) -> Shape {
        Shape { states, width: 1, atoms: 1, ..Shape::default() }
    }

    fn plus(self, other: Shape) -> Shape {
        Shape {
            states: self.states.saturating_add(other.states),
            shorthands: self.shorthands.saturating_add(other.shorthands),
            width: self.width.saturating_add(other.width),
            atoms: self.atoms.saturating_add(other.atoms),
            has_variable_length: self.has_variable_length || other.has_variable_length,
        }
    }

    fn times(self, copies: usize) -> Shape {
        let [states, shorthands, width, atoms] =
            [self.states, self.shorthands, self.width, self.atoms].map(|count| count.saturating_mul(copies));
        Shape { states, shorthands, width, atoms, ..self }
    }
}

/// Measures a pattern. It leaves syntax errors to the engine.
#[derive(Default)]
pub struct Scanner<'a> {
    pub rest: &'a str,
    /// Outside of groups.
    pub has_alternatives: bool,
    pub has_backreference: bool,
    pub has_subroutine: bool,
    pub lookarounds: usize,
    is_in_lookaround: bool,
    ignores_case: bool,
}

impl<'a> Scanner<'a> {
    pub fn new(rest: &'a str) -> Scanner<'a> {
        Scanner { rest, ..Scanner::default() }
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn take_any(&mut self) -> Option<char> {
        let first = self.rest.chars().next()?;
        self.rest = &self.rest[first.len_utf8()..];
        Some(first)
    }

    fn take_through(&mut self, end: char) {
        self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
    }

    /// `is_aligned` means that a match can get here at only one position of the text.
    pub fn alternatives(&mut self, depth: usize, is_aligned: bool) -> Result<Shape, String> {
        if depth > GROUP_DEPTH_MAX {
            return Err(format!("nests groups deeper than the limit of {GROUP_DEPTH_MAX}"));
        }
        let mut shape = self.sequence(depth, is_aligned)?;
        while self.take("|") {
            self.has_alternatives |= depth == 0;
            shape = Shape { has_variable_length: true, ..shape.plus(self.sequence(depth, is_aligned)?) };
        }
        Ok(shape)
    }

    fn sequence(&mut self, depth: usize, is_aligned: bool) -> Result<Shape, String> {
        let is_aligned = is_aligned || (depth == 0 && !self.has_alternatives && self.take("^"));
        let mut shape = Shape::default();
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let is_aligned = is_aligned && !shape.has_variable_length;
            let next = self.repeated(depth, is_aligned)?;
            let width = shape.width.max(next.width);
            shape = if is_aligned { Shape { width, ..shape.plus(next) } } else { shape.plus(next) };
        }
        Ok(shape)
    }

    fn repeated(&mut self, depth: usize, is_aligned: bool) -> Result<Shape, String> {
        let mut is_character = !self.take("(");
        let mut shape = if is_character { self.character() } else { self.group(depth, is_aligned)? };
        while let Some((copies, is_variable)) = self.quantifier() {
            let many = Shape { has_variable_length: shape.has_variable_length || is_variable, ..shape.times(copies) };
            shape = match (is_character, is_aligned) {
                (true, true) => Shape { width: 1, atoms: 1, ..many },
                (true, false) => Shape { atoms: 1, ..many },
                (false, true) if !shape.has_variable_length => Shape { width: shape.width, ..many },
                (false, _) => Shape { width: many.width.max(many.atoms), ..many },
            };
            is_character = false;
        }
        Ok(shape)
    }

    /// The copies that the automaton has, and whether the count varies.
    fn quantifier(&mut self) -> Option<(usize, bool)> {
        if self.take("*") || self.take("+") || self.take("?") {
            return Some((1, true));
        }
        let (counts, rest) = self.rest.strip_prefix('{')?.split_once('}')?;
        let copies = counts.split(',').filter_map(|count| count.trim().parse::<usize>().ok()).max()?;
        self.rest = rest;
        Some((copies.max(1), counts.contains(',')))
    }

    fn group(&mut self, depth: usize, is_aligned: bool) -> Result<Shape, String> {
        let is_lookaround = ["?=", "?!", "?<=", "?<!", "?>"].iter().any(|prefix| self.take(prefix));
        if is_lookaround && self.is_in_lookaround {
            return Err("has a lookaround in a lookaround, which is not supported".to_owned());
        } else if !is_lookaround && self.take("?") {
            self.group_prefix()?;
        }
        self.lookarounds += usize::from(is_lookaround);
        self.is_in_lookaround |= is_lookaround;
        // A repeated group is entered at many positions.
        let mut ahead = Scanner::new(self.rest);
        ahead.skip_group();
        let shape = self.alternatives(depth + 1, is_aligned && ahead.quantifier().is_none())?;
        self.is_in_lookaround &= !is_lookaround;
        self.take(")");
        Ok(shape.plus(Shape { states: 2, ..Shape::default() }))
    }

    /// Other constructs of the engines, such as recursion and `(?x)`, would escape the estimate.
    fn group_prefix(&mut self) -> Result<(), String> {
        if self.take("<") || self.take("P<") {
            self.take_through('>');
            return Ok(());
        }
        let rest = self.rest.trim_start_matches(['i', 'm', 's', 'u', '-']);
        self.ignores_case |= self.rest[..self.rest.len() - rest.len()].contains('i');
        self.rest = rest;
        if self.take(":") || rest.starts_with(')') {
            return Ok(());
        }
        Err("has a kind of group that is not supported".to_owned())
    }

    fn skip_group(&mut self) {
        let mut depth = 1;
        while depth > 0 && !self.rest.is_empty() {
            if self.take("(") {
                depth += 1;
            } else if self.take(")") {
                depth -= 1;
            } else {
                self.character();
            }
        }
    }

    fn character(&mut self) -> Shape {
        match self.take_any() {
            Some('\\') => self.escape(),
            Some('.') => Shape::character(STATES_OF_CLASS),
            Some('[') => {
                let mut shape = Shape::character(STATES_OF_CLASS);
                while let Some(member) = self.take_any().filter(|member| *member != ']') {
                    shape = shape.plus(if member == '\\' { self.escape() } else { self.literal(member) });
                }
                Shape { width: 1, atoms: 1, ..shape }
            }
            other => self.literal(other.unwrap_or_default()),
        }
    }

    fn literal(&self, literal: char) -> Shape {
        match (literal.is_ascii(), self.ignores_case) {
            (true, false) => Shape::character(1),
            (false, true) => Shape::character(STATES_OF_UNICODE_CLASS),
            (true, true) | (false, false) => Shape::character(4),
        }
    }

    fn escape(&mut self) -> Shape {
        let letter = self.take_any().unwrap_or_default();
        if matches!(letter, 'p' | 'P' | 'u' | 'x') && self.take("{") {
            self.take_through('}');
        }
        self.has_backreference |= matches!(letter, '1'..='9' | 'k');
        self.has_subroutine |= letter == 'g';
        match letter {
            // The translation to the engine's syntax parses the pattern again for each of these.
            'b' | 'c' | '0' => Shape::character(STATES_OF_UNICODE_CLASS),
            'p' | 'P' => Shape::character(STATES_OF_UNICODE_CLASS),
            'd' | 'D' | 's' | 'S' | 'w' | 'W' => Shape { shorthands: 1, ..Shape::character(2 * STATES_OF_CLASS) },
            'u' | 'U' | 'x' => self.literal(char::MAX),
            other => self.literal(other),
        }
    }
}
