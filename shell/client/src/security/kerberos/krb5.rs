//! Safe wrappers for what GSS-API leaves out: principal names, and obtaining and renewing ticket-granting tickets (TGTs).
//! Any function here may block.
#![expect(
    unsafe_code,
    reason = "arguments outlive each call; an object is freed once, before the context that it borrows"
)]

use super::exit::Function;
use super::library::{Creds, Error, Handle, Library, c_string, library};
use std::ffi::{CStr, c_char};
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicU64, Ordering};

/// With this name type a host name is not canonicalized through DNS.
const NT_UNKNOWN: i32 = 0;

/// A `krb5_context`, for one thread.
pub struct Krb5 {
    library: &'static Library,
    context: Handle,
}

/// A principal, a keytab or a credential cache.
struct Object<'a, R> {
    krb5: &'a Krb5,
    handle: Handle,
    free: Function<unsafe extern "C" fn(Handle, Handle) -> R>,
}

/// A credential cache in this process's memory, destroyed on drop.
pub struct MemoryCache {
    pub name: String,
}

impl Krb5 {
    pub fn new() -> Result<Krb5, Error> {
        let mut krb5 = Krb5 { library: library()?, context: null_mut() };
        let code = unsafe { krb5.library.krb5_init_context.enter()(&raw mut krb5.context) };
        krb5.check(code).map_err(|error| error.context("cannot load krb5.conf"))?;
        Ok(krb5)
    }

    pub fn default_realm(&self) -> Result<String, Error> {
        let mut realm = null_mut();
        self.check(unsafe { self.library.krb5_get_default_realm.enter()(self.context, &raw mut realm) })?;
        let copy = unsafe { copy(realm) };
        unsafe { self.library.krb5_free_default_realm.enter()(self.context, realm) };
        Ok(copy)
    }

    pub fn default_cache(&self) -> String {
        unsafe { copy(self.library.krb5_cc_default_name.enter()(self.context)) }
    }

    pub fn qualified(&self, principal: &str) -> Result<String, Error> {
        self.unparse(&self.principal(principal)?)
    }

    /// `SERVICE/HOST@REALM`, where the realm comes from `domain_realm` or is left empty for the KDC to decide.
    pub fn service_principal(&self, service: &str, host: &str) -> Result<String, Error> {
        let (service, host) = (c_string(service)?, c_string(host)?);
        self.unparse(&self.object(self.library.krb5_free_principal, |out| unsafe {
            self.library.krb5_sname_to_principal.enter()(self.context, host.as_ptr(), service.as_ptr(), NT_UNKNOWN, out)
        })?)
    }

    /// Obtains a TGT with a key from this keytab, or from the default one.
    pub fn login(&self, principal: &str, keytab: Option<&str>) -> Result<MemoryCache, Error> {
        let client = self.principal(principal)?;
        let resolve = |name: &str| {
            let name = c_string(name)?;
            self.object(self.library.krb5_kt_close, |out| unsafe {
                self.library.krb5_kt_resolve.enter()(self.context, name.as_ptr(), out)
            })
        };
        let keytab = keytab.map(resolve).transpose()?;
        let keys = keytab.as_ref().map_or(null_mut(), |keytab| keytab.handle);
        self.store(&client, |creds| unsafe {
            self.library.krb5_get_init_creds_keytab.enter()(
                self.context,
                creds,
                client.handle,
                keys,
                0,
                null(),
                null_mut(),
            )
        })
    }

    /// Renews the TGT of a credential cache, like `kinit -R`.
    pub fn renew(&self, cache: &str) -> Result<(), Error> {
        let cache = self.cache(cache)?;
        let client = self.object(self.library.krb5_free_principal, |out| unsafe {
            self.library.krb5_cc_get_principal.enter()(self.context, cache.handle, out)
        })?;
        let renewed = self.store(&client, |creds| unsafe {
            self.library.krb5_get_renewed_creds.enter()(self.context, creds, client.handle, cache.handle, null())
        })?;
        let source = self.cache(&renewed.name)?;
        self.check(unsafe { self.library.krb5_cc_move.enter()(self.context, source.handle, cache.handle) })?;
        // A successful move has freed it.
        std::mem::forget(source);
        Ok(())
    }

    fn store(&self, client: &Object<'_, ()>, obtain: impl FnOnce(*mut Creds) -> i32) -> Result<MemoryCache, Error> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let memory = MemoryCache { name: format!("MEMORY:vltava-{}", NEXT.fetch_add(1, Ordering::Relaxed)) };
        let (cache, mut creds) = (self.cache(&memory.name)?, Creds::default());
        self.check(unsafe { self.library.krb5_cc_initialize.enter()(self.context, cache.handle, client.handle) })?;
        self.check(obtain(&raw mut creds))?;
        let stored =
            self.check(unsafe { self.library.krb5_cc_store_cred.enter()(self.context, cache.handle, &raw mut creds) });
        unsafe { self.library.krb5_free_cred_contents.enter()(self.context, &raw mut creds) };
        stored.map(|()| memory)
    }

    fn principal(&self, name: &str) -> Result<Object<'_, ()>, Error> {
        let name = c_string(name)?;
        self.object(self.library.krb5_free_principal, |out| unsafe {
            self.library.krb5_parse_name.enter()(self.context, name.as_ptr(), out)
        })
    }

    fn cache(&self, name: &str) -> Result<Object<'_, i32>, Error> {
        let name = c_string(name)?;
        self.object(self.library.krb5_cc_close, |out| unsafe {
            self.library.krb5_cc_resolve.enter()(self.context, name.as_ptr(), out)
        })
    }

    fn unparse(&self, principal: &Object<'_, ()>) -> Result<String, Error> {
        let mut name = null_mut();
        self.check(unsafe { self.library.krb5_unparse_name.enter()(self.context, principal.handle, &raw mut name) })?;
        let copy = unsafe { copy(name) };
        unsafe { self.library.krb5_free_unparsed_name.enter()(self.context, name) };
        Ok(copy)
    }

    fn object<R>(
        &self,
        free: Function<unsafe extern "C" fn(Handle, Handle) -> R>,
        create: impl FnOnce(*mut Handle) -> i32,
    ) -> Result<Object<'_, R>, Error> {
        let mut handle = null_mut();
        self.check(create(&raw mut handle))?;
        Ok(Object { krb5: self, handle, free })
    }

    fn check(&self, code: i32) -> Result<(), Error> {
        if code == 0 {
            return Ok(());
        }
        let message = unsafe { self.library.krb5_get_error_message.enter()(self.context, code) };
        let error = Error::new(code, unsafe { copy(message) });
        unsafe { self.library.krb5_free_error_message.enter()(self.context, message) };
        Err(error)
    }
}

/// # Safety
/// `text` is null or a valid C string.
unsafe fn copy(text: *const c_char) -> String {
    if text.is_null() { String::new() } else { unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned() }
}

impl Drop for Krb5 {
    fn drop(&mut self) {
        if !self.context.is_null() {
            unsafe { self.library.krb5_free_context.enter()(self.context) };
        }
    }
}

impl<R> Drop for Object<'_, R> {
    fn drop(&mut self) {
        unsafe { self.free.enter()(self.krb5.context, self.handle) };
    }
}

impl Drop for MemoryCache {
    fn drop(&mut self) {
        let Ok(krb5) = Krb5::new() else { return };
        let Ok(cache) = krb5.cache(&self.name) else { return };
        // This frees the handle too.
        unsafe { krb5.library.krb5_cc_destroy.enter()(krb5.context, cache.handle) };
        std::mem::forget(cache);
    }
}
