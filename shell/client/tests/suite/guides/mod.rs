//! Runs the code of the manual's client guides against a real broker.

mod clients;
pub mod programs;
mod readme;
mod security;
mod share_consumer;

/// The contents of a page's code blocks in one language.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    page.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(language)).collect()
}

#[test]
fn every_rust_block_appears_verbatim_in_these_tests() {
    // test/telemetry runs the examples of that section.
    let (before_tracing, _) = security::PAGE.split_once("### Distributed tracing").expect("the page has this section");
    for (page, source) in [
        (include_str!("../../../../../docs/producer.md"), include_str!("clients.rs")),
        (
            include_str!("../../../../../docs/consumer.md"),
            concat!(
                include_str!("clients.rs"),
                include_str!("../../../examples/worker.rs"),
                include_str!("../../../examples/exactly_once.rs"),
                include_str!("../../../examples/blocking.rs")
            ),
        ),
        (include_str!("../../../../../docs/queues.md"), include_str!("share_consumer.rs")),
        (before_tracing, include_str!("security.rs")),
    ] {
        let examples = blocks(page, "rust");
        assert!(!examples.is_empty());
        for example in examples {
            assert!(source.contains(example), "no test runs this example:{example}");
        }
    }
}
