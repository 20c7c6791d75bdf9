//! The contract with the host's interpreter, and the state of scripts. `scripting` has their behaviour.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use quorate_resp::Reply;

use crate::engine::Engine;
use crate::session::Client;

/// The SHA-1 of a script's text, in lower-case hexadecimal digits.
pub type ScriptId = [u8; 40];

/// Compiles and runs scripts. It may forget compiled scripts whenever it compiles or has run one.
pub trait Interpreter: Send {
    fn identify(&self, text: &[u8]) -> ScriptId;

    fn is_compiled(&self, id: &ScriptId) -> bool;

    /// # Errors
    /// Returns the compiler's message.
    fn compile(&mut self, id: &ScriptId, source: &[u8]) -> Result<(), Vec<u8>>;

    /// Runs a compiled script, writes its result or its error, and gives the caller back.
    fn run(
        &mut self,
        id: &ScriptId,
        keys: &[&[u8]],
        args: &[&[u8]],
        caller: Box<Caller>,
        reply: &mut Reply,
    ) -> Box<Caller>;
}

/// Why a script is ended and rolled back. It cannot catch this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abort {
    /// On a shared thread, the script is then repeated on the cache's own.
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
}

/// The engine and the client of a running script. It owns them, because the native functions of an
/// interpreter cannot borrow.
pub struct Caller {
    pub(crate) engine: Box<Engine>,
    pub(crate) client: Client,
    pub(crate) flags: Flags,
    /// The error for commands that add data. The first write lifts it, so that no script stops halfway.
    pub(crate) lack_of_room: Option<Cow<'static, [u8]>>,
    pub(crate) max_footprint: usize,
    pub(crate) deadline_us: u64,
    /// Once this is set, the script's reply and writes are discarded.
    pub abort: Option<Abort>,
}

/// What an engine keeps between scripts. None of it is replicated.
#[derive(Default)]
pub(crate) struct Scripting {
    pub interpreter: Option<Box<dyn Interpreter>>,
    /// An empty engine, which takes the place of the real one while a script owns that.
    pub stand_in: Option<Box<Engine>>,
    /// The scripts whose last run took long. They are not tried on a shared thread.
    pub slow: BTreeSet<ScriptId>,
}
