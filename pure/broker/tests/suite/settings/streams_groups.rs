//! The effects of the settings of streams groups.

use super::{Case, check};

pub fn cases() -> Vec<Case> {
    Vec::new()
}

#[test]
fn settings_have_their_effects() {
    check(&cases());
}
