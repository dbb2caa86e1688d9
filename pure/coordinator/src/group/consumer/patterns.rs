//! Resolves the members' subscription patterns to topic names.
//!
//! A heartbeat starts a resolution, which then runs in bounded steps between other work.
//!
//! A pattern must match a whole topic name. The syntax is RE2's, without Unicode classes such as `\p{L}`. Only the
//! topics that the consumer may describe are kept. If members have different ACLs, those of the member whose heartbeat
//! starts the resolution apply.
//!
//! A new topic is noticed by the next heartbeat that comes at least 1 s after the last resolution, or 10 s without fast
//! rebalances. A change of ACLs takes effect within `group.consumer.regex.refresh.interval.ms` (10 minutes).

use super::config::{GROUP_RESOLVED_BYTES_MAX, PATTERN_BYTES_MAX};
use super::member::Member;
use super::state::Resolved;
use super::{Config, Group, Timer, TopicFilter, records};
use crate::group::cluster::Cluster;
use crate::group::command::Failure;
use crate::group::{self, Groups, Note, Step};
use regex_lite::{Regex, RegexBuilder};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Text, Timestamp};

/// Kafka's minimum time between two resolutions for one group.
const REFRESH_INTERVAL_MIN_MS: i64 = 10_000;
/// The same with fast rebalances, where a new pattern does not wait at all.
const FAST_REFRESH_INTERVAL_MIN_MS: i64 = 1_000;
/// Size classes of compiled patterns. The last is the limit.
const COMPILED_BYTES: [usize; 3] = [2 << 10, 16 << 10, 256 << 10];
/// The work of one step. Matching costs the name's length times the pattern's size class.
const STEP_COST_MAX: usize = 32 << 20;
/// Compiling costs as much as matching a name of this length.
const COMPILE_COST: usize = 64;
/// The room that a record needs beside its key and topic names.
const RECORD_RESERVE_BYTES: usize = 256;

/// The resolutions in progress, by group.
#[derive(Debug, Default)]
pub(in crate::group) struct Resolutions(BTreeMap<Text, Resolution>);

#[derive(Debug, Default)]
struct Resolution {
    visible: TopicFilter,
    started_at: Timestamp,
    metadata_version: u64,
    /// The last one is being matched.
    remaining: Vec<Text>,
    /// The first topic that it has not been matched against.
    next_topic: Text,
    /// The bytes of its matches so far.
    pattern_bytes: usize,
    total_bytes: usize,
    matches: BTreeMap<Text, BTreeSet<Text>>,
    is_truncated: bool,
}

impl Resolutions {
    pub(super) fn started_at(&self, group: &Text) -> Option<Timestamp> {
        self.0.get(group).map(|resolution| resolution.started_at)
    }
}

pub(super) fn validate(pattern: &str) -> Result<(), Failure> {
    let message = match (pattern.len() <= PATTERN_BYTES_MAX).then(|| compile(pattern)) {
        Some(Ok(_)) => return Ok(()),
        Some(Err(error)) => format!("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {error}."),
        None => format!("SubscribedTopicRegex exceeds {PATTERN_BYTES_MAX} bytes."),
    };
    Err(Failure::new(ErrorCode::INVALID_REGULAR_EXPRESSION, message))
}

/// Compiles a pattern that must match a whole name, and returns it with its size class.
fn compile(pattern: &str) -> Result<(Regex, usize), regex_lite::Error> {
    let build = |pattern: &str, limit| RegexBuilder::new(pattern).size_limit(limit).build().map(|regex| (regex, limit));
    let [small, medium, large] = COMPILED_BYTES;
    let pattern = expand_quotes(pattern);
    // Checked alone first, because `a)|(b` is valid only inside the parentheses.
    build(&pattern, large)?;
    let anchored = format!("^(?:{pattern})$");
    build(&anchored, small).or_else(|_| build(&anchored, medium)).or_else(|_| build(&anchored, large))
}

/// Replaces RE2's `\Q...\E`, which Java's `Pattern.quote` produces and regex-lite lacks.
fn expand_quotes(pattern: &str) -> String {
    let (mut expanded, mut rest) = (String::new(), pattern);
    while let Some((before, after)) = rest.split_once('\\') {
        expanded.push_str(before);
        if let Some(quoted) = after.strip_prefix('Q') {
            let (literal, tail) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            expanded.push_str(&regex_lite::escape(literal));
            rest = tail;
        } else {
            let (escaped, tail) = after.split_at(after.ceil_char_boundary(1));
            expanded.extend(["\\", escaped]);
            rest = tail;
        }
    }
    expanded + rest
}

/// Starts a resolution if one is due. `pattern` is that of the member whose heartbeat this is.
pub(super) fn refresh_if_due(group: &Group, step: &mut Step, config: &Config, pattern: &Text, visible: &TopicFilter) {
    let own = Some(pattern).filter(|pattern| !pattern.is_empty());
    if own.is_none() && group.index.patterns.is_empty() || step.resolutions.0.contains_key(&group.id) {
        return;
    }
    let last = group.resolved.values().next().map_or(Timestamp(0), |resolved| resolved.at);
    let age_ms = step.now.wall.0.saturating_sub(last.0).saturating_abs();
    let has_unresolved = group.index.patterns.len() > group.resolved.len()
        || own.is_some_and(|pattern| !group.resolved.contains_key(pattern));
    // The times differ if the records of the last resolution were not appended.
    let (version, started_at) = group.last_resolution;
    let has_new_topics = version < step.metadata.new_topics_version || started_at != last;
    let may_start = match step.config.fast_rebalance {
        true => has_unresolved || age_ms > FAST_REFRESH_INTERVAL_MIN_MS,
        false => age_ms > REFRESH_INTERVAL_MIN_MS,
    };
    if !may_start || !(has_unresolved || has_new_topics || age_ms > config.regex_refresh_interval_ms) {
        return;
    }
    let new = own.filter(|pattern| !group.index.patterns.contains_key(*pattern));
    let resolution = Resolution {
        visible: visible.clone(),
        started_at: step.now.wall,
        metadata_version: step.metadata.version,
        remaining: group.index.patterns.keys().chain(new).cloned().collect(),
        ..Resolution::default()
    };
    step.resolutions.0.insert(group.id.clone(), resolution);
    step.start_timer(group::Timer::Consumer { group: group.id.clone(), timer: Timer::Patterns }, 0);
}

/// Runs one step of the group's resolution.
pub(super) fn resume(groups: &mut Groups, step: &mut Step, id: &Text) {
    let Some(mut resolution) = step.resolutions.0.remove(id) else { return };
    let Some(group) = groups.get_mut(id).and_then(|group| group.as_modern_mut::<Group>()) else { return };
    let record_bytes_max = step.config.message_bytes_max.saturating_sub(id.len() + RECORD_RESERVE_BYTES);
    if resolution.advance(&*step.metadata.cluster, record_bytes_max) {
        return finish(group, step, resolution);
    }
    step.resolutions.0.insert(id.clone(), resolution);
    step.start_timer(group::Timer::Consumer { group: id.clone(), timer: Timer::Patterns }, 1);
}

impl Resolution {
    /// Returns whether all patterns are resolved.
    fn advance(&mut self, cluster: &dyn Cluster, record_bytes_max: usize) -> bool {
        let mut cost = 0;
        while let Some(pattern) = self.remaining.last() {
            let matches = self.matches.entry(pattern.clone()).or_default();
            // A pattern that Kafka accepted and that does not compile here matches nothing.
            if let Ok((regex, size)) = compile(pattern) {
                cost += COMPILE_COST * size;
                let first = std::mem::take(&mut self.next_topic);
                for name in cluster.topic_names(&first) {
                    if cost > STEP_COST_MAX {
                        self.next_topic = name.clone();
                        return false;
                    }
                    cost += name.len() * size;
                    if !regex.is_match(name) || !self.visible.accepts(name) {
                        continue;
                    }
                    self.pattern_bytes += name.len() + 2;
                    if pattern.len() + self.pattern_bytes > record_bytes_max
                        || self.total_bytes + name.len() > GROUP_RESOLVED_BYTES_MAX
                    {
                        self.is_truncated = true;
                        break;
                    }
                    self.total_bytes += name.len();
                    matches.insert(name.clone());
                }
            }
            self.pattern_bytes = 0;
            self.remaining.pop();
        }
        true
    }
}

fn finish(group: &mut Group, step: &mut Step, mut resolution: Resolution) {
    resolution.matches.retain(|pattern, _| group.index.patterns.contains_key(pattern));
    // A log can hold a resolved pattern without subscribers, whose old timestamp would start every next resolution.
    let (newer, unused): (Vec<_>, Vec<_>) = (group.resolved.iter())
        .filter(|(pattern, _)| !resolution.matches.contains_key(*pattern))
        .partition(|(pattern, _)| group.index.patterns.contains_key(*pattern));
    step.out.records.extend(unused.iter().map(|(pattern, _)| records::pattern_tombstone(&group.id, pattern)));
    let matched = resolution.matches.values().chain(newer.iter().map(|(_, resolved)| &resolved.topics)).flatten();
    let hash = step.metadata.hash(group.index.topics.keys().chain(matched));
    let mut is_changed = hash != group.metadata_hash;
    let before = step.out.records.len();
    for (pattern, topics) in resolution.matches {
        // Even a new pattern without matches needs an assignment if its members' targets date from an earlier pattern.
        let has_target =
            |(id, member): (&Text, &Member)| member.metadata.pattern == pattern && !group.target_of(id).is_empty();
        is_changed |= match group.resolved.get(&pattern) {
            Some(old) => old.topics != topics,
            None => !topics.is_empty() || group.members.iter().any(has_target),
        };
        step.out.records.push(records::pattern(&group.id, &pattern, &Resolved { topics, at: resolution.started_at }));
    }
    if is_changed && step.out.records.len() > before {
        group.push_next_epoch(step, hash);
    }
    if resolution.is_truncated {
        let what = format!(
            "some topics that match its patterns are not assigned, because their names exceed max.message.bytes of \
             __consumer_offsets for one pattern or {GROUP_RESOLVED_BYTES_MAX} bytes for all; use narrower patterns"
        );
        step.out.notes.push(Note { of: group.id.clone(), what, is_news: true });
    }
    group.last_resolution = (resolution.metadata_version, resolution.started_at);
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    #[test]
    fn a_pattern_matches_whole_names() {
        let matches = |pattern, name| compile(pattern).unwrap().0.is_match(name);
        assert!(matches("orders-.*", "orders-eu") && !matches("orders", "orders-eu") && !matches("eu", "orders-eu"));
        assert!(matches("a|ab", "ab") && matches("(^a.*)|(^b)", "b") && matches("(?i)A", "a"));
        assert!(matches(r"\Qa.b\E.*", "a.b1") && !matches(r"\Qa.b", "a-b") && !matches(r"a\\Q", "aQ"));
    }

    #[test]
    fn invalid_and_oversized_patterns_are_rejected() {
        for pattern in ["[", "a)|(b", "(?=a)", r"(a)\1", "\\", "(a{1000}){1000}", &"a".repeat(PATTERN_BYTES_MAX + 1)] {
            assert_eq!(validate(pattern).unwrap_err().code, ErrorCode::INVALID_REGULAR_EXPRESSION, "{pattern}");
        }
        assert!(validate(&"(".repeat(PATTERN_BYTES_MAX)).is_err());
    }

    #[test]
    fn seeded_quotes_match_their_text_and_no_pattern_panics() {
        let mut rng = Rng::new(3);
        let alphabet: Vec<char> = r"a.\Q*()[]{}|é^$-1".chars().collect();
        for _ in 0..2_000 {
            let mut pick = || alphabet[usize::try_from(rng.below(alphabet.len() as u64)).unwrap()];
            let text: String = (0..6).map(|_| pick()).collect();
            assert!(compile(&format!(r"\Q{text}\E")).unwrap().0.is_match(&text), "{text}");
            assert_eq!(validate(&text).is_ok(), compile(&text).is_ok());
        }
    }
}
