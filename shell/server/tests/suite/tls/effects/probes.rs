//! What a client or another node observes on the listener TEST.

use super::node::{Node, SET, string};
use crate::tls::TIMEOUT_MAX;
use crate::tls::enforcement::exchange;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rustls::{ClientConnection, StreamOwned};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::PoisonError;
use std::thread::sleep;
use std::time::{Duration, Instant};
use vltava_client::stores::{Options, Secret, Store};

pub const REFUSED: &str = "refused";
/// Longer than the timers that cases set.
const PAUSE: Duration = Duration::from_millis(1500);

/// CreateDelegationToken: its error code, the caller's principal, which it reports even on errors, and the remaining fields.
fn create_token(stream: &mut (impl Read + Write)) -> Option<(u8, String, Vec<u8>)> {
    let response = exchange(stream, (38, 1), &[0; 12])?;
    let (name, rest) = response[10..].split_at(response[9].into());
    Some((response[1], String::from_utf8_lossy(name).into_owned(), rest.to_vec()))
}

fn user(stream: Option<impl Read + Write>) -> String {
    stream.and_then(|mut stream| create_token(&mut stream)).map_or(REFUSED.to_owned(), |(_, name, _)| name)
}

fn those(candidates: &[&str], works: impl Fn(&str) -> bool) -> String {
    candidates.iter().copied().filter(|one| works(one)).collect::<Vec<_>>().join(" ")
}

fn wait_for<T>(what: &str, check: impl Fn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT_MAX, "timed out waiting for {what}");
        sleep(Duration::from_millis(50));
    }
}

fn speed(action: impl FnOnce()) -> String {
    let started = Instant::now();
    action();
    if started.elapsed() < PAUSE { "fast" } else { "slow" }.to_owned()
}

fn state(mut stream: &TcpStream, patience: Duration) -> String {
    match stream.set_read_timeout(Some(patience)).and_then(|()| stream.read(&mut [0])) {
        Ok(1) => "served",
        Err(error) if error.kind() == ErrorKind::WouldBlock => "waits",
        _ => "closed",
    }
    .to_owned()
}

pub fn plaintext_user(node: &Node) -> String {
    user(Some(node.connect()))
}

pub fn connection_burst(node: &Node) -> String {
    speed(|| (0..4).for_each(|_| assert_eq!(plaintext_user(node), "ANONYMOUS")))
}

pub fn third_connection(node: &Node) -> String {
    let [_first, _second, mut third] = [(); 3].map(|()| node.connect());
    let _may_be_closed = third.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255]);
    state(&third, PAUSE / 2)
}

pub fn idle_connection(node: &Node) -> String {
    state(&node.connect(), PAUSE * 2)
}

fn tls(node: &Node, trusted: &str, key: Option<&str>) -> Option<StreamOwned<ClientConnection, TcpStream>> {
    let store = |file: &str| Store { location: node.path(file), password: Secret("secret".into()), ..Store::default() };
    let (truststore, keystore, key_password) =
        (store(trusted), key.map(store).unwrap_or_default(), Secret("keypass".into()));
    let config =
        Options { truststore, keystore, key_password, ..Options::default() }.config().expect("the stores are valid");
    let session =
        ClientConnection::new(config.into(), "127.0.0.1".try_into().expect("an address")).expect("it is valid");
    let mut stream = StreamOwned::new(session, node.connect());
    exchange(&mut stream, (18, 0), &[]).map(|_| stream)
}

pub fn tls_user(node: &Node, key: Option<&str>) -> String {
    user(tls(node, "both-cas.pem", key))
}

pub fn certificate_user(node: &Node) -> String {
    tls_user(node, Some("alice.pem"))
}

pub fn cipher_suite(node: &Node) -> String {
    tls(node, "ca.pem", None)
        .and_then(|stream| stream.conn.negotiated_cipher_suite()?.suite().as_str())
        .unwrap_or(REFUSED)
        .to_owned()
}

pub fn broker_trusted_by(node: &Node) -> String {
    those(&["ca.pem", "next-ca.pem", "localhost.jks"], |trusted| tls(node, trusted, None).is_some())
}

pub fn trusted_clients(node: &Node) -> String {
    those(&["alice.pem", "next.pem", "localhost.jks"], |key| tls_user(node, Some(key)) != REFUSED)
}

pub fn replace_key_store(node: &Node, file: &str) -> String {
    match node.alter("1", &format!("listener.name.test.ssl.keystore.location=@/{file}"), SET) {
        Ok(()) => "accepted".to_owned(),
        Err(why) if why.contains("ssl.allow.") => REFUSED.to_owned(),
        Err(why) => why,
    }
}

pub fn clients_after_dynamic_change(node: &Node) -> String {
    node.alter("1", "listener.name.test.ssl.truststore.location=@/next-ca.pem", SET).expect("the store is valid");
    trusted_clients(node)
}

pub fn encrypted_by(node: &Node) -> String {
    let _alone = crate::tls::KERNEL_COUNTER.lock().unwrap_or_else(PoisonError::into_inner);
    let (before, mut options) = (crate::tls::sealed_by_linux(), node.broker.options(&node.broker.authority, None));
    options[0].1 = node.broker.server().addresses()[1].to_string();
    assert_eq!(crate::tls::run(crate::tls::work(&options, &vec![vec![0; 900_000]; 10])), Ok(()));
    if crate::tls::sealed_by_linux() > before { "kernel" } else { "broker" }.to_owned()
}

fn sasl(node: &Node, mechanism: &str, message: &str) -> Option<TcpStream> {
    let mut stream = node.connect();
    exchange(&mut stream, (17, 1), &string(mechanism))?;
    exchange(&mut stream, (36, 1), &[vec![0, 0], string(message)].concat())?.starts_with(&[0, 0]).then_some(stream)
}

fn alice(node: &Node) -> TcpStream {
    sasl(node, "PLAIN", "\0alice\0a").expect("the password is right")
}

pub fn mechanisms(node: &Node) -> String {
    let is_enabled =
        |name: &str| exchange(&mut node.connect(), (17, 1), &string(name)).is_some_and(|body| body[1] == 0);
    those(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"], is_enabled)
}

pub fn plain_users(node: &Node) -> String {
    those(&["alice", "bob"], |name| user(sasl(node, "PLAIN", &format!("\0{name}\0{}", &name[..1]))) == name)
}

pub fn old_session(node: &Node) -> String {
    let stream = alice(node);
    sleep(PAUSE);
    user(Some(stream))
}

pub fn failed_authentication(node: &Node) -> String {
    speed(|| assert!(sasl(node, "PLAIN", "\0alice\0wrong").is_none()))
}

/// With a token from a provider whose clock is 20 s ahead.
pub fn token_user(node: &Node) -> String {
    let now = jsonwebtoken::get_current_timestamp() + 20;
    let claims = serde_json::json!({
        "sub": "alice", "nickname": "ali", "iss": "issuer", "aud": "kafka", "iat": now, "nbf": now, "exp": now + 600
    });
    let key = EncodingKey::from_ec_der(&node.token_key.serialize_der());
    let token = jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, &key).expect("it is signed");
    user(sasl(node, "OAUTHBEARER", &format!("n,,\x01auth=Bearer {token}\x01\x01")))
}

pub fn user_of_withdrawn_key(node: &Node) -> String {
    node.write("keys.json", node.read("next-keys.json"));
    sleep(PAUSE);
    token_user(node)
}

/// FindCoordinator needs `Describe` on the group.
pub fn authorization(node: &Node) -> String {
    match exchange(&mut alice(node), (10, 0), &string("group")).map(|response| response[1]) {
        Some(0 | 15) => "allowed".to_owned(),
        Some(30) => "denied".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Milliseconds until a new delegation token expires, and until it can no longer be renewed.
pub fn token_lifetimes(node: &Node) -> String {
    let (error, _, times) = create_token(&mut alice(node)).expect("a response");
    let [issued, expiry, max] = [0, 1, 2].map(|at| i64::from_be_bytes(times.as_chunks().0[at]));
    if error == 0 { format!("{} {}", expiry - issued, max - issued) } else { format!("error {error}") }
}

pub fn expired_token(node: &Node) -> String {
    assert_eq!(token_lifetimes(node), "1 604800000");
    sleep(PAUSE);
    let described = exchange(&mut alice(node), (41, 1), &[255; 4]).expect("a response");
    if described.starts_with(&[0; 6]) { "removed" } else { "listed" }.to_owned()
}

/// Starts another broker, and has `node` follow it for a new partition.
fn leader(node: &Node, extra: &str) -> Node {
    let (leader, id) = node.join(extra);
    // An unfenced broker is listed in Metadata; a fenced one would not become the leader.
    let entry = [id.to_be_bytes().to_vec(), string("127.0.0.1")].concat();
    wait_for("the new broker", || node.admin((3, 1), &[0; 4]).windows(entry.len()).position(|found| found == entry));
    // Partition 0 on both brokers, no configs, the timeout.
    let assignment = [1, 0, 2, id, 1, 0, 30_000].map(i32::to_be_bytes).concat();
    let created =
        node.admin((19, 2), &[&[0, 0, 0, 1][..], &string(&format!("t{id}")), &[255; 6], &assignment, &[0]].concat());
    assert!(created.ends_with(&[0, 0, 255, 255]), "{}", String::from_utf8_lossy(&created));
    leader
}

/// As whom nodes authenticate, according to their audit logs.
pub fn node_user(node: &Node) -> String {
    let leader = leader(node, "");
    wait_for("an authentication", || {
        let log = node.read("audit.json") + &leader.read("audit.json");
        Some(those(&["first", "second"], |name| log.contains(&format!("User:{name}"))))
            .filter(|users| !users.is_empty())
    })
}

/// Whether `node` connects to a broker whose certificate is for another host.
pub fn misnamed_leader(node: &Node) -> String {
    let extra = "process.roles=broker
        listeners=ADMIN://127.0.0.1:0,TEST://127.0.0.1:0
        ssl.keystore.location=@/elsewhere.pem
        listener.name.test.ssl.endpoint.identification.algorithm=https";
    let leader = leader(node, extra);
    wait_for("a handshake", || {
        let page = leader.broker.page("/metrics");
        let has = |name: &str| page.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0"));
        let outcomes = [("vltava_tls_handshakes_total", "connected"), ("vltava_tls_handshakes_failed_total", REFUSED)];
        outcomes.iter().find(|(name, _)| has(name)).map(|(_, outcome)| (*outcome).to_owned())
    })
}

/// Waits until a dynamic change is applied.
pub fn eventually(node: &Node, probe: fn(&Node) -> String, expected: &str) {
    wait_for(expected, || (probe(node) == expected).then_some(()));
}
