//! The rules for arrays and tuples.

use super::scalars::Limits;
use super::{Case, Comparison, Goal, Outcome, Part, Stop};
use crate::json::graph::{Counts, Types};

const ITEMS: Limits =
    [["minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"], ["maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"]];
const CONTAINS: Limits = [
    ["minContains", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"],
    ["maxContains", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"],
];

impl<'g> Comparison<'g> {
    #[inline(never)]
    pub(super) fn compare_arrays(&mut self, case: &Case<'g>, target: Part) -> Outcome {
        let read = &self.node(target).assertions;
        let mut counts = case.counts(|assertions| assertions.item_count);
        if self.is_forbidden(&item(case, prefix_length(case)))? {
            counts.max = counts.max.min(prefix_length(case));
        }
        self.compare_counts(counts, read.item_count, &ITEMS)?;
        if read.has_unique_items && counts.max > 1 && !case.assertions().any(|written| written.has_unique_items) {
            let problem = format_args!("the reader needs unique items, and the writer does not");
            self.fail("UNIQUE_ITEMS_ADDED", &["uniqueItems"], problem)?;
        }
        // All positions after both prefixes are alike, so one stands for them.
        let positions = prefix_length(case).max(self.node(target).prefix_items.len()) + 1;
        for position in 0..positions.min(case.counts(|assertions| assertions.item_count).max) {
            self.compare_item(case, target, position)?;
        }
        self.compare_unevaluated_items(case, target)?;
        self.compare_contains(case, target, counts)
    }

    pub(super) fn is_forbidden(&mut self, given: &[Part]) -> Result<bool, Stop> {
        Ok(self.case(given, Types::ALL)?.types == Types::NONE)
    }

    fn compare_item(&mut self, case: &Case<'g>, target: Part, position: usize) -> Outcome {
        let node = self.node(target);
        self.spend(case.parts.len())?;
        let Some(id) = node.prefix_items.get(position).copied().or(node.items) else { return Ok(()) };
        let goal = Goal::new(&item(case, position), Types::ALL, target.to(id));
        let is_written = position < prefix_length(case);
        let is_read = position < node.prefix_items.len();
        let index = position.to_string();
        let steps: &[&str] = match (is_written || is_read, position) {
            (true, _) => &["items", &index],
            (false, 0) => &["items"],
            (false, _) => &["additionalItems"],
        };
        if !self.is_reporting || (is_written && is_read) || (!is_written && !is_read && position == 0) {
            return self.require(&goal, steps);
        }
        let (kind, problem) = match (is_written, is_read, self.is_forbidden(&[goal.target])?) {
            (false, true, _) if goal.given.is_empty() => {
                ("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", "the reader restricts an item that may be anything in the writer")
            }
            (false, true, _) => (
                "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "the reader's item does not accept all additional items of the writer",
            ),
            (true, _, true) => {
                ("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the writer has an item that the reader does not allow")
            }
            (true, _, false) => (
                "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "the writer has an item that the reader's additional items do not cover",
            ),
            (false, false, true) => {
                ("ADDITIONAL_ITEMS_REMOVED", "the writer allows additional items, and the reader does not")
            }
            (false, false, false) if goal.given.is_empty() => {
                ("ADDITIONAL_ITEMS_NARROWED", "the reader restricts additional items, and the writer does not")
            }
            (false, false, false) => return self.require(&goal, steps),
        };
        self.require_as(&goal, kind, steps, problem)
    }

    #[inline(never)]
    fn compare_unevaluated_items(&mut self, case: &Case<'g>, target: Part) -> Outcome {
        let Some(id) = self.node(target).unevaluated_items else { return Ok(()) };
        let read = self.case(&[target], Types::ALL)?;
        if read.parts.iter().any(|(_, node)| node.items.is_some()) {
            return Ok(());
        }
        let closing = self.closing_items(case)?;
        let last = closing.iter().map(|(start, _)| *start).fold(prefix_length(case), usize::max);
        for position in prefix_length(&read)..=last.max(prefix_length(&read)) {
            self.spend(case.parts.len())?;
            let mut given = item(case, position);
            given.extend(closing.iter().filter(|(start, _)| position >= *start).map(|(_, part)| *part));
            let goal = Goal::new(&given, Types::ALL, target.to(id));
            let problem = "the writer allows items that the reader's unevaluatedItems may refuse";
            self.require_as(&goal, "UNEVALUATED_ITEMS_NARROWED", &["unevaluatedItems"], problem)?;
        }
        Ok(())
    }

    /// Each `unevaluatedItems` of the case, with the position from which it surely applies.
    fn closing_items(&mut self, case: &Case<'g>) -> Result<Vec<(usize, Part)>, Stop> {
        let mut closing = Vec::new();
        for &(part, node) in &case.parts {
            let Some(id) = node.unevaluated_items else { continue };
            let scope = self.scope(part)?;
            let may_evaluate_any = scope.iter().any(|&(inner, node)| {
                node.items.or(node.contains).is_some() || (inner != part && node.unevaluated_items.is_some())
            });
            let start = scope.iter().map(|(_, node)| node.prefix_items.len()).max().unwrap_or(0);
            closing.extend((!may_evaluate_any).then_some((start, part.to(id))));
        }
        Ok(closing)
    }

    /// The reader's `contains` matches at least as many items as a narrower one, and at most as many as a wider one.
    #[inline(never)]
    fn compare_contains(&mut self, case: &Case<'g>, target: Part, items: Counts) -> Outcome {
        let node = self.node(target);
        let Some(read) = node.contains.map(|id| target.to(id)) else { return Ok(()) };
        let mut matches = Counts { min: 0, max: items.max };
        for &(part, written) in &case.parts {
            let Some(contains) = written.contains.map(|id| part.to(id)) else { continue };
            if self.holds(&Goal::new(&[contains], Types::ALL, read)) {
                matches.min = matches.min.max(written.assertions.contains_count.min);
            }
            if self.holds(&Goal::new(&[read], Types::ALL, contains)) {
                matches.max = matches.max.min(written.assertions.contains_count.max);
            }
        }
        self.compare_counts(matches, node.assertions.contains_count, &CONTAINS)
    }
}

fn prefix_length(case: &Case<'_>) -> usize {
    case.parts.iter().map(|(_, node)| node.prefix_items.len()).max().unwrap_or(0)
}

/// The subschemas that apply to an item.
fn item(case: &Case<'_>, position: usize) -> Vec<Part> {
    let parts = case.parts.iter();
    parts.filter_map(|(part, node)| Some(part.to(node.prefix_items.get(position).copied().or(node.items)?))).collect()
}
