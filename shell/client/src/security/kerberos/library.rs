//! Loads the MIT Kerberos library and declares the part of its C interface that is used.
//!
//! The library is loaded only if GSSAPI is configured, and the build does not need it.
#![expect(unsafe_code, reason = "the signatures are those of RFC 2744 and krb5.h, and the soname fixes the ABI")]

use super::exit::{self, Function};
use crate::security::jaas::SystemProperties;
use std::ffi::{CString, c_char, c_int, c_void};
use std::sync::LazyLock;

const SONAME: &str = "libgssapi_krb5.so.2";

const KDC_UNREACHABLE: i32 = -1_765_328_228;
const KDC_NOT_RESOLVED: i32 = -1_765_328_164;
const KDC_UNAVAILABLE: i32 = -1_765_328_355;

#[derive(Clone, Debug)]
pub struct Error {
    pub message: String,
    /// No KDC responded, so a retry may succeed.
    pub is_transient: bool,
}

impl Error {
    pub fn new(code: i32, message: String) -> Error {
        Error { message, is_transient: [KDC_UNREACHABLE, KDC_NOT_RESOLVED, KDC_UNAVAILABLE].contains(&code) }
    }

    pub fn context(self, what: &str) -> Error {
        Error { message: format!("{what}: {}", self.message), ..self }
    }
}

impl From<String> for Error {
    fn from(message: String) -> Error {
        Error { message, is_transient: false }
    }
}

impl From<Error> for String {
    fn from(error: Error) -> String {
        error.message
    }
}

pub fn c_string(text: &str) -> Result<CString, Error> {
    CString::new(text).map_err(|_| "a Kerberos name or path contains a NUL".to_owned().into())
}

/// An opaque object of the library.
pub type Handle = *mut c_void;

/// `gss_buffer_desc`
#[repr(C)]
pub struct Buffer {
    pub length: usize,
    pub value: *const u8,
}

/// `gss_OID_desc`
#[repr(C)]
pub struct Oid {
    pub length: u32,
    pub elements: *const u8,
}

/// `gss_OID_set_desc`
#[repr(C)]
pub struct OidSet {
    pub count: usize,
    pub elements: *const Oid,
}

/// `gss_key_value_set_desc`
#[repr(C)]
pub struct Store {
    pub count: u32,
    pub elements: *const [*const c_char; 2],
}

/// Storage for a `krb5_creds`, which takes 120 bytes on 64-bit systems. Only the library reads it.
#[repr(C)]
#[derive(Default)]
pub struct Creds([u64; 32]);

macro_rules! functions {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        pub struct Library {
            $(pub $name: Function<unsafe extern "C" fn($($argument),*) $(-> $result)?>,)*
            _loaded: libloading::Library,
        }

        fn load() -> Result<Library, libloading::Error> {
            // The `krb5_` functions are found in a dependency of this library.
            let loaded = unsafe { libloading::Library::new(SONAME) }?;
            exit::register_handler();
            Ok(Library { $($name: Function::new(*unsafe { loaded.get(stringify!($name)) }?),)* _loaded: loaded })
        }
    };
}

functions! {
    gss_accept_sec_context(
        *mut u32, *mut Handle, Handle, *const Buffer, Handle, *mut Handle, *mut Handle, *mut Buffer, *mut u32, *mut u32,
        *mut Handle
    ) -> u32;
    gss_acquire_cred_from(
        *mut u32, Handle, u32, *const OidSet, c_int, *const Store, *mut Handle, *mut Handle, *mut u32
    ) -> u32;
    gss_delete_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    gss_display_name(*mut u32, Handle, *mut Buffer, *mut Handle) -> u32;
    gss_display_status(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32;
    gss_import_name(*mut u32, *const Buffer, *const Oid, *mut Handle) -> u32;
    gss_init_sec_context(
        *mut u32, Handle, *mut Handle, Handle, *const Oid, u32, u32, Handle, *const Buffer, *mut Handle, *mut Buffer,
        *mut u32, *mut u32
    ) -> u32;
    gss_release_buffer(*mut u32, *mut Buffer) -> u32;
    gss_release_cred(*mut u32, *mut Handle) -> u32;
    gss_release_name(*mut u32, *mut Handle) -> u32;
    gss_unwrap(*mut u32, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> u32;
    gss_wrap(*mut u32, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> u32;
    krb5_cc_close(Handle, Handle) -> i32;
    krb5_cc_default_name(Handle) -> *const c_char;
    krb5_cc_destroy(Handle, Handle) -> i32;
    krb5_cc_get_principal(Handle, Handle, *mut Handle) -> i32;
    krb5_cc_initialize(Handle, Handle, Handle) -> i32;
    krb5_cc_move(Handle, Handle, Handle) -> i32;
    krb5_cc_resolve(Handle, *const c_char, *mut Handle) -> i32;
    krb5_cc_store_cred(Handle, Handle, *mut Creds) -> i32;
    krb5_free_context(Handle);
    krb5_free_cred_contents(Handle, *mut Creds);
    krb5_free_default_realm(Handle, *mut c_char);
    krb5_free_error_message(Handle, *const c_char);
    krb5_free_principal(Handle, Handle);
    krb5_free_unparsed_name(Handle, *mut c_char);
    krb5_get_default_realm(Handle, *mut *mut c_char) -> i32;
    krb5_get_error_message(Handle, i32) -> *const c_char;
    krb5_get_init_creds_keytab(Handle, *mut Creds, Handle, Handle, i32, *const c_char, Handle) -> i32;
    krb5_get_renewed_creds(Handle, *mut Creds, Handle, Handle, *const c_char) -> i32;
    krb5_init_context(*mut Handle) -> i32;
    krb5_kt_close(Handle, Handle) -> i32;
    krb5_kt_resolve(Handle, *const c_char, *mut Handle) -> i32;
    krb5_parse_name(Handle, *const c_char, *mut Handle) -> i32;
    krb5_sname_to_principal(Handle, *const c_char, *const c_char, i32, *mut Handle) -> i32;
    krb5_unparse_name(Handle, Handle, *mut *mut c_char) -> i32;
}

/// The library, which stays loaded until the process exits.
pub fn library() -> Result<&'static Library, Error> {
    static LIBRARY: LazyLock<Result<Library, String>> = LazyLock::new(|| {
        check_configuration()?;
        load().map_err(|error| {
            let cause = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
            let remedy = match cfg!(target_feature = "crt-static") {
                true => "this binary is statically linked: use a build for glibc",
                false => "install libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs (RHEL)",
            };
            format!("GSSAPI needs MIT Kerberos, but {SONAME} cannot be loaded ({cause}); {remedy}")
        })
    });
    LIBRARY.as_ref().map_err(|why| why.clone().into())
}

/// In both cases the library would silently use another realm or KDC than the one that was meant.
fn check_configuration() -> Result<(), String> {
    let properties = SystemProperties::of_process();
    let mut overrides = ["java.security.krb5.realm", "java.security.krb5.kdc"].into_iter();
    if let Some(name) = overrides.find(|name| properties.get(name).is_some()) {
        return Err(format!("-D{name} is not supported: remove it, and set default_realm and kdc in krb5.conf"));
    }
    match std::env::var_os("KRB5_CONFIG") {
        Some(paths) if !std::env::split_paths(&paths).any(|path| std::fs::File::open(path).is_ok()) => Err(format!(
            "cannot read the Kerberos configuration {}: check java.security.krb5.conf and KRB5_CONFIG",
            paths.display()
        )),
        Some(_) | None => Ok(()),
    }
}
