//! Coverage marks: named points in the code, by which a regression seed shows that it still meets its fault.
//!
//! The code that contains a mark cannot read it, so a mark changes no behavior.

use std::cell::RefCell;
use std::collections::BTreeSet;

/// Without debug assertions, marks compile to nothing.
pub const ENABLED: bool = cfg!(debug_assertions);

/// The names of the marks that were reached.
pub type Reached = BTreeSet<&'static str>;

thread_local! {
    static RECORDING: RefCell<Option<Reached>> = const { RefCell::new(None) };
}

/// Marks a situation that a line of `test/sim/seeds.txt` guards: `mark!("name")` or `mark!("name", condition)`.
///
/// The condition is evaluated only within [`record`](crate::marks::record), and must have no side effects.
#[macro_export]
macro_rules! mark {
    ($name:literal $(, $condition:expr)? $(,)?) => {
        if $crate::marks::ENABLED && $crate::marks::is_recording() $(&& $condition)? {
            $crate::marks::reach($name);
        }
    };
}

/// Runs `work`, and returns the marks that it reached on this thread. Calls do not nest.
pub fn record<T>(work: impl FnOnce() -> T) -> (T, Reached) {
    RECORDING.set(Some(Reached::new()));
    let result = work();
    (result, RECORDING.take().unwrap_or_default())
}

#[doc(hidden)]
#[must_use]
pub fn is_recording() -> bool {
    RECORDING.with_borrow(Option::is_some)
}

#[doc(hidden)]
pub fn reach(name: &'static str) {
    RECORDING.with_borrow_mut(|recording| {
        if let Some(reached) = recording {
            reached.insert(name);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::{ENABLED, record};

    fn classify(number: u32) {
        mark!("any");
        mark!("special", number < 10 || number.is_multiple_of(7));
    }

    #[test]
    fn a_recording_has_only_its_own_marks_whose_conditions_held() {
        let reached = |number| Vec::from_iter(record(|| classify(number)).1);
        classify(1);
        assert_eq!(reached(50), if ENABLED { vec!["any"] } else { vec![] });
        assert_eq!(reached(5), if ENABLED { vec!["any", "special"] } else { vec![] });
    }

    #[test]
    fn a_condition_is_not_evaluated_outside_a_recording() {
        let fail = || -> bool { panic!("the condition was evaluated") };
        mark!("never", fail());
    }
}
