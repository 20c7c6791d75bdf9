//! The part of RabbitMQ's management API that autoscalers and dashboards read, on the client ports.
//!
//! | path | answer |
//! |---|---|
//! | `/api/overview` | totals over the virtual hosts that the user may read |
//! | `/api/queues`, `/api/queues/VHOST` | their queues, or those that a [`Selection`] chooses |
//! | `/api/queues/VHOST/NAME` | one queue |
//!
//! An autoscaler would take a missing queue for an empty one. So an answer is complete, or it is an error.

mod answer;
mod selection;

use std::sync::Arc;
use std::time::Instant;

use axum::extract::State;
use axum::http::{HeaderMap, Method, Uri, header};
use axum::response::Response;
use axum::routing::any;
use axum::{Extension, Router};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::percent_decode_str;
use quorate_admin::{HttpApi, confirm_read, service, users};
use quorate_amqp_host::AmqpService;
use quorate_amqp_host::calls::{self, Request};
use quorate_amqp_host::directory::{self, name_for, name_for_clients};
use quorate_amqp_host::login::{self, Login};
use quorate_amqp_wire::Value;
use quorate_budget::Client;
use quorate_kv::application::Quota;
use quorate_kv::{Auth, DirectoryEntry, GroupKind};
use quorate_node::Cluster;
use quorate_queues::QueueSummary;
use serde_json::{Value as Json, json};

use crate::fields;
use answer::{Answer, Refusal};
use selection::Selection;

pub const API: HttpApi = HttpApi {
    prefix: "/api/",
    routes: |cluster| Router::new().route("/api/{*path}", any(serve)).with_state(Arc::clone(cluster)),
};

async fn serve(
    State(cluster): State<Arc<Cluster>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    client: Option<Extension<Client>>,
) -> Result<Response, Refusal> {
    if method != Method::GET && method != Method::HEAD {
        return Err(Refusal::ReadOnly);
    }
    let viewer = Viewer::log_in(cluster, &headers).await?;
    viewer.check_quotas(&client.map(|client| client.0).unwrap_or_default())?;
    let path = uri.path().trim_end_matches('/').split('/').skip(2);
    let segments = Vec::from_iter(path.map(|segment| percent_decode_str(segment).decode_utf8_lossy()));
    let query = uri.query().unwrap_or_default();
    let mut answer = Answer::new(&viewer.service.answers);
    match Vec::from_iter(segments.iter().map(AsRef::as_ref))[..] {
        ["overview"] => answer.push_json(&viewer.overview().await?)?,
        ["queues"] => viewer.list(&viewer.all_hosts(), query, &mut answer).await?,
        ["queues", host] => viewer.list(&[viewer.host(host)?], query, &mut answer).await?,
        ["queues", host, name] => answer.push_json(&viewer.queue(&viewer.host(host)?, name).await?)?,
        _ => return Err(Refusal::UnknownPath),
    }
    Ok(answer.finish())
}

/// A client that has logged in.
struct Viewer {
    cluster: Arc<Cluster>,
    service: Arc<AmqpService>,
    auth: Arc<Auth>,
    login: Login,
}

/// A virtual host that the viewer may read.
struct Host {
    name: String,
    entry: DirectoryEntry,
}

impl Viewer {
    async fn log_in(cluster: Arc<Cluster>, headers: &HeaderMap) -> Result<Viewer, Refusal> {
        // A member that lags would have outdated users, rights and virtual hosts.
        confirm_read(&cluster).await?;
        let (user, password) = basic_credentials(headers).unwrap_or_default();
        let login = match Login::check(&cluster, &user, Some(password.as_bytes())).await {
            Ok(login) => login,
            Err(login::Refusal::Wrong) => return Err(Refusal::NotAuthorized),
            Err(login::Refusal::Busy) => return Err(Refusal::Unavailable("the member is busy".into())),
        };
        Ok(Viewer { service: service(&cluster)?, auth: users(&cluster)?, cluster, login })
    }

    fn check_quotas(&self, client: &Client) -> Result<(), Refusal> {
        let Some(application) = self.auth.application_of(&self.login.principal(&self.auth)) else {
            return Ok(());
        };
        let Quota { connections, rate, .. } = application.quota;
        let Some(tenant) = client.join(&self.cluster.node.tenants, (application.id, "/api"), connections)
        else {
            client.end();
            return Err(Refusal::AboveQuota("the application is at its quota of connections"));
        };
        let is_within_rate = tenant.try_charge(rate, Instant::now());
        is_within_rate.then_some(()).ok_or(Refusal::AboveQuota("the application is above its rate"))
    }

    fn may_read(&self, host: &str) -> bool {
        self.login.privilege(&self.auth, host).is_some()
    }

    fn all_hosts(&self) -> Vec<Host> {
        let directory = self.cluster.directory();
        let readable = directory.live(GroupKind::VirtualHost).filter(|(name, _)| self.may_read(name));
        readable.map(|(name, entry)| Host { name: name.into(), entry: entry.clone() }).collect()
    }

    fn host(&self, given: &str) -> Result<Host, Refusal> {
        let name = name_for(given);
        if !self.may_read(name) {
            return Err(Refusal::NotAuthorized);
        }
        let entry = directory::find(&self.cluster.directory(), name).cloned().ok_or(Refusal::NotFound)?;
        Ok(Host { name: name.into(), entry })
    }

    async fn call(&self, host: &Host, request: Request) -> Result<calls::Response, Refusal> {
        self.service.call(&host.entry, request).await.map_err(|error| host.unavailable(error))
    }

    /// Visits the queues in the order of their names.
    async fn for_each_queue(
        &self,
        host: &Host,
        mut visit: impl FnMut(&QueueSummary) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let mut after = String::new();
        loop {
            let calls::Response::Queues { queues, has_more } =
                self.call(host, Request::Queues { after }).await?
            else {
                return Err(host.unexpected());
            };
            queues.iter().try_for_each(&mut visit)?;
            let Some(last) = queues.last().filter(|_| has_more) else { return Ok(()) };
            after = last.name.to_string();
        }
    }

    async fn queue(&self, host: &Host, name: &str) -> Result<Json, Refusal> {
        match self.call(host, Request::Queue { name: name.into(), messages: 0 }).await? {
            calls::Response::Queue(found) => Ok(describe(host, &found.ok_or(Refusal::NotFound)?.summary)),
            _ => Err(host.unexpected()),
        }
    }

    async fn list(&self, hosts: &[Host], query: &str, answer: &mut Answer) -> Result<(), Refusal> {
        let mut selection = Selection::parse(query).map_err(Refusal::BadRequest)?;
        answer.push(if selection.is_paginated() { r#"{"items":["# } else { "[" })?;
        let mut separator = "";
        for host in hosts {
            let visit = |queue: &QueueSummary| {
                if selection.takes(&queue.name) {
                    answer.push(std::mem::replace(&mut separator, ","))?;
                    answer.push_json(&describe(host, queue))?;
                }
                Ok(())
            };
            self.for_each_queue(host, visit).await?;
        }
        answer.push("]")?;
        if selection.is_paginated() {
            for (name, count) in selection.counts().map_err(Refusal::PageOutOfRange)? {
                answer.push(&format!(r#","{name}":{count}"#))?;
            }
            answer.push("}")?;
        }
        Ok(())
    }

    async fn overview(&self) -> Result<Json, Refusal> {
        let [mut connections, mut queues, mut consumers, mut ready, mut unacknowledged] = [0; 5];
        for host in self.all_hosts() {
            let add = |queue: &QueueSummary| {
                queues += 1;
                consumers += queue.consumers;
                ready += queue.ready;
                unacknowledged += queue.unacknowledged;
                Ok(())
            };
            self.for_each_queue(&host, add).await?;
            let calls::Response::Summary(summary) = self.call(&host, Request::Summary).await? else {
                return Err(host.unexpected());
            };
            connections += summary.census.connections;
        }
        Ok(json!({
            "product_name": "Quorate",
            "product_version": env!("CARGO_PKG_VERSION"),
            "rabbitmq_version": self.service.announced_version,
            "management_version": self.service.announced_version,
            "node": self.cluster.node.config.name,
            "disable_stats": true,
            "enable_queue_totals": true,
            "object_totals": { "connections": connections, "queues": queues, "consumers": consumers },
            "queue_totals": {
                "messages": ready + unacknowledged,
                "messages_ready": ready,
                "messages_unacknowledged": unacknowledged,
            },
        }))
    }
}

impl Host {
    fn unavailable(&self, why: impl std::fmt::Display) -> Refusal {
        Refusal::Unavailable(format!("vhost '{}': {why}", name_for_clients(&self.name)))
    }

    fn unexpected(&self) -> Refusal {
        self.unavailable("it has answered another request")
    }
}

/// Returns the user and the password of RFC 7617.
fn basic_credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let text = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = text.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    Some((user.into(), password.into()))
}

fn describe(host: &Host, queue: &QueueSummary) -> Json {
    let is_quorum = queue.arguments.get("x-queue-type") == Some(Value::from("quorum"));
    let policy =
        queue.defaults.fields().map(|(name, value)| (name.strip_prefix(b"x-").unwrap_or(name), value));
    json!({
        "name": *queue.name,
        "vhost": name_for_clients(&host.name),
        "type": if is_quorum { "quorum" } else { "classic" },
        "state": "running",
        "durable": queue.is_durable,
        "exclusive": queue.is_exclusive,
        "auto_delete": queue.is_auto_delete,
        "arguments": fields::to_json(queue.arguments.fields()),
        "effective_policy_definition": fields::to_json(policy),
        "consumers": queue.consumers,
        "messages": queue.ready + queue.unacknowledged,
        "messages_ready": queue.ready,
        "messages_unacknowledged": queue.unacknowledged,
    })
}
