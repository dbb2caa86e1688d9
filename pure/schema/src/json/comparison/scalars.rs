//! The rules for types, enums, numbers and strings.

use super::{Case, Comparison, Outcome};
use crate::json::graph::{Bound, Counts, Node, Types};
use crate::json::number::Number;
use crate::json::text::quoted;

/// For a minimum and then a maximum: the keyword, and the kinds for adding it and for tightening it.
pub(super) type Limits = [[&'static str; 3]; 2];

const LENGTH: Limits = [
    ["minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"],
    ["maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"],
];

impl<'g> Comparison<'g> {
    #[inline(never)]
    pub(super) fn compare_scalars(&mut self, case: &Case<'g>, node: &Node) -> Outcome {
        let (written, read) = (case.types, node.assertions.types);
        let refused = written.without(read);
        if refused != Types::NONE {
            let is_narrowed = refused == Types::FRACTION || (written.overlaps(read) && written != Types::ALL);
            let kind = if is_narrowed { "TYPE_NARROWED" } else { "TYPE_CHANGED" };
            self.fail(kind, &[], format_args!("the writer allows {written}, and the reader allows {read}"))?;
        }
        if written.overlaps(read) {
            self.compare_values(case, node)?;
        }
        if (written & read).overlaps(Types::NUMBER) {
            self.compare_bound(case.bound(|assertions| assertions.minimum), node.assertions.minimum)?;
            self.compare_bound(case.bound(|assertions| assertions.maximum), node.assertions.maximum)?;
            self.compare_multiples(case, node)?;
        }
        if (written & read).overlaps(Types::STRING) {
            self.compare_counts(case.counts(|assertions| assertions.length), node.assertions.length, &LENGTH)?;
            self.compare_patterns(case, node)?;
        }
        Ok(())
    }

    fn compare_values(&mut self, case: &Case<'g>, node: &Node) -> Outcome {
        let Some(read) = &node.assertions.values else { return Ok(()) };
        let Some(written) = self.values(case)? else {
            let problem = format_args!("the reader allows only the listed values, and the writer allows others");
            return self.fail("ENUM_ARRAY_NARROWED", &["enum"], problem);
        };
        let Some(missing) = written.iter().find(|value| !read.contains(**value)) else { return Ok(()) };
        let is_subset = written.iter().filter(|value| read.contains(**value)).count() == read.len();
        let kind = if is_subset { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
        self.fail(kind, &["enum"], format_args!("the writer allows {missing}, and the reader does not"))
    }

    fn compare_bound(&mut self, written: Option<Bound>, read: Option<Bound>) -> Outcome {
        let Some(read) = read.filter(|read| !written.is_some_and(|written| read.covers(written))) else {
            return Ok(());
        };
        let [added, tightened] = match (read.side.is_gt(), read.is_exclusive) {
            (true, false) => ["MINIMUM_ADDED", "MINIMUM_INCREASED"],
            (true, true) => ["EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"],
            (false, false) => ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"],
            (false, true) => ["EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"],
        };
        let (keyword, number) = (read.keyword(), read.number);
        let (kind, theirs) = match written {
            Some(written) => (tightened, format!("{} {}", written.keyword(), written.number)),
            None => (added, "none".to_owned()),
        };
        self.fail(kind, &[keyword], format_args!("the reader has {keyword} {number}, and the writer has {theirs}"))
    }

    fn compare_multiples(&mut self, case: &Case<'g>, node: &Node) -> Outcome {
        let Some(read) = node.assertions.multiple_of else { return Ok(()) };
        let written = || case.assertions().filter_map(|assertions| assertions.multiple_of);
        let of_integers = (!case.types.overlaps(Types::FRACTION)).then_some(Number::Unsigned(1));
        if written().chain(of_integers).any(|written| written.is_multiple_of(read)) {
            return Ok(());
        }
        let (kind, theirs) = match written().next() {
            Some(written) if read.is_multiple_of(written) => ("MULTIPLE_OF_EXPANDED", written.to_string()),
            Some(written) => ("MULTIPLE_OF_CHANGED", written.to_string()),
            None => ("MULTIPLE_OF_ADDED", "none".to_owned()),
        };
        self.fail(kind, &["multipleOf"], format_args!("the reader has multipleOf {read}, and the writer has {theirs}"))
    }

    fn compare_patterns(&mut self, case: &Case<'g>, node: &Node) -> Outcome {
        let Some(read) = &node.assertions.pattern else { return Ok(()) };
        let written = || case.assertions().filter_map(|assertions| assertions.pattern.as_ref());
        if written().any(|written| written == read) {
            return Ok(());
        }
        let (kind, theirs) = match written().next() {
            Some(written) => ("PATTERN_CHANGED", quoted(&written.source)),
            None => ("PATTERN_ADDED", "none".to_owned()),
        };
        let ours = quoted(&read.source);
        self.fail(kind, &["pattern"], format_args!("the reader has the pattern {ours}, and the writer has {theirs}"))
    }

    #[inline(never)]
    pub(super) fn compare_counts(&mut self, written: Counts, read: Counts, limits: &Limits) -> Outcome {
        let sides = [
            (read.min > written.min, read.min, written.min, Counts::ANY.min),
            (read.max < written.max, read.max, written.max, Counts::ANY.max),
        ];
        for ((is_tighter, ours, theirs, absent), &[keyword, added, tightened]) in sides.into_iter().zip(limits) {
            if is_tighter {
                let (kind, theirs) =
                    if theirs == absent { (added, "none".to_owned()) } else { (tightened, theirs.to_string()) };
                let problem = format_args!("the reader has {keyword} {ours}, and the writer has {theirs}");
                self.fail(kind, &[keyword], problem)?;
            }
        }
        Ok(())
    }
}
