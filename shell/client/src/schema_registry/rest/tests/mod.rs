//! Tests against canned responses, from a server on loopback.

mod http;
mod settings;

use super::*;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Properties from `NAME=VALUE` words.
fn properties(words: &str) -> Vec<(String, String)> {
    let pairs = words.split_whitespace().map(|word| word.split_once('=').expect("NAME=VALUE"));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn settings(urls: &str, words: &str) -> Result<Settings, String> {
    Settings::new(Some(urls), &properties(words), TIMEOUT).map(|settings| settings.expect("there is a URL"))
}
