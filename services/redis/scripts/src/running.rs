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
    /// A panic now would be the engine's, and not the interpreter's.
    pub is_in_command: bool,
    /// Memory that the collector cannot measure: what `loadstring` has compiled, and what tables keep when
    /// they shrink. It counts until the script ends, or its library is unloaded.
    pub hidden_bytes: usize,
    /// The part of the counted memory that belongs to no object. It is known from the first collection on.
    pub surplus_bytes: Option<usize>,
    /// This is present while the body of a library runs.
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

/// Visits the running script. Without one, as while the libraries are installed, it returns the default.
pub(crate) fn with<T: Default>(visit: impl FnOnce(&mut Running) -> T) -> T {
    RUNNING.with_borrow_mut(|running| running.as_mut().map(visit).unwrap_or_default())
}
