//! The error type of all operations: a message with a suggested fix, and an exit code.

use crate::text::{name, some};
use crate::text::{printable, printable_lines};
use std::process::ExitCode;
use vltava_client::{Each, Error, ErrorCode, Spot};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Failed,
    /// The principal is not authorized.
    Denied,
    Usage,
    Unreachable,
    Missing,
    /// A check is inconclusive.
    Unknown,
}

#[derive(Clone, Debug)]
pub struct OperationError {
    pub kind: Kind,
    pub message: String,
}

impl OperationError {
    pub fn failed(message: impl Into<String>) -> OperationError {
        OperationError { kind: Kind::Failed, message: printable_lines(&message.into()) }
    }

    pub fn usage(message: impl Into<String>) -> OperationError {
        OperationError { kind: Kind::Usage, message: printable_lines(&message.into()) }
    }

    pub fn missing(message: impl Into<String>) -> OperationError {
        OperationError { kind: Kind::Missing, message: printable(&message.into()) }
    }

    pub fn unknown(message: impl Into<String>) -> OperationError {
        OperationError { kind: Kind::Unknown, message: printable(&message.into()) }
    }

    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self.kind {
            Kind::Failed | Kind::Denied => 1,
            Kind::Usage => 2,
            Kind::Unreachable => 3,
            Kind::Missing => 4,
            Kind::Unknown => 5,
        })
    }

    /// Converts a client error; `doing` names the operation that failed.
    pub fn of(doing: &str, bootstrap: &str, error: &Error) -> OperationError {
        let problem = match error {
            Error::BadAddress(given) => OperationError::usage(format!(
                "invalid bootstrap address `{given}`: expected HOST:PORT, such as 127.0.0.1:9092"
            )),
            Error::Unreachable { problems } => OperationError {
                kind: Kind::Unreachable,
                message: format!(
                    "cannot connect to a broker at {bootstrap} ({}): check the address and security.protocol, or start a \
                     broker with `vltava serve`",
                    // One that stands alone need not name its address again.
                    problems.join("; ").trim_start_matches(&format!("{bootstrap}: "))
                ),
            },
            Error::TimedOut { .. } | Error::Disconnected { .. } => {
                OperationError { kind: Kind::Unreachable, message: format!("{doing}: {error}") }
            }
            Error::Refused(refused) => {
                let hint = hint(refused.code, refused.message.is_some());
                let kind = if is_denial(refused.code) { Kind::Denied } else { Kind::Failed };
                OperationError { kind, message: format!("{doing}: {refused}{hint}") }
            }
            Error::BadOption(problem) => OperationError::usage(problem),
            // Whatever else there is says itself what to do.
            _ => OperationError::failed(format!("{doing}: {error}")),
        };
        OperationError { message: printable(&problem.message), ..problem }
    }
}

impl From<std::io::Error> for OperationError {
    fn from(error: std::io::Error) -> OperationError {
        OperationError::failed(error.to_string())
    }
}

/// What became of partitions, where all went well; else the problem names those that were refused.
pub fn all_done<T>(failed: &str, each: Each<T>) -> Result<Vec<(Spot, T)>, OperationError> {
    let (mut done, mut refused) = (Vec::new(), Vec::new());
    for (spot, result) in each {
        match result {
            Ok(value) => done.push((spot, value)),
            Err(why) => {
                let hint = hint(why.code, why.message.is_some());
                refused.push(format!("{} ({why}{hint})", name(&spot)));
            }
        }
    }
    if refused.is_empty() {
        Ok(done)
    } else {
        Err(OperationError::failed(format!("{failed}: {}", some(refused.into_iter()))))
    }
}

/// Whether an ACL would have let the request succeed.
pub fn is_denial(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
    )
}

/// What to do, where the broker's own words do not say it.
fn hint(code: ErrorCode, has_words: bool) -> String {
    let hint = match code {
        ErrorCode::TOPIC_ALREADY_EXISTS => "use --if-not-exists to skip existing topics",
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => "the group is subscribed to the topic: stop its consumers first",
        ErrorCode::UNKNOWN_MEMBER_ID => "the group has members: stop its consumers first",
        ErrorCode::NON_EMPTY_GROUP => "stop its consumers first",
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE if !has_words => {
            "raise the topic's `max.message.bytes`, for example with `vltava topic alter TOPIC --config max.message.bytes=N`"
        }
        ErrorCode::NOT_ENOUGH_REPLICAS | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND => {
            "the ISR is smaller than the topic's min.insync.replicas: see `vltava cluster describe`"
        }
        ErrorCode::KAFKA_STORAGE_ERROR => "the broker has a disk error: check its log",
        ErrorCode::OFFSET_OUT_OF_RANGE => "`vltava topic describe TOPIC` shows the valid offset range",
        code if is_denial(code) => "check the principal's ACLs with `vltava acl why`",
        _ => return String::new(),
    };
    format!("; {hint}")
}

/// The known name that is most like the given one, where one is so like it that it may be meant.
pub fn nearest<'a>(given: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let plain = given.to_lowercase();
    let limit = (given.chars().count() / 3).max(1);
    let close = known.filter_map(|name| {
        let (known, begins) = (name.to_lowercase(), plain.chars().count() >= 3);
        let distance = strsim::levenshtein(&plain, &known);
        (distance <= limit || begins && known.starts_with(&plain)).then_some((distance, name))
    });
    close.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_are_meant_are_found() {
        let known = ["rivers", "lakes", "__consumer_offsets"];
        for (given, meant) in [
            ("rivrs", Some("rivers")),
            ("River", Some("rivers")),
            ("lake", Some("lakes")),
            ("riv", Some("rivers")),
            ("x", None),
        ] {
            assert_eq!(nearest(given, known.into_iter()), meant, "{given}");
        }
        assert_eq!(nearest("x", std::iter::empty()), None);
    }
}
