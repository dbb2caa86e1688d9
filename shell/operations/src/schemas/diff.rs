//! Lays a schema out in lines, and finds the lines in which two schemas differ.

use super::Definition;
use schema::Format;
use serde::de::IgnoredAny;
use std::fmt::Write;
use std::ops::Range;

/// A text that would grow beyond this by indentation is left as it is.
const PRETTY_BYTES_MAX: usize = 8 << 20;
/// Beyond this many changed lines, all between the first and the last change count as replaced. It bounds time and memory.
const EDITS_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Same,
    Removed,
    Added,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    pub change: Change,
    pub text: String,
}

impl Change {
    pub fn name(self) -> &'static str {
        match self {
            Change::Same => "same",
            Change::Removed => "removed",
            Change::Added => "added",
        }
    }
}

/// JSON is indented, and keeps its order and spelling. Protobuf is returned as it is.
pub fn pretty(format: Format, text: &str) -> String {
    let is_json = format != Format::Protobuf && serde_json::from_str::<IgnoredAny>(text).is_ok();
    is_json.then(|| indented(text)).flatten().unwrap_or_else(|| text.trim_end().to_owned())
}

fn indented(json: &str) -> Option<String> {
    let (mut out, mut depth, mut previous) = (String::new(), 0_usize, ' ');
    let (mut is_in_string, mut is_escaped) = (false, false);
    for next in json.chars() {
        if is_in_string {
            (is_in_string, is_escaped) = (is_escaped || next != '"', !is_escaped && next == '\\');
            out.push(next);
            continue;
        }
        if next.is_ascii_whitespace() {
            continue;
        }
        let (has_opened, closes) = (matches!(previous, '{' | '['), matches!(next, '}' | ']'));
        depth = (depth + usize::from(has_opened)).saturating_sub(usize::from(closes));
        if has_opened != closes || previous == ',' {
            out.push('\n');
            out.extend(std::iter::repeat_n("  ", depth));
        } else if previous == ':' {
            out.push(' ');
        }
        out.push(next);
        (previous, is_in_string) = (next, next == '"');
        if out.len() > PRETTY_BYTES_MAX {
            return None;
        }
    }
    Some(out)
}

/// All lines of both schemas in their pretty form, followed by a line for each reference.
pub fn schemas(old: &Definition, new: &Definition) -> Vec<Line> {
    let text = |definition: &Definition| {
        let mut text = pretty(definition.format, &definition.text);
        for reference in &definition.references {
            // Writing to a string cannot fail.
            let _ =
                write!(text, "\n// reference {}: {} version {}", reference.name, reference.subject, reference.version);
        }
        text
    };
    lines(&text(old), &text(new))
}

/// All lines of both texts, with as few as possible removed and added.
pub fn lines(old: &str, new: &str) -> Vec<Line> {
    let (old, new): (Vec<&str>, Vec<&str>) = (old.lines().collect(), new.lines().collect());
    let head = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(old, new)| old == new).count();
    let (removed, added) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    let middle = shortest_edit(removed, added)
        .unwrap_or_else(|| [vec![Change::Removed; removed.len()], vec![Change::Added; added.len()]].concat());
    let (mut old, mut new) = (old.iter(), new.iter());
    let line = |change| {
        let text = match change {
            Change::Same => old.next().and(new.next()),
            Change::Removed => old.next(),
            Change::Added => new.next(),
        };
        Some(Line { change, text: (*text?).to_owned() })
    };
    [vec![Change::Same; head], middle, vec![Change::Same; tail]].concat().into_iter().filter_map(line).collect()
}

/// Myers' algorithm. `rounds[edits][removals]` is how many old lines such an edit script can consume at most.
fn shortest_edit(old: &[&str], new: &[&str]) -> Option<Vec<Change>> {
    let mut rounds: Vec<Vec<usize>> = Vec::new();
    for edits in 0..=EDITS_MAX {
        let mut round = Vec::with_capacity(edits + 1);
        for removals in 0..=edits {
            let start = rounds.last().map_or(0, |previous| last_edit(previous, removals).1);
            let new_start = start - removals + (edits - removals);
            let same =
                old.iter().skip(start).zip(new.iter().skip(new_start)).take_while(|(old, new)| old == new).count();
            if start + same >= old.len() && new_start + same >= new.len() {
                return Some(script(&rounds, removals, start + same));
            }
            round.push(start + same);
        }
        rounds.push(round);
    }
    None
}

/// The edit that extends a script of the previous round furthest, and the old lines consumed after it.
fn last_edit(previous: &[usize], removals: usize) -> (Change, usize) {
    let by_removal = removals.checked_sub(1).map(|fewer| previous[fewer] + 1);
    match previous.get(removals) {
        Some(&by_addition) if Some(by_addition) >= by_removal => (Change::Added, by_addition),
        Some(_) | None => (Change::Removed, by_removal.unwrap_or(0)),
    }
}

fn script(rounds: &[Vec<usize>], mut removals: usize, mut consumed: usize) -> Vec<Change> {
    let mut changes = Vec::new();
    for previous in rounds.iter().rev() {
        let (change, start) = last_edit(previous, removals);
        changes.extend(std::iter::repeat_n(Change::Same, consumed - start).chain([change]));
        removals -= usize::from(change == Change::Removed);
        consumed = previous[removals];
    }
    changes.extend(std::iter::repeat_n(Change::Same, consumed));
    changes.reverse();
    changes
}

/// The hunks of a unified diff, with `context` lines around each change. Empty if nothing changed.
pub fn unified(lines: &[Line], context: usize) -> String {
    let mut hunks: Vec<Range<usize>> = Vec::new();
    for (at, _) in lines.iter().enumerate().filter(|(_, line)| line.change != Change::Same) {
        let around = at.saturating_sub(context)..at.saturating_add(context).saturating_add(1).min(lines.len());
        match hunks.last_mut() {
            Some(last) if last.end >= around.start => last.end = around.end,
            Some(_) | None => hunks.push(around),
        }
    }
    let (mut out, mut numbers, mut counted) = (String::new(), [0, 0], 0);
    let sizes = |lines: &[Line]| {
        [Change::Added, Change::Removed].map(|other| lines.iter().filter(|line| line.change != other).count())
    };
    for hunk in hunks {
        let (before, within) = (sizes(&lines[counted..hunk.start]), sizes(&lines[hunk.clone()]));
        (numbers, counted) = ([numbers[0] + before[0], numbers[1] + before[1]], hunk.start);
        let range = |side: usize| format!("{},{}", numbers[side] + usize::from(within[side] > 0), within[side]);
        out.push_str(&format!("@@ -{} +{} @@\n", range(0), range(1)));
        for Line { change, text } in &lines[hunk] {
            let sign = match change {
                Change::Same => " ",
                Change::Removed => "-",
                Change::Added => "+",
            };
            out.extend([sign, text, "\n"]);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use proptest::prelude::*;
    use serde_json::Value;

    fn side(lines: &[Line], without: Change) -> Vec<&str> {
        lines.iter().filter(|line| line.change != without).map(|line| line.text.as_str()).collect()
    }

    fn longest_common(old: &[String], new: &[String]) -> usize {
        let mut row = vec![0; new.len() + 1];
        for line in old {
            let above = row.clone();
            for (at, other) in new.iter().enumerate() {
                row[at + 1] = if line == other { above[at] + 1 } else { row[at].max(above[at + 1]) };
            }
        }
        row[new.len()]
    }

    fn json() -> impl Strategy<Value = Value> {
        let text = r#"[a-b"\\{}\[\],: \nč]{0,6}"#;
        let leaf = prop_oneof![Just(Value::Null), any::<i64>().prop_map(Value::from), text.prop_map(Value::from)];
        leaf.prop_recursive(4, 30, 4, move |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::vec((text, inner), 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn a_difference_has_both_texts_and_is_minimal(
            old in prop::collection::vec("[a-c]", 0..14),
            new in prop::collection::vec("[a-c]", 0..14),
        ) {
            let found = lines(&old.join("\n"), &new.join("\n"));
            prop_assert_eq!(side(&found, Change::Added), old.clone());
            prop_assert_eq!(side(&found, Change::Removed), new.clone());
            prop_assert_eq!(found.iter().filter(|line| line.change == Change::Same).count(), longest_common(&old, &new));
        }

        #[test]
        fn json_is_indented_like_serde_does_it(value in json()) {
            let expected = format!("{value:#}");
            prop_assert_eq!(&pretty(Format::Avro, &value.to_string()), &expected);
            prop_assert_eq!(&pretty(Format::Json, &expected), &expected);
        }
    }

    #[test]
    fn hunks_have_line_numbers_and_context() {
        expect![[r"
            @@ -1,3 +1,3 @@
             a
            -b
            +B
             c
            @@ -7,1 +7,2 @@
             g
            +h
        "]]
        .assert_eq(&unified(&lines("a\nb\nc\nd\ne\nf\ng", "a\nB\nc\nd\ne\nf\ng\nh"), 1));
        assert_eq!(unified(&lines("a", "a"), 3), "");
    }

    #[test]
    fn large_inputs_are_bounded() {
        let numbered = |prefix| (0..5000).map(|number| format!("{prefix}{number}\n")).collect::<String>();
        let found = lines(&numbered("a"), &numbered("b"));
        assert_eq!((side(&found, Change::Added).len(), side(&found, Change::Removed).len()), (5000, 5000));
        let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
        assert_eq!(pretty(Format::Json, &deep), deep);
    }
}
