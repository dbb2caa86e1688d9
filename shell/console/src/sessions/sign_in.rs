//! The API calls that need no session: signing in and out, and finding out how to.

use super::{Identity, Session, cookie_name, fingerprint, misrouted, random_token};
use crate::error::{ApiError, Doing};
use crate::guard::Location;
use crate::host_acls;
use crate::options::Access;
use crate::params::Params;
use crate::reply;
use crate::schemas;
use crate::worker::Console;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;
use vltava_client::text::escape_controls;

const USER_BYTES_MAX: usize = 255;

pub fn describe(console: &Console, headers: &HeaderMap) -> Response {
    let mut state = state(console, console.sessions.of(console, headers).ok().as_deref());
    if let Some(problem) = misrouted(console, headers) {
        state["problem"] = problem.into();
    }
    reply::json(StatusCode::OK, &state)
}

fn state(console: &Console, session: Option<&Session>) -> Value {
    let (access, mechanisms) = match &console.cluster().access {
        Access::Anonymous => ("anonymous", &[][..]),
        Access::SignIn(mechanisms) => ("sign-in", &mechanisms[..]),
        Access::Key(_) => ("key", &[][..]),
    };
    json!({
        "access": access, "mechanisms": mechanisms, "read_only": console.options.is_read_only,
        "signed_in": session.is_some(), "user": session.and_then(|session| session.identity.user.as_ref()),
    })
}

pub async fn sign_in(
    console: &Rc<Console>,
    peer: IpAddr,
    location: Location,
    headers: &HeaderMap,
    params: &Params,
) -> Result<Response, ApiError> {
    let user = params.optional_text("user")?.filter(|user| user.len() <= USER_BYTES_MAX);
    // A token names no user.
    let account = user.or(params.optional_text("password")?).unwrap_or_default();
    let attempt = console.sessions.attempts.borrow_mut().begin_sign_in(peer, account, Instant::now());
    let attempt =
        attempt.ok_or_else(|| ApiError::busy("too many failed sign-ins from this address: try again in a minute"))?;
    let shown = escape_controls(user.unwrap_or("-"), &[]);
    let log = |error: &ApiError| tracing::warn!("console sign-in of {shown} from {peer} failed: {}", error.message);
    let session = authenticate(console, user, params).await.inspect_err(log)?;
    console.sessions.attempts.borrow_mut().withdraw(attempt);
    // After authentication, so that nobody learns about the ACLs of another user.
    host_acls::check(console, location, &session).await.inspect_err(log)?;
    // The brokers see only the console's address.
    tracing::info!("console sign-in of {shown} from {peer}");
    let (cookie, token) =
        (random_token().map_err(ApiError::unavailable)?, random_token().map_err(ApiError::unavailable)?);
    let token = console.options.node.iter().fold(token, |token, node| format!("{}.{token}", node.id()));
    console.sessions.insert(console, fingerprint(&[&cookie, &token]), &session)?;
    let mut body = state(console, Some(&session));
    body["token"] = token.into();
    Ok(with_cookie(console, headers, &body, &cookie, console.options.session_lifetime.as_secs()))
}

async fn authenticate(console: &Console, user: Option<&str>, params: &Params) -> Result<Rc<Session>, ApiError> {
    let password = params.text("password")?;
    let config = (console.cluster().config)().doing("reading the console's client configuration")?;
    let (config, identity) = match &console.cluster().access {
        Access::Anonymous => return Err(ApiError::invalid("this cluster has no sign-in")),
        Access::Key(key) if fingerprint(&[key]) == fingerprint(&[password]) => (config, Identity::default()),
        Access::Key(_) => {
            return Err(ApiError::new(
                StatusCode::UNAUTHORIZED,
                "wrong access key: use the URL that `vltava console` printed",
            ));
        }
        Access::SignIn(mechanisms) => {
            let mechanism = params.optional_text("mechanism")?.unwrap_or(&mechanisms[0]);
            if !mechanisms.iter().any(|known| known == mechanism) {
                return Err(ApiError::invalid(format!("`mechanism` must be one of {}", mechanisms.join(", "))));
            }
            let identity = match (mechanism, user) {
                // The token names the principal, so a name beside it would be unverified.
                ("OAUTHBEARER", None) => Identity {
                    user: None,
                    principal: host_acls::local_acls(console).and_then(|acls| acls.token_principal(password)),
                    owner: Some(format!("token {:x?}", fingerprint(&[password]))),
                    authorization: schemas::authorization(None, password),
                },
                ("OAUTHBEARER", Some(_)) => {
                    return Err(ApiError::invalid("OAUTHBEARER takes the token as `password`, and no `user`"));
                }
                // In PLAIN, NUL separates the fields.
                (_, Some(user)) if !user.contains('\0') && !password.contains('\0') => Identity {
                    user: Some(user.to_owned()),
                    principal: Some(format!("User:{user}")),
                    owner: Some(format!("user {user}")),
                    authorization: schemas::authorization(Some(user), password),
                },
                _ => {
                    return Err(ApiError::invalid(format!(
                        "`user` must have 1 to {USER_BYTES_MAX} bytes, and neither it nor `password` may contain NUL"
                    )));
                }
            };
            (config.with_credentials(mechanism, user.unwrap_or_default(), password).doing("signing in")?, identity)
        }
    };
    let session = Session::new(config, identity, Some(console.options.session_lifetime));
    session.connection().await?;
    Ok(session)
}

pub fn sign_out(console: &Console, headers: &HeaderMap) -> Response {
    if let Some(session) = console.sessions.of(console, headers).ok().filter(|session| session.expires_at.is_some()) {
        session.end();
    }
    with_cookie(console, headers, &state(console, None), "", 0)
}

fn with_cookie(console: &Console, headers: &HeaderMap, body: &Value, value: &str, seconds: u64) -> Response {
    let is_https = console.options.is_https
        || headers.get(header::ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
    let secure = if is_https { "; Secure" } else { "" };
    let cookie = format!("{}={value}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", cookie_name(headers));
    let mut response = reply::json(StatusCode::OK, body);
    response.headers_mut().insert(header::SET_COOKIE, cookie.parse().expect("the cookie is ASCII"));
    response
}
