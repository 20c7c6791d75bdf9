//! Says what a command does with each of its keys. A write also reads if its reply shows stored data.

use crate::args::is;
use crate::command::flags::READ;
use crate::command::{Args, Command, Handler};
use crate::users::selector::{BOTH, READS, WRITES};

/// Returns the access (`READS`, `WRITES`) that a request needs to the key `args[at]`. A write command that is
/// not listed below needs both.
pub(super) fn needed_access(command: &Command, args: Args, at: usize) -> u8 {
    let first_or_other = |first, other| if at == 1 { first } else { other };
    match command.name.split('|').next().unwrap_or_default() {
        "exists" | "hexists" | "hlen" | "hstrlen" | "llen" | "memory" | "object" | "scard" | "sismember"
        | "strlen" | "touch" | "type" | "watch" | "xlen" | "zcard" => 0,
        "append" | "del" | "expire" | "expireat" | "geoadd" | "hdel" | "hmset" | "hset" | "hsetnx"
        | "linsert" | "lpush" | "lpushx" | "lrem" | "lset" | "ltrim" | "mset" | "msetnx" | "persist"
        | "pexpire" | "pexpireat" | "pfadd" | "psetex" | "restore" | "restore-asking" | "rpush"
        | "rpushx" | "sadd" | "setex" | "setnx" | "setrange" | "srem" | "unlink" | "xack" | "xadd"
        | "xautoclaim" | "xclaim" | "xdel" | "xgroup" | "xsetid" | "xtrim" | "zadd" | "zrem"
        | "zremrangebylex" | "zremrangebyrank" | "zremrangebyscore" => WRITES,
        "delifeq" | "hexpire" | "hexpireat" | "hpersist" | "hpexpire" | "hpexpireat" | "hsetex"
        | "msetex" => WRITES,
        "blmove" | "brpoplpush" | "lmove" | "rename" | "renamenx" | "rpoplpush" | "smove" => {
            first_or_other(BOTH, WRITES)
        }
        "geosearchstore" | "sdiffstore" | "sinterstore" | "sunionstore" | "zdiffstore" | "zinterstore"
        | "zrangestore" | "zunionstore" => first_or_other(WRITES, READS),
        "copy" | "georadius" | "georadiusbymember" | "sort" => first_or_other(READS, WRITES),
        "pfmerge" => first_or_other(BOTH, READS),
        "bitop" if at == 2 => WRITES,
        "bitop" | "xreadgroup" => READS,
        "set" if !args.iter().skip(3).any(|word| is(word, "get")) => WRITES,
        "bitfield" if only_gets_fields(&args[2..]) => READS,
        _ if command.has(READ) => READS,
        _ => BOTH,
    }
}

/// Returns true if the command raises a `keymiss` event when the key `args[at]` does not exist.
pub(crate) fn reports_miss(command: &Command, args: Args, at: usize) -> bool {
    match command.name {
        _ if !matches!(command.handler, Handler::Data(_)) => false,
        "memory|usage" => false,
        "hgetex" | "xack" => true,
        "getdel" | "getex" | "getset" | "pfmerge" | "set" => needed_access(command, args, at) != WRITES,
        _ => command.has(READ) || needed_access(command, args, at) == READS,
    }
}

fn only_gets_fields(mut words: Args) -> bool {
    loop {
        words = match words {
            [word, _, _, rest @ ..] if is(word, "get") => rest,
            [word, _, rest @ ..] if is(word, "overflow") => rest,
            _ => return words.is_empty(),
        };
    }
}
