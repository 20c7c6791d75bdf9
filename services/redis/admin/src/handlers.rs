//! The gRPC service `Caches`. Its calls only change the directory or forward requests to a cache; the command
//! `quorate cache` combines these steps.

use std::sync::Arc;
use std::time::Duration;

use quorate_admin::guards::{Guard, is_forced};
use quorate_admin::{Caller, Service};
use quorate_api::proto::quorate as pb;
use quorate_group::cluster::assessment::Survey;
use quorate_kv::{
    CacheOptions, CacheSettings, CacheSpec, Command, Directory, DirectoryChange, DirectoryEntry, GroupKind,
    GroupSettings, levels,
};
use tonic::{Request, Response, Status, async_trait};

use crate::caches::{self, not_found, status_of};
use crate::users::reconcile;
use crate::{options, shards, succession};

pub struct CachesAdmin(pub Service);

fn port_of(number: u32) -> Result<u16, Status> {
    u16::try_from(number).map_err(|_| Status::invalid_argument("quorate: there is no such port"))
}

/// A message without options, as from a client of release 0.4, keeps the `current` ones.
fn spec_of(message: Option<pb::CacheSettings>, current: CacheOptions) -> Result<CacheSpec, Status> {
    let pb::CacheSettings { port, memory_bytes, replicas, copies, volatile, complete, options } =
        message.unwrap_or_default();
    let port = port_of(port)?;
    let options = match options {
        Some(it) => CacheOptions {
            shards: it.shards,
            is_proxy: it.proxy,
            memcached_port: port_of(it.memcached_port)?,
        },
        None => current,
    };
    if copies != 0 && volatile {
        return Err(Status::invalid_argument(
            "quorate: copies must be 0 under the durability none: only the leader has data",
        ));
    }
    Ok(CacheSpec {
        settings: GroupSettings { port, quota_bytes: memory_bytes, replicas, writes_per_second: 0 },
        cache: CacheSettings { copies, is_volatile: volatile, is_complete: complete },
        options,
    })
}

fn describe(caller: &Caller<'_>, directory: &Directory, name: &str) -> Option<pb::Cache> {
    let entry = directory.get(&GroupKind::Cache.name(name))?;
    let DirectoryEntry { id, settings, replicas, joining, leaving, .. } = entry.clone();
    let config = caller.config();
    let hosts = config.advertise_client_urls.iter().filter(|url| url.socket_path().is_none());
    let urls = hosts.map(|url| {
        let scheme = if url.is_secure() { "rediss" } else { "redis" };
        format!("{scheme}://{}", config.keyspace_url(settings.port, url).authority())
    });
    let settings = Some(caches::describe_settings(directory, entry));
    Some(pb::Cache {
        name: name.into(),
        id,
        settings,
        leader: 0,
        replicas,
        joining,
        leaving,
        urls: urls.collect(),
        shards: shards::describe(directory, id),
        resharding: directory.shard_map(id).and_then(shards::resharding),
        migrations: directory.shard_map(id).map_or(0, |map| map.generation),
    })
}

fn leader(survey: &Survey, id: u32) -> Option<u64> {
    let claim = |member: &u64| {
        let replica = survey.report(*member)?.replicas.get(&id)?;
        replica.is_leader.then_some((replica.last, *member))
    };
    survey.answers.keys().filter_map(claim).max().map(|(_, member)| member)
}

fn find(directory: &Directory, id: u32) -> Result<(&str, &DirectoryEntry), Status> {
    directory.live(GroupKind::Cache).find(|(_, entry)| entry.id == id).ok_or_else(not_found)
}

/// Finds a plain cache, or any shard of a sharded one.
fn find_group(directory: &Directory, id: u32) -> Result<&DirectoryEntry, Status> {
    let mut groups = directory.of_kind(GroupKind::Cache).map(|(_, entry)| entry);
    groups.find(|entry| entry.id == id && !directory.is_trashed(id)).ok_or_else(not_found)
}

async fn current_directory(caller: &Caller<'_>) -> Result<Arc<Directory>, Status> {
    caller.confirm_read().await?;
    Ok(caller.cluster().directory())
}

/// Like [`current_directory`], for a call that reaches the cache or shard `id`.
async fn directory_for(caller: &Caller<'_>, id: u32) -> Result<Arc<Directory>, Status> {
    caller.confirm_read().await?;
    caller.check_login(GroupKind::Cache, id).await?;
    Ok(caller.cluster().directory())
}

/// Changes the directory, and returns the cache `name` as it is afterwards.
async fn change(
    caller: &Caller<'_>,
    name: &str,
    change: DirectoryChange,
) -> Result<Option<pb::Cache>, Status> {
    caller.propose(&Command::Keyspace(change)).await?.outcome.map_err(status_of)?;
    Ok(describe(caller, &caller.cluster().directory(), name))
}

#[async_trait]
impl pb::caches_server::Caches for CachesAdmin {
    async fn cache_create(
        &self,
        request: Request<pb::CacheCreateRequest>,
    ) -> Result<Response<pb::CacheCreateResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        current_directory(&caller).await?;
        let spec = spec_of(request.settings, CacheOptions::default())?;
        if spec.cache.is_complete {
            return Err(Status::invalid_argument(
                "quorate: a new cache is not complete: it has no password yet",
            ));
        }
        let creation = caches::creation(caller.cluster(), &request.name, spec).await?;
        let cache = change(&caller, &request.name, creation).await?;
        if let Some(cache) = &cache {
            caches::service(caller.cluster())?.announce_creation(cache.id).await;
        }
        Ok(Response::new(pb::CacheCreateResponse { cache }))
    }

    async fn cache_list(
        &self,
        request: Request<pb::CacheListRequest>,
    ) -> Result<Response<pb::CacheListResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        let directory = current_directory(&caller).await?;
        let mut caches = Vec::new();
        for (name, _) in directory.live(GroupKind::Cache) {
            caches.extend(describe(&caller, &directory, name));
        }
        if request.leaders {
            let survey = &caller.cluster().survey(Duration::ZERO).await.survey;
            caches.iter_mut().for_each(|cache| cache.leader = leader(survey, cache.id).unwrap_or(0));
            for shard in caches.iter_mut().flat_map(|cache| &mut cache.shards) {
                shard.leader = leader(survey, shard.id).unwrap_or(0);
            }
        }
        Ok(Response::new(pb::CacheListResponse {
            caches,
            has_options: caller.cluster().node.level.get() >= levels::SHARDED_CACHES,
            has_client_certificates: options::has_client_certificates(caller.cluster()),
        }))
    }

    async fn cache_set(
        &self,
        request: Request<pb::CacheSetRequest>,
    ) -> Result<Response<pb::CacheSetResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, request) = self.0.admit(request)?;
        let directory = directory_for(&caller, request.id).await?;
        let (name, entry) = find(&directory, request.id)?;
        let current = directory.cache_spec(entry);
        let spec @ CacheSpec { settings, cache, .. } = spec_of(request.settings, current.options)?;
        let before = current.cache;
        if before.is_complete && (!cache.is_complete || cache.is_volatile != before.is_volatile) {
            return Err(Status::failed_precondition(
                "quorate: `complete` and `volatile` of a complete cache are fixed",
            ));
        }
        let alteration = caches::alteration(caller.cluster(), entry, spec).await?;
        options::check_memcached(caller.cluster(), entry.id, &current, &spec).await?;
        let wanted = directory.replicas_for(&settings);
        if wanted < directory.replicas_for(&entry.settings) {
            let groups = directory.cache_groups(entry.id);
            let is_this =
                |kind, other: &str| kind == GroupKind::Cache && groups.iter().any(|(own, _)| *own == other);
            caller
                .guard(Guard::Shrinking, is_forced, |survey| survey.against_shrinking(wanted, is_this))
                .await?;
        }
        // A new cache lacks the users of applications, and a restored one may have logins that are revoked by
        // now. Applications that change leave an incomplete cache out, so the users are set twice.
        let needs_users = cache.is_complete && !before.is_complete && directory.has_closed_keyspaces();
        if needs_users {
            reconcile(caller.cluster(), entry.id, name).await?;
        } else if !before.is_complete {
            shards::prepare(caller.cluster(), entry.id).await?;
        }
        options::prepare_resharding(caller.cluster(), entry.id, &current, &spec).await?;
        let explain = |error: Status| options::explain_failure(error, &current, &spec);
        options::lift_max_memory(caller.cluster(), entry.id, &current, &spec).await.map_err(explain)?;
        let cache = change(&caller, name, alteration).await.map_err(explain)?;
        if needs_users {
            reconcile(caller.cluster(), entry.id, name).await?;
        }
        if !before.is_complete && spec.options.shards > 0 && !spec.options.is_proxy {
            caches::service(caller.cluster())?.await_common_map(entry.id).await;
        }
        Ok(Response::new(pb::CacheSetResponse { cache }))
    }

    async fn cache_delete(
        &self,
        request: Request<pb::CacheDeleteRequest>,
    ) -> Result<Response<pb::CacheDeleteResponse>, Status> {
        let (caller, pb::CacheDeleteRequest { id }) = self.0.admit(request)?;
        let directory = directory_for(&caller, id).await?;
        let (name, _) = find(&directory, id)?;
        // A cache that was never completed has had no client.
        let trashed = quorate_admin::trash::move_of(caller.cluster(), id).await?;
        let trashed = trashed.filter(|_| directory.cache_settings(id).is_complete);
        change(&caller, name, trashed.unwrap_or(DirectoryChange::Remove { id })).await?;
        Ok(Response::new(pb::CacheDeleteResponse {}))
    }

    async fn cache_execute(
        &self,
        request: Request<pb::CacheExecuteRequest>,
    ) -> Result<Response<pb::CacheExecuteResponse>, Status> {
        let (caller, pb::CacheExecuteRequest { id, requests, routed }) = self.0.admit(request)?;
        let directory = directory_for(&caller, id).await?;
        find_group(&directory, id)?;
        let cluster = caller.cluster();
        shards::check_import(directory.shard_map(id).map_or(0, |map| map.shards.len()), &requests)?;
        let is_sharded = directory.shard_map(id).is_some();
        let replies = if routed && is_sharded {
            let service = caches::service(cluster)?;
            caller.patiently(service.execute_routed(id, requests)).await?.map_err(caches::unavailable)?
        } else {
            let replies = caller.patiently(caches::execute(cluster, id, requests.clone())).await??;
            if is_sharded
                && directory.cache_settings(id).is_complete
                && shards::may_change_shared_state(&requests)
            {
                shards::prepare_briefly(cluster, id).await;
            }
            replies
        };
        Ok(Response::new(pb::CacheExecuteResponse { replies }))
    }

    async fn cache_save(
        &self,
        request: Request<pb::CacheSaveRequest>,
    ) -> Result<Response<pb::CacheSaveResponse>, Status> {
        let (caller, pb::CacheSaveRequest { id, from, shard }) = self.0.admit(request)?;
        let directory = directory_for(&caller, id).await?;
        let entry = find_group(&directory, id)?;
        if !shard && directory.shard_map(directory.cache_of(id)).is_some() {
            return Err(Status::failed_precondition(
                "quorate: the cache is sharded now: repeat the command, with release 0.5 or later",
            ));
        }
        let replicas = [&entry.leaving[..], &entry.replicas].concat();
        let service = caches::service(caller.cluster())?;
        let (data, next) = service.export(id, replicas, from).await.map_err(caches::unavailable)?;
        Ok(Response::new(pb::CacheSaveResponse { data, next }))
    }

    async fn cache_reset_lost(
        &self,
        request: Request<pb::CacheResetLostRequest>,
    ) -> Result<Response<pb::CacheResetLostResponse>, Status> {
        let (caller, pb::CacheResetLostRequest { id }) = self.0.admit(request)?;
        let directory = directory_for(&caller, id).await?;
        let (name, _) = find(&directory, id)?;
        let is_lost = |entry: &DirectoryEntry| entry.replicas.is_empty() && entry.leaving.is_empty();
        let groups = directory.cache_groups(id);
        let survivors = Vec::from_iter(groups.iter().filter(|it| !is_lost(it.1)).map(|it| it.1.id));
        let mut shards = shards::describe(&directory, id);
        shards.retain(|shard| !survivors.contains(&shard.id));
        let first = match survivors.contains(&id) {
            true => id,
            false => succession::prepare(caller.cluster(), name, survivors).await?,
        };
        // The directory replaces the first shard only after the others.
        for shard in shards.iter().rev() {
            let replacement =
                caches::replacement(caller.cluster(), find_group(&directory, shard.id)?).await?;
            change(&caller, name, replacement).await?;
        }
        shards::prepare_briefly(caller.cluster(), first).await;
        Ok(Response::new(pb::CacheResetLostResponse { shards }))
    }
}
