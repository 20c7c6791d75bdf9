//! The exports of the WebAssembly module, as `web/lab/engine.js` calls them.

use std::cell::RefCell;

thread_local! {
    /// The buffer shared with JavaScript. It holds a request, and later the answer or a panic message.
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Allocates `len` bytes for a request, and returns the address at which JavaScript must write it.
#[unsafe(no_mangle)]
pub extern "C" fn input(len: usize) -> *mut u8 {
    BUFFER.set(vec![0; len]);
    BUFFER.with_borrow_mut(Vec::as_mut_ptr)
}

#[unsafe(no_mangle)]
pub extern "C" fn answer() {
    std::panic::set_hook(Box::new(|info| BUFFER.set(info.to_string().into_bytes())));
    BUFFER.set(crate::answer(&String::from_utf8_lossy(&BUFFER.take())).into_bytes());
}

#[unsafe(no_mangle)]
pub extern "C" fn output() -> *const u8 {
    BUFFER.with_borrow(Vec::as_ptr)
}

#[unsafe(no_mangle)]
pub extern "C" fn output_len() -> usize {
    BUFFER.with_borrow(Vec::len)
}
