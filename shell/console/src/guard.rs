//! Rejects requests from hosts that the console does not serve, through DNS rebinding, and from other web sites.
//!
//! A request is local if it comes from `127.0.0.1` or `::1`, its `Host` is `localhost` or a loopback address, and it
//! has no `Forwarded`, `X-Forwarded-For`, `X-Forwarded-Host` or `X-Real-IP` header. A browser on the broker's host that
//! uses the host's name is therefore remote, and an SSH tunnel is local.

use crate::error::ApiError;
use crate::options::{Access, Options};
use axum::extract::Request;
use axum::http::{HeaderMap, Method, StatusCode, Version, header};
use http_guards::host::{host_name, is_own};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use vltava_client::is_loopback;

/// Not all of 127.0.0.0/8: a service mesh may deliver remote traffic from another address in it.
const LOCAL_PEERS: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Where a request comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// From loopback, to a loopback name, and without a sign of a proxy.
    Local,
    /// With the browser's address, unless a proxy that is not trusted hides it.
    Remote(Option<IpAddr>),
}

impl Location {
    /// The browser's address, or else that of its proxy.
    pub fn address(self, peer: IpAddr) -> IpAddr {
        if let Location::Remote(Some(address)) = self { address } else { peer }
    }
}

/// Checks the peer and the Host header.
pub fn check_client(options: &Options, peer: IpAddr, request: &Request) -> Result<Location, ApiError> {
    let headers = request.headers();
    let host = text(headers, "host")
        .and_then(host_name)
        .ok_or_else(|| ApiError::invalid("the Host header is missing or invalid"))?;
    if !is_own(&host, &options.hosts) {
        return Err(ApiError::forbidden(format!(
            "the console is not served under the host name `{host}`: add it to {}",
            setting(options, "vltava.console.hosts", "--host")
        )));
    }
    let cluster = options.cluster.as_ref().map_err(|why| ApiError::unavailable(format!("no web console: {why}")))?;
    let peer = peer.to_canonical();
    let is_direct = options.proxies.is_direct(peer, headers);
    // Like the peer, the host may be an IPv4 address in IPv6 form.
    let host = host.parse().map_or(host, |ip: IpAddr| ip.to_canonical().to_string());
    let is_local = LOCAL_PEERS.contains(&peer) && is_loopback(&host) && is_direct;
    let has_sign_in = !matches!(cluster.access, Access::Anonymous);
    // By default, nginx adds no header, but it uses HTTP/1.0. No browser does.
    let may_be_proxy = request.version() == Version::HTTP_10;
    if is_local {
        return Ok(if may_be_proxy { Location::Remote(None) } else { Location::Local });
    }
    if options.allow_insecure || has_sign_in && options.is_https {
        // A loopback peer that uses another host name is probably a proxy.
        let direct = (is_direct && !may_be_proxy && !LOCAL_PEERS.contains(&peer)).then_some(peer);
        return Ok(Location::Remote(direct.or_else(|| options.proxies.forwarded_for(peer, headers))));
    }
    let reason = if has_sign_in { "it does not use HTTPS" } else { "the cluster does not authenticate its users" };
    let opt_in = setting(options, "vltava.console.allow.insecure=true", "--allow-insecure");
    Err(ApiError::forbidden(format!(
        "the console answers only on loopback, because {reason}: use an SSH tunnel, or accept the risk with {opt_in}"
    )))
}

/// Checks that an API request comes from the console's own pages, or not from a browser.
pub fn check_origin(options: &Options, method: &Method, headers: &HeaderMap) -> Result<(), ApiError> {
    let is_foreign_site = headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none");
    let is_foreign_origin = headers.contains_key(header::ORIGIN) && {
        let origin = text(headers, "origin").unwrap_or_default();
        // Behind a proxy that terminates TLS, the page has HTTPS although this server has not.
        let authority =
            origin.strip_prefix("https://").or(origin.strip_prefix("http://").filter(|_| !options.is_https));
        !authority.zip(text(headers, "host")).is_some_and(|(origin, host)| origin.eq_ignore_ascii_case(host))
    };
    if is_foreign_site || is_foreign_origin {
        return Err(ApiError::forbidden(
            "the request comes from another origin; a proxy in front of the console must preserve the Host header",
        ));
    }
    // No browser sends this type across origins without a preflight, which is never granted.
    let media_type = text(headers, "content-type").and_then(|value| value.split(';').next());
    if method == Method::POST && !media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("application/json")) {
        return Err(ApiError::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "a POST request needs Content-Type: application/json",
        ));
    }
    Ok(())
}

pub fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn setting(options: &Options, of_broker: &'static str, of_command: &'static str) -> &'static str {
    if options.node.is_some() { of_broker } else { of_command }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Cluster;

    fn is_served(setup: &str, peer: &str, host: &str) -> bool {
        location(setup, peer, host).is_some()
    }

    /// `setup` lists what is on: `sign-in`, `https`, `insecure`.
    fn location(setup: &str, peer: &str, host: &str) -> Option<Location> {
        let access =
            if setup.contains("sign-in") { Access::SignIn(vec!["PLAIN".to_owned()]) } else { Access::Anonymous };
        let options = Options {
            cluster: Ok(Cluster { config: Box::new(|| Ok(vltava_client::AdminConfig::default())), access }),
            is_read_only: false,
            is_https: setup.contains("https"),
            allow_insecure: setup.contains("insecure"),
            hosts: vec!["broker.example".to_owned()],
            session_lifetime: std::time::Duration::from_secs(1),
            proxies: Default::default(),
            node: None,
            registry: Err(String::new()),
            registry_topic: String::new(),
        };
        let request = Request::builder().header(header::HOST, host).body(Default::default()).expect("a valid header");
        check_client(&options, peer.parse().expect("an address"), &request).ok()
    }

    #[test]
    fn only_loopback_is_local_in_either_address_family() {
        for (peer, host, expected) in [
            ("127.0.0.1", "localhost", Location::Local),
            ("::ffff:127.0.0.1", "127.0.0.1", Location::Local),
            ("::1", "[::1]", Location::Local),
            ("127.0.0.1", "[::ffff:127.0.0.1]", Location::Local),
            ("::ffff:192.0.2.7", "localhost", Location::Remote(Some([192, 0, 2, 7].into()))),
            ("192.0.2.1", "192.0.2.1", Location::Remote(Some([192, 0, 2, 1].into()))),
            ("127.0.0.1", "broker.example", Location::Remote(None)),
        ] {
            assert_eq!(location("sign-in https", peer, host), Some(expected), "{peer}, {host}");
        }
    }

    #[test]
    fn other_hosts_need_sign_in_with_https_or_the_opt_in() {
        for (setup, expected) in
            [("", false), ("https", false), ("sign-in", false), ("sign-in https", true), ("insecure", true)]
        {
            for host in ["localhost", "127.0.0.1:19092", "192.0.2.1:19092", "Broker.example"] {
                assert_eq!(is_served(setup, "192.0.2.7", host), expected, "{setup}, {host}");
            }
            assert_eq!(is_served(setup, "127.0.0.6", "localhost"), expected, "{setup}");
            assert!(is_served(setup, "::1", "[::1]:19092"), "{setup}");
        }
    }

    #[test]
    fn an_unknown_host_name_is_never_served() {
        for host in ["other.example", "localhost.other.example", "127.0.0.1.other.example", "localhost:1@other.example"]
        {
            assert!(!is_served("sign-in https insecure", "127.0.0.1", host), "{host}");
        }
    }
}
