//! Counts this thread's allocations without changing the allocator's behavior.

#![expect(unsafe_code, reason = "counting allocations needs a global allocator; it forwards every call unchanged")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::thread::LocalKey;

struct Counting;

thread_local! {
    static ALLOCATED_BYTES: Cell<usize> = const { Cell::new(0) };
    static FREED_BYTES: Cell<usize> = const { Cell::new(0) };
}

#[global_allocator]
static COUNTING: Counting = Counting;

/// Runs `work`, and returns its result and the total bytes allocated, including those freed again.
pub fn count<T>(work: impl FnOnce() -> T) -> (T, usize) {
    ALLOCATED_BYTES.set(0);
    let outcome = work();
    (outcome, ALLOCATED_BYTES.get())
}

/// Runs `work`, and returns its result and the bytes that are still allocated.
#[cfg(test)]
pub fn retained<T>(work: impl FnOnce() -> T) -> (T, usize) {
    FREED_BYTES.set(0);
    let (outcome, allocated) = count(work);
    (outcome, allocated.saturating_sub(FREED_BYTES.get()))
}

fn add(counter: &'static LocalKey<Cell<usize>>, bytes: usize) {
    // A thread that is exiting has no cell any more, and nothing to measure.
    let _ = counter.try_with(|sum| sum.set(sum.get().saturating_add(bytes)));
}

// SAFETY: each call is forwarded unchanged to the system allocator, and the caller upholds its contract.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        add(&ALLOCATED_BYTES, layout.size());
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        add(&FREED_BYTES, layout.size());
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        add(&ALLOCATED_BYTES, bytes);
        add(&FREED_BYTES, layout.size());
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, bytes) }
    }
}
