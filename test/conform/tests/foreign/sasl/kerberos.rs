//! Kerberos between Vltava's nodes and its own client.

use super::jaas::{exchange, handshake_v0, read_frame};
use super::kdc;
use super::site::{Site, assert_fails, example, output, wait_for_log, wait_until};
use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;
use vltava_process::{DEADLINE, Process};

const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const SERVICE: &str = "sasl.kerberos.service.name=kafka\n";

pub fn realm(name: &str) -> (Site, Process) {
    let site = Site::new(name);
    site.write("jaas.conf", &example("authentication.md", "kafka.keytab"));
    let kdc = kdc::start(&site);
    (site, kdc)
}

pub fn node() -> String {
    example("authentication.md", "process.roles=")
}

pub fn client(user: &str) -> String {
    example("authentication.md", "alice.keytab").replace("alice", user)
}

pub fn client_with(options: &str) -> String {
    format!("{}sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required {options};\n", client("alice"))
}

/// Broker 2, which reaches the controller of `node` with Kerberos.
fn second_broker() -> String {
    let listener = "SASL_PLAINTEXT://localhost:9094";
    format!("{}process.roles=broker\nnode.id=2\nlisteners={listener}\nadvertised.listeners={listener}\n", node())
}

fn alter(site: &Site, broker: u32, settings: &str) -> Result<String, String> {
    site.run(&client("alice"), &format!("config alter --broker {broker} {settings}"))
}

fn produce(site: &Site, value: &str) -> Result<String, String> {
    let input = File::open(site.write("input", value)).expect("it was written");
    output(site.client(&client("alice"), "produce rivers").stdin(input))
}

/// `oracle` checks the same against Kafka.
pub fn check_rust_client(site: &Site) {
    site.run(&client("alice"), "topic create rivers --timeout 60").expect("alice is a super user");
    produce(site, "vltava\n").expect("it is produced");
    assert_fails(site.run(&client("bob"), "topic create lakes"), "AUTHORIZATION_FAILED");
    assert_fails(
        site.run(&client("alice"), "topic list -X sasl.kerberos.service.name=other"),
        "invalid credentials with SASL mechanism GSSAPI",
    );
    assert_fails(site.run(&client_with("useTicketCache=true"), "topic list"), "run kinit");
    kdc::run(site, "kinit -k -t alice.keytab alice");
    let consumed = site.run(&client_with("useTicketCache=true"), "consume rivers --from-beginning -e");
    assert_eq!(consumed.as_deref(), Ok("vltava\n"));
}

#[test]
#[ignore = "needs an MIT KDC"]
fn clients_authenticate_with_keytabs_and_ticket_caches() {
    let (mut site, kdc) = realm("clients");
    let _node = site.start("node", &node());
    check_rust_client(&site);
    for (options, expected) in [
        ("useTicketCache=true principal=bob", "run kinit"),
        ("useTicketCache=true ticketCache=missing", "run kinit"),
        ("useKeyTab=true keyTab=bob.keytab principal=alice", "Kerberos login as alice with bob.keytab failed"),
        ("useTicketCache=true serviceName=other", "conflicts with sasl.kerberos.service.name"),
    ] {
        assert_fails(site.run(&client_with(options), "topic list"), expected);
    }
    assert_fails(
        site.run(&client("alice"), "topic list -X sasl.kerberos.service.name=none"),
        "not found in Kerberos database",
    );
    for token in [&b""[..], b"\x60\x03abc", &vec![0x60; 200_000]] {
        assert_eq!(exchange(&mut handshake_v0(&site, "GSSAPI"), token), None);
    }
    kdc::run(&site, "kadmin.local ktadd -k default.keytab bob");
    let both = client_with("useTicketCache=true useKeyTab=true principal=bob");
    site.run(&both, "topic list").expect("the default keytab is the fallback");
    kdc::run(&site, "kadmin.local ktadd -k kafka.keytab kafka/localhost");
    site.run(&client("alice"), "topic list").expect("a new key needs no restart");

    drop(kdc);
    assert_fails(site.run(&client("alice"), "topic list --timeout 2"), "Cannot contact any KDC");
    site.kafka_opts.clear();
    let mut cached = site.client(&format!("security.protocol=SASL_PLAINTEXT\n{SERVICE}"), "topic list");
    output(cached.env("KRB5_CONFIG", site.path("krb5.conf"))).expect("a cached ticket for the old key needs no KDC");
}

#[test]
#[ignore = "needs an MIT KDC"]
fn an_incomplete_configuration_stops_the_start() {
    let (mut site, _kdc) = realm("refusals");
    let options = site.kafka_opts.clone();
    for (from, to, expected) in [
        ("kafka.keytab", "missing.keytab", "cannot read the key of kafka/localhost"),
        ("kafka.keytab", "other.keytab", "cannot read the key of kafka/localhost"),
        ("useKeyTab", "useTicketCache", "a listener needs a keytab"),
        ("useKeyTab=true", "", "cannot use a password"),
        ("keyTab=\"", "keytab=\"", "unknown option"),
        ("storeKey=true", "isInitiator=false", "isInitiator=false"),
        ("com.sun", "com.example", "cannot be enforced"),
        (SERVICE, "", "needs sasl.kerberos.service.name"),
        ("super.users", RULES, "invalid rule"),
        ("node.id=1", "node.id=1\nsasl.kerberos.ticket.renew.jitter=2", "from 0 to 1"),
        ("/krb5.conf", "/missing.conf", "cannot read the Kerberos configuration"),
        ("/krb5.conf", "/krb5.conf -Djava.security.krb5.kdc=localhost", "is not supported"),
    ] {
        site.kafka_opts = options.replace(from, to);
        site.write("jaas.conf", &example("authentication.md", "kafka.keytab").replace(from, to));
        let error = site.refusal("node", &node().replace(from, to));
        assert!(error.contains(expected), "{to}: {error}");
    }
}

#[test]
#[ignore = "needs an MIT KDC"]
fn rules_apply_in_every_scope() {
    let (site, _kdc) = realm("rules");
    let rule = |prefix: &str, user: &str| format!("{prefix}{RULES}=RULE:[1:$1](bob)s/bob/{user}/,DEFAULT");
    let maps_bob_to = |node: &Process, user: &str| {
        wait_until(|| {
            site.run(&client("bob"), "topic list")?;
            if node.output().contains(&format!("User:{user}")) { Ok(()) } else { Err(node.output()) }
        });
    };
    for prefix in ["", "listener.name.sasl_plaintext.", "listener.name.sasl_plaintext.gssapi."] {
        let settings =
            [node(), rule("", "general"), rule(prefix, "static"), rule("listener.name.controller.", "other")];
        let node = site.start(&format!("{prefix}node"), &settings.join("\n"));
        maps_bob_to(&node, "static");
        alter(&site, 1, &rule(prefix, "dynamic")).expect("the rules are valid");
        maps_bob_to(&node, "dynamic");
        assert_fails(alter(&site, 1, &format!("{prefix}{RULES}=x")), "invalid rule");
        assert_fails(alter(&site, 1, &format!("{prefix}{RULES}=RULE:[1:$1]")), "cannot change while it runs");
    }
    let mut node = site.start("strict", &format!("{}{RULES}=RULE:[2:$1]", node()));
    assert_fails(site.run(&client("bob"), "topic list"), "invalid credentials");
    node.wait_output("no rule matches principal", DEADLINE).expect("it is logged");
}

/// The logged renewal schedules: the ticket's lifetime in seconds, and the delay in milliseconds.
fn schedules(log: &str) -> impl Iterator<Item = (u64, u64)> {
    log.lines().filter_map(|line| {
        let (lifetime, rest) = line.split_once("expires in ")?.1.split_once(" s; next renewal in ")?;
        Some((lifetime.parse().ok()?, rest.split_once(" ms")?.0.parse().ok()?))
    })
}

#[test]
#[ignore = "needs an MIT KDC"]
fn service_name_and_renewal_settings_apply_in_every_scope() {
    let (site, _kdc) = realm("scopes");
    // Short sessions make the second broker open new connections.
    let _controller = site.start("node", &(node() + "listener.name.controller.connections.max.reauth.ms=2000"));
    for (id, prefix) in [(2, ""), (3, "listener.name.controller.")] {
        let set = |settings: &[&str], separator: &str| {
            settings
                .iter()
                .map(|setting| format!("{prefix}sasl.kerberos.{setting}"))
                .collect::<Vec<_>>()
                .join(separator)
        };
        let start = |id: u32, settings: &[&str]| {
            let base = second_broker().replace(":9094", &format!(":{}", 9092 + id));
            let service = format!("sasl.kerberos.service.name=wrong\n{prefix}{SERVICE}");
            site.start(&format!("broker{id}"), &format!("{base}node.id={id}\n{service}{}", set(settings, "\n")))
        };
        let expect = |broker: &mut Process, holds: fn(u64, u64) -> bool| {
            wait_for_log(broker, |log| schedules(log).any(|(seconds, delay_ms)| holds(seconds, delay_ms)));
        };
        let mut broker = start(id + 2, &["ticket.renew.window.factor=0", "min.time.before.relogin=9000000"]);
        expect(&mut broker, |_, delay_ms| delay_ms == 9_000_000);
        let mut broker = start(id, &["ticket.renew.window.factor=0.5", "ticket.renew.jitter=0"]);
        expect(&mut broker, |seconds, delay_ms| delay_ms == seconds * 500);
        let change = |setting| alter(&site, id, &set(&[setting], " "));
        change("ticket.renew.window.factor=0.25").expect("it is valid");
        expect(&mut broker, |seconds, delay_ms| delay_ms == seconds * 250);
        change("ticket.renew.jitter=0.1").expect("it is valid");
        expect(&mut broker, |seconds, delay_ms| (seconds * 250 + 1..=seconds * 350).contains(&delay_ms));
        change("min.time.before.relogin=35000000").expect("it is valid");
        expect(&mut broker, |_, delay_ms| delay_ms == 35_000_000);
        assert_fails(change("service.name=other"), "cannot change while it runs");
    }
}

#[test]
#[ignore = "needs an MIT KDC"]
fn nodes_replicate_across_ticket_expiry_and_a_stalled_kdc_blocks_no_shard() {
    let (site, mut kdc) = realm("cluster");
    kdc::run(&site, "kadmin.local modprinc -maxlife 4s kafka/localhost");
    let sessions = "connections.max.reauth.ms=2000\n";
    let _first = site.start("first", &(node() + sessions));
    let joining = second_broker().replace("controller.quorum.voters=1@", "controller.quorum.bootstrap.servers=");
    let mut second = site.start("second", &(joining + sessions));
    let create = "topic create rivers --replica-assignment 1:2 --config min.insync.replicas=2";
    site.run(&client("alice"), create).expect("both brokers are registered");
    let logins = |log: &str| log.matches("kafka/localhost@EXAMPLE.COM for krbtgt/EXAMPLE.COM@EXAMPLE.COM\n").count();
    let before = logins(&kdc.output());
    wait_for_log(&mut kdc, |log| logins(log) >= before + 4);
    produce(&site, "before\n").expect("the follower replicates");

    let logged = second.output().len();
    kdc.signal("STOP").expect("the KDC runs");
    wait_for_log(&mut second, |log| log[logged..].contains("the KDC issued no ticket"));
    // Connections are spread over all shards. The library would block one for more than 10 seconds.
    let connect = |_| TcpStream::connect(site.local("localhost:9094")).expect("the broker listens");
    for mut stream in (0..32).map(connect).collect::<Vec<_>>() {
        stream.set_read_timeout(Some(Duration::from_secs(3))).expect("the timeout is set");
        exchange(&mut stream, &[0, 18, 0, 0, 0, 0, 0, 1, 0, 0]).expect("ApiVersions gets a response");
    }
    kdc.signal("CONT").expect("the KDC runs");
    produce(&site, "after\n").expect("the follower reconnects");
}

#[test]
#[ignore = "needs an MIT KDC"]
fn a_client_renews_its_ticket_cache_and_reauthenticates() {
    let (site, _kdc) = realm("renewal");
    let mut node =
        site.start("node", &(node() + "connections.max.reauth.ms=2000\nsuper.users=User:kafka;User:alice;User:bob"));
    site.run(&client("alice"), "topic create rivers").expect("it is created");
    kdc::run(&site, "kinit -l 6s -c expiring -k -t bob.keytab bob");
    kdc::run(&site, "kinit -l 6s -r 1h -k -t bob.keytab bob");
    let cached = client_with("useTicketCache=true") + "sasl.kerberos.ticket.renew.window.factor=0.3";
    let mut consumer = site.spawn("consumer", &mut site.client(&cached, "consume rivers --from-beginning"));
    node.wait_output("User:bob", DEADLINE).expect("it is logged");
    std::thread::sleep(Duration::from_secs(9));
    assert_fails(site.run(&client_with("useTicketCache=true ticketCache=expiring"), "topic list"), "expired");
    produce(&site, "after-expiry\n").expect("it is produced");
    consumer.wait_output("after-expiry", DEADLINE).expect("it is logged");
    kdc::run(&site, "klist -s");
}

#[test]
#[ignore = "needs an MIT KDC"]
fn a_token_is_accepted_only_once() {
    let (site, _kdc) = realm("replay");
    let mut node = site.start("node", &node());
    let relay = TcpListener::bind(site.local("127.0.0.1:9095")).expect("the port is free");
    let _client = site.spawn("client", &mut site.client(&client("alice"), "topic list -b localhost:9095"));
    let (mut from_client, _) = relay.accept().expect("the client connects");
    let connect = || TcpStream::connect(site.local("localhost:9092")).expect("the broker listens");
    let (mut first, mut second) = (connect(), connect());
    let mut request = read_frame(&mut from_client).expect("a request");
    // ApiVersions, SaslHandshake and the first SaslAuthenticate.
    for _ in 0..3 {
        let response = exchange(&mut first, &request).expect("a response");
        exchange(&mut second, &request);
        request = exchange(&mut from_client, &response).expect("the client continues");
    }
    node.wait_output("Request is a replay", DEADLINE).expect("it is logged");
}
