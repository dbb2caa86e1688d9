//! The sessions of signed-in users.
//!
//! A request needs two secrets. The cookie is out of reach of scripts. The token, which pages send in a header, stops
//! cross-site requests, and servers on other ports of the same host, which browsers send the cookie to.
//!
//! A session keeps its password in memory, and authenticates again every minute, so changing the password or deleting
//! the user ends it.

mod denials;
mod session;
mod sign_in;

pub use denials::{Denial, Denials};
pub use session::{Connection, Session};
pub use sign_in::{describe, sign_in, sign_out};

use crate::error::{ApiError, Doing};
use crate::guard;
use crate::options::Access;
use crate::worker::Console;
use axum::http::{HeaderMap, StatusCode, header};
use base64ct::{Base64UrlUnpadded, Encoding};
use http_guards::attempts::Attempts;
use session::Identity;
use sha2::{Digest, Sha256};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

const SESSIONS_MAX: usize = 256;
/// A further sign-in replaces the user's oldest session.
const SESSIONS_PER_USER_MAX: usize = 16;
const ANONYMOUS: &str = "User:ANONYMOUS";
const TOKEN_HEADER: &str = "x-console-token";

/// Secrets are compared by their digests, so that the time taken reveals nothing about them.
type Fingerprint = [u8; 32];

#[derive(Default)]
pub struct Sessions {
    /// By the fingerprint of cookie and token.
    signed_in: RefCell<BTreeMap<Fingerprint, Rc<Session>>>,
    anonymous: RefCell<Option<Rc<Session>>>,
    attempts: RefCell<Attempts>,
}

impl Sessions {
    /// The session of a request.
    pub fn of(&self, console: &Console, headers: &HeaderMap) -> Result<Rc<Session>, ApiError> {
        if matches!(console.cluster().access, Access::Anonymous) {
            let mut anonymous = self.anonymous.borrow_mut();
            if let Some(session) = &*anonymous {
                return Ok(session.clone());
            }
            let config = (console.cluster().config)().doing("reading the console's client configuration")?;
            let identity = Identity { principal: Some(ANONYMOUS.to_owned()), ..Identity::default() };
            return Ok(anonymous.insert(Session::new(config, identity, None)).clone());
        }
        let token = guard::text(headers, TOKEN_HEADER).unwrap_or_default();
        let cookies = headers
            .get_all(header::COOKIE)
            .iter()
            .filter_map(|line| line.to_str().ok())
            .flat_map(|line| line.split(';'));
        let prefix = format!("{}=", cookie_name(headers));
        let mut values = cookies.filter_map(|cookie| cookie.trim().strip_prefix(&prefix));
        let found = values.find_map(|cookie| self.signed_in.borrow().get(&fingerprint(&[cookie, token])).cloned());
        found.filter(|session| !session.has_ended()).ok_or_else(|| {
            let expired = || "you are not signed in, or your sign-in has expired".to_owned();
            ApiError::new(StatusCode::UNAUTHORIZED, misrouted(console, headers).unwrap_or_else(expired))
        })
    }

    /// Keeps a session, and with it the user's password, until it ends.
    fn insert(&self, console: &Rc<Console>, key: Fingerprint, session: &Rc<Session>) -> Result<(), ApiError> {
        let mut all = self.signed_in.borrow_mut();
        all.retain(|_, other| !other.has_ended());
        let own: Vec<_> = all.values().filter(|other| other.owner() == session.owner()).collect();
        if own.len() >= SESSIONS_PER_USER_MAX {
            own.iter().min_by_key(|other| other.expires_at).inspect(|oldest| oldest.end());
        } else if all.len() >= SESSIONS_MAX {
            return Err(ApiError::busy(format!(
                "the console already has {SESSIONS_MAX} sessions: try again later, or use another broker's console"
            )));
        }
        all.insert(key, session.clone());
        let (console, session) = (console.clone(), session.clone());
        tokio::task::spawn_local(async move {
            session.ended().await;
            console.sessions.signed_in.borrow_mut().remove(&key);
        });
        Ok(())
    }
}

/// Explains a token that begins with the id of another broker.
fn misrouted(console: &Console, headers: &HeaderMap) -> Option<String> {
    let issuer: i32 = guard::text(headers, TOKEN_HEADER)?.split_once('.')?.0.parse().ok()?;
    let here = Some(console.options.node.as_ref()?.id()).filter(|here| *here != issuer)?;
    Some(format!(
        "you signed in on broker {issuer}, but this request reached broker {here}: a load balancer must send each user \
         to one broker, as nginx does with `ip_hash`"
    ))
}

/// 256 random bits, as text that is safe in a URL and a cookie.
pub fn random_token() -> Result<String, String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| format!("cannot generate random bytes: {error}"))?;
    Ok(Base64UrlUnpadded::encode_string(&bytes))
}

fn fingerprint(parts: &[&str]) -> Fingerprint {
    Sha256::digest(parts.join("\n")).into()
}

/// Cookies ignore the port, so the consoles of several brokers on one host need different names.
fn cookie_name(headers: &HeaderMap) -> String {
    let port = guard::text(headers, "host").and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
    format!("vltava-console-{}", port.unwrap_or(0))
}
