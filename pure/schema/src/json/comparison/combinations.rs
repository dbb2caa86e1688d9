//! The rules for the reader's `anyOf`, `oneOf`, `not` and `if`.

use super::{Case, Comparison, Outcome, Part, Stop};
use crate::json::graph::{Id, Types};

impl<'g> Comparison<'g> {
    #[inline(never)]
    pub(super) fn compare_combinations(&mut self, case: &Case<'g>, target: Part) -> Outcome {
        let node = self.node(target);
        if !node.any_of.is_empty() {
            self.compare_union(case, target, false)?;
        }
        if !node.one_of.is_empty() && !self.has_same_one_of(case, target)? {
            self.compare_union(case, target, true)?;
        }
        if let Some(id) = node.not
            && !self.excludes(case, target.to(id))?
        {
            self.fail("NOT_TYPE_EXTENDED", &["not"], format_args!("the reader may exclude values of the writer"))?;
        }
        node.condition.map_or(Ok(()), |condition| self.compare_condition(case, target, target.to(condition)))
    }

    fn has_same_one_of(&mut self, case: &Case<'g>, target: Part) -> Result<bool, Stop> {
        let read = &self.node(target).one_of;
        'parts: for &(part, node) in case.parts.iter().filter(|(_, node)| node.one_of.len() == read.len()) {
            for (&written, &read) in node.one_of.iter().zip(read) {
                if !self.is_same(part.to(written), target.to(read))? {
                    continue 'parts;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Each type may have its own branch, as when `["null", "string"]` becomes a union.
    fn compare_union(&mut self, case: &Case<'g>, target: Part, is_exclusive: bool) -> Outcome {
        let node = self.node(target);
        let (keyword, branches) = if is_exclusive { ("oneOf", &node.one_of) } else { ("anyOf", &node.any_of) };
        // The writer's union is split next, and trying every pair of branches before that would be quadratic.
        if self.open_union(case)?.is_some() {
            return Err(Stop);
        }
        for types in (case.types & node.assertions.types).each() {
            let case = self.case(&case.given, types)?;
            if self.is_empty(&case, 0)? {
                continue;
            }
            match self.find_branch(&case, target, branches)? {
                Some(index) if is_exclusive => self.require_exclusive(&case, target, index)?,
                Some(_) => {}
                None if self.is_reporting => self.report_branches(&case, target, keyword, branches)?,
                None => return Err(Stop),
            }
        }
        Ok(())
    }

    fn find_branch(&mut self, case: &Case<'g>, target: Part, branches: &[Id]) -> Result<Option<usize>, Stop> {
        let start = self.last_branches.get(&target).copied().unwrap_or(0);
        for index in (0..branches.len()).map(|offset| (start + offset) % branches.len()) {
            self.spend(1)?;
            if self.holds(&case.goal(target.to(branches[index]))) {
                self.last_branches.insert(target, index);
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    #[inline(never)]
    fn require_exclusive(&mut self, case: &Case<'g>, target: Part, index: usize) -> Outcome {
        for (other, &id) in self.node(target).one_of.iter().enumerate() {
            if other != index && !self.excludes(case, target.to(id))? {
                let (first, second) = (index.min(other), index.max(other));
                let problem = format_args!(
                    "a value of the writer may match both schema {first} and schema {second} of the reader, which \
                     oneOf refuses. Use anyOf, or tell them apart with a required property"
                );
                return self.fail("COMBINED_TYPE_SUBSCHEMAS_CHANGED", &["oneOf"], problem);
            }
        }
        Ok(())
    }

    /// If only one branch has the type, as in a nullable property, its own reasons follow.
    #[inline(never)]
    fn report_branches(&mut self, case: &Case<'g>, target: Part, keyword: &str, branches: &[Id]) -> Outcome {
        let mut candidates = Vec::new();
        for (index, &id) in branches.iter().enumerate() {
            let both = self.case(&[&case.given[..], &[target.to(id)]].concat(), case.types)?;
            if both.types != Types::NONE {
                candidates.push((self.is_empty(&both, 1)?, index));
            }
        }
        if candidates.len() > 1 {
            candidates.retain(|(has_other_tag, _)| !has_other_tag);
        }
        let kind = if candidates.is_empty() { "SUM_TYPE_NARROWED" } else { "COMBINED_TYPE_SUBSCHEMAS_CHANGED" };
        let types = case.types;
        self.fail(kind, &[keyword], format_args!("no schema of the reader accepts every {types} of the writer"))?;
        let [(_, index)] = candidates[..] else { return Ok(()) };
        self.require(&case.goal(target.to(branches[index])), &[keyword, &index.to_string()])
    }

    #[inline(never)]
    fn compare_condition(&mut self, case: &Case<'g>, target: Part, condition: Part) -> Outcome {
        let (mut then, mut otherwise) = (vec![condition], Vec::new());
        for &(part, node) in &case.parts {
            if let Some(id) = node.condition
                && self.is_same(part.to(id), condition)?
            {
                then.extend(node.then.map(|id| part.to(id)));
                otherwise.extend(node.otherwise.map(|id| part.to(id)));
            }
        }
        let node = self.node(target);
        if let Some(id) = node.then
            && !self.excludes(case, condition)?
        {
            self.require(&case.goal_with(&then, target.to(id)), &["then"])?;
        }
        if let Some(id) = node.otherwise
            && !self.holds(&case.goal(condition))
        {
            self.require(&case.goal_with(&otherwise, target.to(id)), &["else"])?;
        }
        Ok(())
    }
}
