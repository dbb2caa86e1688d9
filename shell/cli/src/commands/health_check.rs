//! `vltava health-check`: the default image's health check, which has the node's variables but no credentials.
//! With `--path` it is the chart's probe, because Kubernetes cannot take a header of an HTTP probe from a Secret.

use super::serve::read_config;
use base64ct::{Base64, Encoding};
use clap::Args;
use server::config::{Address, Config, Options, http_password};
use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;
use terminal::error::CliError;

const TIMEOUT: Duration = Duration::from_secs(4);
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
        let credentials = password.map(|password| Base64::encode_string(format!(":{}", password.0).as_bytes()));
        let headers = credentials.map(|it| format!("Authorization: Basic {it}\r\n")).unwrap_or_default();
        connect(&format!("localhost:{}", self.port), PROBE_TIMEOUT)
            .and_then(|stream| get(stream, &path, &headers))
            .map_err(|error| CliError::failed(format!("the probe failed: {error}")))
    }
}

fn check_node(list_topics: impl FnOnce(&[&str]) -> Result<(), CliError>) -> Result<(), CliError> {
    // The variables may be incomplete without the flags of the container's command.
    let config = read_config(&Options::default()).ok().filter(|_| std::env::var_os("VLTAVA_BOOTSTRAP").is_none());
    let Some(config) = config else { return list_topics(&[]) };
    match config.listeners.first().filter(|it| it.is_plaintext() && !config.is_controller_alone) {
        Some(plaintext) => list_topics(&["--bootstrap", &local(&plaintext.address)]),
        None => check_secured(&config).map_err(|error| CliError::failed(format!("the node is not ready: {error}"))),
    }
}

/// Requests `/health` if that is open. Otherwise it can only show that the node listens.
fn check_secured(config: &Config) -> io::Result<()> {
    let Some(http) = config.http.as_ref().filter(|http| http.tls.is_none() && http.password.is_none()) else {
        return config.listeners.iter().try_for_each(|it| TcpStream::connect(local(&it.address)).map(drop));
    };
    get(connect(&local(&http.address), TIMEOUT)?, "/health", "")
}

fn connect(address: &str, read_timeout: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(read_timeout))?;
    Ok(stream)
}

fn get(mut stream: TcpStream, path: &str, headers: &str) -> io::Result<()> {
    stream.write_all(format!("GET {path} HTTP/1.0\r\n{headers}\r\n").as_bytes())?;
    let mut status = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut status)?;
    match status.ends_with(b" 200") {
        true => Ok(()),
        false => Err(io::Error::other(format!("{path} responded with {}", status.escape_ascii()))),
    }
}

fn local(address: &Address) -> String {
    let is_wildcard = address.host.is_empty() || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    if is_wildcard { format!("localhost:{}", address.port) } else { address.to_string() }
}
