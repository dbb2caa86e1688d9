//! Properties files: no input panics or is quoted in an error, and what was parsed survives being written with escapes.

use types::Rng;
use vltava_client::sources::parse_properties;

const PIECES: &[&str] =
    &["\\", "\\u", "00e9", "d800", "\n", "\r", " ", "=", ":", "#", "ž", "ssl.key.password", "s3cret"];

pub fn run(rng: &mut Rng) {
    let text: String = (0..rng.below(12)).map(|_| *crate::pick(rng, PIECES)).collect();
    let escape = |text: &str| text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect::<Vec<_>>().concat();
    match parse_properties(&text) {
        Err(error) => assert!(error.starts_with("line ") && !error.contains("s3c"), "{text:?}: {error}"),
        Ok(entries) => {
            for entry in entries {
                let again = parse_properties(&format!("{}={}", escape(&entry.name), escape(&entry.value)))
                    .expect("it is valid");
                assert_eq!((&again[0].name, &again[0].value), (&entry.name, &entry.value), "{text:?}");
            }
        }
    }
}
