//! The subcommands of `CLIENT` for client-side caching.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::Reply;

use crate::args::{Options, keyword};
use crate::command::Args;
use crate::contract::ClientId;
use crate::engine::Engine;
use crate::error::{Error, Result, SYNTAX};
use crate::session::Client;
use crate::tracking::Tracking;

const MAX_PREFIXES: usize = 256;
const MAX_PREFIX_BYTES: usize = 256;

impl Engine {
    pub(crate) fn set_tracking(&mut self, client: &mut Client, tracking: Option<Tracking>) {
        self.db.trackers.set(client.id, tracking.clone());
        client.tracking = tracking;
    }
}

pub(super) fn tracking(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let mut new = Tracking::default();
    let mut is_broadcast = false;
    let mut prefixes = Vec::new();
    let mut options = Options(&args[3..]);
    while let Some(option) = options.keyword() {
        match &*option {
            b"redirect" if new.redirect.is_some() && !options.0.is_empty() => {
                return Err("ERR A client can only redirect to a single other client".into());
            }
            b"redirect" => match options.integer()? as ClientId {
                id if engine.clients.contains_key(&id) => new.redirect = Some(id),
                _ => return Err("ERR The client ID you want redirect to does not exist".into()),
            },
            b"bcast" => is_broadcast = true,
            b"optin" => new.is_opt_in = true,
            b"optout" => new.is_opt_out = true,
            b"noloop" => new.skips_own_writes = true,
            b"prefix" => prefixes.push(options.value()?),
            _ => return Err(SYNTAX),
        }
    }
    match &*keyword(args[2]) {
        b"off" => engine.set_tracking(client, None),
        b"on" if !is_broadcast && !prefixes.is_empty() => {
            return Err("ERR PREFIX option requires BCAST mode to be enabled".into());
        }
        b"on" => {
            check_mode(client.tracking.as_ref(), &new, is_broadcast)?;
            let old = client.tracking.clone().unwrap_or_default();
            check_prefixes(&old, &prefixes)?;
            prefixes.extend((is_broadcast && prefixes.is_empty()).then_some(&b""[..]));
            new.has_opted = old.has_opted && (new.is_opt_in || new.is_opt_out);
            new.prefixes = old.prefixes;
            new.prefixes.extend(prefixes.into_iter().map(Bytes::copy_from_slice));
            engine.set_tracking(client, Some(new));
        }
        _ => return Err(SYNTAX),
    }
    reply.ok();
    Ok(())
}

fn check_mode(old: Option<&Tracking>, new: &Tracking, is_broadcast: bool) -> Result {
    let advice = "before disabling tracking for this client, and then re-enabling it with a different mode.";
    if old.is_some_and(|old| old.is_broadcast() != is_broadcast) {
        Err(format!("ERR You can't switch BCAST mode on/off {advice}").into())
    } else if is_broadcast && (new.is_opt_in || new.is_opt_out) {
        Err("ERR OPTIN and OPTOUT are not compatible with BCAST".into())
    } else if new.is_opt_in && new.is_opt_out {
        Err("ERR You can't specify both OPTIN mode and OPTOUT mode".into())
    } else if old.is_some_and(|old| old.is_opt_in && new.is_opt_out || old.is_opt_out && new.is_opt_in) {
        Err(format!("ERR You can't switch OPTIN/OPTOUT mode {advice}").into())
    } else {
        Ok(())
    }
}

fn check_prefixes(old: &Tracking, added: Args) -> Result {
    if old.prefixes.len() + added.len() > MAX_PREFIXES || added.iter().any(|it| it.len() > MAX_PREFIX_BYTES) {
        return Err(Error::exceeded(format!(
            "ERR a client may track {MAX_PREFIXES} prefixes of {MAX_PREFIX_BYTES} bytes"
        )));
    }
    for (at, prefix) in added.iter().enumerate() {
        let existing = old.prefixes.iter().map(|it| (&it[..], "' overlaps with an existing prefix '"));
        let later = added[at + 1..].iter().map(|it| (*it, "' overlaps with another provided prefix '"));
        for (other, text) in existing.chain(later) {
            if other.starts_with(prefix) || prefix.starts_with(other) {
                let rule = b"'. Prefixes for a single client must not overlap.";
                return Err(Error::joined(&[b"ERR Prefix '", prefix, text.as_bytes(), other, rule]));
            }
        }
    }
    Ok(())
}

pub(super) fn caching(_: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let tracking = client.tracking.as_mut().ok_or(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode \
         enabled",
    )?;
    let (is_valid, word, mode) = match &*keyword(args[2]) {
        b"yes" => (tracking.is_opt_in, "YES", "OPTIN"),
        b"no" => (tracking.is_opt_out, "NO", "OPTOUT"),
        _ => return Err(SYNTAX),
    };
    if !is_valid {
        return Err(format!(
            "ERR CLIENT CACHING {word} is only valid when tracking is enabled in {mode} mode."
        )
        .into());
    }
    tracking.has_opted = true;
    reply.ok();
    Ok(())
}

pub(super) fn redirect_of(client: &Client) -> i64 {
    client.tracking.as_ref().map_or(-1, |tracking| tracking.redirect.unwrap_or(0) as i64)
}

pub(super) fn get_redirect(_: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    reply.integer(redirect_of(client));
    Ok(())
}

pub(super) fn info(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    let tracking = client.tracking.clone().unwrap_or_default();
    let flags = [
        (true, if client.tracking.is_some() { "on" } else { "off" }),
        (tracking.is_broadcast(), "bcast"),
        (tracking.is_opt_in, "optin"),
        (tracking.is_opt_out, "optout"),
        (tracking.has_opted, if tracking.is_opt_in { "caching-yes" } else { "caching-no" }),
        (tracking.skips_own_writes, "noloop"),
        (tracking.redirect.is_some_and(|id| !engine.clients.contains_key(&id)), "broken_redirect"),
    ];
    let flags = flags.iter().filter(|(is_set, _)| *is_set);
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.clone().count());
    flags.for_each(|(_, name)| reply.bulk(name.as_bytes()));
    reply.bulk(b"redirect");
    reply.integer(redirect_of(client));
    reply.bulk(b"prefixes");
    reply.array(tracking.prefixes.len());
    tracking.prefixes.iter().for_each(|prefix| reply.bulk(prefix));
    Ok(())
}
