//! The flags for shards and for the Memcached port, the progress of a resharding, and lost shards.

use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_cli::{Context, counted};
use quorate_client::ClientError;
use quorate_resp::Frame;
use serde_json::json;

use super::{find, reply, request};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// How long a wait outlasts a cluster that does not answer.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const NEEDS_LEVEL: &str =
    "shards and Memcached ports need the cluster's level 7: upgrade all members first";

#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub(super) struct ShardFlags {
    /// Spread the keys over this many shards, and speak Redis Cluster's protocol. A sharded cache has only
    /// database 0, and never becomes a plain one again
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    pub shards: Option<u32>,
    /// Forward requests to their shards, for clients that do not support Redis Cluster. MGET, MSET and DEL
    /// may then span slots, but are atomic only within each. A pipeline is executed in order only within each
    #[arg(long, conflicts_with = "no_proxy")]
    proxy: bool,
    /// Redirect clients to their shards, which is the default
    #[arg(long)]
    no_proxy: bool,
    /// Port on which every member serves this cache in Memcached's protocol; 0 for none. It needs
    /// --no-password or client certificates
    #[arg(long, value_name = "PORT")]
    pub memcached_port: Option<u16>,
}

impl ShardFlags {
    pub fn over(&self, before: Option<pb::CacheOptions>) -> Option<pb::CacheOptions> {
        if *self == ShardFlags::default() {
            return before;
        }
        let before = before.unwrap_or_default();
        Some(pb::CacheOptions {
            shards: self.shards.unwrap_or(before.shards),
            proxy: self.proxy || (before.proxy && !self.no_proxy),
            memcached_port: self.memcached_port.map_or(before.memcached_port, u32::from),
        })
    }
}

/// Refuses options that the cluster cannot serve, before anything has changed.
pub(super) async fn check(
    context: &Context,
    wanted: pb::CacheSettings,
    sets_password: bool,
) -> Result<(), ClientError> {
    let Some(options) = wanted.options.filter(|it| *it != pb::CacheOptions::default()) else { return Ok(()) };
    let cluster = context.client.read(&pb::CacheListRequest::default()).await?;
    if !cluster.has_options {
        return Err(ClientError::Input(NEEDS_LEVEL.into()));
    }
    if options.memcached_port != 0 && sets_password && !cluster.has_client_certificates {
        return Err(ClientError::Input(
            "a Memcached port has no login, so it needs client certificates or a cache with --no-password; \
             --memcached-port 0 closes it"
                .into(),
        ));
    }
    Ok(())
}

/// Fails unless all shards have the new password, and the settings of this `CONFIG SET`.
pub(super) async fn confirm_change(
    context: &Context,
    shards: &[pb::CacheShard],
    command: &[&str],
    sets_password: bool,
) -> Result<(), ClientError> {
    if sets_password {
        confirm(context, shards, "password", &["ACL", "GETUSER", "default"]).await?;
    }
    // The shards' shares of the memory may differ.
    for name in command.iter().skip(2).step_by(2).filter(|name| **name != "maxmemory") {
        confirm(context, shards, "setting", &["CONFIG", "GET", name]).await?;
    }
    Ok(())
}

/// Fails unless all shards answer `query` like the first. `subject` names what it asks for.
async fn confirm(
    context: &Context,
    shards: &[pb::CacheShard],
    subject: &str,
    query: &[&str],
) -> Result<(), ClientError> {
    let mut first = None;
    for shard in shards.iter().filter(|_| shards.len() > 1) {
        let answer = context.client.read(&request(shard.id, query)).await;
        let cause = match answer.and_then(|answer| reply(&answer)) {
            Ok(value) if *first.get_or_insert_with(|| value.clone()) == value => continue,
            Ok(_) => "it still has the old one".into(),
            Err(error) => error.to_string(),
        };
        return Err(ClientError::Input(format!(
            "the new {subject} is stored, but the shard {} has not confirmed it: {cause}; it gets it as \
             soon as the first shard can reach it",
            shard.name
        )));
    }
    Ok(())
}

/// Returns ranges of slots as in `0-99,200`.
pub fn format_slots(slots: &[pb::SlotRange]) -> String {
    let range = |it: &pb::SlotRange| match it.first == it.last {
        true => it.first.to_string(),
        false => format!("{}-{}", it.first, it.last),
    };
    Vec::from_iter(slots.iter().map(range)).join(",")
}

/// Returns how far a resharding has come, and why it stalls if it does.
pub(super) async fn progress(context: &Context, cache: &pb::Cache) -> Option<String> {
    let left = counted(cache.resharding?.slots_to_move.into(), "slot");
    let answer = context.client.read(&request(cache.id, &["SHARD", "PROGRESS"])).await;
    let obstacle = match answer.and_then(|answer| reply(&answer)) {
        Ok(Frame::Bulk(why)) if !why.is_empty() => format!("; waiting: {}", String::from_utf8_lossy(&why)),
        Ok(_) => String::new(),
        Err(error) => format!("; waiting: {error}"),
    };
    Some(format!("Resharding {}: {left} to move{obstacle}", cache.name))
}

/// Waits until the cache has this many shards.
pub(super) async fn await_resharding(context: &Context, name: &str, shards: u32) -> Result<(), ClientError> {
    let mut shown = String::new();
    let mut shown_at = Instant::now();
    let mut answered_at = Instant::now();
    let cache = loop {
        match find(context, name).await {
            Ok(cache) if cache.resharding.is_none() => break cache,
            Ok(cache) if shown.is_empty() || shown_at.elapsed() >= PROGRESS_INTERVAL => {
                if shown.is_empty() {
                    eprintln!("The resharding continues if you interrupt this command");
                }
                if let Some(line) = progress(context, &cache).await.filter(|line| *line != shown) {
                    eprintln!("{line}");
                    shown = line;
                }
                shown_at = Instant::now();
                answered_at = shown_at;
            }
            Err(error)
                if matches!(error, ClientError::Input(_)) || answered_at.elapsed() > OUTAGE_TIMEOUT =>
            {
                return Err(error);
            }
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let has = format!("{name} has {}", counted(cache.shards.len() as u64, "shard"));
    if cache.shards.len() != shards as usize {
        return Err(ClientError::Input(format!("another command has changed the number: the cache {has}")));
    }
    eprintln!("Cache {has}");
    Ok(())
}

pub(super) async fn reset_lost(context: &Context, name: &str) -> Result<(), ClientError> {
    let id = find(context, name).await?.id;
    let shards = context.client.write(&pb::CacheResetLostRequest { id }).await?.shards;
    let mut text = String::new();
    let mut objects = Vec::new();
    for shard in &shards {
        let slots = format_slots(&shard.slots);
        text += &format!("Shard {} is replaced by an empty one; lost slots: {slots}\n", shard.name);
        objects.push(json!({ "name": shard.name, "slots": slots }));
    }
    if shards.is_empty() {
        text = format!(
            "Every shard of {name} has a replica; if its member is lost, run `quorate recover` first\n"
        );
    }
    context.output.show(&json!({ "shards": objects }), text)
}

/// Returns the lines of a recovery's plan about what caches have lost. `is_lost` tells by the name of a group
/// whether it has no replica left, and is `None` if it is not affected.
pub fn lost_slots(caches: &[pb::Cache], is_lost: &dyn Fn(&str) -> Option<bool>) -> Vec<String> {
    let mut lines = Vec::new();
    for pb::Cache { name, shards, migrations, .. } in caches {
        // A plain cache lists no shards.
        if is_lost(name) == Some(true) && shards.iter().all(|shard| is_lost(&shard.name) == Some(true)) {
            lines.push(format!(
                "The cache {name} is lost as a whole. After the recovery, `quorate cache delete` frees its \
                 name and port"
            ));
            continue;
        }
        for shard in shards {
            let slots = if shard.slots.is_empty() { "none".into() } else { format_slots(&shard.slots) };
            lines.extend(is_lost(&shard.name).map(|is_lost| match is_lost {
                true => format!("Lost slots of the cache {name}: {slots}. After the recovery, `quorate cache reset-lost {name}` \
                     serves them again, empty"),
                false => format!("Slots of the cache {name} that may lack their last writes: {slots}"),
            }));
        }
        if *migrations > 0 && shards.iter().any(|shard| is_lost(&shard.name) == Some(false)) {
            lines.push(format!(
                "The cache {name} has been resharded. If a surviving replica has missed that, the slots that \
                 moved to its shard lose all their keys, also old ones. So keep the backups from before, and do \
                 not prune them: `quorate restore DIR --run RUN --only cache/{name} --as NAME` brings one back"
            ));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_after_a_resharding_warns_that_old_keys_can_be_lost() {
        let warns = |(migrations, is_lost)| {
            let cache = pb::Cache { migrations, shards: vec![Default::default()], ..Default::default() };
            lost_slots(&[cache], &|_| is_lost).concat().contains("lose all their keys")
        };
        assert_eq!([(1, Some(false)), (0, Some(false)), (1, None)].map(warns), [true, false, false]);
    }
}
