//! Manifests: no text panics, and what is accepted is rendered as a text that means the same.

use std::path::Path;
use types::Rng;

const SAMPLES: &[&str] = &[
    "x-a: &a {partitions: 3}\ntopics:\n  no:\n    <<: *a\n    config: {retention.ms: 7d, cleanup.policy: [compact]}\n...\n",
    "acls:\n- principal: alice\n  allow: [read]\n  topic: [a*, {exact: 'b*'}]\n  host: 10.0.0.0/8\n",
    "users: {alice: {password: {env: A}}}\n---\nquotas:\n- {user: \"*\", producer_byte_rate: 10MB}\n",
    "schemas:\n  a:\n    versions:\n    - id: 1\n      version: 1\n      format: json\n      schema: |\n        {}\n",
];
const PIECES: &[&str] =
    &["\n", " ", "\t", "- ", ": ", "? ", "&a ", "*a", "[", "}", "'", "\"", "\\", "#", "|", "0", "ž"];

pub fn run(rng: &mut Rng) {
    let mut bytes = crate::pick(rng, SAMPLES).as_bytes().to_vec();
    if rng.one_in(4) {
        crate::damage::damage(rng, &mut bytes, 0);
    }
    for _ in 0..rng.below(3) {
        let at = usize::try_from(rng.below(bytes.len() as u64 + 1)).expect("it is an index");
        bytes.splice(at..at, crate::pick(rng, PIECES).bytes());
    }
    let rewrite = |text: &str| manifest::parse(Path::new("fuzz.yaml"), text).map(|it| manifest::render(&it));
    if let Ok(text) = rewrite(&String::from_utf8_lossy(&bytes)) {
        assert_eq!(rewrite(&text).as_ref(), Ok(&text));
    }
}
