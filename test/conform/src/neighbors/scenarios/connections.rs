//! Many connections: slow ones, encrypted ones, and ones that fill the kernel's buffers.

use super::super::connection::{Connection, batch, fetch, frame, now, produce};
use super::super::offenders::Context;
use super::requests::{REQUEST_MAX, accepted, all, within, write, written};
use crate::drills::Outcome;
use rustix::net::sockopt::set_socket_send_buffer_size;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use vltava_client::Bytes;
use wire::{ApiVersionsRequest, ProduceRequest};

const MEGABYTE: usize = 1_000_000;
const TICK: Duration = Duration::from_millis(200);
const UPLINK_BYTES_PER_TICK: usize = 10_000;
/// An upload takes 20 s, so a write that waits for one would still meet `request.timeout.ms`.
const FRESH_WRITE_MAX: Duration = Duration::from_secs(5);
/// The default `socket.connection.setup.timeout.ms`.
const CONNECT_MAX: Duration = Duration::from_secs(10);
const CONCURRENT_HANDSHAKES: usize = 20;
/// With 1 MB in each, a response exceeds the kernel's largest default send buffer.
const UNREAD_PARTITIONS: i32 = 8;
const FAST_UPLOADS: usize = 4;
const STALLED_UPLOADS: usize = 8;
const UNREAD_DURATION: Duration = Duration::from_secs(10);

pub async fn slow_uplinks(context: Context) -> Outcome {
    context.create_topic(1, 1, &[]).await?;
    let request = frame(context.name, &produce(context.name, [(0, batch(now(), MEGABYTE))]));
    let uploads = (0..context.size).map(|_| within(REQUEST_MAX, "an upload", upload(context.clone(), request.clone())));
    beside_fresh_writes(&context, async { all(uploads).await.map(drop) }).await
}

async fn upload(context: Context, request: Bytes) -> Outcome {
    let mut connection = Connection::over(context.socket(context.site.target.kafka).await?, context.name);
    let mut ticks = interval(TICK);
    // A slow link cannot make up for the time in which the broker did not read.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for chunk in request.chunks(UPLINK_BYTES_PER_TICK) {
        ticks.tick().await;
        connection.send(chunk).await?;
    }
    written(&connection.receive::<ProduceRequest>().await?)?;
    context.tally.add("uploads", 1);
    Ok(())
}

/// While `load` runs, another client writes 100 KB at a time, each on a connection that has no history with the broker.
async fn beside_fresh_writes(context: &Context, load: impl Future<Output = Outcome>) -> Outcome {
    let (request, mut slowest) = (produce(context.name, [(0, batch(now(), 100_000))]), Duration::ZERO);
    let writes = async {
        loop {
            sleep(TICK).await;
            let start = Instant::now();
            let fresh =
                async { write(&mut Connection::open(context.site.target.kafka, "neighbor").await?, &request).await };
            within(FRESH_WRITE_MAX, "a neighbor's write of 100 KB", fresh).await?;
            slowest = slowest.max(start.elapsed());
        }
    };
    let outcome = tokio::select! {
        outcome = load => outcome,
        outcome = writes => outcome,
    };
    context.tally.add("ms for the slowest completed write of 100 KB", slowest.as_millis().try_into()?);
    outcome
}

/// Opens all connections, and then writes on all of them at once.
pub async fn tls(context: Context) -> Outcome {
    context.create_topic(1, 1, &[]).await?;
    let open = async |context: Context| {
        let listener = context.site.target.tls.as_ref().ok_or("the broker has no TLS listener")?;
        let mut connections = Vec::new();
        for _ in 0..context.size / CONCURRENT_HANDSHAKES {
            let mut connection = within(CONNECT_MAX, "a handshake", listener.connect(context.name)).await?;
            let request = ApiVersionsRequest::default();
            accepted(within(REQUEST_MAX, "ApiVersions", connection.call(&request)).await?.error_code)?;
            context.tally.add("opened", 1);
            connections.push(connection);
        }
        Ok(connections)
    };
    let connections = all((0..CONCURRENT_HANDSHAKES).map(|_| open(context.clone()))).await?;
    let request = produce(context.name, [(0, batch(now(), 4000))]);
    let writes = connections.into_iter().flatten().map(|mut connection| {
        let (request, tally) = (request.clone(), context.tally.clone());
        async move {
            write(&mut connection, &request).await?;
            tally.add("writes", 1);
            // It stays open until all have written.
            Ok(connection)
        }
    });
    all(writes).await.map(drop)
}

/// Each connection first uploads at full speed, which makes the kernel grow its receive buffer. Then all of them leave
/// large responses unread, and send further requests behind those.
pub async fn fill_buffers(context: Context) -> Outcome {
    context.create_topic(UNREAD_PARTITIONS, 1, &[]).await?;
    let batch = batch(now(), MEGABYTE);
    context.fill(UNREAD_PARTITIONS, [batch.clone()]).await?;
    let unread = frame(context.name, &fetch(context.name, UNREAD_PARTITIONS, 0));
    // The partition does not exist, so nothing reaches the disk.
    let upload = frame(context.name, &produce(context.name, [(UNREAD_PARTITIONS, batch)]));
    let mut streams = Vec::new();
    for _ in 0..context.size {
        let mut stream = TcpStream::connect(context.site.target.kafka).await?;
        let mut connection = Connection::over(&mut stream, context.name);
        for _ in 0..FAST_UPLOADS {
            within(REQUEST_MAX, "Produce", connection.call_encoded::<ProduceRequest>(&upload)).await?;
        }
        // Otherwise this side would take as much of the machine's TCP memory as the broker's.
        set_socket_send_buffer_size(&stream, 64 << 10)?;
        context.tally.add("opened", 1);
        streams.push(stream);
    }
    let requests = Bytes::from([unread.repeat(2), upload.repeat(STALLED_UPLOADS)].concat());
    let stall = async |context: Context, mut stream: TcpStream, requests: Bytes| {
        context.tally.add("closed", stream.write_all(&requests).await.is_err().into());
        std::future::pending::<Outcome>().await
    };
    let clients = all(streams.into_iter().map(|stream| stall(context.clone(), stream, requests.clone())));
    beside_fresh_writes(&context, async { timeout(UNREAD_DURATION, clients).await.map_or(Ok(()), |it| it.map(drop)) })
        .await
}
