//! Tests the server mechanisms against this crate's client and the messages of other clients.

use super::*;
use crate::{Credentials, Exchange};
use std::collections::BTreeMap;

#[derive(Default)]
struct Users {
    passwords: BTreeMap<&'static str, &'static str>,
    judge: Option<Tokens>,
}

#[derive(Debug)]
struct Tokens;

impl TokenValidator for Tokens {
    fn judge(&self, token: &str) -> Result<ValidatedToken, String> {
        let name = token.strip_prefix("token.of.").ok_or("it is unsigned")?;
        Ok(ValidatedToken { name: name.to_owned(), expires_at_ms: 7 })
    }
}

impl CredentialStore for Users {
    fn knows_password(&self, user: &str, password: &str) -> bool {
        self.passwords.get(user) == Some(&password)
    }

    fn credential(&self, digest: Digest, user: &str) -> Option<Credential> {
        Some(Credential::of_password(digest, self.passwords.get(user)?, b"salt".to_vec(), ITERATIONS))
    }

    fn token(&self, digest: Digest, id: &str) -> Option<TokenUser> {
        let credential = self.credential(digest, id)?;
        Some(TokenUser { owner: "owner".to_owned(), credential, expires_at_ms: 9 })
    }

    fn judge(&self) -> Option<&dyn TokenValidator> {
        self.judge.as_ref().map(|judge| judge as &dyn TokenValidator)
    }

    fn decoy_salt(&self, user: &str) -> Vec<u8> {
        Digest::Sha256.mac(b"cluster", user.as_bytes())
    }
}

const ITERATIONS: u32 = 4096;

fn users() -> Users {
    Users { passwords: BTreeMap::from([("alice", "pencil"), ("a=b,c", "pen")]), judge: Some(Tokens) }
}

fn password(user: &str, password: &str, is_delegation_token: bool) -> Credentials {
    let (username, password, nonce) = (user.to_owned(), password.to_owned(), "fyko+d2lbb".to_owned());
    Credentials::Password { username, password, nonce, is_delegation_token }
}

/// Runs an exchange between client and server until it succeeds or fails.
fn authenticate(mechanism: SaslMechanism, credentials: Credentials) -> Result<Authenticated, AuthenticationFailure> {
    let (mut client, mut message) = Exchange::begin(mechanism, credentials).expect("they go together");
    let (mut server, mut nonces, users) = (ServerExchange::begin(mechanism), Nonces::new(b"secret".to_vec()), users());
    for _ in 0..4 {
        match server.evaluate(&message, &users, &mut nonces) {
            ServerStep::Pending => {}
            ServerStep::More(challenge) => {
                message = client.next(&challenge).expect("it is right").expect("the broker wants more");
            }
            ServerStep::Welcome(last, authenticated) => {
                assert_eq!(client.next(&last), Ok(None));
                return Ok(authenticated);
            }
            ServerStep::Refused(refusal) => return Err(refusal),
        }
    }
    panic!("it does not end");
}

#[test]
fn only_the_correct_password_authenticates() {
    for mechanism in [SaslMechanism::Plain, SaslMechanism::ScramSha256, SaslMechanism::ScramSha512] {
        for (user, secret) in [("alice", "pencil"), ("a=b,c", "pen")] {
            let authenticated = authenticate(mechanism, password(user, secret, false)).expect("it is right");
            assert_eq!(
                authenticated,
                Authenticated { name: user.to_owned(), by_delegation_token: false, expires_at_ms: None }
            );
        }
        let wrong = authenticate(mechanism, password("alice", "pen", false)).expect_err("it is wrong");
        let unknown = authenticate(mechanism, password("nobody", "pen", false)).expect_err("there is none");
        assert_eq!(wrong.told, unknown.told, "the error does not reveal which users exist");
        assert_ne!(wrong.why, unknown.why);
        assert!(!format!("{wrong:?}").contains("pen\""), "{wrong:?}");
    }
}

#[test]
fn a_delegation_token_authenticates_as_its_owner() {
    let authenticated =
        authenticate(SaslMechanism::ScramSha256, password("alice", "pencil", true)).expect("it is right");
    assert_eq!(
        authenticated,
        Authenticated { name: "owner".to_owned(), by_delegation_token: true, expires_at_ms: Some(9) }
    );
    assert!(authenticate(SaslMechanism::ScramSha256, password("nobody", "pencil", true)).is_err());
}

#[test]
fn oauthbearer_tokens_are_accepted_or_rejected_with_a_status() {
    let token = |token: &str| Credentials::Token { token: token.to_owned(), extensions: Vec::new() };
    let authenticated = authenticate(SaslMechanism::OAuthBearer, token("token.of.alice")).expect("it is right");
    assert_eq!((authenticated.name.as_str(), authenticated.expires_at_ms), ("alice", Some(7)));
    let refusal = authenticate(SaslMechanism::OAuthBearer, token("forged")).expect_err("it is wrong");
    assert_eq!(refusal.told, r#"{"status":"invalid_token"}"#);
    let (users, mut nonces) = (users(), Nonces::default());
    let mut evaluate = |message: &str| {
        ServerExchange::begin(SaslMechanism::OAuthBearer).evaluate(message.as_bytes(), &users, &mut nonces)
    };
    let named = "n,a=bob,\u{1}auth=bearer  token.of.alice\u{1}\u{1}";
    assert!(matches!(evaluate(named), ServerStep::More(_)), "it is not bob's");
    assert!(matches!(evaluate(&named.replace("bob", "alice")), ServerStep::Welcome(..)));
    for malformed in ["", "n,,", "n,,\u{1}\u{1}", "n,,\u{1}auth=Basic x\u{1}\u{1}", "n,,\u{1}auth=Bearer\u{1}\u{1}"] {
        assert!(matches!(evaluate(malformed), ServerStep::Refused(_)), "{malformed:?}");
    }
}

/// The example exchange of RFC 7677, with a credential derived from its password.
#[test]
fn the_scram_server_matches_rfc_7677() {
    struct Example;
    impl CredentialStore for Example {
        fn knows_password(&self, _: &str, _: &str) -> bool {
            false
        }
        fn credential(&self, digest: Digest, _: &str) -> Option<Credential> {
            use base64ct::{Base64, Encoding};
            let salt = Base64::decode_vec("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
            Some(Credential::of_password(digest, "pencil", salt, ITERATIONS))
        }
        fn token(&self, _: Digest, _: &str) -> Option<TokenUser> {
            None
        }
        fn judge(&self) -> Option<&dyn TokenValidator> {
            None
        }
        fn decoy_salt(&self, _: &str) -> Vec<u8> {
            Vec::new()
        }
    }
    let first = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    let (scram, response) =
        Scram::begin(Digest::Sha256, first, &Example, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0").expect("it is right");
    let expected = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    assert_eq!(String::from_utf8_lossy(&response), expected);
    let last = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    let Ok(ServerStep::Welcome(proof, authenticated)) = scram.finish(last.as_bytes()) else { panic!("it is right") };
    assert_eq!(String::from_utf8_lossy(&proof), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert_eq!(authenticated.name, "user");
}

/// librdkafka before 2.6.1 repeats its nonce in the final message, and signs the message that way.
#[test]
fn the_repeated_nonce_of_older_librdkafka_is_accepted() {
    let users = users();
    let first = "n=alice,r=fyko";
    let (scram, response) =
        Scram::begin(Digest::Sha512, format!("n,,{first}").as_bytes(), &users, "server").expect("right");
    let response = String::from_utf8(response).expect("text");
    let last = |nonce: &str| {
        let without_proof = format!("c=biws,r={nonce}");
        let salted = Digest::Sha512.salted("pencil", b"salt", ITERATIONS);
        let key = Digest::Sha512.mac(&salted, b"Client Key");
        let signed = format!("{first},{response},{without_proof}");
        let signature = Digest::Sha512.mac(&Digest::Sha512.hash(&key), signed.as_bytes());
        let proof: Vec<u8> = key.iter().zip(&signature).map(|(key, signature)| key ^ signature).collect();
        format!("{without_proof},p={}", <base64ct::Base64 as base64ct::Encoding>::encode_string(&proof))
    };
    assert!(matches!(scram.finish(last("fykofykoserver").as_bytes()), Ok(ServerStep::Welcome(..))));
    for nonce in ["fyko", "server", "fykoserverfyko", "xfykoserver", ""] {
        let (scram, _) =
            Scram::begin(Digest::Sha512, format!("n,,{first}").as_bytes(), &users, "server").expect("right");
        assert!(scram.finish(last(nonce).as_bytes()).is_err_and(|why| why.contains("nonce")), "{nonce}");
    }
}

#[test]
fn malformed_messages_are_rejected() {
    let (users, mut nonces) = (users(), Nonces::default());
    for first in [
        "",
        "n",
        "n,,",
        "p=tls-unique,,n=alice,r=x",
        "n,,n=alice",
        "n,,r=x,n=alice",
        "n,,m=x,n=alice,r=x",
        "n,,n=,r=x",
        "n,,n=a=2Xb,r=x",
        "n,a=bob,n=alice,r=x",
        "n,,n=alice,r=",
        "n,,n=alice,r=\u{7f}",
        "n,,n=a=é,r=x",
    ] {
        let response =
            ServerExchange::begin(SaslMechanism::ScramSha256).evaluate(first.as_bytes(), &users, &mut nonces);
        assert!(matches!(response, ServerStep::Refused(_)), "{first:?}: {response:?}");
    }
    for last in ["", "c=biws", "c=biws,r=x,p=%", "c=eSws,r=x,p=AA==", ",p="] {
        let mut login = ServerExchange::begin(SaslMechanism::ScramSha256);
        assert!(matches!(login.evaluate(b"n,,n=alice,r=x", &users, &mut nonces), ServerStep::More(_)));
        assert!(matches!(login.evaluate(last.as_bytes(), &users, &mut nonces), ServerStep::Refused(_)), "{last}");
        assert!(
            matches!(login.evaluate(last.as_bytes(), &users, &mut nonces), ServerStep::Refused(_)),
            "the exchange has ended"
        );
    }
    let plain = |message: &str| match ServerExchange::begin(SaslMechanism::Plain).evaluate(
        message.as_bytes(),
        &users,
        &mut Nonces::default(),
    ) {
        ServerStep::Refused(refusal) => refusal.told,
        other => panic!("{message:?}: {other:?}"),
    };
    assert_eq!(plain("alice\0pencil"), "Authentication failed: a PLAIN message has 3 fields, not 2");
    assert_eq!(plain("\0\0pencil"), "Authentication failed: username not specified");
    assert_eq!(plain("\0alice\0"), "Authentication failed: password not specified");
    assert!(plain("bob\0alice\0pencil").contains("must equal the username"));
}
