//! A backtracking matcher that counts its work, for ASCII patterns in the common part of ECMA 262: classes, groups, repetition,
//! anchors and lookahead. It declines everything else.

use std::borrow::Cow;

const INSTRUCTIONS_MAX: usize = 512;
const PENDING_MAX: usize = 1 << 16;
const INSTRUCTIONS_PER_STEP: usize = 4;

/// One bit for each symbol.
type Class = u128;

/// The characters that a pattern may name. Each is its own symbol, and it can tell only three kinds of others apart.
const LITERALS: std::ops::Range<u8> = b'\t'..128;
const OTHER: u8 = 0;
const OTHER_SPACE: u8 = 1;
const OTHER_NEWLINE: u8 = 2;

const DIGIT: Class = range(b'0', b'9');
const WORD: Class = DIGIT | range(b'a', b'z') | range(b'A', b'Z') | 1 << b'_';
const SPACE: Class = range(b'\t', b'\r') | 1 << b' ' | 1 << OTHER_SPACE | 1 << OTHER_NEWLINE;

const fn range(first: u8, last: u8) -> Class {
    (Class::MAX << first) & (Class::MAX >> (127 - last))
}

/// Distances are relative, so that a group can be repeated by copying it.
#[derive(Clone, Copy)]
enum Instruction {
    Run {
        class: Class,
        min: usize,
        max: usize,
    },
    /// Continues, and skips that many instructions if that fails.
    Fork(usize),
    Skip(usize),
    Back(usize),
    Start,
    End,
    Lookahead {
        length: usize,
        must_match: bool,
    },
}

pub struct Program(Vec<Instruction>);

impl Program {
    /// The engine must have accepted `source`, and the scanner its depth.
    pub fn compile(source: &str) -> Option<Program> {
        let mut parser = Parser(source);
        let mut code = parser.alternatives().filter(|_| parser.0.is_empty())?;
        code.shrink_to_fit();
        Some(Program(code))
    }

    pub fn memory_bytes(&self) -> usize {
        crate::memory::list(&self.0)
    }

    /// Whether it matches, and the steps that this took.
    pub fn run(&self, text: &str, steps: usize) -> Option<(bool, usize)> {
        let fuel = steps.checked_sub(1 + text.len() / 16)? * INSTRUCTIONS_PER_STEP;
        let text = match text.bytes().all(|byte| LITERALS.contains(&byte)) {
            true => Cow::Borrowed(text.as_bytes()),
            false => text.chars().map(symbol).collect(),
        };
        let mut machine = Machine { text: &text, fuel, pending: Vec::new() };
        let last_start = if matches!(self.0.first(), Some(Instruction::Start)) { 0 } else { text.len() };
        let is_match = machine.search(&self.0, Choice { index: 0, first: 0, last: last_start })?;
        Some((is_match, steps - machine.fuel / INSTRUCTIONS_PER_STEP))
    }
}

fn symbol(character: char) -> u8 {
    match character {
        '\u{2028}' | '\u{2029}' => OTHER_NEWLINE,
        '\u{a0}' | '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}' | '\u{feff}' => {
            OTHER_SPACE
        }
        _ => u8::try_from(character).ok().filter(|byte| LITERALS.contains(byte)).unwrap_or(OTHER),
    }
}

/// An instruction, and the positions at which it is still to be tried, from the last one.
#[derive(Clone, Copy)]
struct Choice {
    index: usize,
    first: usize,
    last: usize,
}

struct Machine<'a> {
    text: &'a [u8],
    fuel: usize,
    pending: Vec<Choice>,
}

impl Machine<'_> {
    fn search(&mut self, code: &[Instruction], start: Choice) -> Option<bool> {
        let base = self.pending.len();
        self.pending.push(start);
        while self.pending.len() > base {
            let choice = self.pending.pop()?;
            self.defer_earlier(choice);
            if self.follow(code, choice.index, choice.last)? {
                self.pending.truncate(base);
                return Some(true);
            }
        }
        Some(false)
    }

    fn defer_earlier(&mut self, choice: Choice) {
        if choice.first < choice.last {
            self.pending.push(Choice { last: choice.last - 1, ..choice });
        }
    }

    fn follow(&mut self, code: &[Instruction], mut index: usize, mut at: usize) -> Option<bool> {
        while let Some(&instruction) = code.get(index) {
            self.fuel = self.fuel.checked_sub(1).filter(|_| self.pending.len() < PENDING_MAX)?;
            index += 1;
            match instruction {
                Instruction::Run { class, min, max } => {
                    let count = self.text[at..].iter().take(max).take_while(|&&byte| class >> byte & 1 == 1).count();
                    self.fuel = self.fuel.checked_sub(count / 2)?;
                    if count < min {
                        return Some(false);
                    }
                    self.defer_earlier(Choice { index, first: at + min, last: at + count });
                    at += count;
                }
                Instruction::Fork(length) => self.pending.push(Choice { index: index + length, first: at, last: at }),
                Instruction::Skip(length) => index += length,
                Instruction::Back(length) => index -= length,
                Instruction::Start if at > 0 => return Some(false),
                Instruction::End if at < self.text.len() => return Some(false),
                Instruction::Start | Instruction::End => {}
                Instruction::Lookahead { length, must_match } => {
                    if self.search(&code[..index + length], Choice { index, first: at, last: at })? != must_match {
                        return Some(false);
                    }
                    index += length;
                }
            }
        }
        Some(true)
    }
}

struct Parser<'a>(&'a str);

impl Parser<'_> {
    fn take(&mut self, prefix: &str) -> bool {
        self.0.strip_prefix(prefix).map(|rest| self.0 = rest).is_some()
    }

    fn byte(&mut self) -> Option<u8> {
        let first;
        (first, self.0) = self.0.split_at_checked(1)?;
        first.bytes().next().filter(|byte| LITERALS.contains(byte))
    }

    fn alternatives(&mut self) -> Option<Vec<Instruction>> {
        let mut code = self.sequence()?;
        while self.take("|") {
            let other = self.sequence()?;
            code = join(&[&[Instruction::Fork(code.len() + 1)], &code, &[Instruction::Skip(other.len())], &other])?;
        }
        Some(code)
    }

    fn sequence(&mut self) -> Option<Vec<Instruction>> {
        let mut code = Vec::new();
        while !self.0.is_empty() && !self.0.starts_with(['|', ')']) {
            code = join(&[&code, &self.term()?])?;
        }
        Some(code)
    }

    fn term(&mut self) -> Option<Vec<Instruction>> {
        let class = match self.byte()? {
            b'^' => return Some(vec![Instruction::Start]),
            b'$' => return Some(vec![Instruction::End]),
            b'(' => return self.group(),
            b'*' | b'+' | b'?' | b'{' | b'}' | b']' => return None,
            b'.' => !(1 << b'\n' | 1 << b'\r' | 1 << OTHER_NEWLINE),
            b'[' => self.class()?,
            b'\\' => self.escape()?,
            literal => 1 << literal,
        };
        self.counts().map(|(min, max)| vec![Instruction::Run { class, min, max }])
    }

    fn group(&mut self) -> Option<Vec<Instruction>> {
        let prefix = ["?=", "?!", "?:"].into_iter().find(|prefix| self.take(prefix));
        let body = self.alternatives().filter(|_| self.take(")"))?;
        if let Some(kind @ ("?=" | "?!")) = prefix {
            return join(&[&[Instruction::Lookahead { length: body.len(), must_match: kind == "?=" }], &body]);
        }
        let (min, max) = self.counts().filter(|(min, _)| min.saturating_mul(body.len().max(1)) <= INSTRUCTIONS_MAX)?;
        let optional = match max {
            usize::MAX => join(&[&[Instruction::Fork(body.len() + 1)], &body, &[Instruction::Back(body.len() + 2)]]),
            _ => (min..max)
                .try_fold(Vec::new(), |rest, _| join(&[&[Instruction::Fork(body.len() + rest.len())], &body, &rest])),
        };
        join(&[&body.repeat(min), &optional?])
    }

    fn counts(&mut self) -> Option<(usize, usize)> {
        let counts = match ["*", "+", "?", "{"].into_iter().find(|mark| self.take(mark)) {
            None => return Some((1, 1)),
            Some("*") => (0, usize::MAX),
            Some("+") => (1, usize::MAX),
            Some("?") => (0, 1),
            Some(_) => {
                let inside;
                (inside, self.0) = self.0.split_once('}').filter(|(inside, _)| !inside.contains('+'))?;
                let (min, max) = inside.split_once(',').unwrap_or((inside, inside));
                (min.parse().ok()?, if max.is_empty() { usize::MAX } else { max.parse().ok()? })
            }
        };
        // Laziness changes which match is found, not whether there is one.
        self.take("?");
        (counts.0 <= counts.1).then_some(counts)
    }

    fn class(&mut self) -> Option<Class> {
        let (is_negated, mut class) = (self.take("^"), 0);
        while class == 0 || !self.take("]") {
            let first = self.member()?;
            class |= first;
            if !self.0.starts_with("-]") && !self.0.starts_with("--") && self.take("-") {
                let last =
                    self.member().filter(|&last| first <= last && first.is_power_of_two() && last.is_power_of_two())?;
                class |= last | (last - first);
            }
        }
        Some(if is_negated { !class } else { class })
    }

    /// Dialects disagree on nested classes and on the operators for sets.
    fn member(&mut self) -> Option<Class> {
        match self.byte()? {
            b'[' | b']' => None,
            mark @ (b'&' | b'-' | b'~') if self.0.starts_with(char::from(mark)) => None,
            b'\\' => self.escape(),
            literal => Some(1 << literal),
        }
    }

    fn escape(&mut self) -> Option<Class> {
        Some(match self.byte()? {
            b'd' => DIGIT,
            b'D' => !DIGIT,
            b'w' => WORD,
            b'W' => !WORD,
            b's' => SPACE,
            b'S' => !SPACE,
            b'n' => 1 << b'\n',
            b'r' => 1 << b'\r',
            b't' => 1 << b'\t',
            mark if mark.is_ascii_punctuation() && !b"<>".contains(&mark) => 1 << mark,
            _ => return None,
        })
    }
}

fn join(parts: &[&[Instruction]]) -> Option<Vec<Instruction>> {
    Some(parts.concat()).filter(|code| code.len() <= INSTRUCTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::super::Patterns;
    use super::super::generator::{pattern, text};
    use types::Rng;

    #[test]
    fn text_that_is_not_ascii_pays_only_for_its_work() {
        let pattern = Patterns::default().compile("^((?!<script).)*$").unwrap();
        for (end, expected) in [("é", true), ("é<script", false)] {
            assert_eq!(pattern.is_match(&("a".repeat(1500) + end), &mut 10_000), Some(expected));
        }
    }

    #[test]
    fn it_agrees_with_the_engine() {
        let mut counts = [0; 2];
        for seed in 0..600 {
            let rng = &mut Rng::new(seed);
            let source = pattern(rng, 0);
            let Ok(part) = Patterns::default().part(&source, true) else { continue };
            let (Some(program), Some((engine, _))) = (&part.program, part.matchers.last()) else { continue };
            for _ in 0..40 {
                let text = text(rng);
                let Some((is_match, _)) = program.run(&text, 200) else { continue };
                assert_eq!(Some(is_match), engine.is_match(&text), "{source} on {text:?}");
                counts[usize::from(is_match)] += 1;
            }
        }
        assert!(counts.iter().all(|&count| count > 3000), "{counts:?}");
    }
}
