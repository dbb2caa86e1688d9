//! The compatibility levels.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compatibility {
    /// The new schema reads the data of earlier ones.
    pub(crate) is_backward: bool,
    /// Earlier schemas read the data of the new one.
    pub(crate) is_forward: bool,
    /// Every earlier version counts, not only the latest.
    pub(crate) is_transitive: bool,
    name: &'static str,
}

impl Compatibility {
    pub const NAMES: [&str; 7] =
        ["NONE", "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE"];

    /// The name may be in any case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Compatibility> {
        let name = Compatibility::NAMES.into_iter().find(|known| known.eq_ignore_ascii_case(name))?;
        let is_full = name.starts_with("FULL");
        Some(Compatibility {
            is_backward: is_full || name.starts_with("BACKWARD"),
            is_forward: is_full || name.starts_with("FORWARD"),
            is_transitive: name.ends_with("_TRANSITIVE"),
            name,
        })
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        self.name
    }
}
