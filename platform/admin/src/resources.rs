//! A service's part in applications and in the trash.
//!
//! Every method may be repeated, and may run on several members at once.

use std::collections::BTreeSet;
use std::net::TcpListener;

use std::sync::Arc;

use quorate_api::proto::quorate as pb;
use quorate_config::Url;
use quorate_kv::application::{Application, PORTS, Resource};
use quorate_kv::trust::SecretKind;
use quorate_kv::{Deletion, DirectoryEntry, original_name};
use quorate_node::Cluster;
use tonic::{Status, async_trait};

use crate::trash::{self, Item};

/// The distance between two such ports if the members share a host, and each adds an offset.
const SHARED_HOST_STEP: usize = 100;

/// The number of random hexadecimal digits at the end of a login, and in a secret.
pub const LOGIN_DIGITS: usize = 12;
pub const SECRET_DIGITS: usize = 40;

pub type Variables = Vec<(&'static str, String)>;

/// What the clients of an application are told.
pub struct Access<'a> {
    pub application: &'a str,
    pub login: &'a str,
    pub secret: &'a str,
    /// The path of the authority's certificate on the client's machine.
    pub ca_file: Option<&'a str>,
    /// The host of a load balancer.
    pub host: Option<&'a str>,
}

impl Access<'_> {
    /// Returns a client URL of each member, this member's first, or the one of the load balancer.
    pub fn client_urls(&self, cluster: &Cluster) -> Vec<Url> {
        let members = cluster.members();
        let mut members = Vec::from_iter(members.iter());
        members.sort_by_key(|member| (member.id != cluster.member(), &member.name));
        let is_tcp = |url: &Url| url.socket_path().is_none();
        let urls =
            members.iter().filter_map(|it| it.client_urls.iter().flat_map(|url| url.parse()).find(is_tcp));
        match self.host {
            Some(host) => urls.take(1).map(|url| url.with_host(host)).collect(),
            None => urls.collect(),
        }
    }

    /// Returns the variable that names the authority's certificate, if `url` needs one.
    pub fn ca_variable(&self, name: &'static str, url: &Url) -> Option<(&'static str, String)> {
        self.ca_file.filter(|_| url.is_secure()).map(|path| (name, path.to_owned()))
    }
}

/// A secret, or the hash of one, that the members' disks have.
pub struct StoredSecret {
    pub kind: SecretKind,
    /// The name of what has the secret.
    pub name: String,
    /// Changes when the secret is replaced, and only then.
    pub identity: Vec<u8>,
}

impl StoredSecret {
    pub fn new(kind: SecretKind, name: &str, identity: impl AsRef<[u8]>) -> StoredSecret {
        StoredSecret { kind, name: name.into(), identity: identity.as_ref().into() }
    }
}

/// The resources of one kind. The defaults of the trash suit a resource that is a group.
#[async_trait]
pub trait Resources: Sync {
    fn resource(&self) -> Resource;

    /// Measures what an application of this name owns, including what was moved to the trash alone.
    async fn usage(
        &self,
        cluster: &Arc<Cluster>,
        application: &str,
    ) -> Result<Vec<pb::ResourceUsage>, Status>;

    /// Lists, as `KIND/NAME`, what else an application of this name would own. It counts towards no quota.
    async fn unmeasured(&self, _cluster: &Arc<Cluster>, _application: &str) -> Result<Vec<String>, Status> {
        Ok(Vec::new())
    }

    /// Deletes for good what an application has taken to the trash besides its items.
    async fn purge_unmeasured(
        &self,
        _cluster: &Arc<Cluster>,
        _application: &Application,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Creates what every application begins with, unless it exists.
    async fn create(
        &self,
        cluster: &Arc<Cluster>,
        request: &pb::ApplicationCreateRequest,
    ) -> Result<(), Status>;

    /// Brings what the service stores itself in line with an application's phase, credentials and grants.
    async fn follow(&self, _cluster: &Arc<Cluster>, _application: &Application) -> Result<(), Status> {
        Ok(())
    }

    /// Lists the service's own secrets, linearizably, including those in the trash.
    async fn secrets(&self, _cluster: &Arc<Cluster>) -> Result<Vec<StoredSecret>, Status> {
        Ok(Vec::new())
    }

    /// Fails if the application owns something that must not be deleted.
    async fn check_deletion(&self, _cluster: &Arc<Cluster>, _application: &str) -> Result<(), Status> {
        Ok(())
    }

    /// Returns the environment variables from which the service's clients read their settings.
    fn variables(&self, cluster: &Cluster, access: &Access<'_>) -> Variables;

    /// Lists the trash as this member knows it, without waking a group.
    fn trashed(&self, cluster: &Cluster) -> Vec<Item> {
        self.resource().group_kind().map(|kind| trash::groups(cluster, kind)).unwrap_or_default()
    }

    /// Like `trashed`, but linearizable. The caller has confirmed the directory.
    async fn confirmed_trash(&self, cluster: &Arc<Cluster>) -> Result<Vec<Item>, Status> {
        Ok(self.trashed(cluster))
    }

    /// Restores an item. What has its name now goes to the trash with `replaced`; without it, this fails.
    async fn restore(
        &self,
        cluster: &Arc<Cluster>,
        item: &Item,
        port: u16,
        replaced: Option<Deletion>,
    ) -> Result<(), Status> {
        trash::restore_group(cluster, item, port, replaced).await
    }

    /// Is called before an item leaves the trash, alone or with its application.
    async fn prepare_restore(&self, _cluster: &Arc<Cluster>, _item: &Item) -> Result<(), Status> {
        Ok(())
    }

    /// Fails if a part of a deleted application must stay. The application can then still be restored.
    async fn check_purge(
        &self,
        _cluster: &Arc<Cluster>,
        _item: &Item,
        _is_forced: bool,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Deletes an item for good, unless it has been restored meanwhile.
    async fn purge(&self, cluster: &Arc<Cluster>, item: &Item, _is_forced: bool) -> Result<(), Status> {
        trash::purge_group(cluster, item).await
    }
}

/// A group that counts towards the quotas of an application.
pub struct OwnedGroup {
    /// The name in the directory, without the kind's prefix.
    pub name: String,
    pub entry: DirectoryEntry,
    resource: Resource,
}

impl OwnedGroup {
    pub fn usage(&self, bytes: Option<u64>) -> pb::ResourceUsage {
        let name = original_name(&self.name);
        pb::ResourceUsage {
            kind: self.resource.noun().into(),
            name: name.into(),
            bytes: bytes.unwrap_or(0),
            measured: bytes.is_some(),
            partitions: 0,
            trashed: name != self.name,
        }
    }
}

pub fn owned_groups(cluster: &Cluster, resource: Resource, application: &str) -> Vec<OwnedGroup> {
    let directory = cluster.directory();
    let all = resource.group_kind().into_iter().flat_map(|kind| directory.of_kind(kind));
    all.filter(|(name, _)| resource.is_owned_by(application, original_name(name)))
        .filter(|(_, entry)| directory.trash().get(&entry.id).is_none_or(|it| it.deletion.is_alone()))
        .map(|(name, entry)| OwnedGroup { name: name.into(), entry: entry.clone(), resource })
        .collect()
}

pub fn free_port(cluster: &Cluster) -> Result<u16, Status> {
    Ok(free_ports(cluster, 1)?[0])
}

/// Returns `count` ports that this member can bind, and that no group has or would get back from the trash.
pub fn free_ports(cluster: &Cluster, count: usize) -> Result<Vec<u16>, Status> {
    let config = &cluster.node.config;
    let directory = cluster.directory();
    let in_use = directory.iter().map(|(_, entry)| entry.settings.port);
    let in_use = in_use.chain(directory.sharding().memcached_ports.values().copied());
    let taken = BTreeSet::from_iter(in_use.chain(directory.trash().values().map(|it| it.port)));
    let can_bind = |port| {
        let mut addresses =
            config.listen_client_urls.iter().filter_map(|url| config.keyspace_url(port, url).bind_address());
        addresses.all(|address| TcpListener::bind(address).is_ok())
    };
    let step = if config.first_client_port.is_some() { SHARED_HOST_STEP } else { 1 };
    let free = PORTS.step_by(step).filter(|port| !taken.contains(port) && can_bind(*port));
    let free = Some(Vec::from_iter(free.take(count))).filter(|free| free.len() == count);
    free.ok_or_else(|| Status::resource_exhausted(format!("quorate: no port in {PORTS:?} is free")))
}

/// Returns up to 64 hexadecimal digits from the system's secure random number generator.
pub fn random_digits(count: usize) -> Result<String, Status> {
    let random = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new());
    let bytes = random.map_err(|_| Status::internal("quorate: the system gives no random numbers"))?.expose();
    Ok(hex_simd::encode_to_string(&bytes[..count / 2], hex_simd::AsciiCase::Lower))
}
