//! Recognizes the topics that Kafka Streams creates for itself, by their names.

/// Whether Streams deletes the topic's records once it has processed them: a repartition topic, or a subscription topic of a
/// foreign-key join.
#[must_use]
pub fn is_repartition(topic: &str) -> bool {
    const SUFFIXES: [&str; 3] = ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    const UNNAMED_JOINS: [&str; 2] =
        ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE"];
    let numbered = topic.strip_suffix("-topic").and_then(|rest| rest.rsplit_once('-'));
    let is_unnamed_join = numbered.is_some_and(|(stem, number)| {
        let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
        is_number && UNNAMED_JOINS.iter().any(|suffix| stem.ends_with(suffix))
    });
    is_unnamed_join || SUFFIXES.iter().any(|suffix| topic.ends_with(suffix))
}

/// Whether it is a repartition or changelog topic of the application with this `application.id`.
#[must_use]
pub fn is_internal(topic: &str, application: &str) -> bool {
    topic.strip_prefix(application).is_some_and(|rest| rest.starts_with('-'))
        && (is_repartition(topic) || topic.ends_with("-changelog"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_topics_are_recognized_by_name() {
        for (topic, expected) in [
            ("app-x-repartition", (true, true)),
            ("app-join-subscription-registration-topic", (true, true)),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0014-topic", (true, true)),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-STATE-STORE-0010-changelog", (true, false)),
            ("app-store-changelog", (true, false)),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic", (false, false)),
            ("app-orders", (false, false)),
            ("store-changelog", (false, false)),
        ] {
            assert_eq!((is_internal(topic, "app"), is_repartition(topic)), expected, "{topic}");
            assert!(!is_internal(topic, "ap"), "{topic}");
        }
    }
}
