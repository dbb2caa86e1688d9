//! A TCP proxy between the applications and one broker, which delays, cuts or stops reading their connections.

use crate::plan::Plan;
use std::io::Result;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use types::Rng;

/// After these, the application must finish.
const CUTS_MAX: u32 = 6;

struct Faults {
    kind: &'static str,
    rng: Rng,
    count: u32,
}

impl Faults {
    /// How long these bytes wait in milliseconds, or `None` to cut the connection in their middle.
    fn delay(&mut self, bytes: usize) -> Option<u64> {
        let fault = match self.kind {
            "cuts" if self.count < CUTS_MAX && self.rng.one_in(20) => None,
            "paused" if self.count == 0 && bytes > 10_000 => Some(3000),
            "slow" => return Some(self.rng.below(20)),
            _ => return Some(0),
        };
        self.count += 1;
        fault
    }
}

/// Runs until the runtime ends.
pub async fn start(plan: &Plan, broker: (String, u16)) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr();
    let faults = Arc::new(Mutex::new(Faults { kind: plan.get("network"), rng: Rng::new(plan.seed), count: 0 }));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, broker.clone(), faults.clone()));
        }
    });
    address
}

async fn serve(mut client: TcpStream, broker: (String, u16), faults: Arc<Mutex<Faults>>) -> Result<()> {
    let mut broker = TcpStream::connect(broker).await?;
    client.set_nodelay(true).and(broker.set_nodelay(true))?;
    let (client, broker) = (client.split(), broker.split());
    tokio::select! {
        result = forward(client.0, broker.1, &faults) => result,
        result = forward(broker.0, client.1, &faults) => result,
    }
}

async fn forward(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, faults: &Mutex<Faults>) -> Result<()> {
    let mut buffer = Vec::with_capacity(64 << 10);
    while from.read_buf(&mut buffer).await? > 0 {
        let delay = faults.lock().expect("no holder panics").delay(buffer.len());
        match delay {
            None => return to.write_all(&buffer[..buffer.len() / 2]).await,
            Some(0) => {}
            Some(ms) => tokio::time::sleep(Duration::from_millis(ms)).await,
        }
        to.write_all(&buffer).await?;
        buffer.clear();
    }
    Ok(())
}
