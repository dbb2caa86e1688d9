//! Tests that malformed requests, excessive load and slow clients on real sockets do not affect other connections.

use server::Server;
use server::config::{Config, Options};
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Long enough for any response, short enough to fail a hanging test.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A broker for one test, with its data directory.
struct Broker {
    server: Option<Server>,
    directory: PathBuf,
}

impl Broker {
    fn start(set: &[&str]) -> Broker {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let directory = std::env::temp_dir().join(format!("vltava-hostile-{}-{number}", std::process::id()));
        let options = Options {
            listen: Some("127.0.0.1:0".to_owned()),
            data_dir: Some(directory.clone()),
            set: set.iter().map(|set| (*set).to_owned()).collect(),
            ..Options::default()
        };
        let config = Config::read(&options, &[]).expect("the settings of the test are valid");
        Broker { server: Some(Server::start(config, None, || None).expect("nothing is in the way")), directory }
    }

    fn server(&self) -> &Server {
        self.server.as_ref().expect("it runs until it is dropped")
    }

    fn connect(&self) -> Client {
        let stream = TcpStream::connect(self.server().addresses()[0]).expect("the broker listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a duration");
        stream.set_nodelay(true).expect("a TCP socket");
        Client { stream, correlation: 0 }
    }

    fn connect_http(&self) -> TcpStream {
        let stream = TcpStream::connect(self.server().http().expect("it is on")).expect("HTTP listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a duration");
        stream
    }

    fn page(&self, path: &str) -> String {
        let mut stream = self.connect_http();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").expect("sent");
        let mut page = String::new();
        stream.read_to_string(&mut page).expect("a response");
        page
    }

    /// A value from /metrics.
    fn metric(&self, name: &str) -> u64 {
        let page = self.page("/metrics");
        let line = page.lines().find_map(|line| line.strip_prefix(name)).expect("the metric exists");
        line.trim().parse().expect("a number")
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().expect("a clean stop in bounded time");
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

struct Client {
    stream: TcpStream,
    correlation: u32,
}

/// ApiVersions version 0, which every broker serves.
fn api_versions(correlation: u32) -> Vec<u8> {
    let mut request = vec![0, 0, 0, 10, 0, 18, 0, 0];
    request.extend(correlation.to_be_bytes());
    request.extend([0xff, 0xff]);
    request
}

/// The same with `padding` trailing bytes, which a broker ignores.
fn padded(correlation: u32, padding: usize) -> Vec<u8> {
    let mut request = api_versions(correlation);
    request.resize(request.len() + padding, 0xa5);
    let length = u32::try_from(request.len() - 4).expect("small enough");
    request[..4].copy_from_slice(&length.to_be_bytes());
    request
}

impl Client {
    fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the connection stands");
    }

    /// Reads the next response and returns its correlation id.
    fn response(&mut self) -> u32 {
        let mut four = [0; 4];
        self.stream.read_exact(&mut four).expect("a response");
        let mut response = vec![0; u32::from_be_bytes(four) as usize];
        self.stream.read_exact(&mut response).expect("a complete response");
        u32::from_be_bytes(*response.first_chunk().expect("it begins with the correlation id"))
    }

    fn round_trip(&mut self) {
        self.correlation += 1;
        self.send(&api_versions(self.correlation));
        assert_eq!(self.response(), self.correlation);
    }

    /// True if a response arrived, false if the broker closed the connection.
    fn is_served(&mut self) -> bool {
        matches!(self.stream.read(&mut [0; 4]), Ok(count) if count > 0)
    }

    /// True once the broker has closed the connection.
    fn is_closed(&mut self) -> bool {
        loop {
            match self.stream.read(&mut [0; 1024]) {
                Ok(0) => return true,
                Ok(_) => {}
                Err(error) => return error.kind() == ErrorKind::ConnectionReset,
            }
        }
    }
}

#[test]
fn a_bad_length_closes_its_own_connection_only() {
    let broker = Broker::start(&["socket.request.max.bytes=1000"]);
    let mut other = broker.connect();
    other.round_trip();
    for length in [1001_i32, i32::MAX, -1, i32::MIN] {
        let mut hostile = broker.connect();
        hostile.round_trip();
        hostile.send(&length.to_be_bytes());
        assert!(hostile.is_closed(), "{length}");
    }
    other.round_trip();
}

#[test]
fn garbage_closes_its_own_connection_only() {
    let broker = Broker::start(&[]);
    let mut other = broker.connect();
    for request in [&[0, 0, 0, 0][..], &[0, 0, 0, 2, 0, 18], &[0, 0, 0, 10, 0x7f, 0xff, 0, 0, 0, 0, 0, 1, 0xff, 0xff]] {
        let mut hostile = broker.connect();
        hostile.send(request);
        assert!(hostile.is_closed(), "{request:?}");
    }
    let mut tls = broker.connect();
    tls.send(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc]);
    assert!(tls.is_closed());
    other.round_trip();
}

#[test]
fn a_truncated_request_is_discarded() {
    let broker = Broker::start(&[]);
    for cut in 1..api_versions(1).len() {
        let mut hostile = broker.connect();
        hostile.send(&api_versions(1)[..cut]);
        hostile.stream.shutdown(Shutdown::Write).expect("it stands");
        assert!(hostile.is_closed(), "{cut}");
    }
    broker.connect().round_trip();
    assert_eq!(broker.metric("vltava_request_memory_bytes"), 0);
}

#[test]
fn incomplete_large_requests_hold_almost_no_memory() {
    let broker = Broker::start(&["queued.max.request.bytes=104857600"]);
    let giants: Vec<Client> = (0..100)
        .map(|_| {
            let mut giant = broker.connect();
            giant.send(&(100_i32 << 20).to_be_bytes());
            giant.send(&[0; 100]);
            giant
        })
        .collect();
    let mut other = broker.connect();
    for _ in 0..10 {
        other.round_trip();
    }
    assert!(broker.metric("vltava_request_memory_bytes") <= 100 * 64 * 1024);
    drop(giants);
}

#[test]
fn a_request_sent_byte_by_byte_is_served() {
    let broker = Broker::start(&[]);
    let mut slow = broker.connect();
    for byte in [api_versions(1), api_versions(2)].concat() {
        slow.send(&[byte]);
    }
    assert_eq!((slow.response(), slow.response()), (1, 2));
}

/// The kernel wakes the broker at a low-water mark, which must never exceed the rest of the request.
#[test]
fn a_large_request_is_served_however_it_is_split() {
    for set in [&[][..], &["socket.receive.buffer.bytes=4096"]] {
        let broker = Broker::start(set);
        let mut client = broker.connect();
        for padding in [9_000, 70_000, 140_000, 400_000] {
            for last in [1, 8_191, 8_192, 8_193, 65_536, 131_071, 131_073].into_iter().filter(|last| *last < padding) {
                client.correlation += 1;
                let request = padded(client.correlation, padding);
                let (most, end) = request.split_at(request.len() - last);
                client.send(&most[..10]);
                std::thread::sleep(Duration::from_millis(1));
                client.send(&most[10..]);
                std::thread::sleep(Duration::from_millis(1));
                client.send(end);
                assert_eq!(client.response(), client.correlation, "{padding} bytes, {last} of them last");
                client.round_trip();
            }
        }
    }
}

#[test]
fn pipelined_requests_get_responses_in_order() {
    let broker = Broker::start(&[]);
    let mut client = broker.connect();
    let requests: Vec<u8> = (0..1000).flat_map(api_versions).collect();
    let mut writer = client.stream.try_clone().expect("a second handle");
    let writing = std::thread::spawn(move || writer.write_all(&requests));
    for correlation in 0..1000 {
        assert_eq!(client.response(), correlation);
    }
    writing.join().expect("no panic").expect("all sent");
}

#[test]
fn large_and_small_requests_can_be_interleaved() {
    let broker = Broker::start(&[]);
    let mut client = broker.connect();
    let paddings = [70_000, 0, 3 << 20, 16 << 10, 1, 1 << 20, (64 << 10) - 14, 1_000, 65_536, 0, 5 << 20, 2];
    let requests: Vec<u8> =
        (0..).zip(paddings).flat_map(|(correlation, padding)| padded(correlation, padding)).collect();
    let mut writer = client.stream.try_clone().expect("a second handle");
    let writing = std::thread::spawn(move || writer.write_all(&requests));
    for (correlation, _) in (0..).zip(paddings) {
        assert_eq!(client.response(), correlation);
    }
    writing.join().expect("no panic").expect("all sent");
    assert_eq!(broker.metric("vltava_request_memory_bytes"), 0);
}

#[test]
fn requests_that_together_exhaust_memory_still_finish() {
    let broker = Broker::start(&["queued.max.request.bytes=500000", "socket.request.max.bytes=500000"]);
    let request = padded(1, 300_000);
    let mut clients: Vec<Client> = (0..20).map(|_| broker.connect()).collect();
    for client in &mut clients {
        client.send(&request[..150_000]);
    }
    let finishing: Vec<_> = clients
        .into_iter()
        .map(|mut client| {
            let rest = request[150_000..].to_vec();
            std::thread::spawn(move || {
                client.send(&rest);
                client.response()
            })
        })
        .collect();
    for client in finishing {
        assert_eq!(client.join().expect("no panic"), 1);
    }
    assert_eq!(broker.metric("vltava_request_memory_bytes"), 0);
}

#[test]
fn frozen_requests_are_closed_when_others_need_their_memory() {
    let broker = Broker::start(&["queued.max.request.bytes=16000000", "socket.request.max.bytes=16000000"]);
    let request = padded(1, 1_000_000);
    let mut frozen: Vec<Client> = (0..16).map(|_| broker.connect()).collect();
    frozen.iter_mut().for_each(|client| client.send(&request[..900_000]));
    let mut neighbor = broker.connect();
    neighbor.round_trip();
    assert!(broker.metric("vltava_memory_used_bytes{pool=\"requests\"}") <= 16_000_000);
    neighbor.send(&request);
    assert_eq!(neighbor.response(), 1);
    // The first to be admitted are in the way of the last.
    while broker.metric("vltava_memory_refusals_total{pool=\"requests\"}") == 0 {
        neighbor.round_trip();
    }
    let health = broker.page("/health");
    assert!(health.contains("memory_pressure: the memory for requests (15625 KiB) is exhausted"), "{health}");
    assert!(health.starts_with("HTTP/1.1 200") && health.contains(" at 127.0.0.1 held the most"), "{health}");
}

#[test]
fn requests_that_have_barely_begun_hold_little_and_delay_nobody() {
    let broker = Broker::start(&["vltava.memory.bytes=134217728"]);
    let request = padded(1, 1_000_000);
    let mut slow: Vec<Client> = (0..100).map(|_| broker.connect()).collect();
    slow.iter_mut().for_each(|client| client.send(&request[..20_000]));
    let mut neighbor = broker.connect();
    neighbor.send(&request);
    assert_eq!(neighbor.response(), 1);
    for client in slow.iter_mut().rev() {
        client.send(&request[20_000..]);
        assert_eq!(client.response(), 1);
    }
    assert!(!broker.page("/health").contains("the memory for requests"));
}

#[test]
fn a_frozen_request_is_kept_while_memory_suffices() {
    let broker = Broker::start(&[]);
    let (request, mut slow) = (padded(1, 1_000_000), broker.connect());
    slow.send(&request[..10_000]);
    std::thread::sleep(Duration::from_millis(1_500));
    slow.send(&request[10_000..]);
    assert_eq!(slow.response(), 1);
    assert!(!broker.page("/health").contains("memory_pressure"));
}

#[test]
fn frozen_small_requests_do_not_keep_a_heartbeat_out() {
    let broker = Broker::start(&["queued.max.request.bytes=500000", "socket.request.max.bytes=500000"]);
    let mut frozen: Vec<Client> = (0..100).map(|_| broker.connect()).collect();
    frozen.iter_mut().for_each(|client| client.send(&padded(1, 60_000)[..30_000]));
    broker.connect().round_trip();
    assert!(broker.metric("vltava_request_memory_bytes") < 1_000_000);
}

#[test]
fn idle_http_connections_do_not_keep_a_health_check_out() {
    let broker = Broker::start(&[]);
    let idle: Vec<TcpStream> = (0..70).map(|_| broker.connect_http()).collect();
    assert!(broker.page("/health/live").starts_with("HTTP/1.1 200"));
    drop(idle);
}

#[test]
fn a_large_page_of_metrics_is_streamed() {
    let broker = Broker::start(&["num.partitions=2500"]);
    let mut client = broker.connect();
    // Metadata version 0, which creates the topic `t`.
    client.send(&[0, 0, 0, 17, 0, 3, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 1, 0, 1, b't']);
    client.response();
    let page = (0..1000).map(|_| broker.page("/metrics")).find(|page| page.contains("transfer-encoding: chunked"));
    assert!(page.is_some_and(|page| page.ends_with("# EOF\n\r\n0\r\n\r\n")));
}

#[test]
fn the_budget_and_the_number_of_shards_can_be_set() {
    let broker = Broker::start(&["vltava.memory.bytes=200000000", "vltava.shards=5"]);
    assert_eq!(broker.metric("vltava_memory_budget_bytes"), 200_000_000);
    // The scrape itself borrows from the remainder.
    let limit = broker.metric("vltava_memory_limit_bytes{pool=\"requests\"}");
    assert!((100_000_000..=104_843_750).contains(&limit), "{limit}");
    #[cfg(target_os = "linux")]
    {
        let name = |task: std::fs::DirEntry| std::fs::read_to_string(task.path().join("comm")).ok();
        let mut threads = std::fs::read_dir("/proc/self/task").expect("Linux has it").flatten().filter_map(name);
        assert!(threads.any(|name| name == "shard-5\n"));
    }
    (0..5).for_each(|_| broker.connect().round_trip());
}

#[test]
fn a_client_that_does_not_read_gets_backpressure() {
    let broker = Broker::start(&[]);
    let mut slow = broker.connect();
    slow.stream.set_nonblocking(true).expect("a socket");
    // Fill both sides' buffers: the broker queues a bounded number of responses, then stops reading.
    let mut sent: Vec<u8> = Vec::new();
    let (mut correlation, mut refused) = (0, 0);
    while refused < 200 {
        if sent.is_empty() {
            sent = (correlation..correlation + 1000).flat_map(api_versions).collect();
            correlation += 1000;
        }
        match slow.stream.write(&sent) {
            Ok(count) => {
                sent.drain(..count);
                refused = 0;
            }
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
                refused += 1;
                // Another client's round trip gives the broker time to read further, if it would.
                broker.connect().round_trip();
            }
        }
    }
    assert!(broker.metric("vltava_request_memory_bytes") < 8 << 20);
    let counts_socket = |_| broker.metric("vltava_memory_used_bytes{pool=\"connections\"}") > 100_000;
    assert!(!cfg!(target_os = "linux") || (0..10_000).any(counts_socket));
    slow.stream.set_nonblocking(false).expect("a socket");
    let mut writer = slow.stream.try_clone().expect("a second handle");
    let writing = std::thread::spawn(move || writer.write_all(&sent));
    for expected in 0..correlation {
        assert_eq!(slow.response(), expected);
    }
    writing.join().expect("no panic").expect("all sent");
    slow.correlation = correlation;
    slow.round_trip();
}

#[test]
fn many_connections_are_served_at_once() {
    let broker = Broker::start(&[]);
    let mut clients: Vec<Client> = (0..400).map(|_| broker.connect()).collect();
    for client in &mut clients {
        client.send(&api_versions(9));
    }
    for client in &mut clients {
        assert_eq!(client.response(), 9);
    }
    assert_eq!(broker.metric("vltava_connections"), 400);
}

#[test]
fn max_connections_per_ip_is_enforced() {
    let broker = Broker::start(&["max.connections.per.ip=2"]);
    let mut first = broker.connect();
    let mut second = broker.connect();
    first.round_trip();
    second.round_trip();
    assert!(broker.connect().is_closed());
    drop(second);
    // The broker refuses connections until it notices the close.
    loop {
        let mut third = broker.connect();
        third.send(&api_versions(3));
        if third.is_served() {
            break;
        }
    }
    first.round_trip();
}

#[test]
fn beyond_max_connections_one_waits_until_another_closes() {
    let broker = Broker::start(&["max.connections=1"]);
    let mut first = broker.connect();
    first.round_trip();
    let mut second = broker.connect();
    second.send(&api_versions(2));
    first.round_trip();
    drop(first);
    assert_eq!(second.response(), 2);
}

#[test]
fn an_idle_connection_is_closed_and_a_busy_one_is_not() {
    let broker = Broker::start(&["connections.max.idle.ms=300"]);
    let mut busy = broker.connect();
    let mut idle = broker.connect();
    let mut half = broker.connect();
    idle.round_trip();
    half.send(&api_versions(1)[..7]);
    for quiet in [&mut idle, &mut half] {
        quiet.stream.set_read_timeout(Some(Duration::from_millis(20))).expect("a duration");
        loop {
            match quiet.stream.read(&mut [0; 16]) {
                Ok(0) => break,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => busy.round_trip(),
                other => panic!("{other:?}"),
            }
        }
    }
    busy.round_trip();
}

#[test]
fn a_directory_serves_one_broker() {
    let broker = Broker::start(&[]);
    let options = Options {
        listen: Some("127.0.0.1:0".to_owned()),
        data_dir: Some(broker.directory.clone()),
        ..Options::default()
    };
    let refusal =
        Server::start(Config::read(&options, &[]).expect("valid"), None, || None).expect_err("the first one has it");
    assert!(refusal.contains("another broker uses the data directory"), "{refusal}");
}
