//! Cuts values and commands that are too large for one request into smaller commands.

use quorate_table::{Edit, Type};

use crate::replies::{Result, failure, quoted};
use crate::target::{PIECE_BYTES, Target, size};

/// This leaves room for a command's name and key.
const PART_BYTES: usize = PIECE_BYTES / 2;
const PART_WORDS: usize = 1_000;

/// Adds a command whose name is in upper case.
pub(crate) async fn push(target: &mut Target, args: &[&[u8]]) -> Result {
    let is_option = |word: &&&[u8]| word.len() == 2 && word.iter().all(u8::is_ascii_alphabetic);
    let (fixed, group) = match args {
        _ if size(args) <= PIECE_BYTES => return target.push(args).await,
        [name @ (b"SET" | b"APPEND"), key, value, options @ ..] => {
            target.push(&[&[*name, *key, b""], options].concat()).await?;
            return append(target, key, value).await;
        }
        [b"DEL" | b"UNLINK", ..] => (1, 1),
        [b"MSET", ..] => (1, 2),
        [b"LPUSH" | b"RPUSH" | b"LPUSHX" | b"RPUSHX" | b"SADD" | b"PFADD", _, _, ..]
        | [b"SREM" | b"HDEL" | b"ZREM" | b"XDEL", _, _, ..] => (2, 1),
        [b"HSET" | b"HMSET", _, _, ..] => (2, 2),
        [b"XACK", _, _, _, ..] => (3, 1),
        [b"ZADD", _, rest @ ..] if rest.len() > 8 => (2 + rest.iter().take_while(is_option).count(), 2),
        [b"GEOADD", _, rest @ ..] => (2 + rest.iter().take_while(is_option).count(), 3),
        _ => return target.push(args).await,
    };
    let mut part = args[..fixed].to_vec();
    let mut bytes = 0;
    for group in args[fixed..].chunks(group) {
        if bytes > 0 && bytes + size(group) > PART_BYTES {
            target.push(&part).await?;
            part.truncate(fixed);
            bytes = 0;
        }
        part.extend(group);
        bytes += size(group);
    }
    target.push(&part).await
}

async fn append(target: &mut Target, key: &[u8], value: &[u8]) -> Result {
    for part in value.chunks(PART_BYTES) {
        target.push(&[b"APPEND", key, part]).await?;
    }
    Ok(())
}

/// Replaces a key by a payload of `DUMP`.
pub(crate) async fn restore(
    target: &mut Target,
    key: &[u8],
    expires_ms: Option<u64>,
    payload: &[u8],
) -> Result {
    let time = expires_ms.unwrap_or(0).to_string();
    let whole: [&[u8]; 6] = [b"RESTORE", key, time.as_bytes(), payload, b"ABSTTL", b"REPLACE"];
    if size(&whole) <= PIECE_BYTES {
        return target.push(&whole).await;
    }
    let refusal =
        |why: &dyn std::fmt::Display| failure(format!("the cache cannot take {}: {why}", quoted(key)));
    let value = quorate_rdb::decode(payload, isize::MAX as usize).map_err(|error| refusal(&error))?;
    let mut name: &[u8] = b"";
    let mut part: Vec<Vec<u8>> = Vec::new();
    for edit in value.edits() {
        let (command, words): (&[u8], &[&[u8]]) = match edit {
            // No command can create a pending entry that has been deleted, so a stream stays whole.
            Edit::Create(Type::Stream) => return target.push(&whole).await,
            Edit::Create(_) | Edit::Delete => {
                target.push(&[b"DEL", key]).await?;
                continue;
            }
            Edit::Put { value, .. } => (b"SET", &[value]),
            Edit::InsertElement { element, .. } => (b"RPUSH", &[element]),
            Edit::AddMember(member) => (b"SADD", &[member]),
            Edit::SetField { field, value } => (b"HSET", &[field, value]),
            Edit::SetScore { member, score } => {
                part.push(format!("{score:e}").into());
                (b"ZADD", &[member])
            }
            _ => return Err(refusal(&"it cannot be cut into pieces")),
        };
        name = command;
        part.extend(words.iter().map(|word| word.to_vec()));
        if part.len() >= PART_WORDS {
            push_part(target, name, key, &std::mem::take(&mut part)).await?;
        }
    }
    if !part.is_empty() {
        push_part(target, name, key, &part).await?;
    }
    match expires_ms {
        Some(_) => target.push(&[b"PEXPIREAT", key, time.as_bytes()]).await,
        None => Ok(()),
    }
}

async fn push_part(target: &mut Target, name: &[u8], key: &[u8], words: &[Vec<u8>]) -> Result {
    let mut args = vec![name, key];
    args.extend(words.iter().map(Vec::as_slice));
    push(target, &args).await
}
