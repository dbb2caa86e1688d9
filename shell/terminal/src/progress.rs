//! Draws progress bars on standard error.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use operations::session::Progress;
pub use operations::session::Unit;
use std::time::Duration;

/// Shows the progress of an operation as a bar.
pub struct Bar(pub ProgressBar);

impl Progress for Bar {
    fn is_visible(&self) -> bool {
        !self.0.is_hidden()
    }

    fn set_position(&self, position: u64) {
        self.0.set_position(position);
    }

    fn set_message(&self, message: String) {
        self.0.set_message(message);
    }

    fn warn(&self, warning: &str) {
        self.0.suspend(|| eprintln!("warning: {}", crate::table::printable(warning)));
    }

    fn finish(&self) {
        self.0.finish_and_clear();
    }
}

/// Formats a rate, such as `633 k/s`.
fn rate(per_second: f64) -> String {
    let units = [(1e9, " G"), (1e6, " M"), (1e3, " k"), (1.0, "")];
    let (unit, name) = units.into_iter().find(|(unit, _)| per_second >= *unit).unwrap_or((1.0, ""));
    let shown = per_second / unit;
    // Three digits are enough.
    if shown < 10.0 && !name.is_empty() { format!("{shown:.1}{name}/s") } else { format!("{shown:.0}{name}/s") }
}

pub fn bar(total: Option<u64>, unit: Unit) -> ProgressBar {
    let template = match (unit, total) {
        (Unit::Bytes, Some(_)) => "{wide_bar} {percent}% {bytes}/{total_bytes} {bytes_per_sec}, {eta} left {msg}",
        (Unit::Bytes, None) => "{spinner} {bytes} {bytes_per_sec} ({elapsed}) {msg}",
        (Unit::Items, Some(_)) => "{wide_bar} {percent}% {human_pos}/{human_len} {per_sec}, {eta} left {msg}",
        (Unit::Items, None) => "{spinner} {human_pos} {per_sec} ({elapsed}) {msg}",
    };
    let style = ProgressStyle::with_template(template).expect("the template is well-formed");
    let style = style.with_key("per_sec", |state: &ProgressState, out: &mut dyn std::fmt::Write| {
        // Writing to a line in memory cannot fail.
        let _ = out.write_str(&rate(state.per_sec()));
    });
    let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr()).with_style(style);
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_formatted_with_units() {
        let rates = [(633_123.4, "633 k/s"), (9_500.0, "9.5 k/s"), (12.4, "12/s"), (0.0, "0/s"), (2.5e6, "2.5 M/s")];
        for (per_second, text) in rates {
            assert_eq!(rate(per_second), text);
        }
    }
}
