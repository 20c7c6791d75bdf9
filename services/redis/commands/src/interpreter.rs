//! The contract with the host's interpreter, and the state of scripts. `scripting` has their behaviour.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cell::Cell;

use quorate_resp::Reply;

use crate::contract::ClientId;
use crate::engine::Engine;
use crate::error::Error;
use crate::session::Client;

/// The SHA-1 of a script's text, in lower-case hexadecimal digits.
pub type ScriptId = [u8; 40];

/// Compiles and runs scripts. It may forget compiled scripts whenever it compiles or has run one.
pub trait Interpreter: Send {
    fn identify(&self, text: &[u8]) -> ScriptId;

    /// Returns the bytes that the interpreter keeps for scripts, and for functions.
    fn memory(&self) -> [usize; 2] {
        [0, 0]
    }

    fn is_compiled(&self, id: &ScriptId) -> bool;

    /// # Errors
    /// Returns the compiler's message.
    fn compile(&mut self, id: &ScriptId, source: &[u8]) -> Result<(), Vec<u8>>;

    /// Returns true if a message of the compiler is about a limit, and not about a mistake in the source.
    fn is_limit(&self, _message: &[u8]) -> bool {
        false
    }

    /// Runs a compiled script, writes its result or its error, and gives the caller back.
    fn run(
        &mut self,
        id: &ScriptId,
        keys: &[&[u8]],
        args: &[&[u8]],
        caller: Box<Caller>,
        reply: &mut Reply,
    ) -> Box<Caller>;

    /// Returns true if library `id` is loaded. It stays so at least until the next `call` or `load`, except
    /// that an abort always unloads it.
    fn is_loaded(&self, id: &ScriptId) -> bool;

    fn load(&mut self, id: &ScriptId, source: &[u8], caller: Box<Caller>, out: &mut Loaded) -> Box<Caller>;

    fn unload(&mut self, id: &ScriptId);

    /// Runs the function `name` of the loaded library `id`, like a script. `words` is
    /// `[keys, other arguments]`.
    fn call(
        &mut self,
        id: &ScriptId,
        name: &[u8],
        words: [&[&[u8]]; 2],
        caller: Box<Caller>,
        reply: &mut Reply,
    ) -> Box<Caller>;
}

/// The functions that a library has registered, or the text of an error reply.
pub type Loaded = Result<Vec<Function>, Vec<u8>>;

/// The names of the bits of [`Function::flags`], from the lowest. The bits are stored.
pub const FUNCTION_FLAGS: [&str; 5] =
    ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

#[derive(Clone, Debug, Default)]
pub struct Function {
    pub name: Vec<u8>,
    pub flags: u8,
    pub description: Option<Vec<u8>>,
}

/// Returns true if a name is valid for a function or a library.
pub fn is_function_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

/// Why a script is ended and rolled back. It cannot catch this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abort {
    /// The script ran out of time. If it was on a shared thread, it is run again on the cache's own thread.
    Time,
    Memory,
    Writes,
    Panic,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flags {
    /// The script has a shebang, so it is known in advance whether it may write.
    pub are_declared: bool,
    pub is_read_only: bool,
    pub allows_oom: bool,
    pub refuses_shards: bool,
}

/// The engine and the client of a running script. It owns them, because the native functions of an
/// interpreter cannot borrow.
pub struct Caller {
    pub(crate) engine: Box<Engine>,
    pub(crate) client: Client,
    pub(crate) flags: Flags,
    /// If the cache has no room, the error for commands that add data. The script's first write clears it, so
    /// that no script stops halfway.
    pub(crate) lack_of_room: Option<Error>,
    /// The limit that the script has met, if `abort` does not name it.
    pub(crate) exceeded: Option<Error>,
    /// The script cannot be late before this time of the stopwatch.
    pub(crate) deadline_us: Cell<u64>,
    /// The last reading of the stopwatch.
    pub(crate) now_us: Cell<u64>,
    /// The last error reply that a command has given to the script.
    pub(crate) last_error: Vec<u8>,
    /// Once this is set, the script's reply and writes are discarded.
    pub abort: Option<Abort>,
}

/// How the scripts of the current slow call treat the calls that wait. Times are those of the stopwatch.
#[derive(Default)]
pub(crate) struct Busy {
    pub began_us: Option<u64>,
    pub poll_us: u64,
    pub is_function: bool,
    /// Requests get the error `BUSY`.
    pub refuses: bool,
    pub is_killed: bool,
    /// The clients that have attached meanwhile, with the numbers of their attachments.
    pub newcomers: BTreeSet<(ClientId, u32)>,
}

/// What an engine keeps between scripts. None of it is replicated.
#[derive(Default)]
pub(crate) struct Scripting {
    pub busy: Busy,
    pub interpreter: Option<Box<dyn Interpreter>>,
    /// An empty engine, which takes the place of the real one while a script owns that.
    pub stand_in: Option<Box<Engine>>,
    /// The scripts whose last run took long. They are not tried on a shared thread.
    pub slow: BTreeSet<ScriptId>,
    /// The stored scripts that have run since the last one was added.
    pub used: BTreeSet<ScriptId>,
    /// The uses that the running transaction has recorded in the table. Its rollback returns them to `used`.
    pub recorded: BTreeSet<ScriptId>,
}
