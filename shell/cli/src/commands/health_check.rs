//! `vltava health-check`: the default image's health check, which has the node's variables but no credentials.

use super::serve::read_config;
use server::config::{Address, Config, Options};
use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::time::Duration;
use terminal::error::CliError;

const TIMEOUT: Duration = Duration::from_secs(4);

/// `list_topics` gets the arguments of the `vltava topic list` that checks a listener without authentication.
pub fn run(list_topics: impl FnOnce(&[&str]) -> Result<(), CliError>) -> Result<(), CliError> {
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
    let mut stream = TcpStream::connect(local(&http.address))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /health HTTP/1.0\r\n\r\n")?;
    let mut status = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut status)?;
    match status.ends_with(b" 200") {
        true => Ok(()),
        false => Err(io::Error::other(format!("/health responded with {}", status.escape_ascii()))),
    }
}

fn local(address: &Address) -> String {
    let is_wildcard = address.host.is_empty() || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    if is_wildcard { format!("localhost:{}", address.port) } else { address.to_string() }
}
