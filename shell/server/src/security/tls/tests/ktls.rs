//! Tests a kernel TLS session against a rustls client.

use crate::security::tls::Session;
use crate::security::tls::ktls::KernelKey;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::crypto::cipher::{MessageEncrypter, OutboundPlainMessage};
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::{
    ClientConfig, ClientConnection, ContentType, Error, ProtocolVersion, RootCertStore, ServerConfig,
    SupportedProtocolVersion,
};
use std::io::{Read, Write};
use std::sync::Arc;

struct Ends {
    server: Session,
    client: ClientConnection,
}

impl Ends {
    /// A client and a server that have just completed their handshake.
    fn connect(version: &'static SupportedProtocolVersion) -> Ends {
        #[expect(deprecated, reason = "the provider of `Options::provider`")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(["localhost".to_owned()]).expect("a name");
        let key = PrivateKeyDer::Pkcs8(signing_key.serialize_der().into());
        let config = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]);
        let config = config.expect("the version is supported").with_no_client_auth();
        let mut config = config.with_single_cert(vec![cert.der().clone()], key).expect("they go together");
        config.enable_secret_extraction = true;
        let mut roots = RootCertStore::empty();
        roots.add(cert.der().clone()).expect("a certificate");
        let trusting = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]);
        let trusting = trusting.expect("the version is supported").with_root_certificates(roots).with_no_client_auth();
        let name = ServerName::try_from("localhost").expect("a name");
        let client = ClientConnection::new(Arc::new(trusting), name).expect("a client");
        let server = UnbufferedServerConnection::new(Arc::new(config)).expect("a server");
        let mut ends = Ends { server: Session::of_server(server), client };
        while ends.client.is_handshaking() || ends.server.is_handshaking() {
            ends.server_receive().expect("they agree");
            let own = ends.server.own();
            ends.client_receive(&own);
        }
        ends
    }

    /// Delivers the client's output to the server, in chunks that ignore record boundaries. Returns the plaintext.
    fn server_receive(&mut self) -> Result<Vec<u8>, Error> {
        let (mut sent, mut got) = (Vec::new(), Vec::new());
        while self.client.wants_write() {
            self.client.write_tls(&mut sent).expect("memory takes all");
        }
        for piece in sent.chunks(1000) {
            let receive = |space: &mut [u8]| {
                space[..piece.len()].copy_from_slice(piece);
                Ok::<usize, Error>(piece.len())
            };
            self.server.open(receive, |piece| {
                got.extend_from_slice(piece);
                Ok(())
            })?;
        }
        Ok(got)
    }

    fn client_receive(&mut self, mut ciphertext: &[u8]) -> Vec<u8> {
        let mut got = Vec::new();
        while !ciphertext.is_empty() {
            self.client.read_tls(&mut ciphertext).expect("it reads");
            let available = self.client.process_new_packets().expect("it decrypts").plaintext_bytes_to_read();
            let before = got.len();
            got.resize(before + available, 0);
            self.client.reader().read_exact(&mut got[before..]).expect("the reported length is available");
        }
        got
    }

    /// Sends `count` bytes to the client through TLS, and checks that they arrive.
    fn server_send(&mut self, count: usize) {
        let bytes = vec![7; count];
        let fill = |space: &mut [u8]| {
            space[..count].copy_from_slice(&bytes);
            Ok::<usize, Error>(count)
        };
        let ciphertext = self.server.encrypt_and_send(fill, |_| Ok(0)).expect("it can be sealed");
        assert_eq!(self.client_receive(&ciphertext), bytes);
    }

    /// Hands the server's session over to a simulated kernel.
    fn enable_ktls(&mut self) -> FakeKernel {
        let mut kernel = None;
        self.server.may_use_ktls = true;
        self.server
            .offer(|offer| {
                kernel = Some(FakeKernel::new(offer));
                Ok::<(), Error>(())
            })
            .expect("it takes all offers");
        kernel.expect("it was offered one")
    }

    fn client_send(&mut self, request: &[u8]) {
        self.client.writer().write_all(request).expect("memory takes all");
        assert_eq!(self.server_receive().expect("it decrypts"), request);
    }
}

/// Encrypts as kernel TLS does.
struct FakeKernel {
    encrypter: Box<dyn MessageEncrypter>,
    number: u64,
}

impl FakeKernel {
    fn new((key, iv, number): KernelKey<'_>) -> FakeKernel {
        let mut whole = [0; 32];
        whole[..key.len()].copy_from_slice(key);
        let suite = rustls::crypto::ring::cipher_suite::TLS13_AES_256_GCM_SHA384.tls13().expect("it is one");
        assert_eq!(key.len(), 32, "rustls prefers that one");
        FakeKernel { encrypter: suite.aead_alg.encrypter(whole.into(), (*iv).into()), number }
    }

    fn encrypt_and_send(&mut self, typ: ContentType, bytes: &[u8]) -> Vec<u8> {
        let message = OutboundPlainMessage { typ, version: ProtocolVersion::TLSv1_3, payload: bytes.into() };
        self.number += 1;
        self.encrypter.encrypt(message, self.number - 1).expect("it can be sealed").encode()
    }
}

#[test]
fn kernel_continues_the_tls_session() {
    let mut ends = Ends::connect(&rustls::version::TLS13);
    ends.client_send(b"before");
    ends.server_send(100);
    ends.server.may_use_ktls = true;
    ends.server.offer::<Error>(|_| panic!("little has left")).expect("nothing happens");
    ends.server_send(crate::security::tls::session::SEND_BYTES);
    let mut kernel = ends.enable_ktls();
    assert!(ends.server.uses_ktls());
    for length in [1, 100, 16_384] {
        let ciphertext = kernel.encrypt_and_send(ContentType::ApplicationData, &vec![5; length]);
        assert_eq!(ends.client_receive(&ciphertext), vec![5; length]);
        ends.client_send(&vec![6; 40_000]);
    }
    ends.client.send_close_notify();
    assert_eq!(ends.server_receive(), Ok(Vec::new()));
    assert!(ends.server.is_over());
}

#[test]
fn tls_1_2_is_not_handed_to_the_kernel() {
    let mut ends = Ends::connect(&rustls::version::TLS12);
    ends.server_send(crate::security::tls::session::SEND_BYTES);
    ends.server.may_use_ktls = true;
    ends.server.offer::<Error>(|_| panic!("it is not for the system")).expect("nothing happens");
    ends.server_send(crate::security::tls::session::SEND_BYTES);
    assert!(!ends.server.uses_ktls());
}

#[test]
fn key_update_request_closes_a_kernel_session() {
    let mut ends = Ends::connect(&rustls::version::TLS13);
    ends.server_send(crate::security::tls::session::SEND_BYTES);
    ends.enable_ktls();
    ends.client.refresh_traffic_keys().expect("it may");
    assert_eq!(
        ends.server_receive(),
        Err(Error::General("kernel TLS cannot update the traffic key, so the client must reconnect".to_owned()))
    );
}

#[test]
fn tampered_record_is_rejected() {
    let mut ends = Ends::connect(&rustls::version::TLS13);
    ends.server_send(crate::security::tls::session::SEND_BYTES);
    ends.enable_ktls();
    ends.client.writer().write_all(b"a question").expect("memory takes all");
    let mut sent = Vec::new();
    ends.client.write_tls(&mut sent).expect("memory takes all");
    *sent.last_mut().expect("something was said") ^= 1;
    let receive = |space: &mut [u8]| {
        space[..sent.len()].copy_from_slice(&sent);
        Ok::<usize, Error>(sent.len())
    };
    assert_eq!(ends.server.open(receive, |_| panic!("nothing is taken")), Err(Error::DecryptError));
}
