//! The Lua interpreter of a cache: Lua 5.1 with the libraries of Redis, in a sandbox.
//!
//! A script reaches nothing but its cache, and changes nothing that a later script sees. One that exceeds its
//! time or its memory is aborted, and the engine rolls it back. This is the only crate that names `rilua`.
#![forbid(unsafe_code)]

mod budget;
mod compiler;
mod libraries;
mod machine;
mod protected;
mod redis;
mod replies;
mod running;
mod sandbox;
mod values;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use quorate_commands::{Abort, Caller, Interpreter, ScriptId};
use quorate_resp::Reply;

use crate::machine::Machine;

/// The name of the threads that compile long scripts. A panic on them is caught.
pub const COMPILER_THREAD: &str = "lua-compiler";

/// An interpreter. It begins anew after a panic, and when it has grown large.
#[derive(Default)]
pub struct Lua {
    machine: Option<Box<Machine>>,
}

impl Interpreter for Lua {
    fn identify(&self, text: &[u8]) -> ScriptId {
        redis::hexadecimal_sha1(text)
    }

    fn is_compiled(&self, id: &ScriptId) -> bool {
        self.machine.as_ref().is_some_and(|machine| machine.contains(id))
    }

    fn compile(&mut self, id: &ScriptId, source: &[u8]) -> Result<(), Vec<u8>> {
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let kept = self.machine.take().filter(|machine| !machine.is_full());
            let mut machine = kept.map_or_else(|| Machine::new().map(Box::new), Ok)?;
            let outcome = machine.compile(id, source);
            self.machine = Some(machine);
            outcome
        }));
        outcome.map_err(|_| "the compiler has a bug")?.map_err(|error| error.to_string().into())
    }

    fn run(
        &mut self,
        id: &ScriptId,
        keys: &[&[u8]],
        args: &[&[u8]],
        caller: Box<Caller>,
        reply: &mut Reply,
    ) -> Box<Caller> {
        let mut machine = self.machine.take().expect("the script is compiled");
        running::begin(caller);
        let outcome = catch_unwind(AssertUnwindSafe(|| machine.run(id, keys, args, reply)));
        let mut running = running::end();
        match outcome {
            Ok(()) => self.machine = machine.reset().then_some(machine),
            // The table may be half changed, so a rollback cannot be trusted.
            Err(panic) if running.is_in_command => resume_unwind(panic),
            Err(_) => running.caller.abort = Some(Abort::Panic),
        }
        running.caller
    }
}
