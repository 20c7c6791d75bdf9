//! The Lua interpreter of a cache: Lua 5.1 with the libraries of Redis, in a sandbox.
//!
//! A script reaches nothing but its cache, and changes nothing that a later script sees. One that exceeds its
//! time or its memory is aborted, and the engine rolls it back. This is the only crate that names `rilua`.
//!
//! Each library of functions has a machine of its own, so what it keeps counts against nobody else.
#![forbid(unsafe_code)]

mod budget;
mod compiler;
mod conversions;
mod functions;
mod libraries;
mod machine;
mod protected;
mod redis;
mod replies;
mod running;
mod sandbox;
mod values;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use quorate_commands::{Abort, Caller, Interpreter, Loaded, ScriptId};
use quorate_resp::Reply;

pub use crate::compiler::compiler_time;
use crate::machine::Machine;
use crate::running::Running;

/// The name of the threads that compile long scripts. A panic on them is caught.
pub const COMPILER_THREAD: &str = "lua-compiler";

/// The memory of all loaded libraries. Beyond it the largest are unloaded.
const MAX_LOADED_BYTES: usize = 64 << 20;

/// The Lua interpreter. Its state is recreated after a panic, and when it has grown large.
#[derive(Default)]
pub struct Lua {
    machine: Option<Box<Machine>>,
    loaded: BTreeMap<ScriptId, Box<Machine>>,
}

impl Lua {
    fn keep(&mut self, id: &ScriptId, machine: Box<Machine>) {
        let room = MAX_LOADED_BYTES.saturating_sub(machine.footprint());
        while self.loaded.values().map(|other| other.footprint()).sum::<usize>() > room
            && let Some((&largest, _)) = self.loaded.iter().max_by_key(|(_, other)| other.footprint())
        {
            self.unload(&largest);
        }
        self.loaded.insert(*id, machine);
    }
}

/// Runs Lua for a caller, and turns a panic of the interpreter into an abort.
fn supervise(caller: Box<Caller>, task: &mut dyn FnMut()) -> Running {
    running::begin(caller);
    let outcome = catch_unwind(AssertUnwindSafe(task));
    let mut running = running::end();
    match outcome {
        Ok(()) => {}
        // A panic in a command may leave the cache's table half changed, so a rollback cannot be trusted.
        Err(panic) if running.is_in_command => resume_unwind(panic),
        Err(_) => running.caller.abort = Some(Abort::Panic),
    }
    running
}

impl Interpreter for Lua {
    fn identify(&self, text: &[u8]) -> ScriptId {
        redis::hexadecimal_sha1(text)
    }

    fn memory(&self) -> [usize; 2] {
        let of_scripts = self.machine.as_ref().map_or(0, |machine| machine.heap_bytes());
        [of_scripts, self.loaded.values().map(|machine| machine.heap_bytes()).sum()]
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

    fn is_limit(&self, message: &[u8]) -> bool {
        String::from_utf8_lossy(message).contains(compiler::LIMIT_MESSAGE)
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
        let caller = supervise(caller, &mut || machine.run(id, keys, args, reply)).caller;
        self.machine = (caller.abort != Some(Abort::Panic) && machine.reset()).then_some(machine);
        caller
    }

    fn is_loaded(&self, id: &ScriptId) -> bool {
        self.loaded.contains_key(id)
    }

    fn load(
        &mut self,
        id: &ScriptId,
        source: &[u8],
        mut caller: Box<Caller>,
        out: &mut Loaded,
    ) -> Box<Caller> {
        let Ok(mut machine) = Machine::new().map(Box::new) else {
            caller.abort = Some(Abort::Panic);
            return caller;
        };
        let running = supervise(caller, &mut || *out = machine.load(source));
        if machine.carry_over(&running) && machine.reset() {
            self.keep(id, machine);
        } else if out.is_ok() {
            *out = Err("ERR a library may keep only 8 MiB and 100,000 objects".into());
        }
        running.caller
    }

    fn unload(&mut self, id: &ScriptId) {
        self.loaded.remove(id);
    }

    fn call(
        &mut self,
        id: &ScriptId,
        name: &[u8],
        words: [&[&[u8]]; 2],
        caller: Box<Caller>,
        reply: &mut Reply,
    ) -> Box<Caller> {
        let mut machine = self.loaded.remove(id).expect("the library is loaded");
        let running = supervise(caller, &mut || machine.call(name, words, reply));
        if machine.carry_over(&running) && machine.reset() {
            self.keep(id, machine);
        }
        running.caller
    }
}
