//! The logical types of dates, times and timestamps, as ISO 8601 text.

use super::model::Primitive;
use jiff::civil::{self, Date, DateTime, Time};
use jiff::{SignedDuration, Timestamp};

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const SECOND_NS: i128 = 1_000_000_000;
const DAY_NS: i128 = 86_400 * SECOND_NS;

/// A count of units since 1970 or since midnight. The number is that of the digits after the seconds.
#[derive(Clone, Copy)]
pub enum Temporal {
    Date,
    Time(u8),
    Timestamp(u8),
    LocalTimestamp(u8),
}

impl Temporal {
    pub fn new(name: &str, primitive: Primitive) -> Option<Temporal> {
        Some(match (name, primitive) {
            ("date", Primitive::Int) => Temporal::Date,
            ("time-millis", Primitive::Int) => Temporal::Time(3),
            ("time-micros", Primitive::Long) => Temporal::Time(6),
            ("timestamp-millis", Primitive::Long) => Temporal::Timestamp(3),
            ("timestamp-micros", Primitive::Long) => Temporal::Timestamp(6),
            ("timestamp-nanos", Primitive::Long) => Temporal::Timestamp(9),
            ("local-timestamp-millis", Primitive::Long) => Temporal::LocalTimestamp(3),
            ("local-timestamp-micros", Primitive::Long) => Temporal::LocalTimestamp(6),
            ("local-timestamp-nanos", Primitive::Long) => Temporal::LocalTimestamp(9),
            _ => return None,
        })
    }

    /// `None` outside the years 0 to 9999, and for a time outside the day.
    pub fn text(self, count: i64) -> Option<String> {
        let nanoseconds = i128::from(count) * self.unit_ns();
        let seconds = i64::try_from(nanoseconds / SECOND_NS).ok().filter(|seconds| seconds.unsigned_abs() < 1 << 40)?;
        let duration = SignedDuration::new(seconds, i32::try_from(nanoseconds % SECOND_NS).ok()?);
        let moment = EPOCH.checked_add(duration).ok().filter(|moment| moment.year() >= 0)?;
        match self {
            Temporal::Date => Some(moment.date().to_string()),
            Temporal::Time(digits) => {
                (0..DAY_NS).contains(&nanoseconds).then(|| format!("{:.*}", usize::from(digits), moment.time()))
            }
            Temporal::Timestamp(digits) => Some(format!("{moment:.*}Z", usize::from(digits))),
            Temporal::LocalTimestamp(digits) => Some(format!("{moment:.*}", usize::from(digits))),
        }
    }

    /// `None` also if the text has more than the type can hold, such as an offset or further digits.
    pub fn count(self, text: &str) -> Option<i64> {
        // jiff would ignore an offset, or the parts of a timestamp that it does not need.
        let has_only =
            |text: &str, marks: &[u8]| text.bytes().all(|byte| byte.is_ascii_digit() || marks.contains(&byte));
        let local = |text: &str| {
            let is_local = text.split_once(['T', ' ']).is_some_and(|(_, time)| has_only(time, b":."));
            Some(text.parse::<DateTime>().ok().filter(|_| is_local)?.duration_since(EPOCH))
        };
        let duration = match self {
            Temporal::Date => text.parse::<Date>().ok().filter(|_| has_only(text, b"-"))?.duration_since(EPOCH.date()),
            Temporal::Time(_) => {
                text.parse::<Time>().ok().filter(|_| has_only(text, b":."))?.duration_since(EPOCH.time())
            }
            // jiff's timestamps end before 9999-12-31, which is a common value for "never".
            Temporal::Timestamp(_) => match text.strip_suffix('Z') {
                Some(text) => local(text)?,
                None => text.parse::<Timestamp>().ok()?.as_duration(),
            },
            Temporal::LocalTimestamp(_) => local(text)?,
        };
        let nanoseconds = duration.as_nanos();
        i64::try_from(nanoseconds / self.unit_ns()).ok().filter(|_| nanoseconds % self.unit_ns() == 0)
    }

    /// Drops the digits after the seconds that the type cannot hold. Clocks have nanoseconds.
    pub fn truncated(self, text: &str) -> String {
        let (Temporal::Time(digits) | Temporal::Timestamp(digits) | Temporal::LocalTimestamp(digits)) = self else {
            return text.to_owned();
        };
        let Some((whole, rest)) = text.split_once('.') else { return text.to_owned() };
        let (fraction, offset) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        format!("{whole}.{fraction:.*}{offset}", usize::from(digits))
    }

    pub fn example(self) -> String {
        self.text(0).expect("every type can hold the start of 1970")
    }

    pub fn unit_ns(self) -> i128 {
        match self {
            Temporal::Date => DAY_NS,
            Temporal::Time(digits) | Temporal::Timestamp(digits) | Temporal::LocalTimestamp(digits) => {
                SECOND_NS / 10_i128.pow(u32::from(digits))
            }
        }
    }
}
