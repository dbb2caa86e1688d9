//! Tests compatibility with common TLS certificates, key stores and OAuth servers.

use crate::fake;
use crate::harness::*;
use base64ct::{Base64, Encoding};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use types::ErrorCode as Code;
use vltava_client::{AdminConfig, Client, Error};
use wire::{Request, SaslAuthenticateResponse, SaslHandshakeResponse};

/// Generated with the commands in Kafka's documentation, `openssl req -new -x509`, `keytool -certreq` and `openssl x509
/// -req -CA`: a CA, a version 1 broker certificate with its host only in the common name, and a key store with both.
const CA: &str = include_str!("../guide/authority.pem");
const BROKER: &str = include_str!("../guide/broker.pem");
const BROKER_KEY: &str = include_str!("../guide/broker-key.pem");
const STORE: &str = include_str!("../guide/store.p12.base64");

/// A temporary directory, removed on drop.
pub struct TempDir(pub PathBuf);

impl TempDir {
    pub fn new(name: &str) -> TempDir {
        let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("the build directory is writable");
        TempDir(directory)
    }

    pub fn write(&self, name: &str, bytes: &[u8]) -> String {
        let path = self.0.join(name);
        std::fs::write(&path, bytes).expect("it can be written");
        path.display().to_string()
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Starts a broker with this certificate and one topic.
async fn broker(certificate: &str, key: &str) -> String {
    #[expect(deprecated, reason = "the provider of `Options::provider`")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("it is a key");
    let key = provider.key_provider.load_private_key(key).expect("its type is known");
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).expect("it is a certificate");
    let shown = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = builder.expect("there are versions").with_no_client_auth().with_cert_resolver(Arc::new(shown));
    fake::broker_with_tls(TlsAcceptor::from(Arc::new(config)), |address, request| match request {
        Request::Metadata(_) => Some(fake::metadata(address, &[("rivers", Code::NONE)])),
        other => panic!("unexpected request: {other:?}"),
    })
    .await
}

/// Describes the topic with these client properties.
async fn describe_topic(bootstrap: &str, options: &[(&str, &str)]) -> Result<(), Error> {
    let all = [("bootstrap.servers", bootstrap)];
    let client = Client::new(AdminConfig::from_map(all.into_iter().chain(options.iter().copied()))?).await?;
    client.topic("rivers").await.map(drop)
}

/// Returns a CA, a certificate that it signed and its key, as PEM. The certificate has the common name `localhost`, and
/// `names` as subject alternative names.
pub fn signed(names: &[&str]) -> [String; 3] {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("it is self-signed");
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let (mut params, key) = (CertificateParams::new(names).expect("names"), KeyPair::generate().expect("a key"));
    params.distinguished_name.push(DnType::CommonName, "localhost");
    let certificate = params.signed_by(&key, &ca).expect("it is signed");
    [ca.pem(), certificate.pem(), key.serialize_pem()]
}

#[test]
fn certificates_from_kafkas_documentation_are_accepted() {
    run(async {
        let directory = TempDir::new("guide");
        let trusted = directory.write("authority.pem", CA.as_bytes());
        let bootstrap = broker(BROKER, BROKER_KEY).await;
        describe_topic(&bootstrap, &[("security.protocol", "SSL"), ("ssl.truststore.location", &trusted)]).await
    });
}

#[test]
fn a_key_store_may_also_contain_the_ca() {
    run(async {
        let [ca, certificate, key] = signed(&["localhost"]);
        let directory = TempDir::new("store");
        let letters: String = STORE.split_whitespace().collect();
        let options = [
            ("security.protocol", "SSL"),
            ("ssl.truststore.location", &directory.write("authority.pem", ca.as_bytes())),
            (
                "ssl.keystore.location",
                &directory.write("client.p12", &Base64::decode_vec(&letters).expect("it is base64")),
            ),
            ("ssl.keystore.password", "pencil"),
        ];
        describe_topic(&broker(&certificate, &key).await, &options).await
    });
}

#[test]
fn a_broker_may_have_its_host_in_the_common_name_alone() {
    run(async {
        let [ca, certificate, key] = signed(&[]);
        let directory = TempDir::new("name");
        let trusted = directory.write("authority.pem", ca.as_bytes());
        let options = [("security.protocol", "SSL"), ("ssl.truststore.location", trusted.as_str())];
        describe_topic(&broker(&certificate, &key).await, &options).await
    });
}

#[test]
fn a_self_signed_certificate_can_be_its_own_trust_store() {
    run(async {
        let mut params = CertificateParams::new(["localhost".to_owned()]).expect("a name");
        // As `openssl req -x509` does.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "localhost");
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("it is self-signed").pem();
        let directory = TempDir::new("itself");
        let trusted = directory.write("trusted.pem", certificate.as_bytes());
        let bootstrap = broker(&certificate, &key.serialize_pem()).await;
        describe_topic(&bootstrap, &[("security.protocol", "SSL"), ("ssl.truststore.location", &trusted)]).await
    });
}

#[test]
fn token_requests_are_retried_while_the_oauth_server_is_busy() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
        let url = format!("http://{}/token", listener.local_addr().expect("it is bound"));
        tokio::spawn(async move {
            for (status, body) in [
                ("429 Too Many Requests", "later"),
                ("503 Service Unavailable", "later"),
                ("200 OK", r#"{"access_token":"t0k3n","expires_in":3600}"#),
            ] {
                let (mut stream, _) = listener.accept().await.expect("a client connects");
                let mut received = Vec::new();
                while !received.ends_with(b"client_credentials") {
                    assert!(stream.read_buf(&mut received).await.expect("it can be read") > 0, "a request is whole");
                }
                let response = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).await.expect("it can be written");
            }
        });
        let bootstrap = fake::broker(|address, request| match request {
            Request::SaslHandshake(_) => {
                Some(SaslHandshakeResponse { mechanisms: vec!["OAUTHBEARER".into()], ..Default::default() }.into())
            }
            Request::SaslAuthenticate(request) => {
                assert!(request.auth_bytes.windows(5).any(|word| word == b"t0k3n"), "{request:?}");
                Some(SaslAuthenticateResponse::default().into())
            }
            Request::Metadata(_) => Some(fake::metadata(address, &[("rivers", Code::NONE)])),
            other => panic!("unexpected request: {other:?}"),
        })
        .await;
        let options = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.oauthbearer.token.endpoint.url", url.as_str()),
            ("sasl.oauthbearer.client.credentials.client.id", "me"),
            ("sasl.oauthbearer.client.credentials.client.secret", "s"),
        ];
        describe_topic(&bootstrap, &options).await
    });
}
