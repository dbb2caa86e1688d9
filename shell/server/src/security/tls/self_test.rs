//! TLS handshakes in memory, which test a configuration before it is used.

use super::{Server, errors};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ConnectionCommon, ServerConnection};
use std::io;
use std::sync::Arc;
use vltava_client::stores::{Options, Store, explain};

/// Runs a handshake as a client that trusts the CA `authority` and connects to `host`. Both files are PEM.
pub fn try_certificate(certificate: &str, authority: &str, host: &str) -> Result<(), String> {
    let server = Server::new(&|name| match name {
        "ssl.keystore.location" => Some(certificate.to_owned()),
        "ssl.enabled.protocols" => Some("TLSv1.2,TLSv1.3".to_owned()),
        _ => None,
    })?;
    let truststore = Store { location: authority.to_owned(), ..Store::default() };
    let client = Options { truststore, names_are_checked: true, ..Options::default() }.config()?;
    handshake(client.into(), &server, host).map(drop)
}

pub fn handshake(
    client: Arc<ClientConfig>,
    server: &Server,
    host: &str,
) -> Result<(ClientConnection, ServerConnection), String> {
    let name = ServerName::try_from(host.to_owned()).map_err(|_| format!("{host} is not a valid host name"))?;
    let at_client = |error| explain(io::Error::other(error)).to_string();
    let at_server = |error| format!("the connecting node is refused: {}", errors::of_client(&error));
    let mut client = ClientConnection::new(client, name).map_err(at_client)?;
    let mut server = ServerConnection::new(server.config()).map_err(at_server)?;
    while client.wants_write() {
        transfer(&mut client, &mut server).map_err(at_server)?;
        transfer(&mut server, &mut client).map_err(at_client)?;
    }
    if client.is_handshaking() || server.is_handshaking() {
        Err("the TLS handshake stalled".to_owned())
    } else {
        Ok((client, server))
    }
}

fn transfer<A, B>(from: &mut ConnectionCommon<A>, to: &mut ConnectionCommon<B>) -> Result<(), rustls::Error> {
    let failed = |error: io::Error| rustls::Error::General(error.to_string());
    let mut wire = Vec::new();
    from.write_tls(&mut wire).map_err(failed)?;
    let mut left = &wire[..];
    while !left.is_empty() {
        to.read_tls(&mut left).map_err(failed)?;
        to.process_new_packets()?;
    }
    Ok(())
}
