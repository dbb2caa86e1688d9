//! Tells the user when this binary is the mostly unoptimized one that a plain `cargo run` builds.

/// `None` in a release build.
pub const WARNING: Option<&str> = if cfg!(debug_assertions) {
    Some("this is a quick build, not the one to benchmark or deploy: for those, run `cargo build --release`")
} else {
    None
};

/// For the commands that measure performance. Standard output is left to their results.
pub fn warn() {
    if let Some(warning) = WARNING {
        crate::notice!("warning: {warning}");
    }
}
