//! Finds topics in the message formats of Kafka before 0.11, by their setting and by each partition's first batch.

use super::Check;
use crate::copier::is_compacted;
use crate::peer::{EARLIEST, LATEST, Route, records_of};
use crate::supervisor::topics::TOPICS_PER_REQUEST;
use crate::{Name, Result};
use client::Target;
use client::admin::DescribeTopicConfigs;
use futures_util::future::join_all;
use record::{Batches, Invalid};
use types::{ErrorCode, Offset, Text};

const SETTING: &str = "message.format.version";
/// Each returns one batch.
const CONCURRENT_FETCHES: usize = 8;
const SAMPLING_MS_MAX: u64 = 8_000;

impl Check {
    pub(super) async fn formats(&mut self) -> Result<()> {
        self.configured_formats().await?;
        let (mut firsts, mut unchecked) = self.first_offsets().await;
        // If the time runs out, as many topics as possible have had a turn.
        firsts.sort_by_key(|((_, index), ..)| *index);
        let deadline = self.host.now().at.plus_ms(SAMPLING_MS_MAX);
        for chunk in firsts.chunks(CONCURRENT_FETCHES) {
            if self.host.now().at >= deadline {
                unchecked += chunk.len();
                continue;
            }
            let fetches = chunk.iter().map(|(name, route, offset)| self.source.fetch(name, *route, *offset, 1));
            for (((topic, _), ..), data) in chunk.iter().zip(join_all(fetches).await) {
                match data.as_ref().map(|data| Batches::new(records_of(data)).next()) {
                    Ok(Some(Ok(_))) => {}
                    Ok(Some(Err(Invalid::BadMagic { magic: magic @ (0 | 1) }))) => {
                        let fix = "delete those records in the source, or use --start-time or --exclude-topics";
                        self.report.problem(
                            "format",
                            Some(topic),
                            format!("the oldest records have {}: {fix}", old(magic)),
                        );
                    }
                    Err(error) if error.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {}
                    Ok(_) | Err(_) => unchecked += 1,
                }
            }
        }
        match unchecked {
            0 => Ok(()),
            _ => Err(format!(
                "{unchecked} of the partitions could not be read in time; one with an old format will stop"
            )
            .into()),
        }
    }

    async fn configured_formats(&mut self) -> Result<()> {
        for chunk in self.new_topics.chunks(TOPICS_PER_REQUEST).filter(|_| self.is_before_kafka_3) {
            let topics = chunk.iter().map(|it| it.name.clone()).collect();
            let request = DescribeTopicConfigs { topics, names: vec![Text::from_static(SETTING)] };
            for (topic, configs) in self.source.request(Target::Any, request).await? {
                let version =
                    configs?.into_iter().find(|it| it.name == SETTING).and_then(|it| it.value).unwrap_or_default();
                if let Some(magic) = old_magic(&version) {
                    let fix = "raise it in the source, or use --exclude-topics";
                    self.report.problem(
                        "format",
                        Some(&topic),
                        format!("{SETTING}={version} writes {}: {fix}", old(magic)),
                    );
                }
            }
        }
        Ok(())
    }

    /// Where the copy of each partition with records would begin, and for how many partitions that is unknown.
    async fn first_offsets(&self) -> (Vec<(Name, Route, Offset)>, usize) {
        let (mut firsts, mut unknown) = (Vec::new(), 0);
        for (compacted, time) in [(true, EARLIEST), (false, self.spec.start_time.map_or(EARLIEST, |it| it.0))] {
            let topics = self.new_topics.iter().filter(|it| is_compacted(&it.configs) == compacted);
            let all = Vec::from_iter(topics.flat_map(|it| self.topology.routes(&it.name)));
            let starts = self.source.list_offsets(&all, time, false).await;
            let ends = self.source.list_offsets(&all, LATEST, false).await;
            for ((name, route), offsets) in all.into_iter().zip(starts.into_iter().zip(ends)) {
                match offsets {
                    (Ok(start), Ok(end)) => {
                        firsts.extend((0..end.0).contains(&start.0).then_some((name, route, start)))
                    }
                    _ => unknown += 1,
                }
            }
        }
        (firsts, unknown)
    }
}

fn old(magic: i8) -> String {
    format!("message format v{magic} of Kafka before 0.11, which cannot be mirrored")
}

fn old_magic(version: &str) -> Option<i8> {
    [("0.8.", 0), ("0.9.", 0), ("0.10.", 1)].into_iter().find(|(prefix, _)| version.starts_with(prefix)).map(|it| it.1)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_releases_before_0_11_have_an_old_format() {
        let versions = ["0.8.2", "0.9.0.1", "0.10.2-IV0", "0.11.0", "2.8-IV1", ""];
        assert_eq!(versions.map(super::old_magic), [Some(0), Some(0), Some(1), None, None, None]);
    }
}
