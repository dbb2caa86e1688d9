//! Safe wrappers for GSS-API credentials and security contexts, restricted to the Kerberos 5 mechanism.
#![expect(unsafe_code, reason = "arguments outlive each call; a handle has one owner, which releases it once")]

use super::LoginOptions;
use super::library::{Buffer, Error, Handle, Library, Oid, OidSet, Store, c_string, library};
use crate::panics::lock;
use client::gssapi::{Accepted, Initiated, SecurityContext};
use std::ffi::{CStr, c_int};
use std::fmt;
use std::ptr::{null, null_mut};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const KERBEROS_5: Oid = Oid { length: 9, elements: b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02".as_ptr() };
const PRINCIPAL_NAME: Oid = Oid { length: 10, elements: b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01".as_ptr() };
const HOST_BASED_NAME: Oid = Oid { length: 10, elements: b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04".as_ptr() };

const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
const FAILURE: u32 = 13 << 16;
const MAJOR_STATUS: c_int = 1;
const MINOR_STATUS: c_int = 2;
const INITIATE: c_int = 1;
const ACCEPT: c_int = 2;
const MUTUAL: u32 = 2;
const SEQUENCE: u32 = 8;
const INTEGRITY: u32 = 32;
const ANONYMOUS: u32 = 64;

/// A broker's principal and the keytab that has its keys. The keytab is read for every ticket, so keys can be rotated.
pub struct ServiceKey {
    principal: String,
    keytab: Option<String>,
}

impl ServiceKey {
    /// Checks that the keytab has a key for the principal. Contacts no KDC.
    pub fn new(options: &LoginOptions) -> Result<ServiceKey, String> {
        let principal = options.principal.clone().filter(|_| options.uses_keytab);
        let principal = principal.ok_or("a listener needs a keytab: set useKeyTab=true, keyTab and principal")?;
        let key = ServiceKey { principal, keytab: options.keytab.clone() };
        key.credential()?;
        Ok(key)
    }

    fn credential(&self) -> Result<Credential, Error> {
        let store = self.keytab.as_deref().map(|keytab| (c"keytab", keytab));
        Credential::acquire(ACCEPT, Some(&self.principal), store.as_slice()).map_err(|error| {
            let keytab = self.keytab.as_deref().unwrap_or("the default keytab");
            error.context(&format!("cannot read the key of {} from {keytab} (check it with klist -k)", self.principal))
        })
    }

    /// Validates a client's first token, and maps its principal with `user`. Reads files, but contacts no KDC.
    pub fn accept(&self, token: &[u8], user: impl FnOnce(&str) -> Result<String, String>) -> Result<Accepted, String> {
        // The library takes an empty token as the start of SPNEGO.
        if token.is_empty() {
            return Err("the Kerberos token is empty".to_owned());
        }
        let (library, credential, mut flags) = (library()?, self.credential()?, 0);
        let mut state = State { library, handle: null_mut(), peer: Name { library, handle: null_mut() } };
        let token = library.output(COMPLETE, |minor, out| unsafe {
            library.gss_accept_sec_context.enter()(
                minor,
                &raw mut state.handle,
                credential.handle,
                &borrow(token),
                null_mut(),
                &raw mut state.peer.handle,
                null_mut(),
                out,
                &raw mut flags,
                null_mut(),
                null_mut(),
            )
        });
        let token = token.map_err(|error| error.context("cannot accept the Kerberos ticket"))?;
        if flags & ANONYMOUS != 0 {
            return Err("anonymous Kerberos tickets are not accepted".to_owned());
        }
        let name = library.output(COMPLETE, |minor, out| unsafe {
            library.gss_display_name.enter()(minor, state.peer.handle, out, null_mut())
        })?;
        let user = user(str::from_utf8(&name).map_err(|_| "the Kerberos principal is not UTF-8")?)?;
        Ok(Accepted { context: Arc::new(Context(Mutex::new(state))), token, user })
    }
}

pub struct Credential {
    library: &'static Library,
    handle: Handle,
    pub lifetime: Duration,
}

impl Credential {
    /// Fails unless the cache has an unexpired ticket, of this principal if one is given.
    pub fn from_cache(cache: &str, principal: Option<&str>) -> Result<Credential, Error> {
        // An empty keytab stops the library from logging in with the default client keytab, which nobody configured.
        let credential =
            Credential::acquire(INITIATE, principal, &[(c"ccache", cache), (c"client_keytab", "MEMORY:empty")])?;
        if credential.lifetime.is_zero() { Err("the ticket has expired".to_owned().into()) } else { Ok(credential) }
    }

    fn acquire(usage: c_int, principal: Option<&str>, store: &[(&CStr, &str)]) -> Result<Credential, Error> {
        let (library, name) = (library()?, principal.map(Name::principal).transpose()?);
        let values = store.iter().map(|(_, value)| c_string(value)).collect::<Result<Vec<_>, _>>()?;
        let pairs: Vec<_> = store.iter().zip(&values).map(|((key, _), value)| [key.as_ptr(), value.as_ptr()]).collect();
        let store =
            Store { count: u32::try_from(pairs.len()).expect("there are at most two"), elements: pairs.as_ptr() };
        let store = if pairs.is_empty() { null() } else { &raw const store };
        let (mechanism, mut handle, mut seconds) = (KERBEROS_5, null_mut(), 0);
        let mechanisms = OidSet { count: 1, elements: &raw const mechanism };
        let desired = name.as_ref().map_or(null_mut(), |name| name.handle);
        library.call(COMPLETE, |minor| unsafe {
            library.gss_acquire_cred_from.enter()(
                minor,
                desired,
                u32::MAX,
                &raw const mechanisms,
                usage,
                store,
                &raw mut handle,
                null_mut(),
                &raw mut seconds,
            )
        })?;
        Ok(Credential { library, handle, lifetime: Duration::from_secs(seconds.into()) })
    }

    /// Blocks on the KDC unless the service ticket is cached.
    pub fn initiate(&self, peer: Name) -> Result<Initiated, Error> {
        let mut state = State { library: self.library, handle: null_mut(), peer };
        let token = state.initiate(Some(self), &[], CONTINUE_NEEDED)?;
        Ok(Initiated { context: Arc::new(Context(Mutex::new(state))), token })
    }
}

pub struct Name {
    library: &'static Library,
    handle: Handle,
}

impl Name {
    pub fn principal(name: &str) -> Result<Name, Error> {
        Name::import(name, &PRINCIPAL_NAME)
    }

    /// The library canonicalizes the host as `krb5.conf` says.
    pub fn host_based(service: &str, host: &str) -> Result<Name, Error> {
        Name::import(&format!("{service}@{host}"), &HOST_BASED_NAME)
    }

    fn import(name: &str, kind: &Oid) -> Result<Name, Error> {
        let (library, name, mut handle) = (library()?, c_string(name)?, null_mut());
        library.call(COMPLETE, |minor| unsafe {
            library.gss_import_name.enter()(minor, &borrow(name.as_bytes()), kind, &raw mut handle)
        })?;
        Ok(Name { library, handle })
    }
}

struct Context(Mutex<State>);

struct State {
    library: &'static Library,
    handle: Handle,
    peer: Name,
}

// A context may move between threads as long as one uses it at a time.
unsafe impl Send for State {}

impl State {
    fn initiate(&mut self, credential: Option<&Credential>, token: &[u8], expected: u32) -> Result<Vec<u8>, Error> {
        let (library, credential) = (self.library, credential.map_or(null_mut(), |credential| credential.handle));
        library.output(expected, |minor, out| unsafe {
            library.gss_init_sec_context.enter()(
                minor,
                credential,
                &raw mut self.handle,
                self.peer.handle,
                &KERBEROS_5,
                MUTUAL | SEQUENCE | INTEGRITY,
                0,
                null_mut(),
                &borrow(token),
                null_mut(),
                out,
                null_mut(),
                null_mut(),
            )
        })
    }
}

impl SecurityContext for Context {
    fn verify_acceptor(&self, token: &[u8]) -> Result<(), String> {
        lock(&self.0).initiate(None, token, COMPLETE)?;
        Ok(())
    }

    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        let state = lock(&self.0);
        Ok(state.library.output(COMPLETE, |minor, out| unsafe {
            state.library.gss_wrap.enter()(minor, state.handle, 0, 0, &borrow(message), null_mut(), out)
        })?)
    }

    fn unwrap(&self, token: &[u8]) -> Result<Vec<u8>, String> {
        // The library rotates a token in place (RFC 4121, section 4.2.5), so it gets a copy.
        let (state, mut token) = (lock(&self.0), token.to_vec());
        let input = Buffer { length: token.len(), value: token.as_mut_ptr() };
        Ok(state.library.output(COMPLETE, |minor, out| unsafe {
            state.library.gss_unwrap.enter()(minor, state.handle, &raw const input, out, null_mut(), null_mut())
        })?)
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Context(..)")
    }
}

fn borrow(bytes: &[u8]) -> Buffer {
    Buffer { length: bytes.len(), value: if bytes.is_empty() { null() } else { bytes.as_ptr() } }
}

impl Library {
    /// Any major status but the expected one is an error.
    fn call(&self, expected: u32, call: impl FnOnce(*mut u32) -> u32) -> Result<(), Error> {
        let mut minor = 0;
        let message = match call(&raw mut minor) {
            major if major == expected => return Ok(()),
            major if minor == 0 => self.describe(major, MAJOR_STATUS),
            FAILURE => self.describe(minor, MINOR_STATUS),
            major => format!("{} ({})", self.describe(major, MAJOR_STATUS), self.describe(minor, MINOR_STATUS)),
        };
        Err(Error::new(minor.cast_signed(), message))
    }

    /// As `call`, for a function that allocates an output buffer.
    fn output(&self, expected: u32, call: impl FnOnce(*mut u32, *mut Buffer) -> u32) -> Result<Vec<u8>, Error> {
        let (result, bytes) = self.with_buffer(|out| self.call(expected, |minor| call(minor, out)));
        result.map(|()| bytes)
    }

    /// The text may quote names from a peer's token, so its length is limited.
    fn describe(&self, status: u32, kind: c_int) -> String {
        const CHARS_MAX: usize = 500;
        let (_, text) = self
            .with_buffer(|out| unsafe { self.gss_display_status.enter()(&mut 0, status, kind, null(), &mut 0, out) });
        String::from_utf8_lossy(&text).chars().filter(|next| !next.is_control()).take(CHARS_MAX).collect()
    }

    fn with_buffer<T>(&self, fill: impl FnOnce(*mut Buffer) -> T) -> (T, Vec<u8>) {
        let mut buffer = borrow(&[]);
        let result = fill(&raw mut buffer);
        if buffer.value.is_null() {
            return (result, Vec::new());
        }
        let bytes = unsafe { std::slice::from_raw_parts(buffer.value, buffer.length) }.to_vec();
        unsafe { self.gss_release_buffer.enter()(&mut 0, &raw mut buffer) };
        (result, bytes)
    }
}

impl Drop for Credential {
    fn drop(&mut self) {
        unsafe { self.library.gss_release_cred.enter()(&mut 0, &raw mut self.handle) };
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        unsafe { self.library.gss_release_name.enter()(&mut 0, &raw mut self.handle) };
    }
}

impl Drop for State {
    fn drop(&mut self) {
        unsafe { self.library.gss_delete_sec_context.enter()(&mut 0, &raw mut self.handle, null_mut()) };
    }
}
