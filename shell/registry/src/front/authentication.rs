//! Checks the Authorization header as a listener checks a SASL login: basic authentication against its SCRAM and PLAIN users,
//! and a bearer token with its OAUTHBEARER validator.
//!
//! Delegation tokens are not accepted. Without SASL, a client certificate gives the principal through
//! `ssl.principal.mapping.rules`, and without authentication it is `User:ANONYMOUS`. A changed or removed password
//! applies to the next request. Missing or wrong credentials get status 401. After ten different wrong passwords in a
//! minute, that user gets status 429 from that address for the rest of the minute. While `vltava.security.optional` is
//! set, the port also serves plain HTTP without authentication.

use super::Access;
use super::audit::Audit;
use axum::http::{HeaderMap, header};
use base64ct::{Base64, Encoding};
use http_guards::attempts::{Attempt, Attempts, Fingerprint, Status};
use sasl::{Credential, Digest, SaslMechanism, TokenValidator, is_same};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Kafka's minimum and default.
const DECOY_ITERATIONS: u32 = 4096;

/// The outcome of a connection's TLS handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Certificate {
    Absent,
    /// With its principal name.
    Verified(String),
    /// The handshake may have used a trust store that the cluster has withdrawn.
    Unchecked,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    NoMetadata,
    NoCertificate,
    /// With the challenges of the accepted schemes.
    NoCredentials(Vec<&'static str>),
    WrongCredentials(Vec<&'static str>),
    TooManyAttempts,
}

pub struct Logins {
    key: [u8; 32],
    attempts: Mutex<Attempts>,
    /// Hashing a password takes milliseconds, and may use only one core.
    hashing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, PartialEq, Eq)]
enum Given {
    Password { user: String, password: String },
    Token(String),
}

/// What a user's password is compared with.
struct Account {
    plain: Option<String>,
    scram: Vec<(SaslMechanism, Digest, Credential)>,
    /// Hashed for a user without a SCRAM credential, so that the response time does not show which users exist.
    decoy: Option<Digest>,
}

impl Logins {
    pub fn new() -> Result<Logins, String> {
        let mut key = [0; 32];
        getrandom::fill(&mut key).map_err(|error| format!("cannot get random bytes: {error}"))?;
        Ok(Logins { key, attempts: Mutex::default(), hashing: Arc::default() })
    }

    /// Returns the user's name.
    pub async fn authenticate(
        self: &Arc<Self>,
        headers: &HeaderMap,
        access: &Access,
        audit: &Audit,
    ) -> Result<String, Refusal> {
        let given = headers.get(header::AUTHORIZATION).and_then(|value| parse(value.to_str().ok()?));
        let name = match (given, &access.token_validator) {
            (None, _) => return Err(Refusal::NoCredentials(challenges(access))),
            (Some(Given::Token(_)), None) => None,
            (Some(Given::Token(token)), Some(validator)) => self.check_token(&token, &**validator, audit),
            (Some(Given::Password { user, password }), _) => {
                match self.check_password(&user, password, Account::of(access, &user), audit).await {
                    Status::Succeeded => Some(user),
                    Status::Failed | Status::Unverified => None,
                    Status::Blocked => return Err(Refusal::TooManyAttempts),
                }
            }
        };
        name.ok_or_else(|| Refusal::WrongCredentials(challenges(access)))
    }

    /// Records the login of a client certificate's user, and returns the name.
    pub fn certified(&self, name: &str, audit: &Audit) -> String {
        self.note_success(name, "SSL", audit);
        name.to_owned()
    }

    /// Records a failure that involves no guess. Its repetitions and a flood of others are left out.
    pub fn note_failure(&self, mechanism: &str, reason: &str, audit: &Audit) {
        let secret = self.fingerprint(&[reason.as_bytes()]);
        let attempt = Attempt { address: audit.address, user: self.fingerprint(&[mechanism.as_bytes()]), secret };
        let status = self.attempts().begin(attempt, Instant::now());
        if status == Status::Unverified {
            self.attempts().fail(attempt);
            audit.login(None, mechanism, Some(reason));
        }
    }

    fn note_success(&self, name: &str, mechanism: &str, audit: &Audit) {
        let user = self.fingerprint(&[mechanism.as_bytes(), name.as_bytes()]);
        let is_news = self.attempts().succeed(Attempt { address: audit.address, user, secret: user }, Instant::now());
        if is_news {
            audit.login(Some(name), mechanism, None);
        }
    }

    /// Validates it for each request, so that it is refused as soon as it has expired.
    fn check_token(&self, token: &str, validator: &dyn TokenValidator, audit: &Audit) -> Option<String> {
        let (mechanism, judged) = (SaslMechanism::OAuthBearer.name(), validator.judge(token));
        match &judged {
            Ok(valid) => self.note_success(&valid.name, mechanism, audit),
            Err(reason) => self.note_failure(mechanism, reason, audit),
        }
        judged.ok().map(|valid| valid.name)
    }

    async fn check_password(self: &Arc<Self>, user: &str, password: String, account: Account, audit: &Audit) -> Status {
        let mut parts = vec![password.as_bytes(), account.plain.as_deref().unwrap_or_default().as_bytes()];
        parts.extend(account.scram.iter().map(|(.., credential)| &credential.stored_key[..]));
        let (name, secret) = (self.fingerprint(&[b"password", user.as_bytes()]), self.fingerprint(&parts));
        let attempt = Attempt { address: audit.address, user: name, secret };
        let status = self.attempts().begin(attempt, Instant::now());
        if status != Status::Unverified {
            return status;
        }
        let turn = self.hashing.clone().lock_owned().await;
        // An identical request may have been ahead in the queue.
        let status = self.attempts().begin(attempt, Instant::now());
        if status != Status::Unverified {
            return status;
        }
        let (logins, user, audit) = (self.clone(), user.to_owned(), audit.clone());
        // The job keeps the turn and records the result even if the client disconnects.
        let verify = move || {
            let _turn = turn;
            let Some(mechanism) = account.verify(&password) else {
                logins.attempts().fail(attempt);
                audit.login(Some(&user), "BASIC", Some(account.failure()));
                return Status::Failed;
            };
            logins.attempts().succeed(attempt, Instant::now());
            audit.login(Some(&user), mechanism.name(), None);
            Status::Succeeded
        };
        tokio::task::spawn_blocking(verify).await.unwrap_or(Status::Failed)
    }

    fn fingerprint(&self, parts: &[&[u8]]) -> Fingerprint {
        let mut message = Vec::new();
        for part in parts {
            message.extend_from_slice(&part.len().to_be_bytes());
            message.extend_from_slice(part);
        }
        *Digest::Sha256.mac(&self.key, &message).first_chunk().expect("the hash has 32 bytes")
    }

    fn attempts(&self) -> MutexGuard<'_, Attempts> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Account {
    fn of(access: &Access, user: &str) -> Account {
        let scram = || access.mechanisms.iter().filter_map(|mechanism| Some((*mechanism, mechanism.digest()?)));
        let credential = |(mechanism, digest)| Some((mechanism, digest, scram_credential(access, digest, user)?));
        Account {
            plain: (access.plain_password)(user),
            scram: scram().filter_map(credential).collect(),
            decoy: scram().map(|(_, digest)| digest).next(),
        }
    }

    /// The mechanism with which the password is right.
    fn verify(&self, password: &str) -> Option<SaslMechanism> {
        if self.plain.as_ref().is_some_and(|known| is_same(known.as_bytes(), password.as_bytes())) {
            return Some(SaslMechanism::Plain);
        }
        if let Some(digest) = self.decoy.filter(|_| self.scram.is_empty()) {
            std::hint::black_box(digest.salted(password, &[0; 16], DECOY_ITERATIONS));
        }
        self.scram.iter().find_map(|(mechanism, digest, known)| {
            let derived = Credential::of_password(*digest, password, known.salt.clone(), known.iterations);
            is_same(&derived.stored_key, &known.stored_key).then_some(*mechanism)
        })
    }

    fn failure(&self) -> &'static str {
        if self.plain.is_none() && self.scram.is_empty() { "unknown user" } else { "wrong password" }
    }
}

fn scram_credential(access: &Access, digest: Digest, user: &str) -> Option<Credential> {
    match access.image.users().credential(user, digest.mechanism_code()) {
        Some(it) => Credential::of_stored(&it.salt, it.iterations, [&it.stored_key, &it.server_key]),
        None => Credential::find(&access.node_credentials, digest, user),
    }
}

fn challenges(access: &Access) -> Vec<&'static str> {
    let has_passwords = access.mechanisms.iter().any(|it| *it == SaslMechanism::Plain || it.digest().is_some());
    let basic = has_passwords.then_some(r#"Basic realm="vltava", charset="UTF-8""#);
    basic.into_iter().chain(access.token_validator.is_some().then_some(r#"Bearer realm="vltava""#)).collect()
}

fn parse(header: &str) -> Option<Given> {
    let (scheme, value) = header.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Given::Token(value.trim().to_owned()));
    }
    let pair = Base64::decode_vec(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (user, password) = std::str::from_utf8(&pair).ok()?.split_once(':')?;
    // SASL has no empty password, and HMAC would ignore trailing NULs.
    let is_valid = |text: &str| !text.is_empty() && !text.contains('\0');
    (is_valid(user) && is_valid(password))
        .then(|| Given::Password { user: user.to_owned(), password: password.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

    fn basic(pair: &[u8]) -> Option<Given> {
        parse(&format!("Basic {}", Base64::encode_string(pair)))
    }

    #[test]
    fn a_malformed_header_has_no_credentials() {
        assert_eq!(parse("bEARER  a.b "), Some(Given::Token("a.b".to_owned())));
        for header in ["", "Basic", "Basic !", "Negotiate YTpi", "YTpi"] {
            assert_eq!(parse(header), None, "{header}");
        }
        for pair in [&b"a"[..], b"a:", b":b", b"a:b\0", b"a:\xff"] {
            assert_eq!(basic(pair), None, "{pair:?}");
        }
    }

    #[test]
    fn any_user_and_password_round_trip() {
        let mut runner = TestRunner::new_with_rng(Config::default(), TestRng::deterministic_rng(RngAlgorithm::ChaCha));
        let round_trip = |(user, password): (String, String)| {
            assert_eq!(basic(format!("{user}:{password}").as_bytes()), Some(Given::Password { user, password }));
            Ok(())
        };
        runner.run(&("[^:\\x00]{1,20}", "[^\\x00]{1,20}"), round_trip).expect("no failure");
    }
}
