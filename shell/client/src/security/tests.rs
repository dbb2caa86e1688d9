//! Tests combinations of security options, and TLS handshakes within this process.

use super::*;
use crate::{AdminConfig, ProducerConfig};
use base64ct::{Base64, Encoding};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::io::{Error, ErrorKind};
use std::path::PathBuf;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

fn problem(options: &[(&str, &str)]) -> String {
    ProducerConfig::from_map(options.iter().copied()).expect_err("it is refused").to_string()
}

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"a\" password=\"b\";";
const TOKEN: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

#[test]
fn conflicting_options_are_rejected_with_a_fix() {
    let sasl = ("security.protocol", "SASL_PLAINTEXT");
    for (options, expected) in [
        (&[("security.protocol", "TLS")][..], "expected one of `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT`, `SASL_SSL`"),
        (&[("sasl.mechanism", "PLAIN")], "sasl.mechanism requires SASL: set security.protocol to SASL_SSL"),
        (&[("ssl.truststore.location", "x")], "ssl.truststore.location requires TLS"),
        (&[sasl], "for Kerberos, or set sasl.mechanism to PLAIN"),
        (&[sasl, ("sasl.mechanism", "DIGEST-MD5")], "one of `PLAIN`, `SCRAM-SHA-256`"),
        (
            &[sasl, ("sasl.mechanism", "PLAIN")],
            "PLAIN requires a username: set sasl.jaas.config to `PlainLoginModule required",
        ),
        (
            &[sasl, ("sasl.mechanism", "SCRAM-SHA-256"), ("sasl.jaas.config", PLAIN)],
            "names PlainLoginModule, but sasl.mechanism=SCRAM-SHA-256 requires ScramLoginModule",
        ),
        (&[sasl, ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", "x required a=\"secret\"")], "`;` at its end"),
        (&[("ssl.enabled.protocols", "TLSv1.1")], "use TLSv1.2, TLSv1.3 or both"),
        (&[("ssl.cipher.suites", "TLS_RSA_WITH_RC4_128_SHA")], "is not supported: choose from TLS_AES_256_GCM_SHA384"),
        (&[("ssl.ca.location", "x")], "use ssl.truststore.location, with ssl.truststore.type=PEM"),
        (&[("sasl.login.callback.handler.class", "x")], "Java classes cannot be loaded"),
        (&[sasl, ("sasl.mechanism", "OAUTHBEARER"), ("sasl.username", "a")], "sasl.username does not apply to this"),
        (
            &[sasl, ("sasl.mechanism", "PLAIN"), ("sasl.oauthbearer.scope", "a")],
            "sasl.oauthbearer.scope does not apply to",
        ),
        (
            &[sasl, ("sasl.mechanism", "OAUTHBEARER"), ("sasl.oauthbearer.scope", "a")],
            "need sasl.oauthbearer.token.endpoint",
        ),
        (
            &[sasl, ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", PLAIN), ("sasl.username", "a")],
            "password does not apply to this configuration",
        ),
        (
            &[sasl, ("sasl.mechanism", "OAUTHBEARER"), ("sasl.oauthbearer.token.endpoint.url", "ftp://x")],
            "expected https://HOST:PORT/PATH",
        ),
        (
            &[sasl, ("sasl.mechanism", "OAUTHBEARER"), ("sasl.oauthbearer.token.endpoint.url", "http://x/token")],
            "client.credentials.client.secret: set them",
        ),
    ] {
        let message = problem(options);
        assert!(message.contains(expected), "{options:?}: {message}");
    }
    let hidden = problem(&[sasl, ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", "x required a=\"hunter2\"")]);
    assert!(!hidden.contains("hunter2"), "{hidden}");
    let shown =
        format!("{:?}", AdminConfig::from_map([sasl, ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", PLAIN)]));
    assert!(shown.contains("Login") && !shown.contains("PlainLoginModule"), "{shown}");
}

fn login(options: &[(&str, &str)]) -> AdminConfig {
    let all = [("security.protocol", "SASL_PLAINTEXT"), ("bootstrap.servers", "a:1")];
    AdminConfig::from_map(all.into_iter().chain(options.iter().copied())).expect("it is right")
}

async fn credentials(config: &AdminConfig) -> client::Credentials {
    config.dialer.identify("a").await.expect("there are some")
}

#[tokio::test]
async fn credentials_come_from_the_options() {
    let jaas = login(&[("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", PLAIN)]);
    let scram = login(&[("sasl.mechanism", "SCRAM-SHA-512"), ("sasl.username", "a"), ("sasl.password", "b")]);
    let mut nonces = BTreeSet::new();
    for config in [&jaas, &scram, &scram] {
        let client::Credentials::Password { username, password, nonce, .. } = credentials(config).await else {
            panic!("it is not a password")
        };
        assert_eq!((username.as_str(), password.as_str()), ("a", "b"));
        assert!(nonce.len() >= 32 && !nonce.contains(',') && nonces.insert(nonce), "a nonce is used once");
    }
    let given = format!("{TOKEN} unsecuredLoginStringClaim_sub=\"alice\" extension_logicalCluster=\"lkc\";");
    let unsecured = login(&[("sasl.mechanism", "OAUTHBEARER"), ("sasl.jaas.config", &given)]);
    let client::Credentials::Token { token, extensions } = credentials(&unsecured).await else {
        panic!("it is not a token")
    };
    assert!(token.starts_with("eyJhbGciOiJub25lIn0.") && token.ends_with('.'), "{token}");
    assert_eq!(extensions, [("logicalCluster".to_owned(), "lkc".to_owned())]);
}

#[tokio::test]
async fn tokens_come_from_a_supplier_or_a_file() {
    let bare = format!("{TOKEN};");
    let missing = login(&[("sasl.mechanism", "OAUTHBEARER"), ("sasl.jaas.config", &bare)]);
    let message = missing.clone().ready().expect_err("there is no token").to_string();
    assert!(message.contains("use `token_supplier`"), "{message}");
    let supplied = missing.token_supplier(|| async { Ok(Token::from("t".to_owned())) }).expect("it is OAUTHBEARER");
    let token = |token: &str| client::Credentials::Token { token: token.to_owned(), extensions: Vec::new() };
    assert!(credentials(&supplied).await == token("t"));
    assert!(supplied.ready().is_ok());
    let path = std::env::temp_dir().join(format!("vltava-token-{}", std::process::id()));
    std::fs::write(&path, "first\n").expect("it can be written");
    let url = format!("file://{}", path.display());
    let file = login(&[("sasl.mechanism", "OAUTHBEARER"), ("sasl.oauthbearer.token.endpoint.url", &url)]);
    assert!(credentials(&file).await == token("first"));
    std::fs::write(&path, "second\n").expect("it can be written");
    assert!(credentials(&file).await == token("second"));
    std::fs::remove_file(path).expect("it exists");
    let plain = login(&[("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", PLAIN)]);
    let message = plain.token_supplier(|| async { Err("none".to_owned()) }).expect_err("PLAIN takes none").to_string();
    assert!(message.contains("set sasl.mechanism=OAUTHBEARER"), "{message}");
}

#[tokio::test]
async fn oauth_token_is_cached_until_it_needs_a_refresh() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let url = format!("http://{}/oauth/token", listener.local_addr().expect("it is bound"));
    let names = [
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", url.as_str()),
        ("sasl.oauthbearer.client.credentials.client.id", "me"),
        ("sasl.oauthbearer.client.credentials.client.secret", "s"),
        ("sasl.oauthbearer.scope", "kafka read"),
    ];
    let config = login(&names);
    let server = tokio::spawn(async move {
        let responses = [
            ("200 OK", r#"{"access_token":"short","expires_in":0}"#),
            ("200 OK", r#"{"access_token":"long","expires_in":3600}"#),
        ];
        let mut received = Vec::new();
        for (status, body) in responses {
            received.push(respond(&listener, status, body).await);
        }
        (listener, received)
    });
    let token = |token: &str| client::Credentials::Token { token: token.to_owned(), extensions: Vec::new() };
    for expected in ["short", "long", "long"] {
        assert!(credentials(&config).await == token(expected), "{expected}");
    }
    let (listener, received) = server.await.expect("it ends");
    let first = received[0].to_ascii_lowercase();
    for expected in [
        "post /oauth/token http/1.1",
        "authorization: basic bwu6cw==",
        "grant_type=client_credentials&scope=kafka%20read",
    ] {
        assert!(first.contains(expected), "{first}");
    }
    let refused = login(&names);
    let server = tokio::spawn(async move { respond(&listener, "401 Unauthorized", "no such client").await });
    let error = refused.dialer.identify("a").await.expect_err("it is refused");
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    assert!(error.to_string().contains("401 Unauthorized: no such client"), "{error}");
    server.await.expect("it ends");
}

#[tokio::test]
async fn token_request_is_retried_while_the_server_is_busy() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let url = format!("http://{}/oauth/token", listener.local_addr().expect("it is bound"));
    let config = login(&[
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", url.as_str()),
        ("sasl.oauthbearer.client.credentials.client.id", "me"),
        ("sasl.oauthbearer.client.credentials.client.secret", "s"),
        ("sasl.oauthbearer.scope", "read"),
        ("sasl.login.retry.backoff.ms", "10"),
        ("sasl.login.retry.backoff.max.ms", "5000"),
    ]);
    let server = tokio::spawn(async move {
        for (status, body) in [
            ("429 Too Many Requests", "later"),
            ("503 Service Unavailable", "later"),
            ("200 OK", r#"{"access_token":"t","expires_in":3600}"#),
        ] {
            respond(&listener, status, body).await;
        }
    });
    assert!(credentials(&config).await == client::Credentials::Token { token: "t".to_owned(), extensions: Vec::new() });
    server.await.expect("it ends");
}

/// Responds to one request, and returns it.
async fn respond(listener: &TcpListener, status: &str, body: &str) -> String {
    let (mut stream, _) = listener.accept().await.expect("a client connects");
    let mut received = Vec::new();
    while !received.ends_with(b"read") {
        assert!(stream.read_buf(&mut received).await.expect("it can be read") > 0, "a request ends with its scope");
    }
    let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all(format!("{head}{body}").as_bytes()).await.expect("it can be written");
    String::from_utf8(received).expect("it is text")
}

/// A CA and its certificates, in a temporary directory that is deleted on drop.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: PathBuf,
}

impl Authority {
    fn new(name: &str) -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer =
            CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("it is self-signed");
        let directory = std::env::temp_dir().join(format!("vltava-tls-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("the temporary directory is writable");
        let authority = Authority { issuer, directory };
        authority.write("ca.pem", &authority.issuer.pem());
        authority
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.directory.join(name);
        std::fs::write(&path, text).expect("it can be written");
        path.display().to_string()
    }

    fn issue(&self, names: &[&str]) -> (String, KeyPair, CertificateDer<'static>) {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let (params, key) = (CertificateParams::new(names).expect("names"), KeyPair::generate().expect("a key"));
        let certificate = params.signed_by(&key, &self.issuer).expect("it is signed");
        (format!("{}{}", key.serialize_pem(), certificate.pem()), key, certificate.der().clone())
    }

    fn options(&self, more: &[(&'static str, &str)]) -> AdminConfig {
        let trusted = self.directory.join("ca.pem").display().to_string();
        let options = [("security.protocol", "SSL"), ("ssl.truststore.location", trusted.as_str())];
        AdminConfig::from_map(options.into_iter().chain(more.iter().copied())).expect("it is right")
    }

    /// As `options`, but trusts the certificates in `pem` instead.
    fn trusting(&self, pem: &str, more: &[(&'static str, &str)]) -> AdminConfig {
        let trusted = self.write("trusted.pem", pem);
        let options = [("security.protocol", "SSL"), ("ssl.truststore.location", trusted.as_str())];
        AdminConfig::from_map(options.into_iter().chain(more.iter().copied())).expect("it is right")
    }

    /// A server with a certificate for these names, which requires a client certificate if `wants_client`.
    fn acceptor(&self, names: &[&str], wants_client: bool) -> TlsAcceptor {
        let (_, key, certificate) = self.issue(names);
        #[expect(deprecated, reason = "the provider of `Options::provider`")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
        let builder = builder.expect("there are versions");
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.issuer.der().clone()).expect("it is a certificate");
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
        let builder = match wants_client {
            true => builder.with_client_cert_verifier(verifier.expect("there is a root")),
            false => builder.with_no_client_auth(),
        };
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
        Arc::new(builder.with_single_cert(vec![certificate], key).expect("they go together")).into()
    }
}

impl Drop for Authority {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

/// A server that presents this certificate without validating it.
fn acceptor_with(certificate: CertificateDer<'static>, key: PrivateKeyDer<'static>) -> TlsAcceptor {
    #[expect(deprecated, reason = "the provider of `Options::provider`")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key = provider.key_provider.load_private_key(key).expect("it is a key");
    let shown = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("there are versions").with_no_client_auth();
    Arc::new(builder.with_cert_resolver(Arc::new(shown))).into()
}

/// Connects to a server that sends one byte. Returns that byte, or the client's error.
async fn connect(acceptor: &TlsAcceptor, config: &AdminConfig) -> Result<u8, Error> {
    connect_to("127.0.0.1", acceptor, config).await
}

async fn connect_to(host: &str, acceptor: &TlsAcceptor, config: &AdminConfig) -> Result<u8, Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let port = listener.local_addr().expect("it is bound").port();
    let acceptor = acceptor.clone();
    let server = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.expect("a client connects");
        // The test checks a failed handshake on the client's side.
        if let Ok(mut stream) = acceptor.accept(stream).await {
            let _ = stream.write_u8(7).await;
            let _ = stream.shutdown().await;
        }
    });
    let read = async {
        let mut stream = config.dialer.dial(host, port).await?;
        stream.read_u8().await.map_err(tls::explain)
    };
    let read = read.await;
    server.await.expect("it ends");
    read
}

#[track_caller]
fn assert_denied(result: Result<u8, Error>, expected: &str) {
    let error = result.expect_err(expected);
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
    assert!(error.to_string().contains(expected), "{error}");
}

#[tokio::test]
async fn broker_certificate_is_verified_by_ca_and_host_name() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let good = ours.acceptor(&["127.0.0.1"], false);
    assert_eq!(connect(&good, &ours.options(&[])).await.ok(), Some(7));
    let old = ours.options(&[("ssl.enabled.protocols", "TLSv1.2")]);
    assert_eq!(connect(&good, &old).await.ok(), Some(7));
    assert_denied(connect(&good, &theirs.options(&[])).await, "broker's certificate is not signed by a trusted CA");
    let other = ours.acceptor(&["kafka.example"], false);
    assert_denied(connect(&other, &ours.options(&[])).await, "ssl.endpoint.identification.algorithm");
    let no_host_check = [("ssl.endpoint.identification.algorithm", "")];
    assert_eq!(connect(&other, &ours.options(&no_host_check)).await.ok(), Some(7));
    assert_denied(
        connect(&other, &theirs.options(&no_host_check)).await,
        "broker's certificate is not signed by a trusted CA",
    );
}

#[tokio::test]
async fn client_certificate_is_presented_and_reloaded() {
    let (ours, theirs) = (Authority::new("clients"), Authority::new("strangers"));
    let mtls_acceptor = ours.acceptor(&["127.0.0.1"], true);
    assert_denied(connect(&mtls_acceptor, &ours.options(&[])).await, "set ssl.keystore.location");
    let path = ours.write("client.pem", &theirs.issue(&["an untrusted certificate"]).0);
    let config = ours.options(&[("ssl.keystore.location", &path), ("ssl.keystore.type", "PEM")]);
    assert_denied(
        connect(&mtls_acceptor, &config).await,
        "set ssl.keystore.location to a certificate from a CA that it trusts",
    );
    ours.write("client.pem", &ours.issue(&["a client with a longer name"]).0);
    assert_eq!(connect(&mtls_acceptor, &config).await.ok(), Some(7), "the file is read again");
    ours.write("client.pem", "half");
    let half = connect(&mtls_acceptor, &config).await.expect_err("the file is being written");
    assert!(half.to_string().contains("client.pem: it is not a JKS, PKCS #12 or PEM file"), "{half}");
}

/// A CA and a certificate that it signed, created with the commands of Kafka's guide: `openssl req -new -x509`,
/// `keytool -certreq` and `openssl x509 -req -CA`. The certificate is X.509 v1, has its host `localhost` only in the
/// common name, and is valid until 2126.
const GUIDE_AUTHORITY: &str = include_str!("../../tests/guide/authority.pem");
const GUIDE_CERTIFICATE: &str = include_str!("../../tests/guide/broker.pem");
/// That certificate's key as keytool stores it, and the key store with both certificates imported. The password is
/// `pencil`.
const GUIDE_KEY: &str = "-----BEGIN PRIVATE KEY-----
MEECAQAwEwYHKoZIzj0CAQYIKoZIzj0DAQcEJzAlAgEBBCA1EWLVDZs7Lz0Dbz8j
FBW1uc4kzPoQ0YCJqVLLv0+MnA==
-----END PRIVATE KEY-----
";
const GUIDE_STORE: &str = include_str!("../../tests/guide/store.p12.base64");

fn first(pem: &str) -> CertificateDer<'static> {
    let store = ssl_options::Store { certificates: Secret(pem.to_owned()), ..Default::default() };
    store.read("it", None).expect("it is PEM").certificates.remove(0)
}

#[tokio::test]
async fn certificates_from_kafkas_guide_are_accepted() {
    let (directory, certificate) = (Authority::new("guide"), first(GUIDE_CERTIFICATE));
    let store = ssl_options::Store { key: Secret(GUIDE_KEY.to_owned()), ..Default::default() };
    let key = store.read("it", Some(&Secret::default())).expect("it is PEM").keys.remove(0).key;
    let key = certificate::complete(&key, &certificate).expect("it is an EC key");
    let broker = acceptor_with(certificate, key);
    for versions in ["TLSv1.2", "TLSv1.3"] {
        let versions = [("ssl.enabled.protocols", versions)];
        let trusting = directory.trusting(GUIDE_AUTHORITY, &versions);
        assert_eq!(connect_to("localhost", &broker, &trusting).await.ok(), Some(7), "{versions:?}");
        assert_denied(connect(&broker, &trusting).await, "is for another host");
        // A certificate that is itself in the trust store needs no CA.
        let itself = directory.trusting(GUIDE_CERTIFICATE, &versions);
        assert_eq!(connect_to("localhost", &broker, &itself).await.ok(), Some(7), "{versions:?}");
        assert_denied(
            connect_to("localhost", &broker, &directory.options(&versions)).await,
            "broker's certificate is not signed by a trusted CA",
        );
    }
}

#[tokio::test]
async fn self_signed_certificate_is_accepted_only_if_it_is_in_the_trust_store() {
    let directory = Authority::new("themselves");
    let make = |names: &[&str], years: [i32; 2]| {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).expect("names");
        // As `openssl req -x509` does.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "localhost");
        [params.not_before, params.not_after] = years.map(|year| rcgen::date_time_ymd(year, 1, 1));
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("it is self-signed");
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
        (certificate.pem(), acceptor_with(certificate.der().clone(), key))
    };
    let (pem, broker) = make(&["127.0.0.1", "kafka.example"], [2000, 2200]);
    let trusting = directory.trusting(&pem, &[]);
    assert_eq!(connect(&broker, &trusting).await.ok(), Some(7));
    assert_denied(connect_to("localhost", &broker, &trusting).await, "is for another host");
    assert_denied(
        connect(&broker, &directory.options(&[])).await,
        "broker's certificate is not signed by a trusted CA",
    );
    let (nameless, broker) = make(&[], [2000, 2200]);
    assert_eq!(connect_to("localhost", &broker, &directory.trusting(&nameless, &[])).await.ok(), Some(7));
    assert_denied(
        connect_to("localhost", &broker, &directory.trusting(&pem, &[])).await,
        "broker's certificate is not signed by a trusted CA",
    );
    let (old, broker) = make(&["127.0.0.1"], [2000, 2001]);
    assert_denied(connect(&broker, &directory.trusting(&old, &[])).await, "the broker's certificate has expired");
}

#[tokio::test]
async fn common_name_counts_only_without_alternative_names() {
    let ours = Authority::new("names");
    let issue = |names: &[&str]| {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let (mut params, key) = (CertificateParams::new(names).expect("names"), KeyPair::generate().expect("a key"));
        params.distinguished_name.push(DnType::CommonName, "localhost");
        let certificate = params.signed_by(&key, &ours.issuer).expect("it is signed");
        acceptor_with(certificate.der().clone(), PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der())))
    };
    assert_eq!(connect_to("localhost", &issue(&[]), &ours.options(&[])).await.ok(), Some(7));
    assert_denied(connect_to("localhost", &issue(&["kafka.example"]), &ours.options(&[])).await, "is for another host");
    assert_denied(connect(&issue(&[]), &ours.options(&[])).await, "is for another host");
}

#[tokio::test]
async fn key_store_may_also_contain_ca_certificates() {
    let ours = Authority::new("beside");
    let store = ours.directory.join("kafka.p12").display().to_string();
    let letters: String = GUIDE_STORE.split_whitespace().collect();
    std::fs::write(&store, Base64::decode_vec(&letters).expect("it is base64")).expect("it can be written");
    // Parsing the options loads the store, and must accept it.
    ours.options(&[("ssl.keystore.location", &store), ("ssl.keystore.password", "pencil")]);
    let mtls_acceptor = ours.acceptor(&["127.0.0.1"], true);
    let path = ours.write("client.pem", &format!("{}{}", ours.issuer.pem(), ours.issue(&["a client"]).0));
    assert_eq!(connect(&mtls_acceptor, &ours.options(&[("ssl.keystore.location", &path)])).await.ok(), Some(7));
    let mismatched = ours.write("strange.pem", &format!("{}{}", ours.issuer.pem(), GUIDE_KEY));
    let options = [("security.protocol", "SSL"), ("ssl.keystore.location", mismatched.as_str())];
    assert!(problem(&options).contains("ssl.keystore: its key"), "{}", problem(&options));
}

#[test]
fn a_store_with_the_same_size_and_time_has_changed() {
    let (path, mut options) = (
        std::env::temp_dir().join(format!("vltava-stamp-{}", std::process::id())),
        super::ssl_options::Options::default(),
    );
    options.keystore.location = path.display().to_string();
    let [first, same, renewed] = ["old", "old", "new"].map(|content| {
        std::fs::write(&path, content).expect("the file system works");
        std::fs::File::open(&path)
            .expect("the file system works")
            .set_modified(std::time::UNIX_EPOCH)
            .expect("the file system works");
        options.stamps()
    });
    std::fs::remove_file(&path).expect("the file system works");
    assert!(first == same && first != renewed);
}
