//! Gives each application that has a right to a cache a user in that cache.
//!
//! A cache checks its own users, so that it needs no other group for a login. Those whose names have the form
//! of an application's login are derived from the applications, and all others are left alone.

use quorate_admin::resources::StoredSecret;
use quorate_admin::{confirm_read, users};
use quorate_kv::application::{Credential, LOGIN_PREFIX, Privilege, Resource};
use quorate_kv::trust::SecretKind;
use quorate_kv::{GroupKind, original_name};
use quorate_node::Cluster;
use quorate_resp::Frame;
use tonic::Status;

use crate::caches::execute;

/// What a client of Sentinel needs. `ROLE` belongs to `@admin`, but changes nothing.
const SENTINEL_RULES: &[&str] = &["+sentinel", "+role"];

/// No application gets `@admin`: with `ACL SETUSER` it could outlast the revocation of its login.
fn rules(privilege: Privilege) -> &'static [&'static str] {
    match privilege {
        Privilege::Read => &[
            "+@read",
            "+@connection",
            "+@transaction",
            "+@pubsub",
            "-publish",
            "-spublish",
            "+info",
            "-@admin",
        ],
        Privilege::Write => &["+@all", "-@admin", "-flushall", "-flushdb", "-swapdb"],
        Privilege::Admin => &["+@all", "-@admin"],
    }
}

/// Runs one command as an operator. An error reply is `FailedPrecondition`.
pub async fn command(cluster: &Cluster, id: u32, words: &[&str]) -> Result<Frame, Status> {
    let mut request = Vec::new();
    quorate_resp::encode_request(words, &mut request);
    send(cluster, id, request).await
}

/// Like [`command`], for an encoded request.
pub async fn send(cluster: &Cluster, id: u32, request: Vec<u8>) -> Result<Frame, Status> {
    match Frame::parse(&execute(cluster, id, request.into()).await?) {
        Ok(Some((Frame::Error(why), _))) => {
            Err(Status::failed_precondition(format!("quorate: a cache answers: {}", why.escape_ascii())))
        }
        Ok(Some((frame, _))) => Ok(frame),
        _ => Err(Status::internal("quorate: a cache's reply is malformed")),
    }
}

/// See [`HasLogin`](quorate_admin::protection::HasLogin). A cache has no login if its user `default` may do
/// everything without a password. One that is not complete may be about to get a password.
pub async fn has_login(cluster: &Cluster, id: Option<u32>) -> bool {
    let directory = cluster.directory();
    let groups = directory
        .of_kind(GroupKind::Cache)
        .map(|(_, entry)| entry.id)
        .filter(|it| id.is_none_or(|id| id == *it));
    for cache in std::collections::BTreeSet::from_iter(groups.map(|group| directory.cache_of(group))) {
        if !directory.cache_settings(cache).is_complete {
            return true;
        }
        let Ok(Frame::Array(users)) = command(cluster, cache, &["ACL", "LIST"]).await else { return true };
        if !users.iter().any(|user| matches!(user, Frame::Bulk(line) if is_unrestricted_default(line))) {
            return true;
        }
    }
    false
}

/// Lists the hashed passwords of all caches, except the copies of applications' secrets.
pub async fn passwords(cluster: &Cluster) -> Result<Vec<StoredSecret>, Status> {
    let directory = cluster.directory();
    let mut passwords = Vec::new();
    for (name, entry) in Vec::from_iter(directory.of_kind(GroupKind::Cache)) {
        if directory.is_further_shard(entry.id) {
            continue;
        }
        let Frame::Array(users) = command(cluster, entry.id, &["ACL", "LIST"]).await? else {
            return Err(Status::internal("quorate: a cache does not list its users"));
        };
        for user in &users {
            let Frame::Bulk(line) = user else { continue };
            let line = String::from_utf8_lossy(line);
            let mut words = line.split(' ').skip(1);
            if words.next().is_some_and(|user| !is_login(user)) {
                let password = |hash| StoredSecret::new(SecretKind::CachePassword, original_name(name), hash);
                passwords.extend(words.filter(|word| word.starts_with('#')).map(password));
            }
        }
    }
    Ok(passwords)
}

fn is_unrestricted_default(line: &[u8]) -> bool {
    let has = |rule: &str| line.split(|byte| *byte == b' ').any(|word| word == rule.as_bytes());
    line.starts_with(b"user default ")
        && line.ends_with(b" +@all")
        && ["on", "nopass", "~*", "&*"].into_iter().all(has)
}

async fn wanted(cluster: &Cluster, cache: &str) -> Result<Vec<(Credential, Privilege)>, Status> {
    confirm_read(cluster).await?;
    let mut wanted = Vec::new();
    for application in users(cluster)?.applications().live().filter(|it| it.deletion().is_none()) {
        if let Some(privilege) = application.privilege(Resource::Cache, cache) {
            wanted.extend(application.credentials.iter().map(|credential| (credential.clone(), privilege)));
        }
    }
    Ok(wanted)
}

/// Brings the users of the cache `id` in line with the applications. If those change meanwhile, it starts
/// over, since it may have undone what another member has done for that change.
pub async fn reconcile(cluster: &Cluster, id: u32, name: &str) -> Result<(), Status> {
    let mut current = wanted(cluster, name).await?;
    loop {
        apply(cluster, id, &current).await?;
        if std::mem::replace(&mut current, wanted(cluster, name).await?) == current {
            // A resharding pauses in the trash, so a new shard may not become ready until the restore.
            if cluster.directory().is_trashed(id) {
                crate::shards::prepare_briefly(cluster, id).await;
                return Ok(());
            }
            return crate::shards::prepare(cluster, id).await;
        }
    }
}

async fn apply(cluster: &Cluster, id: u32, wanted: &[(Credential, Privilege)]) -> Result<(), Status> {
    let Frame::Array(existing) = command(cluster, id, &["ACL", "USERS"]).await? else {
        return Err(Status::internal("quorate: a cache does not list its users"));
    };
    for user in &existing {
        if let Frame::Bulk(user) = user
            && let Ok(user) = str::from_utf8(user)
            && is_login(user)
            && wanted.iter().all(|(credential, _)| credential.login != user)
        {
            command(cluster, id, &["ACL", "DELUSER", user]).await?;
        }
    }
    for (Credential { login, secret }, privilege) in wanted {
        let password = format!(">{}", String::from_utf8_lossy(&secret.0));
        let user = ["ACL", "SETUSER", login, "reset", "on", &password, "~*", "&*"];
        command(cluster, id, &[&user[..], rules(*privilege), SENTINEL_RULES].concat()).await?;
    }
    Ok(())
}

fn is_login(user: &str) -> bool {
    let suffix = user.strip_prefix(LOGIN_PREFIX).and_then(|rest| rest.split_once('.'));
    suffix.is_some_and(|(_, it)| {
        it.len() == quorate_admin::resources::LOGIN_DIGITS && it.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}
