//! The way of one request: checks, the queue of a transaction, and the call of the command's function.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use quorate_resp::{MAX_BULK_BYTES, Reply};

use super::{ANSWER_BYTES, Engine};
use crate::access::{Source, reports_miss};
use crate::command::flags::{
    ANY_KEY, AUDITED, BLOCKING, CONFIRMS, DENY_OOM, MAY_WRITE, NO_TOUCH, NOT_QUEUED, READ, WRITE,
};
use crate::command::{Args, Command, DataFunction, Handler};
use crate::contract::Postponed;
use crate::database::{Class, Database, LONG_KEY_BYTES, QUICK_WORK};
use crate::error::{Block, Error, REPLY_TOO_LARGE, Result};
use crate::registry::resolve;
use crate::server::clients::user_of;
use crate::server::transaction::queued_flags;
use crate::server::transfer::check_available;
use crate::session::Client;
use crate::settings::Durability;

/// No request or transaction may be larger, however much memory the cache has.
const MAX_REQUEST_BYTES: u64 = 1 << 30;

/// A client may always keep this much memory in use between calls, so that one greedy client does not stop
/// the small transactions of all others.
const OWN_PINNED_BYTES: usize = 16 << 10;

/// One transaction or script reports at most this many administrative commands.
const MAX_AUDITED: usize = 100;

const TOO_MUCH_PINNED: Error = Error::limit(
    "OOM open transactions, watched keys, subscriptions and blocked requests exceed this cache's --memory, or \
     1 GiB",
);

/// Refuses most commands from a RESP2 subscriber, which could not tell their replies from published messages.
fn check_subscribed_mode(client: &Client, command: &'static Command) -> Result<&'static Command> {
    let is_restricted = client.is_in_subscribed_mode() && !command.has(CONFIRMS);
    if is_restricted && !matches!(command.name, "ping" | "quit" | "reset") {
        let allowed = "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET";
        let name = command.name;
        return Err(format!("ERR Can't execute '{name}': only {allowed} are allowed in this context").into());
    }
    Ok(command)
}

/// Returns true if a write may reply with more than the limit, and must then be rolled back. Only such
/// commands are worth a savepoint, which costs a further before-image of each key.
fn may_overflow(db: &Database, command: &Command, args: Args) -> bool {
    match command.name {
        // A transaction or script is rolled back as a whole.
        _ if db.allowance.is_some() => false,
        _ if db.conditions.is_congested => true,
        "lpop" | "rpop" | "spop" | "zpopmin" | "zpopmax" if args.len() > 2 => true,
        "lmpop" | "blmpop" | "zmpop" | "bzmpop" | "xreadgroup" | "xclaim" | "xautoclaim" => true,
        "hgetdel" | "hgetex" if args.len() > 5 => true,
        // One value is too large only in a cache that is far beyond its memory.
        _ => db.table.memory().min(MAX_BULK_BYTES) + 2 * ANSWER_BYTES > db.reply_limit(),
    }
}

fn run_or_roll_back(db: &mut Database, run: DataFunction, args: Args, reply: &mut Reply) -> Result {
    let savepoint = db.savepoint();
    let mark = reply.mark();
    let outcome = run(db, args, reply);
    let outcome = outcome.and(if reply.is_full() {
        Err(REPLY_TOO_LARGE)
    } else {
        db.check_deliverable(reply.mark() - mark)
    });
    if matches!(outcome, Err(Error::Reply(_) | Error::Limit(_) | Error::Slow)) {
        db.roll_back(savepoint);
    }
    outcome
}

/// Charges the call for a request's arguments. Writing many elements to a long key costs extra, since each
/// edit looks the key up.
fn spend_on_arguments(db: &Database, command: &Command, args: Args) -> Result {
    db.spend(args.len())?;
    if !command.has(WRITE) || args.iter().all(|arg| arg.len() <= LONG_KEY_BYTES) {
        return Ok(());
    }
    let mut keys = Vec::new();
    command.for_each_key(args, &mut |at| keys.push(args[at]));
    if let [key] = keys[..] {
        db.spend_lookups(key, args.len() - 2)?;
    }
    if keys.iter().any(|key| key.len() > LONG_KEY_BYTES) { db.spend(QUICK_WORK) } else { Ok(()) }
}

/// Opens a command's keys. Returns the numbers of absent and of present ones, and those that raise `keymiss`.
#[inline]
fn open_keys<'a>(
    db: &mut Database,
    command: &Command,
    args: Args<'a>,
    touches: bool,
) -> Result<([u64; 2], Vec<&'a [u8]>)> {
    let mut lookups = [0, 0];
    let mut missed = Vec::new();
    command.for_each_key(args, &mut |at| {
        if db.check_work().is_err() {
            return;
        }
        let exists = db.open(db.selected, args[at], touches);
        lookups[usize::from(exists)] += 1;
        if db.events.has(Class::Miss) && !exists && reports_miss(command, args, at) {
            missed.push(args[at]);
        }
    });
    db.check_work().map(|()| (lookups, missed))
}

/// Returns the flags and the size of a request. Those of `EXEC` are the ones of its transaction.
fn demands(client: &Client, command: &Command, request: &[u8]) -> (u32, usize) {
    match command.name {
        "exec" => (queued_flags(client), client.queued().len()),
        _ => (command.flags, request.len()),
    }
}

impl Engine {
    /// Executes a request, or returns what it waits for.
    pub(super) fn dispatch(
        &mut self,
        client: &mut Client,
        request: &[u8],
        args: Args,
        reply: &mut Reply,
    ) -> core::result::Result<Option<Box<Block>>, Postponed> {
        let mark = reply.mark();
        let command = resolve(args)
            .and_then(|command| self.authorize(client, command, args, Source::Client).map(|()| command))
            .and_then(|command| check_subscribed_mode(client, command));
        let is_queued =
            client.profile.is_in_transaction && command.as_ref().is_ok_and(|it| !it.has(NOT_QUEUED));
        let (flags, bytes) = command.as_ref().map_or((0, 0), |command| demands(client, command, request));
        let is_throttled = self.db.conditions.is_throttled || self.is_undo_full();
        if flags & (WRITE | MAY_WRITE) != 0 && !is_queued && is_throttled {
            return Err(Postponed::Throttled);
        }
        let admitted = command.and_then(|command| {
            client.last_command = command.name;
            self.check_state(client, command, args, flags)?;
            if is_queued {
                self.check_pinning(client, bytes)?;
            }
            self.admit(flags, bytes, is_queued).map(|()| command)
        });
        client.skips_this_reply = core::mem::take(&mut client.profile.skips_next_reply);
        let own_flags = admitted.as_ref().map_or(0, |command| command.flags);
        self.db.can_block = own_flags & BLOCKING != 0;
        let outcome = match admitted {
            Ok(_) if is_queued => {
                if !client.profile.is_doomed {
                    client.queue(request);
                }
                reply.status(b"QUEUED");
                Ok(())
            }
            Ok(command) => self.invoke_logged(client, command, request.len(), args, reply),
            Err(error) => {
                self.count_rejection(args, &error);
                Err(self.reject(client, args, error))
            }
        };
        self.settle_counts(&outcome);
        let is_confirmation = own_flags & CONFIRMS != 0 && !is_queued && outcome.is_ok();
        if let Err(error) = self.finish_reply(outcome, mark, reply) {
            client.profile.skips_next_reply = client.skips_this_reply;
            return if let Error::Block(block) = error { Ok(Some(block)) } else { Err(Postponed::Slow) };
        }
        if client.tracking.is_some() && !args[0].eq_ignore_ascii_case(b"client") {
            client.end_caching_choice();
        }
        if (client.profile.is_muted || client.skips_this_reply) && !is_confirmation {
            reply.truncate(mark);
        } else if reply.is_full() {
            reply.truncate(mark);
            reply.error(b"ERR the command was executed, but its reply is too large for this cache");
        }
        Ok(None)
    }

    /// Checks that neither an import nor a shard's slots rule a request out.
    #[inline]
    fn check_state(&self, client: &Client, command: &Command, args: Args, flags: u32) -> Result {
        check_available(&self.db, client, command, flags)?;
        if self.is_shard() { self.check_slots(client, command, args, flags) } else { Ok(()) }
    }

    /// Checks that a client may keep this many more bytes in use. All clients share one budget.
    pub(crate) fn check_pinning(&self, client: &Client, bytes: usize) -> Result {
        let own = client.pinned_bytes() + bytes;
        let budget = self.db.conditions.memory_limit.min(MAX_REQUEST_BYTES);
        if own > OWN_PINNED_BYTES && (own + self.pinned_bytes) as u64 > budget {
            return Err(TOO_MUCH_PINNED);
        }
        Ok(())
    }

    /// Checks the size of a request that adds data.
    pub(crate) fn check_size(&self, bytes: usize) -> Result {
        if bytes as u64 > self.db.conditions.memory_limit.min(MAX_REQUEST_BYTES) {
            return Err("OOM the request is larger than the --memory of this cache, or than 1 GiB".into());
        }
        Ok(())
    }

    /// Checks that there is room for a request, or for a transaction, of this size.
    fn admit(&mut self, flags: u32, bytes: usize, is_queued: bool) -> Result {
        if flags & DENY_OOM != 0 {
            self.check_size(bytes)?;
        }
        if !is_queued {
            self.db.spend_bytes(bytes)?;
        }
        if flags & DENY_OOM != 0 { self.make_room() } else { Ok(()) }
    }

    pub(super) fn invoke_uncounted(
        &mut self,
        client: &mut Client,
        command: &Command,
        args: Args,
        reply: &mut Reply,
    ) -> Result {
        let db = &mut self.db;
        spend_on_arguments(db, command, args)?;
        db.selected = client.profile.db;
        let touches = !command.has(NO_TOUCH) && (!client.profile.never_touches || command.name == "touch");
        let (lookups, missed) = open_keys(db, command, args, touches)?;
        db.author = Some(client.id);
        if command.has(ANY_KEY) {
            db.needs = db.table.position();
        }
        let position = db.table.position();
        let earlier_effects = db.effects.len();
        let outcome = match command.handler {
            Handler::Data(run) if command.has(WRITE) && may_overflow(db, command, args) => {
                run_or_roll_back(db, run, args, reply)
            }
            Handler::Data(run) => run(db, args, reply),
            Handler::Server(run) => run(self, client, args, reply),
            Handler::Subcommands(_) | Handler::Refused(_) => Err(Error::arity(command.name)),
        };
        let is_async = self.settings.durability == Durability::Async;
        if is_async && !command.has(READ) && self.db.table.position() != position {
            self.on_async_write(client);
        }
        if !matches!(outcome, Err(Error::Slow | Error::Block(_))) {
            if outcome.is_ok() && !missed.is_empty() {
                let own_effects = self.db.effects.split_off(earlier_effects);
                missed.iter().for_each(|key| self.db.notify(Class::Miss, "keymiss", key));
                self.db.effects.extend(own_effects);
            }
            if command.has(AUDITED) && outcome.is_ok() && self.db.audited.len() < MAX_AUDITED {
                self.db.audited.push((user_of(client).to_vec(), args.iter().map(|it| it.to_vec()).collect()));
            }
            self.track_keys(client, command, args);
            self.feed_monitors(client, command, args);
            self.db.counters.commands +=
                u64::from(!matches!(command.name, "shard|step" | "shard|check" | "shard|mset"));
            if command.has(READ) {
                self.db.counters.misses += lookups[0];
                self.db.counters.hits += lookups[1];
            }
        }
        self.db.check_allowance(command.has(DENY_OOM)).and(outcome)
    }

    /// Records the keys that a command reads, for `CLIENT TRACKING`. For a script, the keys that it actually
    /// reads count, not those that it declares.
    fn track_keys(&mut self, client: &Client, command: &Command, args: Args) {
        let is_read = command.has(READ) && !matches!(command.name, "eval_ro" | "evalsha_ro" | "fcall_ro");
        if is_read && client.tracking.as_ref().is_some_and(|it| it.tracks_reads()) {
            command.for_each_key(args, &mut |at| self.db.track(args[at], client.id));
        }
    }

    /// Replaces the reply since `mark` by the command's error, if any. Fails if the command must be repeated.
    pub(crate) fn finish_reply(&mut self, outcome: Result, mark: usize, reply: &mut Reply) -> Result {
        let Err(error) = outcome else { return Ok(()) };
        reply.truncate(mark);
        let (Error::Reply(text) | Error::Limit(text)) = error else { return Err(error) };
        self.count_error(&text, false);
        reply.error(&text);
        Ok(())
    }
}
