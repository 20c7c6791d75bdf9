//! Counts the memory in use, so that the fuzzer reports an input that needs far more memory than its size.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The memory that decoding may use, however small the input is. This is the size of the largest buffers that
/// are allocated for every connection. On top of that, decoding may use `TIMES` times the size of the input.
const BASE_BYTES: usize = 64 << 20;
const TIMES: usize = 1000;

struct Counting;

static IN_USE: AtomicUsize = AtomicUsize::new(0);
static LIMIT: AtomicUsize = AtomicUsize::new(usize::MAX);

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Calls `decode`, and ends the process if the call uses more memory than an input of `bytes` bytes allows.
pub fn bounded(bytes: usize, decode: impl FnOnce()) {
    LIMIT.store(IN_USE.load(Relaxed) + BASE_BYTES + TIMES * bytes, Relaxed);
    decode();
    LIMIT.store(usize::MAX, Relaxed);
}

fn take(bytes: usize) {
    let in_use = IN_USE.fetch_add(bytes, Relaxed) + bytes;
    if in_use > LIMIT.load(Relaxed) {
        // Remove the limit first, because printing the report allocates memory too.
        LIMIT.store(usize::MAX, Relaxed);
        let place = std::backtrace::Backtrace::force_capture();
        eprintln!("this input takes too much memory: {bytes} bytes more make {in_use}, at\n{place}");
        std::process::abort();
    }
}

// SAFETY: every call is forwarded to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, old: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        take(size);
        IN_USE.fetch_sub(layout.size(), Relaxed);
        unsafe { System.realloc(old, layout, size) }
    }

    unsafe fn dealloc(&self, old: *mut u8, layout: Layout) {
        IN_USE.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(old, layout) }
    }
}
