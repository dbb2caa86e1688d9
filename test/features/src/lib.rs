//! Unifies the features of third-party crates. It has no code.
//!
//! Cargo resolves features for the selected packages only, so `cargo test -p CRATE` would compile its own variant of
//! every dependency and of everything above it. With this crate as a dev-dependency, all selections share one build.
//! `cargo xtask tidy` checks that.
