//! Rewrites the statements that `protox` cannot parse into ones that it can, and keeps their lines: those of editions,
//! `extensions 5 [...]`, and the invalid ones that Karapace prints for a descriptor.

use super::bounds::{NAME_BYTES_MAX, at_most, is_identifier, tokens};
use super::declarations::qualified;
use super::dialect::{Dialect, Syntax, VISIBILITIES};
use crate::Error;
use std::collections::BTreeSet;

type Token<'a> = (usize, &'a str);

#[derive(Default)]
pub struct Lowered {
    pub text: String,
    pub dialect: Dialect,
    pub flaws: BTreeSet<&'static str>,
}

/// Syntax errors are left to the parser.
pub fn lower(text: &str) -> Result<Lowered, Error> {
    let mut lowering = Lowering { source: text, copied: 0, blocks: Vec::new(), out: Lowered::default() };
    let (mut statement, mut depth) = (Vec::<Token<'_>>::new(), 0_usize);
    for token in tokens(text) {
        statement.push(token);
        match token.1 {
            "[" => depth += 1,
            "{" if depth > 0 || statement[0].1 == "option" => depth += 1,
            "]" | "}" if depth > 0 => depth -= 1,
            ";" | "{" | "}" if depth == 0 => lowering.statement(&std::mem::take(&mut statement))?,
            _ => {}
        }
    }
    lowering.replace((text.len(), ""), "");
    Ok(lowering.out)
}

struct Lowering<'a> {
    source: &'a str,
    copied: usize,
    blocks: Vec<Block>,
    out: Lowered,
}

struct Block {
    name: String,
    has_labels: bool,
}

impl Lowering<'_> {
    fn statement(&mut self, tokens: &[Token<'_>]) -> Result<(), Error> {
        let words = Vec::from_iter(tokens.iter().map(|token| token.1));
        let (syntax, has_labels) = (self.out.dialect.syntax, self.blocks.last().is_some_and(|it| it.has_labels));
        let is_after_2023 = matches!(syntax, Syntax::Edition(name, _) if name > "2023");
        match words[..] {
            [.., "}"] => drop(self.blocks.pop()),
            ["syntax", "=", name, ..] if self.blocks.is_empty() && unquoted(name) != "proto2" => {
                self.out.dialect.syntax = Syntax::Proto3;
            }
            ["edition", "=", name, ";"] if self.blocks.is_empty() && is_string(name) => {
                self.out.dialect.syntax = Syntax::edition(unquoted(name))?;
                self.replace(tokens[0], "syntax");
                self.replace(tokens[2], "'proto2'");
            }
            ["import", "option", name, ";"] if is_after_2023 => {
                self.out.dialect.option_imports.push(unquoted(name).to_owned());
                self.replace(tokens[1], "");
            }
            [keyword @ ("local" | "export"), kind @ ("message" | "enum"), name, "{"] if is_after_2023 => {
                let name = self.open(name, kind == "message")?;
                self.out
                    .dialect
                    .visibilities
                    .extend(VISIBILITIES.into_iter().find(|it| it.0 == keyword).map(|it| (name, it)));
                self.replace(tokens[0], "");
            }
            ["optional" | "required" | "group", next, ..] | ["repeated", next @ "group", ..]
                if syntax.is_edition() && next != "=" =>
            {
                let line = self.source[..tokens[0].0].matches('\n').count() + 1;
                return Err(Error(format!(
                    "line {line}: an edition has features in place of optional, required and group"
                )));
            }
            [kind, name, .., "{"] => drop(self.open(name, !matches!(kind, "enum" | "oneof" | "service" | "rpc"))?),
            ["reserved", next, ..] if next != "=" => self.reserved(tokens),
            ["extensions", ..] => self.extensions(tokens),
            ["option" | "optional" | "required" | "repeated", ..] | ["map", "<", ..] => {}
            _ if has_labels && syntax != Syntax::Proto3 && words.contains(&"=") => {
                if syntax == Syntax::Proto2 {
                    self.out.flaws.insert("a field of proto2 needs the label optional, required or repeated");
                }
                self.replace((tokens[0].0, ""), "optional ");
            }
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, name: &str, has_labels: bool) -> Result<String, Error> {
        let name = qualified(self.blocks.last().map_or("", |outer| &outer.name), name);
        // A oneof or an `extend` is no part of a full name, so the exact limit is checked later.
        at_most(name.len() / 4, NAME_BYTES_MAX, "bytes in a full name")?;
        self.blocks.push(Block { name: name.clone(), has_labels });
        Ok(name)
    }

    fn reserved(&mut self, tokens: &[Token<'_>]) {
        for (index, window) in tokens.windows(3).enumerate() {
            let [(_, before), token, (_, after)] = *window else { continue };
            if is_identifier(token.1) && (index == 0 || before == ",") && self.out.dialect.syntax.is_edition() {
                self.replace(token, &format!("'{}'", token.1));
            } else if token.1 == "," && is_string(before) != is_string(after) {
                self.out.flaws.insert("one reserved statement cannot have both numbers and names");
                self.replace(token, "; reserved ");
            }
        }
    }

    fn extensions(&mut self, tokens: &[Token<'_>]) {
        let end = tokens.iter().position(|token| token.1 == "[").unwrap_or_default();
        if let [.., (_, "extensions" | ","), number] = tokens[..end] {
            self.replace(number, &format!("{0} to {0}", number.1));
        }
    }

    fn replace(&mut self, (position, old): Token<'_>, new: &str) {
        self.out.text.extend([&self.source[self.copied..position], new]);
        self.copied = position + old.len();
    }
}

fn is_string(token: &str) -> bool {
    token.starts_with(['"', '\''])
}

fn unquoted(token: &str) -> &str {
    token.trim_matches(['"', '\''])
}
