//! Parses the client's OAUTHBEARER message (RFC 7628).

/// The error challenge for a rejected token.
pub const REFUSAL: &str = r#"{"status":"invalid_token"}"#;

/// Returns the authorization id, if any, and the token.
pub fn read(message: &[u8]) -> Result<(Option<&str>, &str), String> {
    let malformed = || "malformed OAUTHBEARER message".to_owned();
    let text = std::str::from_utf8(message).map_err(|_| malformed())?;
    let (header, pairs) = text.split_once('\u{1}').ok_or_else(malformed)?;
    let authorization = header.strip_prefix("n,").and_then(|rest| rest.strip_suffix(',')).ok_or_else(malformed)?;
    let authorization = match authorization {
        "" => None,
        other => Some(other.strip_prefix("a=").ok_or_else(malformed)?),
    };
    let pairs = pairs.strip_suffix("\u{1}\u{1}").ok_or_else(malformed)?;
    let header = pairs
        .split('\u{1}')
        .find_map(|pair| pair.strip_prefix("auth="))
        .ok_or("the OAUTHBEARER message has no token")?;
    let (scheme, token) = header.split_once(' ').ok_or_else(malformed)?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err("the OAUTHBEARER authorization scheme is not Bearer".to_owned());
    }
    Ok((authorization, token.trim_start_matches(' ')))
}
