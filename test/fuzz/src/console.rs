//! The web console's parsers: Host headers, cursors and JSON field filters.

use serde_json::{Value, json};
use types::Rng;
use web_console::parsers::{JsonField, cursor, host_name};

const PIECES: &[&str] =
    &["0", "7", "-1", "65536", "9223372036854775808", "a", ".", ":", "::1", ",", "[", "]", "@", "/", "=", "ž"];
const STEPS: &[&str] = &["a", "b", "0", "1", "ž\""];

pub fn run(rng: &mut Rng) {
    let text: String = (0..rng.below(8)).map(|_| *crate::pick(rng, PIECES)).collect();
    if let Some(host) = host_name(&text) {
        assert!(text.contains(&host) && !text.contains(['@', '/', ',']), "{text}");
    }
    if let Some(parsed) = cursor::parse(&text) {
        assert_eq!(cursor::format(&parsed).and_then(|text| cursor::parse(&text)), Some(parsed), "{text}");
    }
    json_field(rng, &text);
}

/// The streaming match agrees with a lookup in the parsed document.
fn json_field(rng: &mut Rng, noise: &str) {
    let document = value(rng, 3);
    let path: Vec<&str> = (0..=rng.below(3)).map(|_| *crate::pick(rng, STEPS)).collect();
    let found = document.pointer(&format!("/{}", path.join("/")));
    let mut bytes = document.to_string().into_bytes();
    let matches = |filter: String| JsonField::parse(&filter).expect("the path is valid").matches(&bytes);
    assert_eq!(matches(path.join(".")), found.is_some(), "{path:?} in {document}");
    let expected = value(rng, 0);
    let text = expected.as_str().map_or_else(|| expected.to_string(), str::to_owned);
    assert_eq!(
        matches(format!("{}={text}", path.join("."))),
        found == Some(&expected),
        "{path:?}={text} in {document}"
    );
    crate::damage::damage(rng, &mut bytes, 0);
    if let Some(field) = JsonField::parse(noise) {
        field.matches(&bytes);
    }
}

fn value(rng: &mut Rng, depth: u32) -> Value {
    match rng.below(if depth == 0 { 1 } else { 4 }) {
        0 => crate::pick(
            rng,
            &[
                json!(null),
                json!(true),
                json!(u64::MAX),
                json!(u64::MAX - 1),
                json!(i64::MIN),
                json!(0.5),
                json!("x=\n"),
            ],
        )
        .clone(),
        1 => (0..rng.below(3)).map(|_| value(rng, depth - 1)).collect(),
        _ => (0..rng.below(5)).map(|_| (*crate::pick(rng, STEPS), value(rng, depth - 1))).collect(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_properties_hold_for_fixed_seeds() {
        (0..20_000).for_each(|seed| super::run(&mut super::Rng::new(seed)));
    }
}
