//! The error type of all operations: a message with a suggested fix, and an exit code.

use crate::text::{listed, name, printable, printable_lines};
use std::process::ExitCode;
use vltava_client::{ConnectError, Error, ErrorCode, PartitionResults, TopicPartition};

/// The remedy if the client may lack TLS or SASL settings.
pub const SECURITY_HINT: &str = "for a secured cluster, pass the client's settings with --command-config FILE";
const ADDRESS_HINT: &str = "check the address and security.protocol, or start a broker with `vltava serve`";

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

    /// Rewrites the message and keeps the kind.
    pub fn map_message(self, rewrite: impl FnOnce(&str) -> String) -> OperationError {
        OperationError { message: rewrite(&self.message), ..self }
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
        OperationError::with_fix(doing, bootstrap, error, ADDRESS_HINT)
    }

    /// Converts a failure to connect.
    pub fn of_connecting(bootstrap: &str, failed: &ConnectError) -> OperationError {
        let fix = if failed.cause.may_lack_security() { SECURITY_HINT } else { ADDRESS_HINT };
        OperationError::with_fix("connecting", bootstrap, &failed.error, fix)
    }

    /// `fix` is the remedy if no broker is reachable.
    fn with_fix(doing: &str, bootstrap: &str, error: &Error, fix: &str) -> OperationError {
        let problem = match error {
            Error::BadAddress(given) => OperationError::usage(format!(
                "invalid bootstrap address `{given}`: expected HOST:PORT, such as 127.0.0.1:9092"
            )),
            Error::Unreachable { problems } => {
                let problems = problems.join("; ");
                // A single problem need not repeat the address.
                let cause = problems.trim_start_matches(&format!("{bootstrap}: "));
                let message = format!("cannot connect to a broker at {bootstrap} ({cause}): {fix}");
                OperationError { kind: Kind::Unreachable, message }
            }
            Error::TimedOut { .. } | Error::Disconnected { .. } => {
                OperationError { kind: Kind::Unreachable, message: format!("{doing}: {error}") }
            }
            Error::Refused(refused) => {
                let hint = hint(refused.code, refused.message.is_some());
                let kind = if is_denial(refused.code) { Kind::Denied } else { Kind::Failed };
                OperationError { kind, message: format!("{doing}: {refused}{hint}") }
            }
            Error::BadOption(problem) => OperationError::usage(problem),
            // The messages of the other errors already say what to do.
            _ => OperationError::failed(format!("{doing}: {error}")),
        };
        problem.map_message(printable)
    }
}

impl From<std::io::Error> for OperationError {
    fn from(error: std::io::Error) -> OperationError {
        OperationError::failed(error.to_string())
    }
}

/// The value of each partition if all succeeded, and otherwise an error that names the failed ones.
pub fn all_done<T>(failed: &str, results: PartitionResults<T>) -> Result<Vec<(TopicPartition, T)>, OperationError> {
    let (mut done, mut refused) = (Vec::new(), Vec::new());
    for (partition, result) in results {
        match result {
            Ok(value) => done.push((partition, value)),
            Err(why) => {
                let hint = hint(why.code, why.message.is_some());
                refused.push(format!("{} ({why}{hint})", name(&partition)));
            }
        }
    }
    listed(refused).map_or(Ok(done), |refused| Err(OperationError::failed(format!("{failed}: {refused}"))))
}

/// Treats `code` as success: for a deletion, whose retry finds nothing.
pub fn ignoring(code: ErrorCode, result: Result<(), Error>) -> Result<(), Error> {
    result.or_else(|error| if error.code() == Some(code) { Ok(()) } else { Err(error) })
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

/// A suggested fix, for errors whose broker message has none.
fn hint(code: ErrorCode, has_message: bool) -> String {
    let hint = match code {
        ErrorCode::TOPIC_ALREADY_EXISTS => "use --if-not-exists to skip existing topics",
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => "the group is subscribed to the topic: stop its consumers first",
        ErrorCode::UNKNOWN_MEMBER_ID => "the group has members: stop its consumers first",
        ErrorCode::NON_EMPTY_GROUP => "stop its consumers first",
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE if !has_message => {
            "raise the topic's `max.message.bytes`, for example with `vltava topic alter TOPIC --config max.message.bytes=N`"
        }
        ErrorCode::NOT_ENOUGH_REPLICAS | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND => {
            "the ISR is smaller than the topic's min.insync.replicas: see `vltava cluster describe`"
        }
        ErrorCode::KAFKA_STORAGE_ERROR => "the broker has a disk error or a damaged replica: check its log",
        ErrorCode::OFFSET_OUT_OF_RANGE => "`vltava topic describe TOPIC` shows the valid offset range",
        code if is_denial(code) => "check the principal's ACLs with `vltava acl why`",
        _ => return String::new(),
    };
    format!("; {hint}")
}

/// The known name that is most similar to the given one, if it is close enough to be a typo.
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

/// Suggests the known name that is most similar to the given one, and `otherwise` if none is close.
pub fn suggestion<'a>(given: &str, known: impl Iterator<Item = &'a str>, otherwise: &str) -> String {
    nearest(given, known).map_or_else(|| otherwise.to_owned(), |name| format!("did you mean `{name}`?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_names_are_suggested() {
        let known = ["rivers", "lakes", "__consumer_offsets"];
        for (given, expected) in [
            ("rivrs", Some("rivers")),
            ("River", Some("rivers")),
            ("lake", Some("lakes")),
            ("riv", Some("rivers")),
            ("x", None),
        ] {
            assert_eq!(nearest(given, known.into_iter()), expected, "{given}");
        }
        assert_eq!(nearest("x", std::iter::empty()), None);
    }
}
