//! Who the console answers, and what it refuses.

use super::browser::Browser;
use super::{PLAINTEXT, start};
use crate::security::node::{Node, free_address};
use serde_json::json;

#[test]
fn pages_have_a_strict_policy_and_monitoring_is_unchanged() {
    let (_node, browser) = start(&[PLAINTEXT]);
    for path in ["/", "/main.js", "topics"] {
        let response = browser.get(path);
        assert_eq!(response.status, 200, "{path}");
        for part in ["default-src 'none'; script-src 'self';", "frame-ancestors 'none'", "nosniff", "no-store"] {
            assert!(response.head.contains(part), "{path}: {}", response.head);
        }
        assert!(!response.head.contains("unsafe-") && !response.head.contains("access-control-"), "{}", response.head);
    }
    let scraper = browser.with("host", "any.example").with("x-forwarded-for", "192.0.2.7");
    scraper.get("/health").is(200, "healthy");
    scraper.get("/metrics").is(200, "vltava_ready 1");
    assert!(!scraper.get("/health").head.contains("content-security-policy"));
    assert_eq!([scraper.get("/other").status, browser.get("/../Cargo.toml").status], [404, 404]);
}

#[test]
fn without_authentication_only_loopback_is_served_unless_the_operator_opts_in() {
    let proxied = |browser: &Browser| {
        [
            browser.with("x-forwarded-for", "192.0.2.7"),
            browser.with("host", "192.0.2.1:19092"),
            browser.with("host", "console.example"),
        ]
    };
    let hosts = "vltava.console.hosts=console.example\n";
    let (_node, browser) = start(&[PLAINTEXT, hosts]);
    for remote in proxied(&browser) {
        remote.get("/").is(403, "only on loopback");
        remote.get("topics").is(403, "vltava.console.allow.insecure");
    }
    let (_node, browser) = start(&[PLAINTEXT, hosts, "vltava.console.allow.insecure=true\n"]);
    proxied(&browser).iter().for_each(|remote| remote.get("topics").is(200, "total"));
    browser.with("host", "rebound.example").get("topics").is(403, "vltava.console.hosts");
    browser.with("host", "").get("topics").is(400, "Host");
}

#[test]
fn other_sites_cannot_read_or_change_anything() {
    let (node, browser) = start(&[PLAINTEXT]);
    let create = |browser: &Browser| browser.post("topic/create", json!({ "topic": "forged" }));
    for (name, value) in [
        ("origin", "http://other.example"),
        ("origin", "http://127.0.0.1:1"),
        ("origin", "null"),
        ("sec-fetch-site", "same-site"),
        ("sec-fetch-site", "cross-site"),
    ] {
        create(&browser.with(name, value)).is(403, "another origin");
        browser.with(name, value).get("topics").is(403, "another origin");
    }
    for content_type in ["text/plain", "application/x-www-form-urlencoded", "text/plain; application/json", ""] {
        create(&browser.with("content-type", content_type)).is(415, "application/json");
    }
    browser.get("topic/create?topic=forged").is(405, "POST");
    assert!(!node.run("vltava topic list").contains("forged"));
    create(&browser.with("origin", &format!("http://{}", browser.address))).is(200, "forged");
}

#[test]
fn it_can_be_read_only_or_off() {
    let (_node, browser) = start(&[PLAINTEXT, "vltava.console.mode=read-only\n"]);
    browser.get("session").is(200, r#""read_only":true"#);
    browser.get("overview").is(200, "brokers");
    let rows = include_str!("../../../../../console/API.md")
        .lines()
        .filter_map(|line| line.strip_prefix("| `POST ")?.split('`').next());
    let changes: Vec<&str> = rows.filter(|path| !path.starts_with("sign-") && *path != "subject/check").collect();
    assert!(changes.len() > 15, "{changes:?}");
    changes.iter().for_each(|path| browser.post(path, json!({})).is(403, "read-only"));

    let address = free_address();
    let node = Node::started(&[PLAINTEXT, &format!("vltava.http.listen={address}\nvltava.console.mode=off\n")]);
    let browser = Browser::at(&format!("http://{address}/"));
    assert_eq!(["/", "session", "/health"].map(|path| browser.get(path).status), [404, 404, 200]);
    assert!(!node.read("out").contains("web console"));
}

#[test]
fn the_http_password_covers_the_console() {
    let (_node, browser) = start(&[PLAINTEXT, "vltava.http.password=secret\n"]);
    assert_eq!(["/", "topics"].map(|path| browser.get(path).status), [401, 401]);
    browser.with("authorization", "Bearer secret").get("topics").is(200, "total");
}

#[test]
fn invalid_settings_prevent_the_start() {
    let node = Node::new();
    for (setting, reason) in [
        ("mode=readonly", "read-only"),
        ("hosts=*", "not a host name"),
        ("listener.name=OTHER", "not one of this broker's listeners"),
        ("session.ms=0", "session.ms"),
    ] {
        node.refuse(
            &format!("timeout 20 vltava serve --listen ADDRESS --data-dir data --set 'vltava.console.{setting}'"),
            reason,
        );
    }
}

#[cfg(target_os = "linux")]
#[test]
fn an_unused_console_has_no_thread() {
    let (node, browser) = start(&[PLAINTEXT]);
    let threads =
        || node.run(&format!("cat /proc/{}/task/*/comm || true", node.process.as_ref().expect("it runs").id()));
    assert!(threads().contains("background") && !threads().contains("console"), "{}", threads());
    browser.get("topics").is(200, "total");
    assert!(threads().contains("console"));
}
