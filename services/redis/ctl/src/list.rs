//! `quorate cache list`: the directory's entry of each cache, with the figures of its `INFO`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_cli::names::Names;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, format_quota, incomplete, names};
use quorate_client::memory::format_memory;
use quorate_client::{Client, ClientError};
use quorate_resp::Frame;
use serde_json::{Value, json};

use super::shards::{format_slots, progress};
use super::{reply, request, unfinished};

/// The number of caches whose `INFO` is requested concurrently.
const WINDOW: usize = 32;

/// How long the members may take to open a new port.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);
const PORT_INTERVAL: Duration = Duration::from_millis(50);

/// A cache's reply to Redis's `INFO` command, or the replies of its shards one after the other. It is empty
/// if the cache has not answered.
#[derive(Default)]
pub(super) struct Info(String);

impl Info {
    /// Returns the reply of a plain cache, or those of all shards, or none if one of them is missing.
    async fn read(client: Client, cache: pb::Cache) -> Info {
        let info = if cache.shards.is_empty() {
            Info::of_group(client, cache.name.clone(), cache.id, cache.leader).await
        } else {
            let all = Info::of_shards(&client, &cache).await;
            let is_whole = all.iter().all(|info| !info.0.is_empty());
            Info(all.into_iter().filter(|_| is_whole).map(|info| info.0).collect())
        };
        if info.is_importing() {
            eprintln!("quorate: an import into the cache {} is unfinished, so it serves no data", cache.name);
        }
        info
    }

    async fn of_shards(client: &Client, cache: &pb::Cache) -> Vec<Info> {
        let mut all = Vec::new();
        for window in cache.shards.chunks(WINDOW) {
            let ask = |it: &pb::CacheShard| {
                tokio::spawn(Info::of_group(client.clone(), it.name.clone(), it.id, it.leader))
            };
            let asked = Vec::from_iter(window.iter().map(ask));
            for answer in asked {
                all.push(answer.await.unwrap_or_default());
            }
        }
        all
    }

    async fn of_group(client: Client, name: String, id: u32, leader: u64) -> Info {
        let answer = match leader {
            0 => Err(ClientError::Input("it has no leader (see `quorate status`)".into())),
            _ => Info::ask(&client, id).await,
        };
        let warn = |error: &_| eprintln!("quorate: the cache {name} does not answer: {error}");
        answer.inspect_err(warn).unwrap_or_default()
    }

    pub(super) async fn ask(client: &Client, id: u32) -> Result<Info, ClientError> {
        match reply(&client.read(&request(id, &["INFO"])).await?)? {
            Frame::Bulk(text) => Ok(Info(String::from_utf8_lossy(&text).into_owned())),
            _ => Err(incomplete("text")),
        }
    }

    pub(super) fn is_importing(&self) -> bool {
        self.values("loading").any(|value| value == "1")
    }

    fn not_listening(&self) -> Vec<&str> {
        self.field("quorate_not_listening").unwrap_or_default().split_terminator(',').collect()
    }

    fn warn_of_members(&self, name: &str) {
        if self.field("aof_enabled") == Some("1")
            && self.values("aof_last_write_status").any(|it| it == "err")
        {
            eprintln!(
                "quorate: the cache {name} takes no new data, because a replica's disk is nearly full: free \
                 space there, or drain that member"
            );
        }
        for member in self.not_listening() {
            eprintln!(
                "quorate: {member} does not listen for the cache {name} (see its log): free the port there, or \
                 run `quorate cache set {name} --port PORT`"
            );
        }
    }

    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    fn used_bytes(&self) -> Option<u64> {
        self.values("used_memory").filter_map(|value| value.parse().ok()).reduce(u64::saturating_add)
    }

    fn keys(&self) -> Option<u64> {
        let count =
            |line: &str| line.strip_prefix("db")?.split_once(":keys=")?.1.split(',').next()?.parse().ok();
        (!self.0.is_empty()).then(|| self.0.lines().filter_map(count).fold(0, u64::saturating_add))
    }
}

/// Waits until all running members listen on a cache's port, and warns of those that do not.
pub(super) async fn await_port(client: &Client, id: u32, name: &str) {
    let begun = Instant::now();
    while let Ok(info) = Info::ask(client, id).await {
        if info.not_listening().is_empty() || begun.elapsed() > PORT_TIMEOUT {
            return info.warn_of_members(name);
        }
        tokio::time::sleep(PORT_INTERVAL).await;
    }
}

pub(super) async fn show(context: &Context, caches: &[pb::Cache]) -> Result<(), ClientError> {
    let names = Names::for_table(context).await?;
    let mut rows = Vec::new();
    let mut objects = Vec::new();
    for window in caches.chunks(WINDOW) {
        let ask = |cache: &pb::Cache| tokio::spawn(Info::read(context.client.clone(), cache.clone()));
        for (cache, asked) in window.iter().zip(Vec::from_iter(window.iter().map(ask))) {
            let info = asked.await.unwrap_or_default();
            if !cache.settings.unwrap_or_default().complete {
                eprintln!("quorate: {}", unfinished(&cache.name));
            }
            info.warn_of_members(&cache.name);
            if let Some(line) = progress(context, cache).await {
                eprintln!("{line}");
            }
            rows.push(row(cache, &info, &names));
            let mut json = in_json(cache);
            json["leader"] = cache.leader.into();
            json["used_bytes"] = info.used_bytes().into();
            json["importing"] = info.is_importing().into();
            json["keys"] = info.keys().into();
            json["durability"] = info.field("durability").into();
            json["reads"] = info.field("quorate_reads").into();
            json["eviction"] = info.field("maxmemory_policy").into();
            json["not_listening"] = info.not_listening().into();
            objects.push(json);
        }
    }
    let mut columns = vec![
        "NAME",
        "PORT",
        "USED",
        "MEMORY",
        "KEYS",
        "DURABILITY",
        "READS",
        "EVICTION",
        "COPIES",
        "LEADER",
        "REPLICAS",
    ];
    if caches.iter().any(|cache| cache.settings.is_some_and(|it| it.options.is_some())) {
        columns.extend(["SHARDS", "MEMCACHED"]);
        rows.iter_mut().zip(caches).for_each(|(row, cache)| row.extend(option_cells(cache)));
    }
    context.output.show_rows(&json!({ "caches": objects }), &columns, &rows, with_commas)
}

pub(super) async fn show_shards(context: &Context, cache: &pb::Cache) -> Result<(), ClientError> {
    if cache.shards.is_empty() {
        return Err(ClientError::Input(format!("the cache {} is not sharded", cache.name)));
    }
    let names = Names::for_table(context).await?;
    let mut rows = Vec::new();
    let mut objects = Vec::new();
    for (shard, info) in cache.shards.iter().zip(Info::of_shards(&context.client, cache).await) {
        rows.push(vec![
            shard.name.clone(),
            or_dash(info.used_bytes().map(format_memory)),
            format_memory(shard.memory_bytes),
            or_dash(info.keys().map(|keys| keys.to_string())),
            or_dash((shard.leader != 0).then(|| names.of(shard.leader))),
            names::replicas(&names, &shard.replicas, &shard.joining, &shard.leaving),
            or_dash((!shard.slots.is_empty()).then(|| format_slots(&shard.slots))),
        ]);
        let mut json = shard_in_json(shard);
        json["used_bytes"] = info.used_bytes().into();
        json["keys"] = info.keys().into();
        objects.push(json);
    }
    if let Some(line) = progress(context, cache).await {
        eprintln!("{line}");
    }
    let columns = ["SHARD", "USED", "MEMORY", "KEYS", "LEADER", "REPLICAS", "SLOTS"];
    context.output.show_rows(&json!({ "shards": objects }), &columns, &rows, with_commas)
}

fn or_dash(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| "-".into())
}

fn option_cells(cache: &pb::Cache) -> [String; 2] {
    let options = cache.settings.and_then(|it| it.options).unwrap_or_default();
    let proxy = if options.proxy { ",proxy" } else { "" };
    let state = if cache.resharding.is_some() { ",resharding" } else { "" };
    [
        or_dash((options.shards != 0).then(|| format!("{}{proxy}{state}", options.shards))),
        or_dash((options.memcached_port != 0).then(|| options.memcached_port.to_string())),
    ]
}

fn shard_in_json(shard: &pb::CacheShard) -> Value {
    json!({
        "name": shard.name,
        "id": shard.id,
        "slots": format_slots(&shard.slots),
        "memory_bytes": shard.memory_bytes,
        "leader": shard.leader,
        "replicas": shard.replicas,
        "joining": shard.joining,
        "leaving": shard.leaving,
    })
}

fn row(cache: &pb::Cache, info: &Info, names: &Names) -> Vec<String> {
    let settings = cache.settings.unwrap_or_default();
    let durability = match settings.complete {
        false => Some("(incomplete)"),
        true if info.is_importing() => Some("(importing)"),
        true => info.field("durability"),
    };
    let union = |first: &[u64], of: fn(&pb::CacheShard) -> &[u64]| {
        Vec::from_iter(BTreeSet::from_iter(cache.shards.iter().flat_map(of).chain(first).copied()))
    };
    let leaders = union(&[cache.leader], |it| std::slice::from_ref(&it.leader));
    vec![
        cache.name.clone(),
        settings.port.to_string(),
        or_dash(info.used_bytes().map(format_memory)),
        format_quota(settings.memory_bytes),
        or_dash(info.keys().map(|keys| keys.to_string())),
        or_dash(durability.map(String::from)),
        or_dash(info.field("quorate_reads").map(String::from)),
        or_dash(info.field("maxmemory_policy").map(String::from)),
        match settings.copies {
            _ if settings.volatile => "1".into(),
            0 => "all".into(),
            copies => copies.to_string(),
        },
        or_dash((!leaders.contains(&0)).then(|| names::replicas(names, &leaders, &[], &[]))),
        names::replicas(
            names,
            &union(&cache.replicas, |it| &it.replicas),
            &union(&cache.joining, |it| &it.joining),
            &union(&cache.leaving, |it| &it.leaving),
        ),
    ]
}

pub(super) fn in_json(cache: &pb::Cache) -> Value {
    let settings = cache.settings.unwrap_or_default();
    let options = settings.options.unwrap_or_default();
    json!({
        "name": cache.name,
        "id": cache.id,
        "port": settings.port,
        "url": cache.urls.first(),
        "memory_bytes": settings.memory_bytes,
        "copies": settings.copies,
        "complete": settings.complete,
        "replicas": cache.replicas,
        "joining": cache.joining,
        "leaving": cache.leaving,
        "shards": Vec::from_iter(cache.shards.iter().map(shard_in_json)),
        "slots_to_move": cache.resharding.map(|it| it.slots_to_move),
        "proxy": options.proxy,
        "memcached_port": options.memcached_port,
    })
}
