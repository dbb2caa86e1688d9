//! `vltava health-check`: the default image's health check, which has the node's variables but no credentials.
//! With `--path` it is the chart's probe, because Kubernetes cannot take a header of an HTTP probe from a Secret.
//!
//! The check lists the topics on the first listener. If that has TLS or SASL, it requests `/health` instead, and if
//! that is off or secured too, it only connects to the listeners. With `VLTAVA_APPLY`, it also fails until the manifest
//! is applied, and needs `/health` without TLS. It does not see the node's flags or configuration file.

use super::serve::{manifest_variable, read_config};
use base64ct::{Base64, Encoding};
use clap::Args;
use server::config::{Address, Config, Options, http_password};
use std::io;
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Duration;
use terminal::error::CliError;
use vltava_client::http::{Get, Response};
use vltava_client::stores::Secret;

const TIMEOUT: Duration = Duration::from_secs(4);
/// Enough for `/metrics`.
const PAGE_BYTES_MAX: usize = 64 << 20;
/// Longer than `/health/can-stop` takes. The kubelet applies each probe's own timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Args)]
pub struct HealthCheck {
    /// Request this path from the node's HTTP port, with its vltava.http.password
    #[arg(long)]
    path: Option<String>,
    /// The HTTP port on this host
    #[arg(long, default_value_t = 19092, requires = "path")]
    port: u16,
    /// The node's configuration file
    #[arg(long, value_name = "FILE", requires = "path")]
    config: Option<PathBuf>,
}

impl HealthCheck {
    /// `list_topics` gets the arguments of the `vltava topic list` that checks a listener without authentication.
    pub fn run(self, list_topics: impl FnOnce(&[&str]) -> Result<(), CliError>) -> Result<(), CliError> {
        let Some(path) = self.path else { return check_node(list_topics) };
        let options = Options { config: self.config, ..Options::default() };
        let password = http_password(&options, &vltava_client::sources::environment())
            .map_err(|problems| CliError::failed(problems.join("; ")))?;
        get(&format!("localhost:{}", self.port), &path, password.as_ref(), PROBE_TIMEOUT)
            .and_then(|response| require_success(&response, &path))
            .map_err(|error| CliError::failed(format!("the probe failed: {error}")))
    }
}

fn check_node(list_topics: impl FnOnce(&[&str]) -> Result<(), CliError>) -> Result<(), CliError> {
    if manifest_variable().is_some() {
        check_manifest(&read_config(&Options::default())?).map_err(not_ready)?;
    }
    // The variables may be incomplete without the flags of the container's command.
    let config = read_config(&Options::default()).ok().filter(|_| std::env::var_os("VLTAVA_BOOTSTRAP").is_none());
    let Some(config) = config else { return list_topics(&[]) };
    match config.listeners.first().filter(|it| it.is_plaintext() && !config.is_controller_alone) {
        Some(plaintext) => list_topics(&["--bootstrap", &local(&plaintext.address)]),
        None => check_secured(&config).map_err(not_ready),
    }
}

/// Requests `/health` if that is open. Otherwise it can only show that the node listens.
fn check_secured(config: &Config) -> io::Result<()> {
    let Some(http) = config.http.as_ref().filter(|http| http.tls.is_none() && http.password.is_none()) else {
        return config.listeners.iter().try_for_each(|it| TcpStream::connect(local(&it.address)).map(drop));
    };
    require_success(&get(&local(&http.address), "/health", None, TIMEOUT)?, "/health")
}

fn require_success(response: &Response, path: &str) -> io::Result<()> {
    let status = response.status();
    if status == 200 { Ok(()) } else { Err(io::Error::other(format!("{path} responded with {status}"))) }
}

/// The listeners serve requests before the manifest is applied, so only `/health` shows that.
fn check_manifest(config: &Config) -> io::Result<()> {
    let http = config.http.as_ref().filter(|http| http.tls.is_none());
    let http = http.ok_or_else(|| io::Error::other("with VLTAVA_APPLY, this check needs /health without TLS"))?;
    let response = get(&local(&http.address), "/health", http.password.as_ref(), TIMEOUT)?;
    let page = String::from_utf8_lossy(response.body());
    match page.lines().find(|line| line.starts_with(services::MANIFEST_PENDING)) {
        None if response.status() == 200 || page.contains("alive, and not ready") => Ok(()),
        line => Err(io::Error::other(line.unwrap_or("unexpected response from /health"))),
    }
}

fn get(address: &str, path: &str, password: Option<&Secret>, timeout: Duration) -> io::Result<Response> {
    // Anything else would become part of the host name.
    if !path.starts_with('/') {
        return Err(io::Error::other("the path must start with /"));
    }
    let basic = password.map(|it| format!("Basic {}", Base64::encode_string(format!(":{}", it.0).as_bytes())));
    let url = &format!("http://{address}{path}");
    Get { url, tls: None, authorization: basic.as_deref(), bytes_max: PAGE_BYTES_MAX, timeout }.send_blocking()
}

fn not_ready(cause: impl std::fmt::Display) -> CliError {
    CliError::failed(format!("the node is not ready: {cause}"))
}

fn local(address: &Address) -> String {
    if types::is_wildcard(&address.host) { format!("localhost:{}", address.port) } else { address.to_string() }
}
