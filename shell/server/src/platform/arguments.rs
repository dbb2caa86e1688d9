//! Rewrites the arguments that `ps` and `/proc/PID/cmdline` show.
//!
//! Those read the memory where the kernel put the strings, whereas the process follows the pointers in `argv`. So the
//! pointers move to copies, and the originals can be overwritten.

use std::ffi::{CStr, c_char};

/// Passes each argument to `rewrite`. No other thread may be running. With musl, which does not reveal `argv`, it does nothing.
#[expect(unsafe_code, reason = "the standard library only copies the arguments")]
pub fn rewrite_arguments(rewrite: fn(&mut [u8])) {
    let mut slot = argv();
    // SAFETY: `argv` is a writable array that ends with a null pointer. Its strings are writable, end with a NUL and live as long
    // as the process. Each is borrowed mutably only after `argv` has stopped pointing to it, and without its NUL.
    unsafe {
        while !slot.is_null() && !(*slot).is_null() {
            let original = *slot;
            let copy = CStr::from_ptr(original).to_owned();
            let length = copy.count_bytes();
            *slot = copy.into_raw();
            rewrite(std::slice::from_raw_parts_mut(original.cast(), length));
            slot = slot.add(1);
        }
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "glibc passes `argv` only to `main` and to the functions in this section")]
fn argv() -> *mut *mut c_char {
    use std::ffi::c_int;
    use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

    static ARGV: AtomicPtr<*mut c_char> = AtomicPtr::new(std::ptr::null_mut());
    #[used]
    #[unsafe(link_section = ".init_array")]
    static INITIALIZER: extern "C" fn(c_int, *mut *mut c_char) = remember;

    extern "C" fn remember(_count: c_int, argv: *mut *mut c_char) {
        ARGV.store(argv, Relaxed);
    }

    ARGV.load(Relaxed)
}

#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "the standard library does not expose it")]
fn argv() -> *mut *mut c_char {
    unsafe extern "C" {
        fn _NSGetArgv() -> *mut *mut *mut c_char;
    }
    // SAFETY: it returns the address of a variable that is set before `main`.
    unsafe { *_NSGetArgv() }
}

#[cfg(not(any(all(target_os = "linux", target_env = "gnu"), target_os = "macos")))]
fn argv() -> *mut *mut c_char {
    std::ptr::null_mut()
}
