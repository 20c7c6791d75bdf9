//! The registrations of services.

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, OnceLock};

use axum::Router;
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::{Call, ResponseFuture};
use quorate_api::schema::{Method, Schema};
use quorate_config::{Config, Url};
use quorate_group::cluster::assessment::Health;
use quorate_kv::{Directory, DirectoryEntry, GroupKind};
use quorate_node::Cluster;
use quorate_node::cluster::ServiceBuilder;

use crate::admission::Service;
use crate::console::{Console, File};
use crate::protection::HasLogin;
use crate::resources::Resources;
use crate::route::Route;

pub type BuildResult = Result<Box<dyn ServiceBuilder>, Box<dyn Error + Send + Sync>>;

/// All that a member needs to know about a service.
pub struct Registration {
    /// The kind of group that the service uses. The first service of a kind runs its replicas; a later one is
    /// another protocol over the same groups.
    pub kind: GroupKind,
    pub build: fn(&Config, &'static Registry) -> BuildResult,
    pub ports: &'static [Port],
    pub flags: &'static [Flag],
    pub apis: &'static [Api],
    pub http: Option<HttpApi>,
    pub readiness: &'static [ReadinessCheck],
    pub console: &'static [File],
    /// Describes a group for a backup; `None` if the service's data is not saved group by group.
    pub backup: Option<fn(&Directory, &DirectoryEntry) -> pb::saved_group::Kind>,
    pub resources: Option<&'static dyn Resources>,
    /// `None` if the service's groups have no logins of their own.
    pub has_login: Option<HasLogin>,
}

impl Registration {
    /// Returns a registration without any of the optional parts.
    pub const fn new(kind: GroupKind, build: fn(&Config, &'static Registry) -> BuildResult) -> Registration {
        Registration {
            kind,
            build,
            ports: &[],
            flags: &[],
            apis: &[],
            http: None,
            readiness: &[],
            console: &[],
            backup: None,
            resources: None,
            has_login: None,
        }
    }
}

/// A port for the clients of a protocol. Its flag, its validation, and its URLs under `quorate init` and
/// `quorate dev` follow from this. The service reads the URLs with [`Config::listen_urls`].
pub struct Port {
    pub flag: &'static str,
    pub help: &'static str,
    /// The port that the protocol's clients use by default.
    pub usual: u16,
    /// The distance from the client port under `quorate dev --client-port`. It is below 10.
    pub dev_offset: u16,
    /// `None` if `quorate dev` has flags for the protocol, and so announces it itself.
    pub dev_client: Option<DevClient>,
}

/// How `quorate dev` tells its user to reach a port.
pub struct DevClient {
    pub protocol: &'static str,
    /// The environment variable in which a command gets the URL, unless it is set already.
    pub variable: &'static str,
    /// Returns the URL for clients, given that of the listener.
    pub url: fn(&Url) -> String,
    /// Returns commands to try without TLS, given the URL for clients.
    pub examples: fn(&str) -> String,
}

/// A flag of `quorate serve` that only one service reads.
pub struct Flag {
    pub name: &'static str,
    pub default: &'static str,
    pub help: &'static str,
    /// Returns why a value is invalid.
    pub check: fn(&str) -> Result<(), &'static str>,
}

impl Flag {
    pub fn value<'a>(&self, config: &'a Config) -> &'a str {
        config.other_flags.get(self.name).map_or(self.default, String::as_str)
    }
}

/// Plain HTTP on the client ports, for the tools of another system. The service checks credentials and
/// quotas itself; a request's extensions have its connection's `quorate_budget::Client`.
pub struct HttpApi {
    /// The beginning of all its paths, with a slash at both ends.
    pub prefix: &'static str,
    pub routes: fn(&Arc<Cluster>) -> Router,
}

/// A gRPC service.
pub struct Api {
    pub name: &'static str,
    /// `None` for the APIs of the service that owns the client ports. It admits their calls itself, in the
    /// keyspace that they address, so the need of their routes does not count.
    pub dispatch: Option<fn(Service, Call) -> ResponseFuture>,
    pub routes: &'static [Route],
}

/// A check that `/readyz?include=NAME` adds, so that a rolling restart waits for a member's replicas.
pub struct ReadinessCheck {
    pub name: &'static str,
    /// The check passes while the cluster has nothing of this kind.
    pub kind: GroupKind,
    /// Returns true if the check fails on this member, given the health of all groups.
    pub is_waiting: fn(&[Health], u64) -> bool,
    pub failure: &'static str,
}

pub struct Registry {
    pub services: &'static [&'static Registration],
    methods: OnceLock<HashMap<&'static str, &'static Method>>,
    console: OnceLock<Console>,
}

impl Registry {
    pub const fn new(services: &'static [&'static Registration]) -> Registry {
        Registry { services, methods: OnceLock::new(), console: OnceLock::new() }
    }

    pub fn apis(&self) -> impl Iterator<Item = &'static Api> + use<> {
        self.services.iter().flat_map(|service| service.apis)
    }

    pub fn ports(&self) -> impl Iterator<Item = &'static Port> + use<> {
        self.services.iter().flat_map(|service| service.ports)
    }

    pub fn flags(&self) -> impl Iterator<Item = &'static Flag> + use<> {
        self.services.iter().flat_map(|service| service.flags)
    }

    pub fn http_apis(&self) -> impl Iterator<Item = &'static HttpApi> + use<> {
        self.services.iter().flat_map(|service| &service.http)
    }

    pub fn is_http_api(&self, path: &str) -> bool {
        self.http_apis().any(|api| path.starts_with(api.prefix))
    }

    pub fn readiness(&self) -> Vec<&'static ReadinessCheck> {
        self.services.iter().flat_map(|service| service.readiness).collect()
    }

    pub fn resources(&self) -> Vec<&'static dyn Resources> {
        self.services.iter().filter_map(|service| service.resources).collect()
    }

    pub fn console(&self) -> &Console {
        self.console.get_or_init(|| Console::new(self.services.iter().flat_map(|service| service.console)))
    }

    /// Returns the method for a path of the JSON gateway, such as `kv/range`.
    pub fn method(&self, path: &str) -> Option<&'static Method> {
        let methods = self.methods.get_or_init(|| {
            let routes = self.apis().flat_map(|api| api.routes.iter().map(|route| (api.name, route)));
            let find = |(service, route): (&str, &Route)| {
                let mut known = Schema::get().methods().iter();
                Some((route.path, known.find(|it| it.service == service && it.name == route.method)?))
            };
            routes.filter(|(_, route)| !route.path.is_empty()).filter_map(find).collect()
        });
        methods.get(path).copied()
    }
}
