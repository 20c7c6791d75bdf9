//! The exports of the WebAssembly module. There is no binding generator: the page writes a request at the
//! address that [`input`] returns, calls [`answer`], and reads the result at the address that [`output`]
//! returns.

use std::cell::RefCell;

use crate::Lab;

thread_local! {
    static LAB: RefCell<Lab> = RefCell::default();
    static INPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static OUTPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Allocates `len` bytes for a request, and returns the address at which JavaScript must write it.
#[unsafe(no_mangle)]
pub extern "C" fn input(len: usize) -> *mut u8 {
    INPUT.with_borrow_mut(|bytes| {
        bytes.clear();
        bytes.resize(len, 0);
        bytes.as_mut_ptr()
    })
}

/// Executes the request that was written to the buffer from `input`. Returns the length of the answer.
#[unsafe(no_mangle)]
pub extern "C" fn answer() -> usize {
    std::panic::set_hook(Box::new(|info| OUTPUT.set(info.to_string().into_bytes())));
    let request = INPUT.with_borrow(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let answer = LAB.with_borrow_mut(|lab| lab.answer(&request));
    OUTPUT.set(answer);
    OUTPUT.with_borrow(Vec::len)
}

/// Returns the address of the answer or, after a panic, of the panic message.
#[unsafe(no_mangle)]
pub extern "C" fn output() -> *const u8 {
    OUTPUT.with_borrow(|bytes| bytes.as_ptr())
}

/// Returns the length of the bytes that [`output`] points to.
#[unsafe(no_mangle)]
pub extern "C" fn output_len() -> usize {
    OUTPUT.with_borrow(Vec::len)
}
