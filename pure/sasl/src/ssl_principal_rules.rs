//! `ssl.principal.mapping.rules`: maps a distinguished name, such as `CN=alice,OU=rivers`, to a user name, with Kafka's
//! semantics.

use regex_lite::Regex;

/// The mapping rules in order. The first match applies.
#[derive(Debug)]
pub struct SslPrincipalRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// The unchanged distinguished name.
    Default,
    Custom(Box<Custom>),
}

#[derive(Debug)]
struct Custom {
    /// The pattern, anchored to match the whole name.
    all: Regex,
    /// The unanchored pattern, for the replacement.
    part: Regex,
    replacement: Vec<Piece>,
    case: Option<Case>,
}

#[derive(Debug)]
pub(crate) enum Piece {
    Text(char),
    Group(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Case {
    Lower,
    Upper,
}

impl Case {
    pub(crate) fn apply(case: Option<Case>, name: String) -> String {
        match case {
            Some(Case::Lower) => name.to_lowercase(),
            Some(Case::Upper) => name.to_uppercase(),
            None => name,
        }
    }
}

/// What `$N` means in a replacement when the pattern has fewer groups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnknownGroup {
    Literal,
    Error,
}

impl SslPrincipalRules {
    /// Parses a comma-separated list of `RULE:pattern/replacement/[LU]` and `DEFAULT`.
    pub fn parse(text: &str) -> Result<SslPrincipalRules, String> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let (rule, after) = match rest.strip_prefix("RULE:") {
                Some(body) => parse_rule(body).map_err(|why| format!("{rest}: {why}"))?,
                None => {
                    let (word, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
                    match word.trim_end() {
                        "" => (None, after),
                        "DEFAULT" => (Some(Rule::Default), after),
                        other => return Err(format!("invalid rule {other}: {SYNTAX}")),
                    }
                }
            };
            rules.extend(rule);
            let after = after.trim_start();
            rest = match after.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if after.is_empty() => after,
                None => return Err(format!("unexpected {after} after a rule: {SYNTAX}")),
            };
        }
        Ok(SslPrincipalRules(rules))
    }

    /// The user name for a distinguished name; none if no rule matches.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(name.to_owned()),
            Rule::Custom(custom) => custom.all.is_match(name).then(|| custom.apply(name)),
        })
    }
}

const SYNTAX: &str =
    "expected DEFAULT or RULE:pattern/replacement/, optionally followed by L (lower case) or U (upper case)";

/// Parses a rule after its `RULE:` prefix, and returns the remaining input too.
fn parse_rule(body: &str) -> Result<(Option<Rule>, &str), String> {
    let (pattern, body) = until_slash(body).ok_or(SYNTAX)?;
    let (replacement, after) = until_slash(body).ok_or(SYNTAX)?;
    let (case, after) = match after.as_bytes().first() {
        Some(b'L') => (Some(Case::Lower), &after[1..]),
        Some(b'U') => (Some(Case::Upper), &after[1..]),
        _ => (None, after),
    };
    let part = compile(pattern)?;
    let replacement = pieces(replacement, part.captures_len() - 1, UnknownGroup::Literal)?;
    let all = compile(&format!("^(?:{pattern})$"))?;
    Ok((Some(Rule::Custom(Box::new(Custom { all, part, replacement, case }))), after))
}

pub(crate) fn compile(pattern: &str) -> Result<Regex, String> {
    Regex::new(&from_java(pattern))
        .map_err(|error| format!("invalid or unsupported regular expression {pattern}: {error}"))
}

/// Rewrites `\Q...\E`, which regex-lite lacks, and `\<` and `\>`, which it takes for word boundaries.
fn from_java(mut pattern: &str) -> String {
    let mut rewritten = String::new();
    while let Some((before, after)) = pattern.split_once('\\') {
        rewritten.push_str(before);
        let mut rest = after.chars();
        let escaped = rest.next();
        pattern = rest.as_str();
        match escaped {
            Some('Q') => {
                let (quoted, after) = pattern.split_once(r"\E").unwrap_or((pattern, ""));
                rewritten.push_str(&regex_lite::escape(quoted));
                pattern = after;
            }
            Some(literal @ ('<' | '>')) => rewritten.push(literal),
            other => rewritten.extend(std::iter::once('\\').chain(other)),
        }
    }
    rewritten + pattern
}

/// Splits at the first unescaped slash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let at = text.find(|character| {
        let is_end = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..at], &text[at + 1..]))
}

/// Parses a replacement as Java does: `$1` is a group, and a backslash escapes the next character.
pub(crate) fn pieces(text: &str, groups: usize, unknown: UnknownGroup) -> Result<Vec<Piece>, String> {
    let (mut pieces, mut characters) = (Vec::new(), text.chars().peekable());
    while let Some(character) = characters.next() {
        let digit = |character: &char| character.to_digit(10).map(|digit| digit as usize);
        pieces.push(match character {
            '\\' => Piece::Text(characters.next().ok_or("the replacement ends with an unescaped backslash")?),
            '$' => {
                let first = characters
                    .peek()
                    .and_then(digit)
                    .ok_or("a $ in the replacement must be followed by a group number")?;
                if first > groups && groups == 0 {
                    return Err(format!("the replacement refers to ${first}, but the pattern has no capture group"));
                }
                if first > groups && unknown == UnknownGroup::Error {
                    return Err(format!("the replacement refers to ${first}, but the pattern has fewer groups"));
                }
                if first > groups {
                    // Kafka keeps it as literal text.
                    pieces.push(Piece::Text('$'));
                    continue;
                }
                characters.next();
                let mut group = first;
                while let Some(longer) = characters.peek().and_then(digit).map(|digit| group * 10 + digit)
                    && longer <= groups
                {
                    group = longer;
                    characters.next();
                }
                Piece::Group(group)
            }
            other => Piece::Text(other),
        });
    }
    Ok(pieces)
}

impl Custom {
    fn apply(&self, name: &str) -> String {
        Case::apply(self.case, replace(name, &self.part, &self.replacement, usize::MAX))
    }
}

/// Replaces up to `count` matches. As in Java, an empty match may follow a non-empty one.
pub(crate) fn replace(name: &str, pattern: &Regex, replacement: &[Piece], mut count: usize) -> String {
    let (mut replaced, mut copied, mut from) = (String::new(), 0, 0);
    while count > 0
        && from <= name.len()
        && let Some(groups) = pattern.captures_at(name, from)
        && let Some(whole) = groups.get(0)
    {
        replaced.push_str(&name[copied..whole.start()]);
        for piece in replacement {
            match piece {
                Piece::Text(character) => replaced.push(*character),
                Piece::Group(group) => replaced.push_str(groups.get(*group).map_or("", |group| group.as_str())),
            }
        }
        count -= 1;
        copied = whole.end();
        let next = name[copied..].chars().next().map_or(1, char::len_utf8);
        from = if whole.is_empty() { copied + next } else { copied };
    }
    replaced.push_str(&name[copied..]);
    replaced
}
