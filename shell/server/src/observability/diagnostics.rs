//! Gathers the shell's part of a bug report: the version, `/health`, `/metrics` and the recent log lines.
//!
//! It runs on the background thread, also if the HTTP port is off.

use super::http::{Sources, health_page};
use super::{metrics, metrics_page, recent_log};
use crate::config::{Config, has_authorizer};
use crate::runtime::mailbox::Mail;
use axum::extract::State;
use broker::{CLIENT_METRIC_PREFIX, Diagnostics, Ticket};
use std::env::consts::{ARCH, OS};
use std::fmt::{self, Write};
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc;

const METRICS_BYTES_MAX: usize = 4 << 20;
const WITHHELD: &str =
    "# withheld: vltava.http.password is set, and without an authorizer any client could request this\n";

static VERSION: OnceLock<&str> = OnceLock::new();

/// Names the binary's version and build. The first call wins.
pub fn set_version(version: &'static str) {
    let _ = VERSION.set(version);
}

/// The first shard's requests, whose number it limits.
pub(crate) struct Requests {
    pub tickets: mpsc::UnboundedReceiver<Ticket>,
    pub withholds_pages: bool,
}

/// Without an authorizer, any client could otherwise read what the HTTP password protects.
pub(crate) fn withholds_pages(config: &Config) -> bool {
    config.http.as_ref().is_some_and(|http| http.password.is_some()) && !has_authorizer(&config.settings)
}

pub(crate) async fn serve(mut requests: Requests, sources: Arc<Sources>) {
    while let Some(ticket) = requests.tickets.recv().await {
        let mut diagnostics = Box::<Diagnostics>::default();
        diagnostics.version = format!("vltava {} on {OS} {ARCH}", VERSION.get().unwrap_or(&env!("CARGO_PKG_VERSION")));
        if requests.withholds_pages {
            for text in [&mut diagnostics.log, &mut diagnostics.health, &mut diagnostics.metrics] {
                WITHHELD.clone_into(text);
            }
        } else {
            diagnostics.log = without_url_secrets(&recent_log::text());
            diagnostics.health = without_url_secrets(&health_page(State(sources.clone())).await.1);
            let metrics = own_metrics(&sources).await.unwrap_or_else(|why| format!("# unavailable: {why}\n"));
            diagnostics.metrics = without_url_secrets(&metrics);
        }
        // The shard may have stopped.
        let _ = sources.view.shards[0].send(Mail::Diagnosed { ticket, diagnostics });
    }
}

async fn own_metrics(sources: &Sources) -> Result<String, String> {
    let (scrape, _memory) = metrics_page::snapshot(sources).await?;
    let encode = move || excerpt(|visit| metrics::visit_lines(scrape.clone(), visit), METRICS_BYTES_MAX);
    tokio::task::spawn_blocking(encode).await.map_err(|error| error.to_string())
}

/// Leaves out what clients pushed, which can be any text. If the rest is too large, the series of partitions go first.
fn excerpt(visit_lines: impl Fn(&mut dyn FnMut(&str) -> fmt::Result) -> fmt::Result, bytes_max: usize) -> String {
    let is_pushed = |line: &str| line.strip_prefix("# HELP ").unwrap_or(line).starts_with(CLIENT_METRIC_PREFIX);
    let collect = |mut text: String, is_wanted: fn(&str) -> bool| {
        let result = visit_lines(&mut |line| match !is_pushed(line) && is_wanted(line) {
            true if text.len() + line.len() > bytes_max => Err(fmt::Error),
            true => text.write_str(line),
            false => Ok(()),
        });
        (text, result)
    };
    if let (text, Ok(())) = collect(String::new(), |_| true) {
        return text;
    }
    let note = format!("# The metrics exceed {bytes_max} bytes, so some series are left out.\n");
    collect(note, |line| !line.contains("partition=\"")).0
}

/// Removes the user information and the query of each URL. Errors quote URLs, and those may be signed or have a password.
///
/// An `@` after a `?` ends either a password that has a `?`, or a part of the query. Only the scheme of such a URL is kept.
#[must_use]
pub fn without_url_secrets(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    for word in text.split_inclusive(|letter: char| letter.is_ascii_whitespace()) {
        let Some((scheme, rest)) = word.split_once("://") else {
            clean.push_str(word);
            continue;
        };
        let (url, space) = rest.split_at(rest.trim_ascii_end().len());
        if url.split_once('?').is_some_and(|(_, query)| query.contains('@')) {
            clean.extend([scheme, "://(withheld)", space]);
            continue;
        }
        let (url, query) = url.split_once('?').map_or((url, ""), |(url, _)| (url, "?(withheld)"));
        let (user, url) = url.rsplit_once('@').map_or(("", url), |(_, url)| ("(withheld)@", url));
        clean.extend([scheme, "://", user, url, query, space]);
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_lose_their_credentials_and_queries() {
        let text = "GET https://id:pa/s@s@host/a?sig=x failed\nPLAINTEXT://a:9092 s3://b/c?k\n";
        let clean = "GET https://(withheld)@host/a?(withheld) failed\nPLAINTEXT://a:9092 s3://b/c?(withheld)\n";
        assert_eq!(without_url_secrets(text), clean);
        for ambiguous in ["https://id:pa/s@s@host/a?sig=x@y", "https://id:pa?ss@host/a"] {
            assert_eq!(without_url_secrets(ambiguous), "https://(withheld)");
        }
        assert_eq!(without_url_secrets("https://id:pa\u{a0}ss@host"), "https://(withheld)@host");
    }

    #[test]
    fn pushed_metrics_are_left_out_and_partitions_go_first() {
        let page = format!(
            "# HELP kafka_client_a x\nkafka_client_a 1\n{}vltava_up 1\n",
            "size{partition=\"0\"} 1\n".repeat(9)
        );
        let within = |bytes_max| excerpt(|visit| page.split_inclusive('\n').try_for_each(visit), bytes_max);
        assert_eq!(within(1000).lines().count(), 10);
        assert_eq!(within(100), "# The metrics exceed 100 bytes, so some series are left out.\nvltava_up 1\n");
    }
}
