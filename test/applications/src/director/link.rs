//! A member's network link to the cluster, which can be blackholed: connections stay open, and nothing arrives.
//!
//! It replaces the brokers' ports in responses with its own, so that a client of any kind stays behind it.

use crate::Result;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const FRAME_BYTES_MAX: u32 = 64 << 20;

pub struct Link {
    pub bootstrap: String,
    is_up: watch::Sender<bool>,
}

/// A broker's address as responses encode it, and its replacement of the same length.
struct Rewrite {
    from: Vec<u8>,
    to: Vec<u8>,
}

impl Link {
    /// Runs until the runtime ends. `bootstrap` must list the advertised addresses of all brokers.
    pub async fn start(bootstrap: &str) -> Result<Link> {
        let (mut listeners, mut addresses, mut rewrites) = (Vec::new(), Vec::new(), Vec::new());
        for (host, port) in vltava_client::addresses(bootstrap)? {
            if !["127.0.0.1", "localhost"].contains(&host.as_str()) {
                return Err(format!("cannot cut a member off from {host}: use brokers on 127.0.0.1").into());
            }
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let address = listener.local_addr()?;
            let encode = |port: u16| [host.as_bytes(), &u32::from(port).to_be_bytes()].concat();
            rewrites.push(Rewrite { from: encode(port), to: encode(address.port()) });
            addresses.push(address.to_string());
            listeners.push((listener, (host, port)));
        }
        let (rewrites, is_up) = (Arc::<[Rewrite]>::from(rewrites), watch::Sender::new(true));
        for (listener, broker) in listeners {
            let (rewrites, is_up) = (rewrites.clone(), is_up.subscribe());
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    tokio::spawn(serve(client, broker.clone(), rewrites.clone(), is_up.clone()));
                }
            });
        }
        Ok(Link { bootstrap: addresses.join(","), is_up })
    }

    /// What was sent while it was down arrives late, as after TCP's retransmissions.
    pub fn set_up(&self, is_up: bool) {
        self.is_up.send_replace(is_up);
    }
}

async fn serve(
    mut client: TcpStream,
    broker: (String, u16),
    rewrites: Arc<[Rewrite]>,
    is_up: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker).await?;
    client.set_nodelay(true).and(broker.set_nodelay(true))?;
    let (client, broker) = (client.split(), broker.split());
    tokio::select! {
        result = forward(client.0, broker.1, &[], is_up.clone()) => result,
        result = forward(broker.0, client.1, &rewrites, is_up) => result,
    }
}

async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    rewrites: &[Rewrite],
    mut is_up: watch::Receiver<bool>,
) -> io::Result<()> {
    loop {
        let frame = read_frame(&mut from).await;
        // The end of the connection waits too.
        is_up.wait_for(|is_up| *is_up).await.map_err(io::Error::other)?;
        let mut frame = frame?;
        for Rewrite { from, to } in rewrites {
            while let Some(at) = frame.windows(from.len()).position(|window| window == from) {
                frame[at..at + to.len()].copy_from_slice(to);
            }
        }
        to.write_all(&frame).await?;
    }
}

async fn read_frame(from: &mut ReadHalf<'_>) -> io::Result<Vec<u8>> {
    let length = from.read_u32().await?;
    if length > FRAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(4 + length as usize, 0);
    from.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}
