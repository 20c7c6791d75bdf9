//! Copies a source that forbids replicas, key by key. The copy is only right if nobody writes meanwhile.

use quorate_resp::{Frame, encode_request};

use crate::progress::Progress;
use crate::replay::now_ms;
use crate::replies::{Info, Result, elements, failure, quoted, text};
use crate::source::{Link, broken};
use crate::target::Target;

/// The field of `INFO` that counts the writes of clients, but no expiry. A save resets it.
pub(crate) const CHANGES: &str = "rdb_changes_since_last_save";

pub(crate) async fn copy_keys(link: &mut Link, target: &mut Target) -> Result {
    let before = full_info(link)?;
    if !before.0.contains("# Keyspace") {
        return Err(failure("the source's INFO does not list its databases"));
    }
    copy_libraries(link, target).await?;
    let has_absolute_times = match link.attempt(&["PEXPIRETIME", ""])? {
        Frame::Integer(_) => true,
        other => text(&other).starts_with("MOVED"),
    };
    let mut progress = Progress::start();
    let mut copied = 0;
    for (db, _) in before.databases() {
        link.call(&["SELECT", &db.to_string()])?;
        target.db = db;
        let mut next = Some("0".to_owned());
        while let Some(cursor) = next {
            let page = link.call(&["SCAN", &cursor, "COUNT", "200"])?;
            let [cursor, Frame::Array(keys)] = elements(&page) else {
                return Err(broken("SCAN has returned no keys"));
            };
            copy_page(link, target, keys, has_absolute_times).await?;
            copied += keys.len();
            progress.show(format_args!("{}Copied {copied} of {} keys", target.label, before.keys()));
            next = Some(text(cursor)).filter(|cursor| cursor != "0");
        }
    }
    target.flush().await?;
    match was_written_since(link, &before)? {
        true => Err(failure("the source was written to during the copy: stop its writers first")),
        false => Ok(()),
    }
}

fn full_info(link: &mut Link) -> Result<Info> {
    Ok(Info(text(&link.call(&["INFO", "all"])?)))
}

/// Returns true if the source has been written to since its `INFO` was `before`. A save resets `CHANGES`, so
/// after one only the per-command statistics can tell.
fn was_written_since(link: &mut Link, before: &Info) -> Result<bool> {
    let now = full_info(link)?;
    let is_same = |name| now.field(name).is_some() && now.field(name) == before.field(name);
    if is_same("rdb_saves") && is_same("rdb_last_save_time") && is_same(CHANGES) {
        return Ok(false);
    }
    let unknown =
        || failure("the source's INFO and COMMAND do not show whether it was written to during the copy");
    now.field("cmdstat_info").ok_or_else(unknown)?;
    for (field, _) in now.0.lines().filter_map(|line| line.split_once(':')) {
        let Some(command) = field.strip_prefix("cmdstat_").filter(|_| !is_same(field)) else { continue };
        let described = link.attempt(&["COMMAND", "INFO", command])?;
        let flags = elements(&described).first().and_then(|it| elements(it).get(2)).ok_or_else(unknown)?;
        if elements(flags).iter().any(|flag| text(flag) == "write") {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn copy_page(link: &mut Link, target: &mut Target, keys: &[Frame], has_absolute_times: bool) -> Result {
    let keys = Vec::from_iter(
        keys.iter().filter_map(|key| if let Frame::Bulk(key) = key { Some(key) } else { None }),
    );
    let (time_command, origin_ms) = if has_absolute_times { ("PEXPIRETIME", 0) } else { ("PTTL", now_ms()) };
    let mut requests = Vec::new();
    for key in &keys {
        for command in ["DUMP", time_command] {
            encode_request(&[command.as_bytes(), key], &mut requests);
        }
    }
    link.write(&requests).map_err(broken)?;
    for key in keys {
        match (link.receive()?, link.receive()?) {
            (Frame::Null, _) | (_, Frame::Integer(-2)) => {}
            (Frame::Bulk(payload), Frame::Integer(ms)) => {
                target.restore(key, u64::try_from(ms).ok().map(|ms| origin_ms + ms), &payload).await?;
            }
            (Frame::Bulk(_), error) | (error, _) => {
                return Err(failure(format!("the source does not return {}: {}", quoted(key), text(&error))));
            }
        }
    }
    Ok(())
}

async fn copy_libraries(link: &mut Link, target: &mut Target) -> Result {
    let libraries = link.attempt(&["FUNCTION", "LIST", "WITHCODE"])?;
    if matches!(libraries, Frame::Error(_)) && link.info()?.number("number_of_libraries") > Some(0) {
        return Err(failure(format!("the source does not return its functions: {}", text(&libraries))));
    }
    for library in elements(&libraries) {
        for field in elements(library).chunks(2) {
            if let [name, Frame::Bulk(code)] = field
                && text(name) == "library_code"
            {
                target.push(&[b"FUNCTION", b"LOAD", b"REPLACE", code]).await?;
            }
        }
    }
    Ok(())
}
