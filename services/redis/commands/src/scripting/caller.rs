//! The cache as a running script sees it, and the rollback of a script that exceeds a limit.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;
use core::mem::{swap, take};

use quorate_protocol::Random;
use quorate_resp::Reply;
use quorate_table::Table;

use crate::access::Source;
use crate::command::flags::{DENY_OOM, NO_SCRIPT, WRITE};
use crate::command::{Args, Command};
use crate::database::{QUICK_WORK, TOO_MANY_WRITES};
use crate::engine::Engine;
use crate::error::{Error, REPLY_TOO_LARGE, Result};
use crate::interpreter::{Abort, Caller, Flags};
use crate::registry::{by_name, look_up, resolve};
use crate::session::Client;

/// The time limit for one script on a shared thread.
const QUICK_US: u64 = 1_000;

impl Caller {
    pub fn is_late(&self) -> bool {
        self.now_us.set(self.engine.environment.stopwatch_us());
        // The processor time is costly to read, and cannot pass faster than the stopwatch.
        self.now_us.get() > self.deadline_us.get()
            && (!self.may_take_long()
                || self.engine.script_deadline_us().map(|later_us| self.deadline_us.set(later_us)).is_err())
    }

    /// Serves the calls that wait for a long script, and returns true if one of them has killed it. Call this
    /// after [`is_late`](Self::is_late), whose reading of the clock it uses.
    pub fn is_killed(&mut self) -> bool {
        if self.may_take_long()
            && let Err(error) = self.engine.serve_waiting(self.now_us.get())
        {
            self.exceeded = Some(error);
            return true;
        }
        false
    }

    /// Returns the limit on the script's memory.
    pub fn max_bytes(&self) -> usize {
        self.engine.script_bytes()
    }

    /// Names the limit of the interpreter for which the script is about to be aborted.
    pub fn exceed(&mut self, limit: &str) {
        if self.abort.is_none() {
            self.exceeded = Some(Error::exceeded(format!("ERR the script was rolled back: {limit}")));
        }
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
        let denial = self.engine.denial(&self.client, command, args);
        if denial == Err(Error::Slow) {
            self.abort = Some(Abort::Time);
        }
        Some(denial == Ok(None))
    }

    /// Executes a request, and writes its result or its error to an empty reply.
    pub fn call(&mut self, args: &[&[u8]], reply: &mut Reply) {
        self.client.profile.is_resp3 = reply.is_resp3;
        let admitted = self.admit(args).inspect_err(|error| self.engine.count_rejection(args, error));
        let outcome = admitted.and_then(|command| self.engine.invoke(&mut self.client, command, args, reply));
        if let Err(Error::Reply(text)) = &outcome {
            self.last_error = text.to_vec();
        }
        if let Err(limit @ Error::Limit(_)) = outcome {
            self.exceeded = Some(limit);
            self.abort = Some(Abort::Writes);
        } else if self.engine.finish_reply(outcome, 0, reply).is_err() {
            self.abort = Some(Abort::Time);
        }
    }

    fn admit(&mut self, args: Args) -> Result<&'static Command> {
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
        self.engine.check_nested_slots(&self.client, command, args)?;
        if self.flags.is_read_only
            && (command.has(WRITE) || matches!(command.name, "pfcount" | "publish" | "spublish"))
        {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        }
        match &self.lack_of_room {
            Some(error) if command.has(DENY_OOM) => return Err(error.clone()),
            _ if command.has(WRITE) => self.lack_of_room = None,
            _ => {}
        }
        self.engine.db.spend_bytes(args.iter().map(|word| word.len()).sum())?;
        Ok(command)
    }
}

type Script<'a> = &'a mut dyn FnMut(Box<Caller>, &mut Reply) -> Box<Caller>;

impl Engine {
    pub(crate) fn script_bytes(&self) -> usize {
        self.settings.scripts.bytes_in(self.db.conditions.memory_limit).try_into().unwrap_or(usize::MAX)
    }

    fn error_of(&self, abort: Abort) -> Error {
        let reason = match abort {
            Abort::Time if !self.db.conditions.may_take_long => return Error::Slow,
            Abort::Time => format!(
                ": the scripts of a request may run for {} seconds; see CONFIG SET busy-reply-threshold",
                self.settings.scripts.time_ms as f64 / 1000.0
            ),
            Abort::Memory => format!(
                ": it needs more than {} MiB of memory; see CONFIG SET script-memory-limit",
                self.script_bytes() >> 20
            ),
            Abort::Writes => return TOO_MANY_WRITES,
            Abort::Panic => " because of a bug in the interpreter".into(),
        };
        Error::exceeded(format!("ERR the script was rolled back{reason}"))
    }

    /// Returns the time of the stopwatch until which a script can certainly run. Fails if the scripts of the
    /// call have used up their processor time.
    pub(super) fn script_deadline_us(&self) -> Result<u64> {
        let now_us = self.environment.stopwatch_us();
        if !self.db.conditions.may_take_long {
            return Ok(now_us + QUICK_US);
        }
        let used_us = self.environment.processor_us();
        let end_us =
            self.db.script_deadline_us.get_or_init(|| used_us + self.settings.scripts.time_ms * 1000);
        end_us.checked_sub(used_us).map(|left_us| now_us + left_us).ok_or_else(|| self.error_of(Abort::Time))
    }

    /// Runs a script, and rolls it back if it is aborted. Within a transaction, `EXEC` does the rollback.
    pub(super) fn run_script(
        &mut self,
        client: &mut Client,
        flags: Flags,
        reply: &mut Reply,
        script: Script,
    ) -> Result {
        if flags.refuses_shards && self.is_shard() {
            return Err("ERR Can not run script on cluster, 'no-cluster' flag is set.".into());
        }
        if self.db.allowance.is_some() {
            return self.lend(client, flags, reply, script);
        }
        let room = if flags.is_read_only { Ok(()) } else { self.make_room() };
        self.db.grant_allowance(room, 0)?;
        let savepoint = self.db.savepoint();
        let outcome = self.lend(client, flags, reply, script);
        self.db.allowance = None;
        outcome.inspect_err(|_| self.db.roll_back(savepoint))
    }

    /// Lends the engine and a client to a script.
    fn lend(&mut self, client: &mut Client, flags: Flags, reply: &mut Reply, script: Script) -> Result {
        let lack_of_room = match self.db.allowance.as_ref().and_then(|it| it.lack_of_room.clone()) {
            _ if flags.is_read_only || flags.allows_oom => None,
            Some(text) if flags.are_declared => return Err(Error::Limit(text)),
            text if client.profile.is_in_transaction => text.map(Error::Limit),
            // Nothing has been written when the script gets this error, so it may catch it, as in Redis.
            text => text.map(Error::Reply),
        };
        let position = self.db.table.position();
        let began_us = self.environment.stopwatch_us();
        let deadline_us = self.script_deadline_us()?.into();
        let choices = (client.profile.db, client.profile.is_resp3, client.profile.is_read_only);

        let empty = || Box::new(Engine::new(Table::new([0, 0]), Box::new(()), Random::new(0)));
        let mut engine = self.scripting.stand_in.take().unwrap_or_else(empty);
        swap(self, &mut engine);
        let caller = Caller {
            engine,
            client: take(client),
            flags,
            lack_of_room,
            exceeded: None,
            deadline_us,
            abort: None,
            now_us: began_us.into(),
            last_error: Vec::new(),
        };
        let mark = reply.mark();
        let mut caller = script(Box::new(caller), reply);
        let abort = caller.abort;
        swap(self, &mut caller.engine);
        self.scripting.stand_in = Some(caller.engine);
        *client = caller.client;
        (client.profile.db, client.profile.is_resp3, client.profile.is_read_only) = choices;

        // Charge the call for the script's time. That may postpone its later requests, but never reruns this
        // script.
        let elapsed_us = self.environment.stopwatch_us().saturating_sub(began_us);
        _ = self.db.spend((elapsed_us.min(2 * QUICK_US) * QUICK_WORK as u64 / QUICK_US) as usize);
        // The error of a command, which the script only passes on, has been counted already.
        if let (None, Some([b'-', text @ ..])) = (abort, reply.bytes().get(mark..))
            && (caller.last_error.is_empty() || !text.starts_with(&caller.last_error))
        {
            self.count_error(text, true);
        }
        match abort {
            Some(abort) => Err(caller.exceeded.unwrap_or_else(|| self.error_of(abort))),
            None if reply.is_full() => Err(REPLY_TOO_LARGE),
            None if self.db.table.position() == position => Ok(()),
            None => self.db.check_deliverable(reply.mark() - mark),
        }
    }
}
