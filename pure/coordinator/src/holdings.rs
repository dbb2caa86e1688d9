//! The estimated memory of a coordinator's groups or transactional ids, by name and by family.

use std::collections::BTreeMap;
use types::Text;
use types::fair_share::pattern;

/// The entry of a name in here.
const NAME_BYTES: usize = 128;

#[derive(Debug, Default)]
pub struct Holdings {
    names: BTreeMap<Text, usize>,
    families: BTreeMap<Text, Family>,
    bytes: usize,
}

/// The names that have the same [`pattern`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Family {
    pub names: usize,
    pub bytes: usize,
}

/// What a command would add to a coordinator, if it can be refused without harm to what exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth<'a> {
    /// A group or transactional id.
    Name(&'a str),
    /// A member beyond the most that its group has had, whose members hold these bytes.
    Member { group_bytes: usize },
    /// Offsets of further partitions, or longer metadata, for the group of this name, which may be new.
    Offsets { name: &'a str, bytes: usize, is_new: bool },
}

impl Holdings {
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[must_use]
    pub fn families(&self) -> &BTreeMap<Text, Family> {
        &self.families
    }

    /// What `set` was given for the name.
    pub(crate) fn of(&self, name: &Text) -> usize {
        self.names.get(name).map_or(0, |bytes| bytes - NAME_BYTES)
    }

    /// `None` removes the name.
    pub(crate) fn set(&mut self, name: &Text, bytes: Option<usize>) {
        let now = bytes.map(|bytes| bytes + NAME_BYTES);
        let before = match (self.names.get_mut(name), now) {
            (Some(known), Some(now)) => Some(std::mem::replace(known, now)),
            (None, Some(now)) => self.names.insert(name.detached(), now),
            (_, None) => self.names.remove(name),
        };
        if now == before {
            return;
        }
        let key = Text::from(pattern(name));
        let family = self.families.entry(key.clone()).or_default();
        family.names = family.names + usize::from(now.is_some()) - usize::from(before.is_some());
        let (now, before) = (now.unwrap_or(0), before.unwrap_or(0));
        family.bytes = family.bytes + now - before;
        self.bytes = self.bytes + now - before;
        if family.names == 0 {
            self.families.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_removed_is_subtracted() {
        let mut holdings = Holdings::default();
        for (name, bytes) in [("a-1", 100), ("a-2", 200), ("a-1", 50), ("z", 1)] {
            holdings.set(&Text::from(name), Some(bytes));
        }
        assert_eq!(holdings.families()[&Text::from("a-*")], Family { names: 2, bytes: 250 + 2 * NAME_BYTES });
        ["a-1", "a-2", "z", "unknown"].into_iter().for_each(|name| holdings.set(&Text::from(name), None));
        assert_eq!((holdings.bytes(), holdings.families().len()), (0, 0));
    }
}
