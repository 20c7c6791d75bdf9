//! `MEMCACHED`, in which the requests of a cache's Memcached port arrive. `quorate_memcached` has its forms.
//!
//! That protocol has no login. So its sessions are an operator's, and each request is authorized here: a
//! client without a certificate has the rights of the default user, as long as that needs no password.

use alloc::vec;

use quorate_memcached::{Command as Memcached, Request, SWEEP_KEYS, TRUSTED};
use quorate_resp::Reply;

use crate::command::flags::{DANGEROUS, NO_SCRIPT, READ, REPEATABLE, WRITE};
use crate::command::{Args, Command, Keys, container, server};
use crate::engine::Engine;
use crate::error::{Error, Result, SYNTAX};
use crate::registry::{help, resolve};
use crate::session::Client;
use crate::users::DEFAULT_USER;

const KEY: Keys = Keys::Range(2, 2, 1);

pub(super) static COMMANDS: &[Command] = &[container("memcached", SUBCOMMANDS)];

static SUBCOMMANDS: &[Command] = &[
    Command { keys: KEY, ..server("memcached|read", 6, READ | NO_SCRIPT, on_item) },
    Command { keys: KEY, ..server("memcached|write", 6, WRITE | NO_SCRIPT, on_item) },
    server("memcached|flush", 4, WRITE | DANGEROUS | NO_SCRIPT, flush),
    server("memcached|stats", 4, REPEATABLE | NO_SCRIPT, stats),
    help("memcached|help"),
];

const UNAUTHENTICATED: Error = Error::text(
    "NOAUTH unauthenticated: this cache needs a login, so connect with a certificate of its owner",
);

fn authorize(engine: &Engine, client: &Client, trust: &[u8], args: Args) -> Result {
    if !client.profile.origin.is_operator {
        return Err("NOPERM only the cache's --memcached-port may send this".into());
    }
    let user =
        engine.users.all().get(DEFAULT_USER).ok_or("LOADING the cache is being created or restored")?;
    match () {
        () if trust == TRUSTED => Ok(()),
        () if !user.is_open() => Err(UNAUTHENTICATED),
        () if user.root.is_unrestricted() || user.denial(&engine.db, resolve(args)?, args)?.is_none() => {
            Ok(())
        }
        () => Err("NOPERM the rules of the cache's default user forbid this".into()),
    }
}

fn on_item(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let &[_, _, key, trust, line, data] = args else { return Err(SYNTAX) };
    authorize(engine, client, trust, args)?;
    let request = Request::parse(line);
    let operation = match request.command {
        Ok(Memcached::Item(operation)) => operation,
        // The port only asks whether its client is admitted.
        Ok(Memcached::Constant(_)) => {
            reply.ok();
            return Ok(());
        }
        _ => return Err(SYNTAX),
    };
    let has_room = !operation.may_add_data() || make_room(engine, data.len())?;
    let data = (request.data_bytes == Some(data.len())).then_some(data);
    reply.bulk(&engine.memcached.execute(&mut engine.db, &operation, key, data, has_room)?);
    Ok(())
}

/// Returns false if there is not enough room. Flushed items go before any key is evicted.
fn make_room(engine: &mut Engine, bytes: usize) -> Result<bool> {
    if bytes as u64 > engine.memory_limit() {
        return Ok(false);
    }
    if engine.is_full() && engine.is_sweep_due() {
        engine.db.spend(SWEEP_KEYS)?;
        engine.memcached.sweep(&mut engine.db);
    }
    match engine.make_room() {
        Err(Error::Slow) => Err(Error::Slow),
        room => Ok(room.is_ok()),
    }
}

fn flush(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    authorize(engine, client, args[2], args)?;
    let Ok(Memcached::Flush(exptime)) = Request::parse(args[3]).command else { return Err(SYNTAX) };
    engine.memcached.flush(&mut engine.db, exptime);
    engine.db.audited.push((DEFAULT_USER.to_vec(), vec![b"flush_all".to_vec()]));
    reply.ok();
    Ok(())
}

fn stats(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    authorize(engine, client, args[2], args)?;
    let Ok(Memcached::Stats(report)) = Request::parse(args[3]).command else { return Err(SYNTAX) };
    let limit_bytes = engine.memory_limit();
    engine.memcached.report(&engine.db, report, limit_bytes, reply);
    Ok(())
}
