//! Config provider placeholders, compared with a regular expression for the same grammar.

use regex_lite::{Captures, Regex};
use std::sync::LazyLock;
use types::Rng;
use vltava_client::sources::Providers;

const PIECES: &[&str] = &["$", "{", "}", "${", ":", "env", "A", "ž", "${env:A}", "${env:"];
static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$\{[^}]*:[^}]*\}").expect("it is valid"));

pub fn run(rng: &mut Rng) {
    let value: String = (0..rng.below(8)).map(|_| *crate::pick(rng, PIECES)).collect();
    let mut is_resolvable = true;
    let expected = PLACEHOLDER.replace_all(&value, |found: &Captures<'_>| {
        is_resolvable &= ["${env:A}", "${env::A}"].contains(&&found[0]);
        "${"
    });
    let providers = Providers::new([("config.providers", "env")], [("A".to_owned(), "${".to_owned())]);
    assert_eq!(providers.resolve(&value).ok().as_deref(), is_resolvable.then_some(&*expected), "{value}");
}
