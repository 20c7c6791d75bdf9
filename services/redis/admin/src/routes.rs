//! The routes of the administration of caches.

use std::sync::Arc;

use quorate_admin::{Api, Reach, Route, detail};
use quorate_api::proto::quorate as pb;
use quorate_kv::GroupKind;
use quorate_node::Cluster;

use crate::handlers::CachesAdmin;

pub const APIS: &[Api] = &[Api {
    name: pb::caches_server::NAME,
    dispatch: Some(|service, call| pb::caches_server::dispatch(Arc::new(CachesAdmin(service)), call)),
    routes: CACHES,
}];

const CACHES: &[Route] = &[
    Route::new("CacheCreate", "cache/create")
        .reach(Reach::Logins)
        .write()
        .event("cache create", detail!(|it: pb::CacheCreateRequest| cache(&it.name, it.settings))),
    Route::new("CacheList", "cache/list").open(),
    Route::new("CacheSet", "cache/set").withdraws_groups().reach(Reach::Named).event(
        "cache set",
        detail!(|it: pb::CacheSetRequest, cluster| cache(&name_of(cluster, it.id), it.settings)),
    ),
    Route::new("CacheDelete", "cache/delete")
        .withdraws_groups()
        .reach(Reach::Named)
        .event("cache delete", detail!(|it: pb::CacheDeleteRequest, cluster| name_of(cluster, it.id))),
    Route::new("CacheExecute", "cache/execute")
        .reach(Reach::Named)
        .write()
        .event("cache command", detail!(|it: pb::CacheExecuteRequest, cluster| commands(cluster, it))),
    Route::new("CacheSave", "cache/save").reach(Reach::Named),
    Route::new("CacheResetLost", "cache/reset-lost")
        .reach(Reach::Named)
        .event("cache reset-lost", detail!(|it: pb::CacheResetLostRequest, cluster| name_of(cluster, it.id))),
];

fn name_of(cluster: &Cluster, id: u32) -> String {
    let directory = cluster.directory();
    let found = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == id);
    found.map_or_else(|| format!("group {id}"), |(name, _)| name.into())
}

fn cache(name: &str, settings: Option<pb::CacheSettings>) -> String {
    let pb::CacheSettings { port, memory_bytes, replicas, copies, options, .. } =
        settings.unwrap_or_default();
    let options = options.map_or_else(String::new, |pb::CacheOptions { shards, proxy, memcached_port }| {
        format!(" shards={shards} proxy={proxy} memcached-port={memcached_port}")
    });
    format!("{name} port={port} memory={memory_bytes} replicas={replicas} copies={copies}{options}")
}

fn commands(cluster: &Cluster, request: &pb::CacheExecuteRequest) -> Option<String> {
    let commands = quorate_redis_host::administrative_commands(&request.requests)?;
    Some(format!("{}: {commands}", name_of(cluster, request.id)))
}
