//! Routes each request to its keyspace and its handler.
//!
//! | a client selects the keyspace by | |
//! |---|---|
//! | the port that it connects to | if a keyspace owns the port; a request that names another is refused |
//! | the header `quorate-keyspace: NAME` | for gRPC and plain HTTP |
//! | the host name that it asks for: `NAME.DOMAIN` | with `--keyspace-domain DOMAIN` |
//!
//! Everything else is for the default keyspace. Calls to a keyspace without a replica here are [passed
//! on](super::relay).

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{HeaderName, Request};
use parking_lot::Mutex;
use quorate_admin::pages::host;
use quorate_api::ApiError;
use quorate_budget::Client;
use quorate_kv::DEFAULT_KEYSPACE;

use super::http::{App, app};
use super::port_kind::PortKind;
use super::relay::{Relays, VIA, recall_client};
use super::{closing, tenancy};
use crate::grpc::backup;
use crate::grpc::cluster::AskedHost;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::routes::{RemoteKeyspace, Route};
use quorate_etcd_memory::KeyspaceMemory;
use quorate_node::groups::GroupId;

pub const KEYSPACE: HeaderName = HeaderName::from_static("quorate-keyspace");

/// How long a handler is kept after its last request. Unused handlers are dropped because each takes more
/// memory than an idle replica.
const APP_LIFETIME: Duration = Duration::from_secs(30);

/// Routes the requests of one port to their keyspaces.
#[derive(Clone)]
pub struct KeyspaceRouter {
    pub default: Arc<KeyspaceReplica>,
    /// The keyspace that owns the port; `None` if the port serves all keyspaces.
    own: Option<(Arc<str>, GroupId)>,
    /// True if this router receives the calls that other members relay here because they have no replica.
    is_tunnel: bool,
    /// The connection whose requests are routed, if it is one to a client port.
    client: Option<Client>,
    apps: Arc<Apps>,
}

/// The HTTP routers of the local keyspaces, and the routers that relay requests to other members.
struct Apps {
    /// The local handlers with the time of their last use, keyed by the replica's memory address and the kind
    /// of port. The group's id would not do as a key: a keyspace can leave this member and return while
    /// connections still refer to its former replica.
    here: Mutex<HashMap<(usize, PortKind), (App, Instant)>>,
    relays: Relays,
}

/// Where a request's keyspace is served: on this member, or on another.
pub enum Target {
    Here(Arc<KeyspaceReplica>),
    /// Another member serves the keyspace. The request's extensions hold a `RemoteKeyspace` that describes
    /// it.
    RemoteKeyspace,
}

impl KeyspaceRouter {
    /// Creates a router for all keyspaces. It finds the other keyspaces through the default keyspace.
    pub fn new(default: Arc<KeyspaceReplica>) -> Self {
        let apps =
            Apps { here: Mutex::default(), relays: Relays::new(&default.node, default.shared.registry) };
        KeyspaceRouter { default, own: None, is_tunnel: false, client: None, apps: Arc::new(apps) }
    }

    /// Returns a router for one keyspace only.
    pub fn to(&self, name: &str, id: GroupId) -> Self {
        KeyspaceRouter { own: Some((name.into(), id)), ..self.clone() }
    }

    /// Returns a router for calls that other members relay.
    pub fn for_members(&self) -> Self {
        KeyspaceRouter { is_tunnel: true, ..self.clone() }
    }

    /// Returns the router of one connection to a client port.
    pub fn for_client(&self, client: Client) -> Self {
        KeyspaceRouter { client: (!self.is_tunnel).then_some(client), ..self.clone() }
    }

    pub fn is_tunnel(&self) -> bool {
        self.is_tunnel
    }

    /// Returns the memory of the keyspace that [`choose`](Self::choose) has returned.
    pub fn memory_of<'a>(&'a self, target: &'a Result<Option<Target>, ApiError>) -> &'a Arc<KeyspaceMemory> {
        match target {
            Ok(Some(Target::Here(group))) => &group.memory,
            Ok(Some(Target::RemoteKeyspace)) => &self.default.shared.relay_memory,
            Ok(None) | Err(_) => &self.default.memory,
        }
    }

    /// Returns the keyspace that most requests on this port are for: the port's own, or else the default one.
    pub fn usual(&self) -> Arc<KeyspaceReplica> {
        let own = self.own.as_ref().and_then(|(name, _)| self.default.shared.keyspaces.get(name));
        own.unwrap_or_else(|| Arc::clone(&self.default))
    }

    /// Returns the target of a request, or `None` for the default keyspace.
    ///
    /// # Errors
    /// Returns [`ApiError::KeyspaceNotFound`] if there is no such keyspace. Returns
    /// [`ApiError::KeyspaceUnreachable`] if another member has relayed the request, but this member does
    /// not know the keyspace.
    pub fn choose<B>(&self, request: &mut Request<B>) -> Result<Option<Target>, ApiError> {
        if let Some(client) = &self.client {
            tenancy::admit(&self.default, client, request)?;
            if self.default.shared.registry.is_http_api(request.uri().path()) {
                request.extensions_mut().insert(client.clone());
            }
        }
        if let Some((name, id)) = &self.own {
            if self.names_another(name, request) {
                return Err(ApiError::OtherKeyspacesPort);
            }
            if tenancy::is_for_cluster(&self.default, name, request.uri().path()) {
                return Ok(Some(Target::Here(Arc::clone(&self.default))));
            }
            // Backup calls bypass the keyspace's users, so they are refused on the keyspace's own port.
            if backup::is_call(request.uri().path()) {
                return Err(ApiError::OnlyDefaultKeyspace);
            }
            // A connection to a keyspace's port can outlive that keyspace, and a new keyspace can have the
            // same name. So compare the id, too.
            let target = self.find(name, request)?.filter(|target| match target {
                Target::Here(group) => group.replica.id == *id,
                Target::RemoteKeyspace => {
                    request.extensions().get::<Arc<RemoteKeyspace>>().is_some_and(|remote| remote.id == *id)
                }
            });
            return target.map(Some).ok_or(ApiError::KeyspaceNotFound);
        }
        if let Some(name) = request.headers().get(&KEYSPACE) {
            let name = name.to_str().map_err(|_| ApiError::KeyspaceNotFound)?.to_owned();
            if self.is_tunnel {
                recall_client(request);
                let port = PortKind::of_path(request.uri().path());
                request.extensions_mut().insert(port);
                // A replica that is joining or leaving serves relayed calls, too.
                let keyspaces = &self.default.shared.keyspaces;
                let route = keyspaces.get(&name).map(Route::Here).or_else(|| keyspaces.route(&name));
                return Ok(Some(self.target(route.ok_or(ApiError::KeyspaceUnreachable)?, request)));
            }
            return self.find(&name, request);
        }
        let domain = &*self.default.node.config.keyspace_domain;
        if domain.is_empty() {
            return Ok(None);
        }
        let host = host(request.uri(), request.headers());
        let Some(name) = keyspace_of_host(host, domain) else { return Ok(None) };
        let (name, host) = (name.to_owned(), host.to_owned());
        request.extensions_mut().insert(AskedHost(host));
        self.find(&name, request)
    }

    /// Returns true if a request to the port of the keyspace `own` names another one.
    fn names_another<B>(&self, own: &str, request: &Request<B>) -> bool {
        if let Some(name) = request.headers().get(&KEYSPACE) {
            return name != own;
        }
        let domain = &*self.default.node.config.keyspace_domain;
        let exists =
            |name: &str| name == DEFAULT_KEYSPACE || self.default.shared.keyspaces.route(name).is_some();
        !domain.is_empty()
            && keyspace_of_host(host(request.uri(), request.headers()), domain)
                .is_some_and(|name| name != own && exists(name))
    }

    fn find<B>(&self, name: &str, request: &mut Request<B>) -> Result<Option<Target>, ApiError> {
        if name == DEFAULT_KEYSPACE {
            return Ok(None);
        }
        let route = self.default.shared.keyspaces.route(name).ok_or(ApiError::KeyspaceNotFound)?;
        Ok(Some(self.target(route, request)))
    }

    fn target<B>(&self, route: Route, request: &mut Request<B>) -> Target {
        match route {
            Route::Here(group) => Target::Here(group),
            Route::RemoteKeyspace(remote) => {
                if !self.is_tunnel {
                    request.headers_mut().remove(VIA);
                }
                closing::mark(&self.default, request.headers_mut());
                request.extensions_mut().insert(remote);
                request.extensions_mut().insert(self.clone());
                Target::RemoteKeyspace
            }
        }
    }

    /// Returns the handler of a keyspace's requests on this kind of port.
    pub fn app(&self, group: &Arc<KeyspaceReplica>, content: PortKind) -> App {
        let key = (address(group), content);
        if let Some((app, used_at)) = self.apps.here.lock().get_mut(&key) {
            *used_at = Instant::now();
            return app.clone();
        }
        let app = app(group, content);
        self.apps.here.lock().insert(key, (app.clone(), Instant::now()));
        app
    }

    /// Returns true if this kind of port may relay a request for `path`.
    pub(super) fn may_relay(&self, port: PortKind, path: &str) -> bool {
        port.may_relay(path, !self.default.node.config.listen_client_http_urls.is_empty())
    }

    /// Returns the handlers that relay requests for keyspaces without a replica here.
    pub fn relays(&self) -> &Relays {
        &self.apps.relays
    }

    /// Drops the handlers of keyspaces that are gone or idle. Calls in progress are not affected.
    pub fn forget_unused(&self, now: Instant) {
        let served = LazyCell::new(|| {
            HashSet::<_>::from_iter(self.default.shared.keyspaces.all().iter().map(address))
        });
        let is_served = |at| at == address(&self.default) || served.contains(&at);
        self.apps.here.lock().retain(|(at, _), (_, used_at)| now < *used_at + APP_LIFETIME && is_served(*at));
    }
}

fn address(group: &Arc<KeyspaceReplica>) -> usize {
    Arc::as_ptr(group).addr()
}

/// Returns `NAME` if `host` is `NAME.DOMAIN`.
fn keyspace_of_host<'h>(host: &'h str, domain: &str) -> Option<&'h str> {
    host.strip_suffix(domain)?.strip_suffix('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_is_the_label_before_the_domain() {
        let of = |host| keyspace_of_host(host, "etcd.example");
        assert_eq!(of("tenant-7.etcd.example"), Some("tenant-7"));
        assert_eq!([of("etcd.example"), of("xetcd.example"), of("127.0.0.1"), of("")], [None; 4]);
    }
}
