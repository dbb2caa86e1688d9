//! `kafka-get-offsets` and `kafka-delete-records`: lists offsets and advances log start offsets.

use super::json_input::{field, partitions};
use crate::commands::topic::internal::confirm_loss;
use regex_lite::Regex;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use terminal::error::{CliError, all_done};
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool, topic_filter};
use terminal::kafka::connection::admin;
use terminal::kafka::output::say;
use terminal::output::{name, write_out};
use terminal::selectors::moment;
use terminal::session::Session;
use vltava_client::{ApiError, ErrorCode, Offset, TopicPartition};

pub const GET_OFFSETS: Tool = Tool {
    name: "kafka-get-offsets",
    about: "List partition offsets",
    syntax: Syntax::Jopt,
    actions: "",
    options: "topic= partitions= topic-partitions= time= exclude-internal-topics bootstrap-server|broker-list=",
    rules: &[Excludes("topic-partitions", "topic partitions")],
    run: |given| admin(given, get_offsets),
};

pub const DELETE_RECORDS: Tool = Tool {
    name: "kafka-delete-records",
    about: "Delete records below an offset",
    syntax: Syntax::Jopt,
    actions: "",
    options: "offset-json-file=",
    rules: &[ExactlyOne("offset-json-file")],
    run: |given| admin(given, delete_records),
};

type Selector = (Regex, RangeInclusive<i32>);

async fn get_offsets(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let timestamp =
        timestamp(given.one("time").unwrap_or("latest")).map_err(|why| given.usage(format!("--time: {why}")))?;
    let selectors = selectors(given)?;
    let overview = session.request("listing topics", session.client.overview()).await?;
    let (mut led, mut results) = (Vec::new(), Vec::new());
    for topic in overview.topics.iter().filter(|topic| !(topic.is_internal && given.has("exclude-internal-topics"))) {
        let ranges: Vec<_> = selectors.iter().filter(|(filter, _)| filter.is_match(&topic.name)).collect();
        for partition in
            topic.partitions.iter().filter(|one| ranges.iter().any(|(_, range)| range.contains(&one.index.0)))
        {
            let topic_partition = (topic.name.clone(), partition.index);
            match partition.leader {
                Some(_) => led.push(topic_partition),
                None => results
                    .push((topic_partition, Err(ApiError { code: ErrorCode::LEADER_NOT_AVAILABLE, message: None }))),
            }
        }
    }
    if led.is_empty() && results.is_empty() {
        return Err(CliError::missing("no partition matches the filters"));
    }
    results.extend(session.request("listing offsets", session.client.offsets_at_timestamp(led, timestamp)).await?);
    results.sort_by_cached_key(|(topic_partition, _)| name(topic_partition));
    for ((topic, index), result) in &results {
        if let Ok(Some(offset)) = result {
            say(format!("{topic}:{index}:{offset}"))?;
        }
    }
    all_done("skipped these partitions", results).map(drop)
}

fn timestamp(text: &str) -> Result<i64, String> {
    Ok(match text {
        "latest" => -1,
        "earliest" => -2,
        "max-timestamp" => -3,
        "earliest-local" => -4,
        "latest-tiered" => -5,
        "earliest-pending-upload" => -6,
        _ => return text.parse().or_else(|_| moment(text).map(|at| at.0)),
    })
}

fn selectors(given: &Arguments) -> Result<Vec<Selector>, CliError> {
    if let Some(rules) = given.one("topic-partitions") {
        let selector = |rule: &str| {
            let (topic, range) = rule.split_once(':').unwrap_or((rule, ""));
            let invalid =
                || given.usage(format!("--topic-partitions: `{rule}` is not TOPIC, TOPIC:N or TOPIC:FROM-BELOW"));
            Ok((
                topic_filter(if topic.is_empty() { ".*" } else { topic })?,
                partition_range(range).ok_or_else(invalid)?,
            ))
        };
        return rules.trim_end_matches(',').split(',').map(selector).collect();
    }
    let (filter, numbers) = (topic_filter(given.one("topic").unwrap_or(".*"))?, given.numbers("partitions")?);
    if numbers.is_empty() {
        return Ok(vec![(filter, 0..=i32::MAX)]);
    }
    Ok(numbers.into_iter().map(|number| (filter.clone(), number..=number)).collect())
}

/// `N`, or `FROM-BELOW` with an exclusive upper bound. Every number may be left out.
fn partition_range(text: &str) -> Option<RangeInclusive<i32>> {
    let bound = |digits: &str, default: i32| match digits {
        "" => Some(default),
        _ => digits.parse().ok().filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit())),
    };
    match text.split_once('-') {
        Some((from, below)) => Some(bound(from, 0)?..=bound(below, i32::MAX)? - 1),
        None => Some(bound(text, 0)?..=bound(text, i32::MAX)?),
    }
}

async fn delete_records(given: &Arguments, session: &Session) -> Result<(), CliError> {
    // Only -1 means the high watermark. The broker refuses other negative offsets.
    let before = partitions(given, "offset-json-file", |entry| Ok(Some(Offset(field(entry, "offset")?))))?;
    let topics = session.request("listing topics", session.client.overview()).await?.topics;
    let exists = |partition: &TopicPartition| {
        topics.iter().any(|topic| topic.name == partition.0 && topic.partition(partition.1).is_some())
    };
    let (before, unknown): (BTreeMap<_, _>, _) = before.into_iter().partition(|(partition, _)| exists(partition));
    confirm_loss(session, before.keys().map(|(topic, _)| topic.as_str()).collect(), "truncating it", false).await?;
    say("Executing records delete operation")?;
    let mut results = session.request("deleting records", session.client.delete_records(before)).await?;
    let refused = ApiError { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message: None };
    results.extend(unknown.into_keys().map(|partition| (partition, Err(refused.clone()))));
    say("Records delete operation completed:")?;
    for (partition, result) in &results {
        let outcome =
            result.as_ref().map_or_else(|why| format!("error: {why}"), |start| format!("low_watermark: {start}"));
        write_out(format!("partition: {}\t{outcome}\n", name(partition)))?;
    }
    all_done("failed to delete records", results).map(drop)
}
