//! Refuses remote users whom a host-specific ACL restricts at their address.
//!
//! The brokers match an ACL's host against the console's address, not the browser's. A remote user would gain what is
//! allowed only from the console's machine, and escape what is denied to their own. The console's address can differ
//! for each broker, so a user is served only if no address has more rights than theirs. A local user gains nothing: any
//! Kafka client on this machine connects from the same addresses as the console, which may be the host's own rather
//! than `127.0.0.1`.
//!
//! The browser's address is compared with the ACLs of the user, or `User:ANONYMOUS` without sign-in, and of `User:*`.
//! All requests are refused if a DENY covers that address, or if an ALLOW exists only for other addresses. If the
//! address is unknown, any of those ACLs that names a host causes a refusal. It is unknown behind a proxy that is not
//! in `vltava.console.proxies`, if `X-Real-IP` contradicts `X-Forwarded-For`, and for an HTTP/1.0 request without
//! `X-Forwarded-For`, which nginx sends by default.
//!
//! Super users, and all users of a cluster without an authorizer, are served. An operation that passes must still be
//! allowed from the console's address. A broker's console uses its own metadata, so the user needs no permission for
//! the check, and no setting turns it off. `vltava console` lists the ACLs, and reuses that list for a second.
//!
//! An ACL that is created after sign-in refuses the next request. Within about a second, streams and exports end, and
//! the user's remotely started jobs are told to stop. While the broker has not loaded the metadata, is fenced, or knows
//! no active controller, remote users other than super users get status 503. Their streams end, and their jobs
//! continue.

use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::guard::Location;
use crate::options::LocalAcls;
use crate::sessions::{Connection, Session};
use crate::worker::Console;
use axum::http::StatusCode;
use operations::error::is_denial;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use vltava_client::{AclFilter, ErrorCode};

/// How often a stream or a job is checked, and for how long a listing of the ACLs is relied on.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const REMEDY: &str = "The brokers see the console's address instead of yours, so they could not enforce it: use a Kafka \
                      client such as the `vltava` command, or a console on your own machine (`vltava console`)";

/// The error names no ACL, host or resource, because the user may not be allowed to describe ACLs.
pub async fn check(console: &Console, location: Location, session: &Rc<Session>) -> Result<(), ApiError> {
    match (location, local_acls(console)) {
        (Location::Local, _) => Ok(()),
        (Location::Remote(address), Some(node)) => check_on_node(node, session, address).await,
        (Location::Remote(_), None) => check_by_listing(&*session.connection().await?).await,
    }
}

pub fn local_acls(console: &Console) -> Option<&dyn LocalAcls> {
    console.options.node.as_ref()?.acls()
}

/// Decides by the metadata of the broker that serves the console, whatever the user may see.
async fn check_on_node(node: &dyn LocalAcls, session: &Session, address: Option<IpAddr>) -> Result<(), ApiError> {
    match node.restricts(session.identity.principal.as_deref(), address).await {
        Some(false) => Ok(()),
        Some(true) => Err(refusal("a host-specific ACL applies to you")),
        None => Err(ApiError::unavailable(
            "this broker has no current metadata, so the console cannot check for host-specific ACLs: try again, or open \
             the console of another broker",
        )),
    }
}

/// Without a broker, the ACLs are known only through DescribeAcls. Those of every principal count, because a Kafka cluster
/// may map a user to any principal, and does not report its super users.
async fn check_by_listing(connection: &Connection) -> Result<(), ApiError> {
    let now = Instant::now();
    if connection.no_host_acls_at.get().is_some_and(|at| now < at + CHECK_INTERVAL) {
        return Ok(());
    }
    let acls = match connection.client.acls(AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Vec::new(),
        Err(error) if error.code().is_some_and(is_denial) => {
            return Err(refusal("without DESCRIBE on the cluster it cannot rule out a host-specific ACL"));
        }
        listed => listed.doing("checking for host-specific ACLs")?,
    };
    if acls.iter().any(|acl| acl.host.as_str() != "*") {
        return Err(refusal("the cluster has a host-specific ACL"));
    }
    connection.no_host_acls_at.set(Some(now));
    Ok(())
}

fn refusal(reason: &str) -> ApiError {
    ApiError::forbidden(format!("the console refuses your requests from another host, because {reason}. {REMEDY}"))
}

/// Completes when a call that is in progress no longer passes the check.
pub async fn failure(call: &Call) -> ApiError {
    let Location::Remote(address) = call.location else { return std::future::pending().await };
    loop {
        sleep(CHECK_INTERVAL).await;
        let checked = match local_acls(&call.console) {
            Some(node) => check_on_node(node, &call.session, address).await,
            // A job outlives its session, so it must not authenticate again.
            None => check_by_listing(&call.connection).await,
        };
        if let Err(error) = checked {
            return error;
        }
    }
}

/// As `failure`, but waits out an unavailable cluster: a drain must survive the election of a controller.
pub async fn denial(call: &Call) -> ApiError {
    loop {
        let error = failure(call).await;
        if error.status == StatusCode::FORBIDDEN {
            return error;
        }
    }
}
