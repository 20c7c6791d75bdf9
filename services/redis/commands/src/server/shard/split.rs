//! The two steps in which a proxy executes a write whose keys have several slots.
//!
//! All parts are checked before any is executed. Like an `MSET` in Redis, they are then admitted together:
//! one that fills the shard does not make the next fail. Routers refuse these commands from their clients.

use alloc::vec::Vec;

use quorate_resp::Reply;

use crate::access::Source;
use crate::args::{integer, is};
use crate::command::Args;
use crate::command::flags::DENY_OOM;
use crate::engine::Engine;
use crate::error::{Error, Result, SYNTAX};
use crate::registry::resolve;
use crate::session::Client;

fn check_routed(engine: &Engine, client: &Client) -> Result {
    if !engine.users.is_logged_in(client) {
        return Err("NOAUTH Authentication required.".into());
    }
    let is_routed = engine.is_shard() && !client.profile.is_in_transaction;
    is_routed.then_some(()).ok_or(Error::text("NOPERM only the proxy of a sharded cache may send this"))
}

/// `SHARD CHECK bytes command key…`. `bytes` is the size of all parts that go to this shard.
pub(super) fn check(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_routed(engine, client)?;
    let mut words = Vec::from([args[3]]);
    for key in &args[4..] {
        words.push(*key);
        words.extend(is(args[3], "mset").then_some(&b""[..]));
    }
    let command = resolve(&words)?;
    engine.authorize(client, command, &words, Source::Client)?;
    if command.has(DENY_OOM) {
        engine.check_size(usize::try_from(integer(args[2])?).map_err(|_| SYNTAX)?)?;
        engine.make_room()?;
    }
    reply.ok();
    Ok(())
}

/// `SHARD MSET key value…`
pub(super) fn mset(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_routed(engine, client)?;
    let command = resolve(&args[1..])?;
    engine.authorize(client, command, &args[1..], Source::Client)?;
    engine.invoke(client, command, &args[1..], reply)
}
