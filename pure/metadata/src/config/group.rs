//! The effective configuration of one consumer, share or streams group: its own configs over the broker's settings.

use super::setting::{GROUP, Setting, Type};
use super::{Overrides, Resource, ResourceKind, Settings, Value, find};
use crate::image::Image;
use crate::{GroupProtocol, dead_letters};
use types::{Text, TopicId};

/// The defaults of a share group that Kafka or an earlier release created, and of all while such a broker is left.
const KAFKA_DEFAULTS: [(&str, &str); 3] = [
    ("share.auto.offset.reset", "latest"),
    ("share.isolation.level", "read_uncommitted"),
    ("vltava.share.retry.backoff.ms", "0"),
];
const DEAD_LETTER_TOPIC: Setting<Option<Text>, GROUP> = setting!(Group, "errors.deadletterqueue.topic.name");
const COPIES_RECORD: Setting<bool, GROUP> = setting!(Group, "errors.deadletterqueue.copy.record.enable");
const CREATES_TOPICS: Setting<bool> = setting!("errors.deadletterqueue.auto.create.topics.enable");

/// What applies to a group id, whichever type the group has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    pub consumer: Membership,
    pub share: Membership,
    pub streams: Membership,
    /// With Kafka's defaults. See [`ShareDelivery::of`] for what applies to a partition.
    pub delivery: ShareDelivery,
    /// `streams.num.standby.replicas`
    pub standby_replicas: u32,
    /// `streams.rack.aware.assignment.tags`
    pub rack_aware_tags: Vec<Text>,
    /// `streams.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: u32,
    /// `streams.task.offset.interval.ms`
    pub task_offset_interval_ms: u32,
    /// `streams.acceptable.recovery.lag`
    pub acceptable_recovery_lag: i64,
}

/// The timing of one group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    pub session_timeout_ms: u32,
    pub heartbeat_interval_ms: u32,
    pub assignment_interval_ms: u32,
}

/// How a share group's records are delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareDelivery {
    pub record_lock_duration_ms: u32,
    pub delivery_count_limit: i16,
    pub record_locks_max: u32,
    pub offset_reset: OffsetReset,
    pub read_committed: bool,
    pub renew_enabled: bool,
    /// The time from the write of a record until its first delivery. 0 for none.
    pub delay_ms: u32,
    /// The delay before the second delivery, which doubles with each further one. 0 for none.
    pub retry_backoff_ms: u32,
    pub retry_backoff_max_ms: u32,
    pub dead_letter_topic: Option<Text>,
    /// Whether that is the source's default topic, which nobody has asked for and which must not stall the partition.
    pub is_dead_letter_topic_default: bool,
    /// Whether a dead letter has the key, value and headers of its record.
    pub dead_letter_copies_record: bool,
    /// Whether a record that waits for its dead letter is stored as archiving. A Kafka broker would never complete it
    /// below `share.version` 2.
    pub stores_archiving: bool,
}

/// `share.auto.offset.reset`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    ByDuration { ms: i64 },
}

impl GroupConfig {
    /// `settings` are the broker's, with its dynamic configs applied.
    #[must_use]
    pub fn of(image: &Image, settings: &Settings, group: &Text) -> GroupConfig {
        let own = image.overrides(&Resource::new(ResourceKind::Group, group.clone()));
        let values = Values { settings, own, has_safe_defaults: false };
        macro_rules! membership {
            ($protocol:literal) => {
                Membership {
                    session_timeout_ms: values.number(setting!(concat!("group.", $protocol, ".session.timeout.ms"))),
                    heartbeat_interval_ms: values.number(setting!(concat!(
                        "group.",
                        $protocol,
                        ".heartbeat.interval.ms"
                    ))),
                    assignment_interval_ms: values.number(setting!(concat!(
                        "group.",
                        $protocol,
                        ".assignment.interval.ms"
                    ))),
                }
            };
        }
        GroupConfig {
            consumer: membership!("consumer"),
            share: membership!("share"),
            streams: membership!("streams"),
            delivery: values.delivery(image),
            standby_replicas: values.number(setting!("group.streams.num.standby.replicas")),
            rack_aware_tags: values.list(setting!("group.streams.rack.aware.assignment.tags")),
            initial_rebalance_delay_ms: values.number(setting!("group.streams.initial.rebalance.delay.ms")),
            task_offset_interval_ms: values.number(setting!("group.streams.task.offset.interval.ms")),
            acceptable_recovery_lag: values.long(setting!("group.streams.acceptable.recovery.lag")),
        }
    }
}

impl ShareDelivery {
    /// How a group receives one topic. `has_safe_defaults` is what the group's state says.
    ///
    /// Every group gets the default dead-letter topic, because it would lose the records otherwise.
    #[must_use]
    pub fn of(
        image: &Image,
        settings: &Settings,
        group: &Text,
        has_safe_defaults: bool,
        topic: TopicId,
    ) -> ShareDelivery {
        let (own, is_allowed) =
            (image.overrides(&Resource::new(ResourceKind::Group, group.clone())), image.has_safe_queues());
        let values = Values { settings, own, has_safe_defaults: has_safe_defaults && is_allowed };
        let mut delivery = values.delivery(image);
        let is_set = |name: &str| own.is_some_and(|own| own.contains_key(name));
        let may_create = settings.get(CREATES_TOPICS) || !settings.has(CREATES_TOPICS);
        if is_allowed
            && !is_set(DEAD_LETTER_TOPIC.name)
            && let Some(name) = image.topic(topic).and_then(|it| dead_letters::default_topic(&it.name, it.id))
            && (may_create || image.topic_by_name(&name).is_some())
        {
            (delivery.dead_letter_topic, delivery.is_dead_letter_topic_default) = (Some(name), true);
            delivery.dead_letter_copies_record |= !is_set(COPIES_RECORD.name);
        }
        delivery
    }
}

/// The default of a group config, for a group with or without the safe defaults.
pub(super) fn default_of(name: &str, has_safe_defaults: bool) -> Option<&'static str> {
    kafkas_default(name).filter(|_| !has_safe_defaults).or_else(|| find(ResourceKind::Group, name)?.default())
}

/// Kafka's default of a group config, if it differs from Vltava's.
pub(super) fn kafkas_default(name: &str) -> Option<&'static str> {
    KAFKA_DEFAULTS.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

struct Values<'a> {
    settings: &'a Settings,
    own: Option<&'a Overrides>,
    has_safe_defaults: bool,
}

impl Values<'_> {
    fn delivery(&self, image: &Image) -> ShareDelivery {
        let millis = |setting| u32::try_from(self.get::<i64>(setting)).expect("validated as a non-negative INT");
        let offset_reset = self.get(setting!(Group, "share.auto.offset.reset")).and_then(|it| OffsetReset::parse(&it));
        let delivery_count_limit = self.number(setting!("group.share.delivery.count.limit"));
        ShareDelivery {
            record_lock_duration_ms: self.number(setting!("group.share.record.lock.duration.ms")),
            delivery_count_limit: i16::try_from(delivery_count_limit).unwrap_or(i16::MAX),
            record_locks_max: self.number(setting!("group.share.partition.max.record.locks")),
            offset_reset: offset_reset.unwrap_or(OffsetReset::Latest),
            read_committed: self.get(setting!(Group, "share.isolation.level")).is_some_and(|it| it == "read_committed"),
            renew_enabled: self.get(setting!(Group, "share.renew.acknowledge.enable")),
            delay_ms: millis(setting!(Group, "vltava.share.delivery.delay.ms")),
            retry_backoff_ms: millis(setting!(Group, "vltava.share.retry.backoff.ms")),
            retry_backoff_max_ms: millis(setting!(Group, "vltava.share.retry.backoff.max.ms")),
            dead_letter_topic: self.get(DEAD_LETTER_TOPIC).filter(|it| !it.is_empty()),
            is_dead_letter_topic_default: false,
            dead_letter_copies_record: self.get(COPIES_RECORD),
            stores_archiving: image.feature(GroupProtocol::Share.feature()) >= Some(2)
                || image.kafka_brokers().next().is_none(),
        }
    }

    /// A stored value that this release cannot parse counts as unset.
    fn own(&self, name: &str) -> Option<Value> {
        let stored = self.own?.get(name)?;
        find(ResourceKind::Group, name)?.parse(stored).ok()
    }

    /// A config without a broker setting.
    fn get<T: Type>(&self, setting: Setting<T, GROUP>) -> T {
        let default =
            || find(ResourceKind::Group, setting.name)?.parse(default_of(setting.name, self.has_safe_defaults)?).ok();
        T::read_owned(self.own(setting.name).or_else(default).as_ref())
    }

    fn list(&self, setting: Setting<Vec<Text>>) -> Vec<Text> {
        let name = setting.name.strip_prefix("group.").expect("a broker setting for groups");
        self.own(name).map_or_else(|| self.settings.get(setting).to_vec(), |own| Vec::read_owned(Some(&own)))
    }

    fn number(&self, setting: Setting<i64>) -> u32 {
        u32::try_from(self.long(setting)).expect("validated as a non-negative INT")
    }

    /// The group's value for a broker setting. As in Kafka it is clamped, because the bounds may have changed since.
    fn long(&self, setting: Setting<i64>) -> i64 {
        let name = setting.name.strip_prefix("group.").expect("a broker setting for groups");
        let Some(own) = self.own(name) else { return self.settings.get(setting) };
        let bound = |which| bound(name, which).map(|setting| self.settings.get(setting));
        i64::read(Some(&own)).min(bound("max").unwrap_or(i64::MAX)).max(bound("min").unwrap_or(0))
    }
}

/// The broker setting that is the `min` or `max` of a group config, if there is one.
pub(super) fn bound(config: &str, which: &str) -> Option<Setting<i64>> {
    let (protocol, rest) = config.split_once('.')?;
    let name = format!("group.{protocol}.{which}.{}", rest.strip_prefix("num.").unwrap_or(rest));
    Setting::derived(&name)
}

impl OffsetReset {
    pub(super) fn parse(text: &str) -> Option<OffsetReset> {
        match text {
            "earliest" => Some(OffsetReset::Earliest),
            "latest" => Some(OffsetReset::Latest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(|ms| OffsetReset::ByDuration { ms }),
        }
    }
}

/// Parses `PnDTnHnMn.nS` as Java's `Duration` does, in either case, and rejects a negative result.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let (sign, text) = split_sign(&text);
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let days = sum_units(date, &[('D', 86_400_000)])?;
    let rest = sum_units(time, &[('H', 3_600_000), ('M', 60_000), ('S', 1_000)])?;
    days.checked_add(rest)?.checked_mul(sign).filter(|ms| *ms >= 0)
}

fn sum_units(mut text: &str, units: &[(char, i64)]) -> Option<i64> {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let mut sum = 0_i64;
    for (unit, unit_ms) in units {
        let Some((number, rest)) = text.split_once(*unit) else { continue };
        text = rest;
        let (sign, number) = split_sign(number);
        let (whole, fraction) = number.split_once(['.', ',']).filter(|_| *unit == 'S').unwrap_or((number, ""));
        if !is_digits(whole) || !is_digits(fraction) || fraction.len() > 9 {
            return None;
        }
        let fraction_ms: i64 = format!("{fraction:0<3.3}").parse().ok()?;
        let ms = whole.parse::<i64>().ok()?.checked_mul(*unit_ms)?.checked_add(fraction_ms)?;
        sum = sum.checked_add(sign * ms)?;
    }
    text.is_empty().then_some(sum)
}

fn split_sign(text: &str) -> (i64, &str) {
    text.strip_prefix('-').map_or_else(|| (1, text.strip_prefix('+').unwrap_or(text)), |rest| (-1, rest))
}

const ASSIGNORS: Setting<Vec<Text>> = setting!("group.consumer.assignors");
/// The built-in assignors of consumer groups, with the names of Kafka's classes.
const BUILT_IN: [(&str, &str); 2] = [("uniform", "UniformAssignor"), ("range", "RangeAssignor")];

fn built_in(configured: &str) -> Option<&'static str> {
    let class = configured.strip_prefix("org.apache.kafka.coordinator.group.assignor.");
    BUILT_IN.iter().find(|(name, of_kafka)| *name == configured || class == Some(of_kafka)).map(|(name, _)| *name)
}

impl Settings {
    /// The names of the assignors that consumer groups may use, the default first. Never empty.
    #[must_use]
    pub fn consumer_assignors(&self) -> Vec<&'static str> {
        let names: Vec<_> = self.get(ASSIGNORS).iter().filter_map(|configured| built_in(configured)).collect();
        if names.is_empty() { vec![BUILT_IN[0].0] } else { names }
    }

    /// The setting and a warning, if it names a Java assignor.
    pub(super) fn custom_assignors(&self) -> Option<(&'static str, &'static str)> {
        let why = "Not active: Java assignors cannot be loaded, so only the built-in ones are used.";
        self.get(ASSIGNORS).iter().any(|configured| built_in(configured).is_none()).then_some((ASSIGNORS.name, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    #[test]
    fn durations_are_parsed_as_in_java() {
        let valid = [("PT0S", 0), ("p1dt2h3m4.5s", 93_784_500), ("PT1,000999S", 1_000), ("-PT-1M", 60_000)];
        for (text, ms) in valid.into_iter().chain([("PT1H-30M", 1_800_000), ("+P2D", 172_800_000), ("PT1.S", 1_000)]) {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in
            "P PT P1DT P1H PT1D PT1S1M PT1.5M PT.5S P1W -PT1S PT--1S PT1.0123456789S P999999999999999D".split(' ')
        {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }

    #[test]
    fn seeded_durations_round_trip_and_mutations_do_not_panic() {
        let mut rng = Rng::new(7);
        for _ in 0..2_000 {
            let ms = i64::try_from(rng.next_u64() >> 24).unwrap();
            let (days, hours, minutes) = (ms / 86_400_000, ms / 3_600_000 % 24, ms / 60_000 % 60);
            let mut text = format!("P{days}DT{hours}H{minutes}M{}.{:03}S", ms / 1_000 % 60, ms % 1_000);
            assert_eq!(duration_ms(&text), Some(ms), "{text}");
            let mut pick = |count: usize| usize::try_from(rng.next_u64() % count as u64).unwrap();
            text.insert(pick(text.len()), ['-', '+', '.', 'T', 'S', '9', 'é'][pick(7)]);
            assert!(duration_ms(&text).is_none_or(|ms| ms >= 0), "{text}");
        }
    }

    #[test]
    fn a_stored_value_is_clamped_to_the_brokers_bounds() {
        let own = [("consumer.session.timeout.ms", "1000"), ("streams.num.standby.replicas", "9")];
        let own: Overrides = own.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        let values = Values { settings: &Settings::default(), own: Some(&own), has_safe_defaults: true };
        assert_eq!(values.number(setting!("group.consumer.session.timeout.ms")), 45_000);
        assert_eq!(values.number(setting!("group.streams.num.standby.replicas")), 2);
        let default = find(ResourceKind::Group, "vltava.share.retry.backoff.max.ms").unwrap().default();
        assert_eq!(default, Some(&*values.delivery(&Image::default()).retry_backoff_max_ms.to_string()));
    }

    #[test]
    fn java_assignors_are_reported_and_skipped() {
        let list = "com.example.Mine,org.apache.kafka.coordinator.group.assignor.RangeAssignor";
        let settings = Settings::read([("group.consumer.assignors", list)]).unwrap();
        assert_eq!(settings.consumer_assignors(), ["range"]);
        assert_eq!(settings.inactive().map(|(name, _)| name).collect::<Vec<_>>(), ["group.consumer.assignors"]);
    }
}
