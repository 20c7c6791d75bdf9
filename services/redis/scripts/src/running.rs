//! The script that runs on this thread. Native functions are plain pointers, so they find it here.

use std::cell::RefCell;
use std::collections::BTreeMap;

use quorate_commands::{Caller, Function};
use rilua::Val;

/// The functions of a library with their callbacks, by their names in lower case.
pub(crate) type Registered = BTreeMap<Vec<u8>, (Function, Val)>;

pub(crate) struct Running {
    pub caller: Box<Caller>,
    /// The protocol in which the script gets the replies to its commands.
    pub is_resp3: bool,
    /// True while the engine executes a command for the script, so a panic comes from the engine, not from
    /// Lua.
    pub is_in_command: bool,
    /// Memory that the collector cannot measure: what `loadstring` has compiled, and what tables keep when
    /// they shrink. It counts until the script ends, or its library is unloaded.
    pub hidden_bytes: usize,
    /// The part of the counted memory that belongs to no object. It is known from the first collection on.
    pub surplus_bytes: Option<usize>,
    /// The functions registered so far. `Some` only while a library's top-level code runs.
    pub registered: Option<Registered>,
}

thread_local! {
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
}

pub(crate) fn begin(caller: Box<Caller>) {
    RUNNING.set(Some(Running {
        caller,
        is_resp3: false,
        is_in_command: false,
        hidden_bytes: 0,
        surplus_bytes: None,
        registered: None,
    }));
}

pub(crate) fn end() -> Running {
    RUNNING.take().expect("a script has begun")
}

/// Calls `visit` with the running script's state. Returns `T::default()` if no script runs, as while the
/// libraries are being installed.
pub(crate) fn with<T: Default>(visit: impl FnOnce(&mut Running) -> T) -> T {
    RUNNING.with_borrow_mut(|running| running.as_mut().map(visit).unwrap_or_default())
}
