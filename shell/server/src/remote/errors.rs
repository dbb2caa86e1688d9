//! Classifies and shortens the errors of the `object_store` crate, which has most details only as text.

use broker::remote::ErrorKind;

/// The most characters of a server's response that go into a message.
const CAUSE_CHARS_MAX: usize = 600;

pub(super) fn is_beyond_end(message: &str, start: u64) -> bool {
    message.contains("416 Range Not Satisfiable") || message.contains(&format!("range starting at {start}, but"))
}

/// A missing bucket has the same status as a missing object. In an Azure batch, only the reason phrase differs.
pub(super) fn is_bucket_missing(message: &str) -> bool {
    ["NoSuchBucket", "ContainerNotFound", "specified container does not exist"].iter().any(|it| message.contains(it))
}

pub(super) fn is_archived(message: &str) -> bool {
    ["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"].iter().any(|it| message.contains(it))
}

/// An interrupted upload has the status 400, and a bulk delete reports its keys' errors in a successful response.
pub(super) fn has_transient_code(document: &str) -> bool {
    let codes = ["RequestTimeout", "IncompleteBody", "SlowDown", "InternalError", "ServerBusy"];
    codes.iter().any(|code| document.contains(&format!("<Code>{code}<")))
}

/// The server objects to the request itself. Expired tokens and wrong regions have the same status.
pub(super) fn is_request_rejected(message: &str) -> bool {
    let has = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
    has(&["400 Bad Request", "501 Not Implemented"])
        && !has(&["Token", "token", "Auth", "Region", "BucketName", "RequestTimeout"])
}

/// The library classifies the errors of single objects, but not those of listings, bulk deletes and credential providers.
/// A 404 from those does not mean that an object is missing.
pub(super) fn classify(error: &object_store::Error) -> ErrorKind {
    let text = format!("{error} {}", cause(error));
    let has = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    match error {
        _ if is_bucket_missing(&text) => ErrorKind::Denied,
        object_store::Error::NotFound { .. } => ErrorKind::NotFound,
        object_store::Error::PermissionDenied { .. } | object_store::Error::Unauthenticated { .. } => ErrorKind::Denied,
        // An interrupted upload has the status 400.
        _ if has(&["RequestTimeout", "IncompleteBody"]) => ErrorKind::Unavailable,
        _ if has(&["400 Bad Request", "401 Unauthorized", "403 Forbidden", "404 Not Found"]) => ErrorKind::Denied,
        _ if has(&["(code: AccessDenied)", "(code: 401)", "(code: 403)"]) => ErrorKind::Denied,
        _ if has(&["redirect without LOCATION", "Permission denied"]) => ErrorKind::Denied,
        _ => ErrorKind::Unavailable,
    }
}

/// One line, which ends with the innermost cause, such as a refused connection.
pub(super) fn cause(error: &dyn std::error::Error) -> String {
    let text = error.to_string();
    let innermost =
        std::iter::successors(std::error::Error::source(error), |error| error.source()).last().map(ToString::to_string);
    let innermost = innermost.filter(|innermost| !text.contains(innermost)).map(|innermost| format!(": {innermost}"));
    let text = without_error_document(&text).unwrap_or(text);
    let shown: String =
        text.chars().take(CAUSE_CHARS_MAX).chain(innermost.unwrap_or_default().chars().take(CAUSE_CHARS_MAX)).collect();
    shown.split(char::is_control).collect::<Vec<_>>().join(" ")
}

/// Replaces the XML error document that ends `text` with its code and message.
fn without_error_document(text: &str) -> Option<String> {
    let (before, document) = text.split_once("<?xml").or_else(|| text.split_once("<Error>"))?;
    let element = |name: &str| Some(document.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    Some(format!("{before}{}: {}", element("Code")?, element("Message").unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::without_error_document;

    #[test]
    fn an_error_document_is_reduced_to_its_code_and_message() {
        let text = "403 Forbidden: <?xml version=\"1.0\"?>\n<Error><Code>AccessDenied</Code><Message>No.</Message><HostId>1</HostId></Error>";
        assert_eq!(without_error_document(text).as_deref(), Some("403 Forbidden: AccessDenied: No."));
        assert_eq!(without_error_document("connection refused"), None);
        assert_eq!(without_error_document("502: <?xml version=\"1.0\"?><html/>"), None);
    }
}
