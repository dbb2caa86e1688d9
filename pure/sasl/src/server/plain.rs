//! The server side of PLAIN (RFC 4616).

use super::{AUTHORIZATION_ID_MISMATCH, Authenticated, AuthenticationFailure, CredentialStore, ServerStep};

pub fn evaluate(message: &[u8], store: &dyn CredentialStore) -> ServerStep {
    let text = String::from_utf8_lossy(message);
    match read(&text) {
        Ok((user, password)) if store.knows_password(user, password) => {
            ServerStep::Welcome(Vec::new(), Authenticated::user(user.to_owned()))
        }
        Ok((user, _)) => refused(
            "Authentication failed: Invalid username or password",
            format!("unknown user {user:?} or wrong password"),
        ),
        Err(told) => refused(&told, told.clone()),
    }
}

fn refused(told: &str, why: String) -> ServerStep {
    ServerStep::Refused(AuthenticationFailure { told: told.to_owned(), why })
}

/// Parses the username and password. An error is sent to the client.
fn read(text: &str) -> Result<(&str, &str), String> {
    let parts: Vec<&str> = text.split('\0').collect();
    let [authorization, user, password] = parts[..] else {
        return Err(format!("Authentication failed: a PLAIN message has 3 fields, not {}", parts.len()));
    };
    if user.is_empty() {
        return Err("Authentication failed: username not specified".to_owned());
    }
    if password.is_empty() {
        return Err("Authentication failed: password not specified".to_owned());
    }
    if !authorization.is_empty() && authorization != user {
        return Err(AUTHORIZATION_ID_MISMATCH.to_owned());
    }
    Ok((user, password))
}
