//! The JAAS grammar. Errors give a position and never quote the input: after a misplaced quote, any token may be part of a
//! password.
//!
//! Comments are `//` and `/* */`. A value with other characters than letters, digits and `$_-*.` is quoted, on one
//! line. The escapes are `\"`, `\\`, `\n`, `\r`, `\t`, `\a`, `\b`, `\f`, `\v` and octal ones such as `\101`. In a file,
//! `${NAME}` is a `-DNAME=VALUE` option, or `user.home`, `user.name`, `user.dir` or `/`. An unset name is an error, and
//! config providers do not apply.

use std::collections::BTreeMap;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    File,
    /// Also accepts punctuation in unquoted words and line breaks in quoted ones.
    Inline,
}

/// A login module as written.
#[derive(Clone)]
pub struct Entry {
    pub class: String,
    pub options: BTreeMap<String, String>,
    pub line: usize,
    pub is_sufficient: bool,
}

pub struct Parser<'a> {
    rest: &'a str,
    syntax: Syntax,
    line: usize,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str, syntax: Syntax) -> Parser<'a> {
        Parser { rest: text, syntax, line: 1 }
    }

    /// `NAME { ENTRY... };` up to the end of the input.
    pub fn sections(&mut self) -> Result<BTreeMap<String, Vec<Entry>>, String> {
        let mut sections = BTreeMap::new();
        while !self.is_at_end()? {
            let name = self.word("expected a section name, such as KafkaServer")?;
            if sections.contains_key(&name) {
                return Err(self.error("this section is defined twice"));
            }
            self.require('{', "expected `{` after the section name")?;
            let mut entries = Vec::new();
            while !self.accept('}')? {
                if self.is_at_end()? {
                    return Err(self.error("expected `};` at the end of the section"));
                }
                entries.push(self.entry()?);
            }
            self.require(';', "expected `;` after `}`")?;
            sections.insert(name, entries);
        }
        Ok(sections)
    }

    /// `CLASS FLAG NAME=VALUE... ;`
    pub fn entry(&mut self) -> Result<Entry, String> {
        let class = self.word("expected the class name of a login module")?;
        let line = self.line;
        let no_flag = "expected `required`, `requisite`, `sufficient` or `optional` after the class name";
        let flag = self.word(no_flag)?.to_ascii_lowercase();
        if !CONTROL_FLAGS.contains(&flag.as_str()) {
            return Err(self.error(no_flag));
        }
        let mut options = BTreeMap::new();
        while !self.accept(';')? {
            let name = self.word("expected an option of the login module, or the `;` at its end")?;
            self.require('=', "expected `=` after an option name (in a value, write a quote as \\\")")?;
            options.insert(name, self.word("expected a quoted value after `=`")?);
        }
        Ok(Entry { class, options, line, is_sufficient: flag == "sufficient" })
    }

    pub fn is_at_end(&mut self) -> Result<bool, String> {
        self.skip_blanks().map(|()| self.rest.is_empty())
    }

    pub fn error(&self, problem: &str) -> String {
        format!("line {}: {problem}", self.line)
    }

    fn accept(&mut self, sign: char) -> Result<bool, String> {
        self.skip_blanks().map(|()| self.next_if(|next| next == sign).is_some())
    }

    /// A missing sign is reported on the line of the token that it should follow.
    fn require(&mut self, sign: char, problem: &str) -> Result<(), String> {
        let error = self.error(problem);
        if self.accept(sign)? { Ok(()) } else { Err(error) }
    }

    fn word(&mut self, problem: &str) -> Result<String, String> {
        self.skip_blanks()?;
        if let Some(quote) = self.next_if(|next| matches!(next, '"' | '\'')) {
            let unclosed = self.error("a quote is not closed");
            return self.quoted(quote).ok_or(unclosed);
        }
        let syntax = self.syntax;
        let is_part = |next: char| match syntax {
            Syntax::File => next.is_ascii_alphanumeric() || "$_-*.".contains(next) || next >= '\u{a0}',
            Syntax::Inline => !next.is_whitespace() && !"=;\"".contains(next),
        };
        let mut word = String::new();
        while !self.rest.starts_with("/*")
            && let Some(next) = self.next_if(is_part)
        {
            word.push(next);
        }
        // Java would cut the value short here and drop the rest of the line.
        if self.rest.starts_with('/') && !self.rest[1..].starts_with(['/', '*']) {
            return Err(self.error("a value that contains `/` must be quoted"));
        }
        if word.is_empty() { Err(self.error(problem)) } else { Ok(word) }
    }

    fn quoted(&mut self, quote: char) -> Option<String> {
        let mut word = String::new();
        loop {
            match self.next_if(|_| true)? {
                '\\' => word.push(self.escaped()?),
                '\n' | '\r' if self.syntax == Syntax::File => return None,
                end if end == quote => return Some(word),
                plain => word.push(plain),
            }
        }
    }

    /// The escapes of Java's `StreamTokenizer`.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.next_if(|_| true)? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                let digits = std::iter::from_fn(|| self.next_if(|next| next.is_digit(8))?.to_digit(8));
                let digits = digits.take(if first <= '3' { 2 } else { 1 });
                char::from_u32(digits.fold(first.to_digit(8)?, |code, digit| code * 8 + digit))?
            }
            other => other,
        })
    }

    fn skip_blanks(&mut self) -> Result<(), String> {
        loop {
            if self.rest.starts_with("//") {
                while self.next_if(|next| !matches!(next, '\n' | '\r')).is_some() {}
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let (comment, rest) = comment.split_once("*/").ok_or_else(|| self.error("a comment is not closed"))?;
                self.line += comment.matches('\n').count();
                self.rest = rest;
            } else if self.next_if(char::is_whitespace).is_none() {
                return Ok(());
            }
        }
    }

    fn next_if(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|next| is_wanted(*next))?;
        self.rest = &self.rest[next.len_utf8()..];
        self.line += usize::from(next == '\n');
        Some(next)
    }
}
