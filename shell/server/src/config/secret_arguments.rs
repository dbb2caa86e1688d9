//! Hides the secrets among this process's arguments from the process list.
//!
//! It judges each argument by its text alone, so that it covers every command, option and spelling, before any is parsed.

use crate::platform;
use broker::config::{ResourceKind, definitions};

/// Parts of the names of secrets that are not broker settings: client options, SCRAM credentials and mirror links.
const WORDS: [&str; 9] =
    ["password", "passphrase", "secret", "scram", "token", "jaas.config", "user.info", "key.pem", "oauthbearer.config"];
/// These only say where a secret is.
const LOCATIONS: [&str; 3] = ["file", "location", "url"];

/// Call it before any thread starts. `std::env::args` still returns the original arguments.
pub fn hide_secret_arguments() {
    platform::rewrite_arguments(mask);
}

fn mask(word: &mut [u8]) {
    // A value may contain any separator, so everything after the first secret's name goes.
    if let Some(at) = (0..word.len()).find(|at| word[*at] == b'=' && ends_with_secret_name(&word[..*at])) {
        word[at + 1..].fill(b'*');
    }
    let Some(scheme_end) = word.windows(3).position(|it| it == b"://") else { return };
    let url = &mut word[scheme_end + 3..];
    // Both are found first, because a password may contain a `?`, and a query an `@`.
    let (user_end, query) = (url.iter().rposition(|it| *it == b'@'), url.iter().position(|it| *it == b'?'));
    url[..user_end.unwrap_or(0)].fill(b'*');
    if let Some(at) = query {
        url[at + 1..].fill(b'*');
    }
}

fn ends_with_secret_name(text: &[u8]) -> bool {
    let mut names = text.trim_ascii_end().rsplit(|byte| !byte.is_ascii_alphanumeric() && !b"._-".contains(byte));
    let name = String::from_utf8_lossy(names.next().unwrap_or_default()).to_ascii_lowercase();
    WORDS.iter().any(|word| name.contains(word)) && !LOCATIONS.iter().any(|end| name.ends_with(end))
        || definitions(ResourceKind::Broker).any(|known| known.is_sensitive() && name.ends_with(known.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_are_masked() {
        // Upper case marks what is secret.
        for word in [
            "sasl.password=A=B",
            "-Xssl.key.pem=KEY",
            "--set=listener.name.a.plain.sasl.jaas.config=MODULE",
            "--override=listener.name.a.ssl.keystore.key=KEY",
            "vltava.security.initial.admin=USERS",
            "retention.ms=1,ssl.key.password =A",
            "scram-sha-512=CREDENTIAL",
            "--add-scram=CREDENTIAL",
            "basic.auth.user.info=USER",
            "bearer.auth.token=TOKEN",
            "--schema-registry=https://A=B@host/path",
            "sasl.oauthbearer.token.endpoint.url=https://host/path?A=B",
            "--password-file=/run/secret",
            "ssl.keystore.location=/run/key.pem",
            "--topic=passwords",
            "--voters=1@a:1,2@b:1",
            "listeners=plaintext://:9092",
            "://",
            "=",
            "",
        ] {
            let mut bytes = word.as_bytes().to_owned();
            mask(&mut bytes);
            let expected = word.replace("A=B", "AAA").replace(|it: char| it.is_uppercase() && it != 'X', "*");
            assert_eq!(String::from_utf8_lossy(&bytes), expected);
        }
    }
}
