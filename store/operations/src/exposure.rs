//! Names the secrets that a removed member's disk has, until each is replaced or the disk is erased.
//!
//! The leader records the digests of all secrets once the disk can learn no more of them. That is at the
//! removal, or in a cluster with its own authority when that has been replaced: until then, the disk can act
//! as `root`. Afterwards the leader strikes out those that no longer exist. What is in the trash counts.
//!
//! The cluster replaces none by itself, because only the operator can give clients the new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_admin::resources::StoredSecret;
use quorate_admin::{Registry, confirm_read, propose, users};
use quorate_kv::trust::{ExposedSecret, SecretKind, TrustChange};
use quorate_kv::{Auth, Command, DirectoryChange, Secret, levels};
use quorate_node::Cluster;
use quorate_node::workers::report_failure;
use ring::digest::{SHA256, digest};
use tokio::time::sleep;
use tonic::Status;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Reading the secrets wakes groups, so it is done only after an event, and at this interval.
const READ_INTERVAL: Duration = Duration::from_secs(60);

/// What the status calls each kind, with the remedy.
const KINDS: [(SecretKind, &str); 6] = [
    (SecretKind::Application, "the secrets of these applications (`quorate app rotate`)"),
    (SecretKind::AccessKey, "these access keys (`quorate files key delete`)"),
    (SecretKind::Password, "the hashed passwords of these users (`quorate user passwd`)"),
    (SecretKind::CachePassword, "hashed passwords of these caches (`quorate cache set --new-password`)"),
    (SecretKind::MasterKey, "these master keys (`quorate files master-key`)"),
    (SecretKind::BucketKey, "the encryption keys of these buckets (copy the objects to new ones)"),
];

fn secrets_of(auth: &Auth) -> Vec<StoredSecret> {
    let mut secrets = Vec::new();
    for application in auth.applications().all() {
        let secret = |login: &str| StoredSecret::new(SecretKind::Application, &application.name, login);
        secrets.extend(application.credentials.iter().map(|it| secret(&it.login)));
    }
    for (name, user) in auth.users() {
        if user.password.as_ref().is_some_and(|it| !it.0.is_empty() && *it != Secret::LOCKED) {
            secrets.push(StoredSecret::new(SecretKind::Password, name, user.password_revision.to_le_bytes()));
        }
    }
    secrets
}

fn entry(StoredSecret { kind, name, identity }: StoredSecret) -> (u64, ExposedSecret) {
    let hash = digest(&SHA256, &[&[kind as u8][..], name.as_bytes(), &[0][..], &identity[..]].concat());
    let first = hash.as_ref().first_chunk().expect("a SHA-256 has 32 bytes");
    (u64::from_le_bytes(*first), ExposedSecret { kind, name })
}

/// Strikes out the replaced secrets, and records the present ones unless this many removals are covered.
///
/// # Errors
/// Fails if a group with secrets does not answer.
pub async fn update(cluster: &Arc<Cluster>, registry: &Registry, removals: u64) -> Result<(), Status> {
    let change = |change| propose(cluster, Command::Keyspace(DirectoryChange::Trust(change)));
    confirm_read(cluster).await?;
    let known = cluster.directory().trust().exposure.clone();
    let mut stored = secrets_of(&*users(cluster)?);
    for resources in registry.resources() {
        stored.extend(resources.secrets(cluster).await?);
    }
    let secrets = BTreeMap::from_iter(stored.into_iter().map(entry));
    let replaced = Vec::from_iter(known.secrets.into_keys().filter(|it| !secrets.contains_key(it)));
    if !replaced.is_empty() {
        change(TrustChange::Replaced(replaced)).await?;
    }
    if removals > known.removals {
        change(TrustChange::Expose { removals, secrets }).await?;
    }
    Ok(())
}

/// Returns the number of removals that the record must cover, if it covers fewer.
fn unrecorded(cluster: &Cluster) -> Option<u64> {
    let directory = cluster.directory();
    let due = match cluster.node.config.authority {
        Some(_) => directory.trust().settled_removals,
        None => cluster.members().removed().len() as u64,
    };
    (due > directory.trust().exposure.removals && cluster.node.level.get() >= levels::TRUST).then_some(due)
}

fn newest_event(cluster: &Cluster) -> Option<u64> {
    cluster.read_meta(|meta| Some(meta.events.as_ref()?.iter().next_back()?.0)).flatten()
}

pub async fn run(cluster: Arc<Cluster>, registry: &'static Registry) {
    let mut last_read: Option<(Option<u64>, Instant)> = None;
    loop {
        sleep(CHECK_INTERVAL).await;
        if !cluster.first.leadership.is_leader() {
            continue;
        }
        let removals = unrecorded(&cluster);
        let event = newest_event(&cluster);
        let is_fresh = last_read.is_some_and(|(seen, at)| seen == event && at.elapsed() < READ_INTERVAL);
        if removals.is_none() && (is_fresh || cluster.directory().trust().exposure.secrets.is_empty()) {
            continue;
        }
        match update(&cluster, registry, removals.unwrap_or(0)).await {
            Ok(()) => last_read = Some((event, Instant::now())),
            Err(status) => {
                report_failure(format_args!("the exposed secrets are not listed: {}", status.message()));
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

pub fn warnings(cluster: &Cluster) -> Vec<String> {
    let directory = cluster.directory();
    let is_for_root = cluster.users().is_some_and(|auth| auth.is_enabled());
    let mut warnings = Vec::new();
    for (kind, what) in KINDS {
        let secrets = directory.trust().exposure.secrets.values().filter(|it| it.kind == kind);
        let names = Vec::from_iter(BTreeSet::from_iter(secrets.map(|it| it.name.as_str())));
        // While authentication is off, everybody sees the status.
        let names = match names.len() {
            0 => continue,
            count if kind == SecretKind::AccessKey && !is_for_root => format!("the oldest {count}"),
            _ => names.join(", "),
        };
        warnings.push(format!("A removed member's disk has {what}: {names}."));
    }
    if unrecorded(cluster).is_some() && !directory.is_empty() {
        warnings.push("A removed member's disk may have secrets that are not listed yet.".into());
    }
    if !warnings.is_empty() {
        warnings.push("Replace these secrets, or erase that disk and run `quorate authority erased`.".into());
    }
    warnings
}
