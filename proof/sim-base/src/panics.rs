//! Captures panics during a run, so that they are reported as violations instead of being printed.

use std::cell::RefCell;
use std::panic;
use std::sync::Once;

thread_local! {
    static LAST: RefCell<Option<String>> = const { RefCell::new(None) };
    static CATCHING: RefCell<bool> = const { RefCell::new(false) };
}

static INSTALL: Once = Once::new();

/// Calls `run`. If this thread panics meanwhile, the message is not printed but kept for [`last`].
pub fn keeping<T>(run: impl FnOnce() -> T) -> T {
    INSTALL.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if CATCHING.with_borrow(|catching| *catching) {
                LAST.set(Some(info.to_string()));
            } else {
                before(info);
            }
        }));
    });
    CATCHING.set(true);
    let result = run();
    CATCHING.set(false);
    result
}

/// Returns the message of this thread's last panic.
pub fn last() -> String {
    LAST.take().unwrap_or_else(|| "a panic".into())
}
