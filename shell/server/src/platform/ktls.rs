//! Kernel TLS (kTLS) for sending, which lets sendfile encrypt data from the page cache.

use rustix::io::Errno;
use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::OnceLock;

/// The kernel's version number for TLS 1.3.
const VERSION: u16 = 0x0304;

/// Whether the kernel supports TLS 1.3, probed once. The `tls` module must be loaded, unless this process may trigger
/// loading it.
pub fn has_tls() -> bool {
    static HAS: OnceLock<bool> = OnceLock::new();
    let probe = || {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let socket = TcpStream::connect(listener.local_addr()?)?;
        enable_ktls(&socket, &[0; 16], &[0; 12], 0)
    };
    *HAS.get_or_init(|| probe().is_ok())
}

/// Makes the kernel encrypt all further writes to the socket with AES-GCM.
pub fn enable_ktls<S: AsFd>(socket: S, key: &[u8], iv: &[u8; 12], number: u64) -> io::Result<()> {
    let ([salt @ .., _, _, _, _, _, _, _, _], [_, _, _, _, iv @ ..]) = (*iv, *iv);
    let rec_seq = number.to_be_bytes();
    let info = |cipher_type| libc::tls_crypto_info { version: VERSION, cipher_type };
    set(&socket, libc::SOL_TCP, libc::TCP_ULP, b"tls")?;
    if let Ok(key) = <[u8; 16]>::try_from(key) {
        let info = info(libc::TLS_CIPHER_AES_GCM_128);
        return set(
            &socket,
            libc::SOL_TLS,
            libc::TLS_TX,
            &libc::tls12_crypto_info_aes_gcm_128 { info, iv, key, salt, rec_seq },
        );
    }
    let key = <[u8; 32]>::try_from(key).map_err(|_| Errno::INVAL)?;
    let info = info(libc::TLS_CIPHER_AES_GCM_256);
    set(&socket, libc::SOL_TLS, libc::TLS_TX, &libc::tls12_crypto_info_aes_gcm_256 { info, iv, key, salt, rec_seq })
}

/// Sends the `close_notify` alert, which the kernel does not do on close.
#[expect(unsafe_code, reason = "rustix does not know this message; all that it points to is on the stack")]
pub fn send_close_notify<S: AsFd>(socket: S) -> io::Result<()> {
    const ALERT: u8 = 21;
    /// A control message buffer with the alignment of `cmsghdr`.
    #[repr(C)]
    struct Control(libc::cmsghdr, [u8; 8]);
    let mut close_notify = [1_u8, 0];
    let mut piece = libc::iovec { iov_base: close_notify.as_mut_ptr().cast(), iov_len: close_notify.len() };
    // SAFETY: all-zero bytes are a valid `Control` and a valid, empty `msghdr`.
    let (mut control, mut message): (Control, libc::msghdr) = unsafe { (std::mem::zeroed(), std::mem::zeroed()) };
    // SAFETY: it only computes a length.
    let length = unsafe { libc::CMSG_LEN(1) } as usize;
    (control.0.cmsg_level, control.0.cmsg_type) = (libc::SOL_TLS, libc::TLS_SET_RECORD_TYPE);
    control.0.cmsg_len = length as _;
    control.1[0] = ALERT;
    (message.msg_iov, message.msg_iovlen) = (&raw mut piece, 1);
    message.msg_control = (&raw mut control).cast();
    message.msg_controllen = size_of::<Control>() as _;
    let flags = libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT;
    // SAFETY: the message and all that it points to outlive the call, and the socket is borrowed for it.
    let sent = unsafe { libc::sendmsg(socket.as_fd().as_raw_fd(), &raw const message, flags) };
    if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Sets a socket option that rustix does not support.
#[expect(unsafe_code, reason = "the pointer is to a value that is borrowed for the call, of the size that is told")]
pub(super) fn set<S: AsFd, T>(socket: &S, level: libc::c_int, option: libc::c_int, value: &T) -> io::Result<()> {
    let size = libc::socklen_t::try_from(size_of::<T>()).expect("options are short");
    let socket = socket.as_fd().as_raw_fd();
    // SAFETY: the kernel reads `size` bytes from `value`, which outlives the call, and the socket is borrowed for it.
    let done = unsafe { libc::setsockopt(socket, level, option, std::ptr::from_ref(value).cast(), size) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::crypto::cipher::InboundOpaqueMessage;
    use rustls::crypto::ring::cipher_suite::TLS13_AES_256_GCM_SHA384;
    use rustls::{ContentType, ProtocolVersion};
    use std::io::{Read, Write};

    /// rustls decrypts what the kernel has encrypted.
    #[test]
    fn kernel_encrypts_data_and_close_notify_with_the_given_key() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let mut sender = TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
        let (mut receiver, _) = listener.accept().expect("it has connected");
        let is_enabled = enable_ktls(&sender, &[7; 32], &[9; 12], 5).is_ok();
        assert_eq!(is_enabled, has_tls());
        if !is_enabled {
            return;
        }
        sender.write_all(b"rivers").expect("it takes so little");
        send_close_notify(&sender).expect("it can be said");
        drop(sender);
        let mut arrived = Vec::new();
        receiver.read_to_end(&mut arrived).expect("it ends");
        let suite = TLS13_AES_256_GCM_SHA384.tls13().expect("it is one");
        let mut decrypter = suite.aead_alg.decrypter([7; 32].into(), [9; 12].into());
        let (mut left, mut records) = (&mut arrived[..], Vec::new());
        for number in 5..7 {
            let (head, rest) = left.split_at_mut(5);
            let (piece, rest) = rest.split_at_mut(usize::from(u16::from_be_bytes([head[3], head[4]])));
            let message = InboundOpaqueMessage::new(ContentType::ApplicationData, ProtocolVersion::TLSv1_2, piece);
            let decrypted = decrypter.decrypt(message, number).expect("it is encrypted as configured");
            records.push((decrypted.typ, decrypted.payload.to_vec()));
            left = rest;
        }
        assert!(left.is_empty());
        let expected = [(ContentType::ApplicationData, b"rivers".to_vec()), (ContentType::Alert, vec![1, 0])];
        assert_eq!(records, expected);
    }
}
