//! Keeps web pages out. The registry has no pages of its own, so no request from a page is legitimate.
//!
//! Without TLS, the `Host` header is checked too, against DNS rebinding. `localhost`, IP addresses and the configured
//! host are always accepted, and on loopback nothing else, also behind a reverse proxy. On any other address, browsers
//! may also use the hosts of the node's listeners and those in `vltava.console.hosts`, and other clients any name. A
//! browser is recognized by its `User-Agent` or `Accept-Language` header.

use axum::http::{HeaderMap, HeaderValue, header};
use http_guards::host::{host_name, is_own};

/// The names that the Host header may have besides `localhost` and IP addresses.
pub enum Hosts {
    /// The configured name of a loopback address.
    Loopback(String),
    /// On another address, which a container may still publish on loopback. Only browsers are restricted, because other
    /// clients use service names that this node cannot know.
    OfBrowsers(Vec<String>),
}

/// `hosts` is `None` if any name will do.
pub fn check(headers: &HeaderMap, hosts: Option<&Hosts>) -> Result<(), &'static str> {
    // Browsers send Origin with every request that could change something, and `none` for an address that the user typed.
    if headers.contains_key(header::ORIGIN) || headers.get("sec-fetch-site").is_some_and(|site| site != "none") {
        return Err("The schema registry does not answer requests from web pages");
    }
    // After DNS rebinding, a page's GET request has neither header, but it names the page's host.
    let Some((hosts, given)) = hosts.zip(headers.get(header::HOST)) else { return Ok(()) };
    let (names, refusal) = match hosts {
        Hosts::Loopback(name) => (
            std::slice::from_ref(name),
            "The schema registry listens on loopback: use localhost or an IP address as the host name",
        ),
        Hosts::OfBrowsers(names) if is_browser(headers) => (
            names.as_slice(),
            "The schema registry is not served to browsers under this host name: add it to vltava.console.hosts",
        ),
        Hosts::OfBrowsers(_) => return Ok(()),
    };
    given.to_str().ok().and_then(host_name).filter(|host| is_own(host, names)).map(drop).ok_or(refusal)
}

/// A page may change the values of User-Agent and Accept-Language. It cannot remove them, or touch Connection or Sec-*.
fn is_browser(headers: &HeaderMap) -> bool {
    // Not "Mozilla", which PowerShell claims too.
    let names_engine = |agent: &HeaderValue| String::from_utf8_lossy(agent.as_bytes()).contains("Gecko");
    // The `fetch` of JavaScript runtimes accepts any language. A browser never sends the mode without the site.
    let is_runtime = |language: &HeaderValue| {
        headers.contains_key("sec-fetch-mode") && !headers.contains_key("sec-fetch-site")
            || language == "*" && !headers.contains_key(header::CONNECTION)
    };
    headers.get(header::USER_AGENT).is_some_and(names_engine)
        || headers.get(header::ACCEPT_LANGUAGE).is_some_and(|language| !is_runtime(language))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_served(lines: &str, hosts: Option<&Hosts>) -> bool {
        let pairs = lines.lines().map(|line| line.split_once(": ").expect("a header"));
        let headers = pairs.map(|(name, value)| (name.parse().expect("a name"), value.parse().expect("a value")));
        check(&HeaderMap::from_iter(headers), hosts).is_ok()
    }

    #[test]
    fn other_addresses_refuse_a_foreign_name_only_to_browsers() {
        let hosts = Hosts::OfBrowsers(vec!["own".to_owned()]);
        for (client, is_browser) in [
            ("user-agent: Mozilla/5.0 (KHTML, like Gecko) Chrome/140", true),
            ("user-agent: curl/8\naccept-language: en", true),
            ("user-agent: node\naccept-language: *\nconnection: keep-alive", true),
            ("user-agent: \naccept-language: \nconnection: keep-alive", true),
            ("user-agent: node\naccept-language: *\nconnection: keep-alive\nsec-fetch-mode: cors", false),
            ("user-agent: Deno/2\naccept-language: *", false),
            ("user-agent: Mozilla/5.0 (Linux) PowerShell/7", false),
            ("user-agent: Java/17\nconnection: keep-alive", false),
            ("", false),
        ] {
            let is_served_as = |host: &str| is_served(&format!("host: {host}:1\n{client}"), Some(&hosts));
            assert_eq!(is_served_as("a.example"), !is_browser, "{client}");
            assert!(["localhost", "192.0.2.1", "Own"].into_iter().all(is_served_as), "{client}");
        }
    }

    #[test]
    fn a_page_is_refused_on_any_address() {
        for header in
            ["origin: http://localhost", "origin: null", "sec-fetch-site: cross-site", "sec-fetch-site: same-origin"]
        {
            assert!(!is_served(header, None), "{header}");
        }
        // Node.js sends the second.
        assert!(is_served("sec-fetch-site: none", None) && is_served("sec-fetch-mode: cors", None));
    }

    #[test]
    fn loopback_is_not_served_under_a_foreign_name() {
        let hosts = Hosts::Loopback("own".to_owned());
        for header in ["host: LocalHost:1", "host: 127.0.0.1", "host: [::1]:1", "host: own:1"] {
            assert!(is_served(header, Some(&hosts)), "{header}");
        }
        for header in [
            "host: a.example",
            "host: localhost.a.example",
            "host: 127.0.0.1.a.example:1",
            "host: a b",
            "host: a@localhost",
        ] {
            assert!(!is_served(header, Some(&hosts)) && is_served(header, None), "{header}");
        }
    }
}
