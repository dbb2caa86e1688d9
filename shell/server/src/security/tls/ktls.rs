//! Kernel TLS for high-volume TLS 1.3 connections: the kernel encrypts outgoing data, and this module decrypts incoming
//! records with rustls's ciphers. Does no socket I/O.

use super::session::Step;
use rustls::crypto::cipher::{InboundOpaqueMessage, MessageDecrypter};
use rustls::kernel::KernelConnection;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::{
    AlertDescription, ConnectionTrafficSecrets, ContentType, Error, InvalidMessage, ProtocolVersion, Tls13CipherSuite,
};

/// The most plaintext in a TLS record.
const RECORD_BYTES: usize = 1 << 14;
const HEAD_BYTES: usize = 5;
/// The maximum length of an encrypted record.
const ENCRYPTED_RECORD_BYTES: usize = RECORD_BYTES + 256;
/// The header of a KeyUpdate message: the sender's next record uses a new key. The byte after it says whether the
/// receiver must update its key too.
const KEY_UPDATE: [u8; 4] = [24, 0, 0, 1];
const NO_KEY_UPDATE: &str = "kernel TLS cannot update the traffic key, so the client must reconnect";

pub struct KernelSession {
    keys: KernelConnection<ServerConnectionData>,
    suite: &'static Tls13CipherSuite,
    decrypter: Box<dyn MessageDecrypter>,
    opened: u64,
    /// An upper bound on the records that the kernel has encrypted.
    records_sent: u64,
    is_over: bool,
}

/// What the kernel needs: the AES-GCM key, the IV and the next sequence number.
pub type KernelKey<'a> = (&'a [u8], &'a [u8; 12], u64);

/// The cipher suite of a session that the kernel can take over now, which requires that no output is pending.
pub fn suite_of(connection: &UnbufferedServerConnection) -> Option<&'static Tls13CipherSuite> {
    let is_ready = !connection.is_handshaking() && !connection.wants_write();
    let suite = connection.negotiated_cipher_suite().filter(|_| is_ready)?;
    suite.tls13().filter(|_| format!("{:?}", suite.suite()).contains("_GCM_"))
}

impl KernelSession {
    /// Hands encryption over to the kernel. An error is fatal for the connection.
    pub fn take_over<E: From<Error>>(
        connection: UnbufferedServerConnection,
        suite: &'static Tls13CipherSuite,
        take: impl FnOnce(KernelKey<'_>) -> Result<(), E>,
    ) -> Result<KernelSession, E> {
        let (secrets, keys) = connection.dangerous_into_kernel_connection()?;
        let ((records_sent, tx_secrets), (opened, rx_secrets)) = (secrets.tx, secrets.rx);
        let decrypter = decrypter(suite, rx_secrets)?;
        match &tx_secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } | ConnectionTrafficSecrets::Aes256Gcm { key, iv } => {
                let iv = iv.as_ref().try_into().map_err(|_| Error::EncryptError)?;
                take((key.as_ref(), iv, records_sent))?;
            }
            _ => return Err(Error::EncryptError.into()),
        }
        Ok(KernelSession { keys, suite, decrypter, opened, records_sent, is_over: false })
    }

    /// Decrypts the first record of `input`, if it is complete. Returns the number of bytes consumed.
    pub fn open(&mut self, input: &mut [u8], take: &mut dyn FnMut(&[u8]) -> bool) -> (usize, Result<Step, Error>) {
        if self.is_over {
            return (input.len(), Ok(Step::Enough));
        }
        let Some((head, rest)) = input.split_first_chunk_mut::<HEAD_BYTES>() else { return (0, Ok(Step::Enough)) };
        let length = usize::from(u16::from_be_bytes([head[3], head[4]]));
        if head[0] != u8::from(ContentType::ApplicationData) {
            return (0, Err(InvalidMessage::InvalidContentType.into()));
        }
        if length > ENCRYPTED_RECORD_BYTES {
            return (0, Err(Error::PeerSentOversizedRecord));
        }
        let Some(piece) = rest.get_mut(..length) else { return (0, Ok(Step::Enough)) };
        let message = InboundOpaqueMessage::new(ContentType::ApplicationData, ProtocolVersion::TLSv1_2, piece);
        let opened = self.decrypter.decrypt(message, self.opened);
        self.opened += 1;
        let step = opened.and_then(|piece| match piece.typ {
            ContentType::ApplicationData => Ok(if take(piece.payload) { Step::Again } else { Step::Enough }),
            ContentType::Alert => match piece.payload {
                [_, why] => match AlertDescription::from(*why) {
                    AlertDescription::CloseNotify => Ok(Step::Over),
                    AlertDescription::UserCanceled => Ok(Step::Again),
                    why => Err(Error::AlertReceived(why)),
                },
                _ => Err(InvalidMessage::MessageTooShort.into()),
            },
            ContentType::Handshake => match piece.payload.split_last() {
                Some((0, header)) if *header == KEY_UPDATE => {
                    let (opened, secrets) = self.keys.update_rx_secret()?;
                    (self.decrypter, self.opened) = (decrypter(self.suite, secrets)?, opened);
                    Ok(Step::Again)
                }
                // Linux before 6.14 cannot change the key, so the client must reconnect, as after any lost connection.
                Some((1, header)) if *header == KEY_UPDATE => Err(Error::General(NO_KEY_UPDATE.to_owned())),
                _ => Err(Error::General("unexpected post-handshake message: only KeyUpdate is allowed".to_owned())),
            },
            _ => Err(InvalidMessage::InvalidContentType.into()),
        });
        self.is_over |= matches!(step, Ok(Step::Over));
        (HEAD_BYTES + length, step)
    }

    /// Counts bytes that the kernel has encrypted. Fails once the key has reached its confidentiality limit, so that
    /// the client reconnects.
    pub fn count_sent(&mut self, bytes: u64) -> Result<(), Error> {
        // Each of two calls may have ended with a partial record.
        self.records_sent += bytes / RECORD_BYTES as u64 + 2;
        if self.records_sent > self.suite.common.confidentiality_limit {
            return Err(Error::General(NO_KEY_UPDATE.to_owned()));
        }
        Ok(())
    }
}

fn decrypter(suite: &Tls13CipherSuite, secrets: ConnectionTrafficSecrets) -> Result<Box<dyn MessageDecrypter>, Error> {
    match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv } | ConnectionTrafficSecrets::Aes256Gcm { key, iv } => {
            Ok(suite.aead_alg.decrypter(key, iv))
        }
        _ => Err(Error::DecryptError),
    }
}
