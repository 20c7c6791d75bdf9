//! Turns a call into an event.
//!
//! A call leaves an event if it is admitted, and then succeeds or ends without a certain outcome. So a caller
//! without the right cannot fill the event log, and a caller cannot avoid its event by disconnecting. A call
//! with a stream of responses succeeds when that stream begins, unless its route has a late outcome.

use std::any::Any;
use std::sync::Arc;

use http::Extensions;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use quorate_api::rpc::{Call, ResponseFuture};
use quorate_kv::Principal;
use quorate_node::Cluster;
use quorate_node::events::Actor;
use quorate_node::ports::ConnectionInfo;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::route::{Describe, Route};

struct Audit {
    cluster: Arc<Cluster>,
    action: &'static str,
    describe: Describe,
    admitted: Mutex<Option<(Actor, String)>>,
}

impl Audit {
    fn finish(&self, code: Code) {
        let is_uncertain =
            matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Aborted);
        if let Some((actor, detail)) =
            self.admitted.lock().take().filter(|_| code == Code::Ok || is_uncertain)
        {
            self.cluster.node.events.record(&actor, self.action, &detail, is_uncertain);
        }
    }
}

impl Drop for Audit {
    fn drop(&mut self) {
        self.finish(Code::Cancelled);
    }
}

/// Serves a call with `dispatch`, and records its event if the route has one.
pub fn audited(
    cluster: &Arc<Cluster>,
    route: &Route,
    mut call: Call,
    dispatch: impl FnOnce(Call) -> ResponseFuture,
) -> ResponseFuture {
    let Some((action, describe)) = route.event else { return dispatch(call) };
    let audit =
        Arc::new(Audit { cluster: Arc::clone(cluster), action, describe, admitted: Mutex::default() });
    call.request.extensions_mut().insert(Arc::clone(&audit));
    let response = dispatch(call);
    let has_late_outcome = route.has_late_outcome;
    Box::pin(async move {
        let response = response.await;
        let status = Status::from_header_map(response.headers());
        if status.is_none() && has_late_outcome {
            return response.map(|body| finish_at_end(audit, body));
        }
        audit.finish(status.map_or(Code::Ok, |status| status.code()));
        response
    })
}

fn finish_at_end(audit: Arc<Audit>, body: Body) -> Body {
    Body::new(body.map_frame(move |frame| {
        if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map) {
            audit.finish(status.code());
        }
        frame
    }))
}

/// Notes that a call has been admitted. `keyspace` is the one that it addresses, unless that is the default.
pub fn on_admitted(
    extensions: &Extensions,
    request: &dyn Any,
    principal: Option<&Principal>,
    keyspace: Option<&str>,
) {
    let Some(audit) = extensions.get::<Arc<Audit>>() else { return };
    let Some(mut detail) = (audit.describe)(request, &audit.cluster) else { return };
    if let Some(keyspace) = keyspace {
        detail = format!("in keyspace {keyspace}{}{detail}", if detail.is_empty() { "" } else { ": " });
    }
    let user = match principal {
        Some(Principal::User { name, .. } | Principal::ClusterUser { name, .. }) => str::from_utf8(name).ok(),
        _ => None,
    };
    let actor = actor(user, extensions);
    // If the member is killed during the call, only this line says who made it.
    let address = actor.address.map(|ip| ip.to_canonical().to_string());
    tracing::info!(
        call = audit.action,
        detail = format!("{detail:.300}"),
        user = actor.user,
        address,
        "a call begins"
    );
    *audit.admitted.lock() = Some((actor, detail));
}

/// Returns a user with the address from which a call has come.
pub fn actor(user: Option<&str>, extensions: &Extensions) -> Actor {
    Actor::client(user, extensions.get::<Arc<ConnectionInfo>>().and_then(|info| info.address))
}
