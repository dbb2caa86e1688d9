//! GSSAPI with a simulated Kerberos library, and principal mappings as recorded from Kafka.

use super::{connect, world};
use broker::ListenerSecurity;
use broker::sasl::gssapi::{Accepted, Acceptor, Initiated, SecurityContext, Validation};
use broker::sasl::{Credentials, Exchange, KerberosRules, SaslMechanism};
use std::sync::Arc;
use std::task::Poll;
use types::{Rng, Text};
use wire::{MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest};

/// Validation takes this many polls. Wrapping prepends `w`.
#[derive(Debug)]
struct Library(u64);

impl Acceptor for Library {
    fn begin(&self) -> Box<dyn Validation> {
        Box::new(Library(self.0))
    }
}

impl Validation for Library {
    fn poll(&mut self, token: &[u8]) -> Poll<Result<Accepted, String>> {
        if self.0 > 0 {
            self.0 -= 1;
            return Poll::Pending;
        }
        let token = token.strip_prefix(b"ticket ").ok_or("invalid ticket")?.to_vec();
        Poll::Ready(Ok(Accepted { context: Arc::new(Library(0)), token, user: "alice".to_owned() }))
    }
}

impl SecurityContext for Library {
    fn verify_acceptor(&self, token: &[u8]) -> Result<(), String> {
        if token == b"proof" { Ok(()) } else { Err("invalid proof".to_owned()) }
    }

    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok([b"w", message].concat())
    }

    fn unwrap(&self, token: &[u8]) -> Result<Vec<u8>, String> {
        Ok(token.strip_prefix(b"w").ok_or("invalid checksum")?.to_vec())
    }
}

#[test]
fn only_a_complete_exchange_authenticates_and_no_other_connection_waits() {
    let (mut world, other) = world();
    for seed in 2..300 {
        let mut rng = Rng::new(seed);
        let (acceptor, mechanisms) = (Arc::new(Library(rng.below(10))), vec![(SaslMechanism::Gssapi, None)]);
        let gate = ListenerSecurity {
            mechanisms,
            acceptor: Some(acceptor),
            message_bytes_max: 1000,
            ..ListenerSecurity::default()
        };
        let (client, is_raw) = (connect(&mut world, seed, Arc::new(gate)), rng.below(2) == 0);
        world.exchange(client, i16::from(!is_raw), &SaslHandshakeRequest { mechanism: Text::from("GSSAPI") });
        let mut messages: Vec<&[u8]> = match rng.below(2) {
            0 => vec![b"ticket proof", b"", b"w\x01\0\0\0"],
            _ => vec![b"ticket ", b"w\x01\0\0\0bob"],
        };
        let mut below = |bound| usize::try_from(rng.below(bound)).expect("it is small");
        let fault = below(5);
        let is_valid = fault >= messages.len();
        if !is_valid {
            messages.truncate(fault);
            messages.extend([&b"\x01\0\0\0"[..], b"w\x04\0\0\0", b"w\x01"].get(below(4)));
        }
        // All at once: messages behind a pending validation must keep their order.
        for message in messages {
            match is_raw {
                true => world.send_raw(client, message),
                false => {
                    world.send(client, 2, &SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() })
                }
            }
        }
        world.send(client, 1, &MetadataRequest::default());
        world.send(other, 1, &MetadataRequest::default());
        assert!(!world.is_waiting(other), "seed {seed}");
        world.take_raw(other);
        (0..40).for_each(|_| world.sleep_ms(5));
        assert_eq!(std::mem::take(&mut world.closed).is_empty(), is_valid, "seed {seed}");
    }
}

#[test]
fn a_client_requires_the_brokers_proof() {
    let run = |challenges: &[&[u8]]| {
        let credentials = Credentials::Kerberos(Initiated { context: Arc::new(Library(0)), token: Vec::new() });
        let (mut exchange, _) = Exchange::begin(SaslMechanism::Gssapi, credentials)?;
        challenges.iter().map(|challenge| exchange.next(challenge)).collect::<Result<Vec<_>, _>>()
    };
    assert_eq!(
        run(&[b"proof", b"w\x07\x01\0\0", b""]),
        Ok(vec![Some(Vec::new()), Some(b"w\x01\0\0\0".to_vec()), None])
    );
    assert!(run(&[b""]).is_err() && run(&[b"proof", b""]).is_err() && run(&[b"proof", b"w\x04\0\0\0"]).is_err());
}

#[test]
fn principals_are_mapped_as_in_kafka() {
    let mut rows = include_str!("kerberos_rules.tsv").lines().filter_map(|row| row.split_once('\t'));
    let (_, principals) = rows.next().expect("there is a header");
    for (text, expected) in rows {
        let users = KerberosRules::parse(text, "EXAMPLE.COM").map(|rules| {
            principals.split('\t').map(|name| rules.user(name).unwrap_or("-".to_owned())).collect::<Vec<_>>().join("\t")
        });
        assert_eq!(users.as_deref().unwrap_or("invalid"), expected, "{text}");
    }
}
