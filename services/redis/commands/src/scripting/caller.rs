//! The cache as a running script sees it, and the rollback of a script that exceeds a limit.

use alloc::boxed::Box;
use core::mem::{swap, take};

use quorate_protocol::Random;
use quorate_resp::Reply;
use quorate_table::Table;

use crate::access::Source;
use crate::command::Args;
use crate::command::flags::{DENY_OOM, NO_SCRIPT, WRITE};
use crate::database::QUICK_WORK;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::interpreter::{Abort, Caller, Flags};
use crate::registry::{by_name, look_up, resolve};
use crate::session::Client;

/// The time limits: for one script on a shared thread, and for all scripts of a call on the cache's thread.
const QUICK_US: u64 = 1_000;
const LONG_US: u64 = 5_000_000;

impl From<Abort> for Error {
    fn from(abort: Abort) -> Self {
        Error::text(match abort {
            Abort::Time => "ERR the script was rolled back: the scripts of a request may run for 5 seconds",
            Abort::Memory => "ERR the script was rolled back: it needs more than 64 MiB of memory",
            Abort::Writes => "OOM the script was rolled back: it writes too much for this cache's memory",
            Abort::Panic => "ERR the script was rolled back because of a bug in the interpreter",
        })
    }
}

fn footprint(table: &Table) -> usize {
    table.memory() + table.undo_memory() + table.log_len()
}

impl Caller {
    pub fn is_late(&self) -> bool {
        self.engine.environment.stopwatch_us() > self.deadline_us
    }

    pub fn may_take_long(&self) -> bool {
        self.engine.db.conditions.may_take_long
    }

    pub fn random(&self) -> u64 {
        self.engine.db.random()
    }

    pub fn log(&self, message: &[u8]) {
        self.engine.environment.log_for_script(message);
    }

    /// Returns whether the client has the rights for a request, or `None` if there is no such command.
    pub fn is_allowed(&mut self, args: &[&[u8]]) -> Option<bool> {
        let command = args.first().and_then(|_| look_up(args).ok())?;
        let denial = self.engine.denial(&self.client.profile, command, args);
        if denial == Err(Error::Slow) {
            self.abort = Some(Abort::Time);
        }
        Some(denial == Ok(None))
    }

    /// Executes a request, and writes its result or its error to an empty reply.
    pub fn call(&mut self, args: &[&[u8]], reply: &mut Reply) {
        self.client.profile.is_resp3 = reply.is_resp3;
        let outcome = self.execute(args, reply);
        if self.engine.finish_reply(outcome, 0, reply).is_err() {
            self.abort = Some(Abort::Time);
        }
    }

    fn execute(&mut self, args: Args, reply: &mut Reply) -> Result {
        args.first().ok_or("ERR Please specify at least one argument for this redis lib call")?;
        let command = resolve(args).map_err(|error| match look_up(args) {
            Ok(command) if command.refusal().is_some() => error,
            Err(_) if args.len() > 1 || by_name(args[0]).is_none() => {
                "ERR Unknown Redis command called from script".into()
            }
            _ => "ERR Wrong number of args calling Redis command from script".into(),
        })?;
        if command.has(NO_SCRIPT) {
            return Err("ERR This Redis command is not allowed from script".into());
        }
        self.engine.authorize(&self.client, command, args, Source::Script)?;
        if self.flags.is_read_only
            && (command.has(WRITE) || matches!(command.name, "pfcount" | "publish" | "spublish"))
        {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        }
        match &self.lack_of_room {
            Some(text) if command.has(DENY_OOM) => return Err(Error::Reply(text.clone())),
            _ if command.has(WRITE) => self.lack_of_room = None,
            _ => {}
        }
        self.engine.db.spend_bytes(args.iter().map(|word| word.len()).sum())?;
        let outcome = self.engine.invoke(&mut self.client, command, args, reply);
        let db = &self.engine.db;
        let is_overfull = command.has(DENY_OOM) && db.table.memory() as u64 / 2 > db.conditions.memory_limit;
        if is_overfull || footprint(&db.table) > self.max_footprint {
            self.abort = Some(Abort::Writes);
        }
        outcome
    }
}

impl Engine {
    /// Returns the time at which a script that begins now must end. Fails if it has passed.
    pub(super) fn script_deadline_us(&self) -> Result<u64> {
        let now_us = self.environment.stopwatch_us();
        if !self.db.conditions.may_take_long {
            return Ok(now_us + QUICK_US);
        }
        let deadline_us = *self.db.script_deadline_us.get_or_init(|| now_us + LONG_US);
        if now_us > deadline_us { Err(Abort::Time.into()) } else { Ok(deadline_us) }
    }

    /// Lends the engine and a client to a script, and rolls the script back if it is aborted.
    pub(super) fn lend(
        &mut self,
        client: &mut Client,
        flags: Flags,
        script: &mut dyn FnMut(Box<Caller>) -> Box<Caller>,
    ) -> Result {
        let lack_of_room = match if flags.is_read_only { Ok(()) } else { self.make_room() } {
            Err(Error::Reply(_)) if flags.allows_oom => None,
            Err(Error::Reply(text)) if !flags.are_declared => Some(text),
            outcome => outcome.map(|()| None)?,
        };
        let began_us = self.environment.stopwatch_us();
        let deadline_us = self.script_deadline_us()?;
        let max_footprint = footprint(&self.db.table).saturating_add(self.db.reply_limit());
        let savepoint = self.db.savepoint();
        let choices = (client.profile.db, client.profile.is_resp3, client.profile.is_read_only);

        let empty = || Box::new(Engine::new(Table::new([0, 0]), Box::new(()), Random::new(0)));
        let mut engine = self.scripting.stand_in.take().unwrap_or_else(empty);
        swap(self, &mut engine);
        let caller = Caller {
            engine,
            client: take(client),
            flags,
            lack_of_room,
            max_footprint,
            deadline_us,
            abort: None,
        };
        let mut caller = script(Box::new(caller));
        swap(self, &mut caller.engine);
        self.scripting.stand_in = Some(caller.engine);
        *client = caller.client;
        (client.profile.db, client.profile.is_resp3, client.profile.is_read_only) = choices;

        // Charge the call for the script's time. That may postpone its later requests, but never reruns this
        // script.
        let elapsed_us = self.environment.stopwatch_us().saturating_sub(began_us);
        _ = self.db.spend((elapsed_us.min(LONG_US) * QUICK_WORK as u64 / QUICK_US) as usize);
        let Some(abort) = caller.abort else { return Ok(()) };
        self.db.roll_back(savepoint);
        Err(if abort == Abort::Time && !self.db.conditions.may_take_long {
            Error::Slow
        } else {
            abort.into()
        })
    }
}
