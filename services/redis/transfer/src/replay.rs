//! Applies the commands that a source propagates, in forms that a cache serves and with absolute times.
//!
//! A source propagates only commands that have had an effect, so their conditions are left out.

use std::time::UNIX_EPOCH;

use quorate_resp::parse_integer;

use crate::import::name;
use crate::replies::{Result, failure};
use crate::target::Target;

/// Applies a command whose name is in upper case.
pub(crate) async fn replay(target: &mut Target, args: &[&[u8]]) -> Result {
    let refusal = || failure(format!("the cache cannot take {}", name(args)));
    let number = |word| parse_integer(word).and_then(|it| usize::try_from(it).ok()).ok_or_else(refusal);
    let time = |unit: &[u8], word: &[u8]| deadline(unit, word).ok_or_else(refusal);
    match *args {
        [b"SELECT", db] => number(db).map(|db| target.db = db as u64),
        // No client sees the cache until the import ends, so a transaction need not be applied atomically.
        [b"MULTI" | b"EXEC"] => Ok(()),
        [b"SET" | b"SETNX" | b"GETSET", key, value, ref options @ ..] => {
            set(target, &[key, value], expiry(options).ok_or_else(refusal)?).await
        }
        [unit @ (b"SETEX" | b"PSETEX"), key, word, value] => {
            set(target, &[key, value], Expiry::At(time(unit, word)?)).await
        }
        [b"MSETNX", ref pairs @ ..] => set(target, pairs, Expiry::Never).await,
        [b"MSETEX", count, ref rest @ ..] => {
            let (pairs, options) =
                rest.split_at_checked(number(count)?.saturating_mul(2)).ok_or_else(refusal)?;
            set(target, pairs, expiry(options).ok_or_else(refusal)?).await
        }
        [unit @ (b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT"), key, word, ..] => {
            target.push(&[b"PEXPIREAT", key, time(unit, word)?.to_string().as_bytes()]).await
        }
        [b"RESTORE" | b"RESTORE-ASKING", key, word, payload, ref options @ ..] => {
            let is_absolute = options.iter().any(|option| option.eq_ignore_ascii_case(b"ABSTTL"));
            let expires_ms = time(if is_absolute { b"PXAT" } else { b"PX" }, word)?;
            target.restore(key, (word != b"0").then_some(expires_ms), payload).await
        }
        [b"DELIFEQ" | b"DELEX", key, ..] => target.push(&[b"DEL", key]).await,
        [b"HGETDEL", key, _, _, ref fields @ ..] => target.push(&[&[b"HDEL", key], fields].concat()).await,
        [b"HSETEX", key, ref rest @ ..] => {
            let (fields, options) = split_fields(rest, 2).ok_or_else(refusal)?;
            match expiry(&options).ok_or_else(refusal)? {
                Expiry::Never => target.push(&[&[b"HSET", key], &fields[2..]].concat()).await,
                Expiry::Kept => {
                    if target.lacks_hsetex().await? {
                        target.push(&[&[b"HSET", key], &fields[2..]].concat()).await
                    } else {
                        target.push(&[&[b"HSETEX", key, b"KEEPTTL"], fields].concat()).await
                    }
                }
                Expiry::At(ms) => {
                    target
                        .push(&[&[b"HSETEX", key, b"PXAT", ms.to_string().as_bytes()], fields].concat())
                        .await
                }
            }
        }
        // The condition stays, since it may have held for only some of the fields.
        [b"HPEXPIREAT", _, ..] => {
            let (fields, options) = split_fields(&args[2..], 1).ok_or_else(refusal)?;
            target.push(&[&args[..2], &options[..], fields].concat()).await
        }
        // Before Redis 5, scripts were propagated instead of their effects. They would see the wrong times.
        [b"EVAL" | b"EVALSHA", ..] => Err(refusal()),
        _ => target.push(args).await,
    }
}

type Words<'a> = &'a [&'a [u8]];

/// Separates `FIELDS`, its count, and `width` words for each field from the other words, which Redis 8 takes
/// on both sides of them.
fn split_fields(words: Words<'_>, width: usize) -> Option<(Words<'_>, Vec<&[u8]>)> {
    let (before, rest) = words.split_at(words.iter().position(|word| word.eq_ignore_ascii_case(b"FIELDS"))?);
    let count = usize::try_from(parse_integer(rest.get(1)?)?).ok()?;
    let (fields, after) = rest.split_at_checked(count.checked_mul(width)?.checked_add(2)?)?;
    Some((fields, [before, after].concat()))
}

#[derive(Clone, Copy)]
enum Expiry {
    Never,
    Kept,
    At(u64),
}

/// Reads the options of `SET` and its relatives. Returns `None` if one is unknown.
fn expiry(options: &[&[u8]]) -> Option<Expiry> {
    let mut expiry = Expiry::Never;
    let mut words = options.iter();
    while let Some(option) = words.next() {
        match &option.to_ascii_uppercase()[..] {
            b"NX" | b"XX" | b"FNX" | b"FXX" | b"GET" => {}
            b"IFEQ" | b"IFNE" | b"IFDEQ" | b"IFDNE" => _ = words.next(),
            b"KEEPTTL" => expiry = Expiry::Kept,
            unit => expiry = Expiry::At(deadline(unit, words.next()?)?),
        }
    }
    Some(expiry)
}

/// Converts `word`, the argument of an option or command such as `EX` or `PEXPIREAT`, to Unix time in
/// milliseconds.
fn deadline(unit: &[u8], word: &[u8]) -> Option<u64> {
    let (origin_ms, unit_ms) = match unit {
        b"EX" | b"SETEX" | b"EXPIRE" => (now_ms(), 1000),
        b"PX" | b"PSETEX" | b"PEXPIRE" => (now_ms(), 1),
        b"EXAT" | b"EXPIREAT" => (0, 1000),
        b"PXAT" | b"PEXPIREAT" => (0, 1),
        _ => return None,
    };
    Some(origin_ms.saturating_add_signed(parse_integer(word)?.checked_mul(unit_ms)?).max(1))
}

pub(crate) fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

async fn set(target: &mut Target, pairs: &[&[u8]], expiry: Expiry) -> Result {
    for [key, value] in pairs.as_chunks().0 {
        match expiry {
            Expiry::Never => target.push(&[b"SET", key, value]).await?,
            Expiry::Kept => target.push(&[b"SET", key, value, b"KEEPTTL"]).await?,
            Expiry::At(ms) => target.push(&[b"SET", key, value, b"PXAT", ms.to_string().as_bytes()]).await?,
        }
    }
    Ok(())
}
