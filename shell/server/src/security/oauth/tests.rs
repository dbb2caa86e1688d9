//! Tests JWT validation and JWKS downloads.

use super::*;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use rcgen::{KeyPair, PublicKeyData};
use serde_json::json;
use std::time::SystemTime;

/// A signing key and its public JWK.
fn key(name: &str) -> (EncodingKey, Value) {
    let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    // An uncompressed curve point: the byte 4, then x and y.
    let point = pair.der_bytes();
    let half = |at: usize| Base64UrlUnpadded::encode_string(&point[1 + 32 * at..33 + 32 * at]);
    let published = json!({ "kty": "EC", "crv": "P-256", "kid": name, "x": half(0), "y": half(1) });
    (EncodingKey::from_ec_der(&pair.serialize_der()), published)
}

fn now() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("it is after 1970").as_secs()
}

#[test]
fn only_valid_tokens_from_the_trusted_issuer_are_accepted() {
    let path = std::env::temp_dir().join(format!("vltava-jwks-{}.json", std::process::id()));
    let ((ours, published), (theirs, _)) = (key("ours"), key("theirs"));
    let (encrypting, mut for_encryption) = key("enc");
    for_encryption["use"] = json!("enc");
    std::fs::write(&path, json!({ "keys": [published, for_encryption] }).to_string()).expect("it can be written");
    let url = format!("file://{}", path.display());
    let given = [(KEYS, url.as_str()), (ISSUER, "https://login"), (AUDIENCE, "rivers, lakes")];
    let jwt_validator =
        validator(&|name| given.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned()));
    let jwt_validator = jwt_validator.expect("all is there");
    let token = |key: &EncodingKey, kid: &str, claims: Value| {
        let header = Header { kid: Some(kid.to_owned()), ..Header::new(Algorithm::ES256) };
        encode(&header, &claims, key).expect("it is signed")
    };
    let until = now() + 60;
    let good = json!({ "sub": "alice", "iss": "https://login", "aud": "rivers", "iat": now(), "exp": until });
    let validated = jwt_validator.judge(&token(&ours, "ours", good.clone())).expect("it is right");
    assert_eq!(
        (validated.name.as_str(), validated.expires_at_ms),
        ("alice", i64::try_from(until).expect("soon") * 1000)
    );
    let with = |name: &str, value: Value| {
        let mut claims = good.clone();
        claims[name] = value;
        claims
    };
    let mut undated = good.clone();
    undated.as_object_mut().expect("an object").remove("iat");
    for (invalid, expected) in [
        (token(&ours, "ours", undated), "iat claim"),
        (token(&ours, "ours", with("iat", json!(-1))), "iat claim"),
        (token(&ours, "ours", with("iat", json!("today"))), "iat claim"),
        (token(&theirs, "ours", good.clone()), "InvalidSignature"),
        (token(&theirs, "theirs", good.clone()), "not in the JWKS"),
        (token(&ours, "ours", with("iss", json!("https://else"))), "InvalidIssuer"),
        (token(&encrypting, "enc", good.clone()), "not in the JWKS"),
        (token(&ours, "ours", with("iss", json!(["https://login"]))), "not a string"),
        (token(&ours, "ours", with("aud", json!("seas"))), "InvalidAudience"),
        (token(&ours, "ours", with("exp", json!(now() - 60))), "ExpiredSignature"),
        (token(&ours, "ours", with("sub", json!(""))), "sub claim is missing or empty"),
        (token(&ours, "ours", with("sub", json!(" "))), "sub claim is missing or empty"),
        ("eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSJ9.".to_owned(), "not a signed JWT"),
        ("x".to_owned(), "not a signed JWT"),
    ] {
        let why = jwt_validator.judge(&invalid).expect_err(expected);
        assert!(why.contains(expected), "{expected}: {why}");
        assert!(!why.contains(&invalid), "a token gets into no log");
    }
    std::fs::remove_file(&path).expect("it is there");
}

#[test]
fn incomplete_oauth_settings_are_rejected() {
    let error_for = |given: &[(&str, &str)]| {
        let lookup = |name: &str| given.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        validator(&lookup).expect_err("something is missing")
    };
    assert!(error_for(&[]).contains(KEYS));
    assert!(error_for(&[(KEYS, "file:///nowhere")]).contains(ISSUER));
    assert!(error_for(&[(KEYS, "file:///nowhere"), (ISSUER, "a")]).contains(AUDIENCE));
    let all = [(KEYS, "file:///nowhere"), (ISSUER, "a"), (AUDIENCE, "b")];
    assert!(error_for(&all).contains("No such file"));
    assert!(error_for(&[(KEYS, "http://127.0.0.1/keys"), all[1], all[2]]).contains("expected https://HOST:PORT/PATH"));
}

/// Serves each key once, in order, over TLS if `tls` is given.
fn provider(keys: Vec<Value>, tls: Option<Arc<rustls::ServerConfig>>) -> String {
    use std::io::{BufRead, BufReader, Read, Write};
    fn respond(mut stream: impl Read + Write, body: &str) {
        BufReader::new(&mut stream).lines().map_while(Result::ok).find(String::is_empty);
        drop(write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()));
    }
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url =
        format!("http{}://{}/keys", if tls.is_some() { "s" } else { "" }, listener.local_addr().expect("it is bound"));
    thread::spawn(move || {
        for (key, stream) in keys.iter().zip(listener.incoming().flatten()) {
            let body = json!({ "keys": [key] }).to_string();
            match tls.clone().map(|tls| rustls::ServerConnection::new(tls).expect("a valid configuration")) {
                Some(session) => respond(rustls::StreamOwned::new(session, stream), &body),
                None => respond(stream, &body),
            }
        }
    });
    url
}

#[test]
fn keys_are_downloaded_and_refreshed_for_an_unknown_key_id() {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let private = identity.signing_key.serialize_der().try_into().expect("a key");
    #[expect(deprecated, reason = "the provider of `Options::provider`")]
    let builder = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("ring supports them").with_no_client_auth();
    let tls = Arc::new(builder.with_single_cert(vec![identity.cert.der().clone()], private).expect("they match"));
    let jaas = format!(
        "OAuthBearerLoginModule required ssl.truststore.type=PEM ssl.truststore.certificates=\"{}\";",
        identity.cert.pem()
    );
    let ((_, old), (signing, new)) = (key("old"), key("new"));
    let claims = json!({ "sub": "alice", "iss": "a", "aud": "b", "iat": now(), "exp": now() + 600 });
    let token = encode(&Header { kid: Some("new".to_owned()), ..Header::new(Algorithm::ES256) }, &claims, &signing)
        .expect("it is signed");
    let start = |tls, extra: (&str, &str)| {
        let url = provider(vec![old.clone(), new.clone()], tls);
        let given = [(KEYS, url.as_str()), (ISSUER, "a"), (AUDIENCE, "b"), extra];
        validator(&|name| given.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned()))
    };
    assert!(start(Some(tls.clone()), (ALLOW_HTTP, "true")).is_err(), "the certificate is not trusted");
    for jwt_validator in [start(Some(tls), ("sasl.jaas.config", &jaas)), start(None, (ALLOW_HTTP, "true"))] {
        let (jwt_validator, since) = (jwt_validator.expect("the keys are downloaded"), now());
        assert!(jwt_validator.judge(&token).is_err());
        while jwt_validator.judge(&token).is_err() {
            assert!(now() < since + 60, "the keys were not refreshed");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

#[test]
fn an_rsa_modulus_may_have_a_sign_byte_and_padding() {
    // Generated for this test with `openssl genrsa 2048 | openssl rsa -traditional -outform DER`.
    let signing = EncodingKey::from_rsa_der(include_bytes!("test_rsa_key.der"));
    let mut key = json!(Jwk::from_encoding_key(&signing, Algorithm::RS256).expect("openssl wrote a key"));
    let modulus = Base64UrlUnpadded::decode_vec(key["n"].as_str().expect("a modulus")).expect("base64");
    key["n"] = json!(base64ct::Base64::encode_string(&[&[0], &modulus[..]].concat()));
    let url = provider(vec![key], None);
    let given = [(KEYS, url.as_str()), (ISSUER, "a"), (AUDIENCE, "b"), (ALLOW_HTTP, "true")];
    let jwt_validator =
        validator(&|name| given.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned()));
    let claims = json!({ "sub": "alice", "iss": "a", "aud": "b", "iat": now(), "exp": now() + 600 });
    let token = encode(&Header::new(Algorithm::RS256), &claims, &signing).expect("it is signed");
    assert_eq!(
        jwt_validator.and_then(|jwt_validator| jwt_validator.judge(&token)).map(|validated| validated.name).as_deref(),
        Ok("alice")
    );
}
