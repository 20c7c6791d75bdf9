//! `/health`, `/livez` and `/readyz`: whether this member can serve, for load balancers and kubelets.
//!
//! | path | checks |
//! |---|---|
//! | `/health` | alarms, the leader, a linearizable read; with `serializable=true`, only alarms and a local read |
//! | `/health/cluster` | that every group and volume of the cluster is known to serve |
//! | `/livez` | a local read: if that fails, a restart may help |
//! | `/readyz` | data corruption, a local and a linearizable read, and that the member is not a learner |
//! | `/livez/CHECK`, `/readyz/CHECK` | only that check |
//!
//! `exclude=NAME` leaves out an alarm or a check. `verbose` lists the checks that succeeded. Failed checks
//! are always listed. `/readyz?include=NAME` adds a [check that a service has registered](ReadinessCheck).
//! While large states are being read after a start,
//! `/readyz` also fails the check `replicas`, which holds up a rolling restart. It fails the check `disk`
//! while the disk hangs, or while the member has dropped out for lack of space.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::Bytes;
use http::{Method, StatusCode, Uri, header};
use quorate_admin::ReadinessCheck;
use quorate_api::ApiError;
use quorate_group::cluster::assessment::{self, State as GroupState};
use quorate_kv::{KeyRange, Range};

use crate::keyspace::{KeyspaceReplica, moved};

#[derive(Clone, Copy)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
    Registered(&'static ReadinessCheck),
}

impl PartialEq for Check {
    fn eq(&self, other: &Check) -> bool {
        self.name() == other.name()
    }
}

/// How long health probes and metrics scrapes reuse a survey of the cluster. They need no authentication, so
/// they must not be able to trigger a new survey with every request.
pub const SURVEY_AGE: Duration = Duration::from_secs(1);

const LIVEZ: &[Check] = &[Check::SerializableRead];

const READYZ: &[Check] =
    &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

pub fn routes(group: &Arc<KeyspaceReplica>) -> Router {
    let mut router = Router::new().route("/health", any(health));
    if group.default_keyspace().is_none() {
        router = router.route("/health/cluster", any(cluster_health));
    }
    for (root, checks) in [("/livez", LIVEZ), ("/readyz", READYZ)] {
        let all = move |state, request| run(state, request, checks);
        router = router.route(root, any(all));
        for check in checks {
            let one = move |state, request| run(state, request, std::slice::from_ref(check));
            router = router.route(&format!("{root}/{}", check.name()), any(one));
        }
    }
    for check in group.shared.registry.readiness() {
        let one = move |state, request| async move { run(state, request, &[Check::Registered(check)]).await };
        router = router.route(&format!("/readyz/{}", check.name), any(one));
    }
    router.with_state(Arc::clone(group))
}

async fn health(State(group): State<Arc<KeyspaceReplica>>, request: Request) -> Response {
    if request.method() != Method::GET {
        return only_get();
    }
    let is_local = parameters(request.uri(), "serializable").any(|value| value == "true");
    let metrics = &group.shared.metrics;
    let count = |counter: &AtomicU64| counter.fetch_add(1, Ordering::Relaxed);
    match unhealthy(&group, request.uri(), is_local).await {
        None => {
            count(&metrics.health_success);
            (StatusCode::OK, r#"{"health":"true","reason":""}"#).into_response()
        }
        Some(reason) => {
            count(&metrics.health_failures);
            let body = format!("{{\"health\":\"false\",\"reason\":\"{reason}\"}}\n");
            (StatusCode::SERVICE_UNAVAILABLE, body).into_response()
        }
    }
}

/// Answers with the number of groups in each state. The answer has no group names, because the caller is not
/// authenticated.
async fn cluster_health(State(group): State<Arc<KeyspaceReplica>>, request: Request) -> Response {
    if request.method() != Method::GET {
        return only_get();
    }
    let assessed = group.cluster.survey(SURVEY_AGE).await;
    let groups = &assessed.groups;
    let refusing = assessed.refusals.values().filter(|it| it.keys().any(|cause| cause.is_failure())).count();
    let minority = assessed.survey.is_in_minority(group.cluster.member());
    let links = assessed.survey.links().broken().count();
    let serves = refusing == 0 && groups.iter().all(|group| group.state <= GroupState::UnderReplicated);
    let count = |state: GroupState| {
        format!("\"{}\":{}", state.name(), groups.iter().filter(|group| group.state == state).count())
    };
    let counts = GroupState::ALL.map(count).join(",");
    let tolerance = assessment::tolerance(groups).map_or(-1, |members| members as i64);
    let body = format!(
        "{{\"health\":\"{serves}\",\"tolerance\":{tolerance},\"groups\":{{{counts}}},\
         \"refusing\":{refusing},\"broken_links\":{links},\"minority\":{minority}}}\n"
    );
    let status = if serves { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Returns why the member is not healthy, or `None` if it is.
async fn unhealthy(group: &KeyspaceReplica, uri: &Uri, is_local: bool) -> Option<String> {
    let is_excluded = |alarm: &&str| parameters(uri, "exclude").any(|excluded| excluded == *alarm);
    if let Some(alarm) = alarms(group).into_iter().find(|alarm| !is_excluded(alarm)) {
        return Some(format!("ALARM {alarm}"));
    }
    if !is_local && group.replica.leadership.leader().is_none() {
        return Some("RAFT NO LEADER".to_owned());
    }
    let read = read(group, is_local).await;
    read.err().map(|error| format!("RANGE ERROR:{}", error.text()))
}

/// Returns the names of the alarms that are raised. `quorate follow` and a restore must reach their target
/// through a load balancer, so their alarms do not count.
fn alarms(group: &KeyspaceReplica) -> Vec<&'static str> {
    let alarms = group.maintenance().alarms.into_keys();
    alarms.filter(|alarm| !moved::is_of_import(alarm)).map(|alarm| alarm.kind.name()).collect()
}

async fn read(group: &KeyspaceReplica, is_local: bool) -> Result<(), ApiError> {
    if !is_local {
        group.confirm_read().await?;
    }
    let all = Bytes::from_static(b"\0");
    let range = KeyRange { key: all.clone(), end: all };
    let range = Range { range, limit: 1, keys_only: true, ..Range::default() };
    group.state.read().range(&range)?;
    Ok(())
}

fn disk_fault(group: &KeyspaceReplica) -> Option<&'static str> {
    let detector = group.node.peers.detector();
    let has_failed = detector.is_disk_stalled() || detector.condition().dropout.is_some();
    has_failed.then_some(if detector.condition().handicap.has_slow_disk { "it hangs" } else { "it is full" })
}

async fn is_waiting(group: &KeyspaceReplica, check: &ReadinessCheck) -> bool {
    let cluster = &group.cluster;
    let has_groups = cluster.directory().of_kind(check.kind).next().is_some();
    has_groups && (check.is_waiting)(&cluster.survey(SURVEY_AGE).await.groups, cluster.member())
}

/// Answers a health probe by running `checks`, adjusted by the URL's `include` and `exclude` parameters. The
/// response reports the checks that failed.
async fn run(State(group): State<Arc<KeyspaceReplica>>, request: Request, checks: &[Check]) -> Response {
    if request.method() != Method::GET {
        return only_get();
    }
    let uri = request.uri();
    let (mut report, mut is_good) = (String::new(), true);
    let optional = Vec::from_iter(group.shared.registry.readiness().into_iter().map(Check::Registered));
    if parameters(uri, "include").any(|name| optional.iter().all(|check| check.name() != name)) {
        let names =
            Vec::from_iter(optional.iter().rev().map(|check| format!("`{}`", check.name()))).join(" and ");
        return (StatusCode::BAD_REQUEST, format!("only the checks {names} can be included\n"))
            .into_response();
    }
    // The other checks would wait for their timeouts.
    if checks == READYZ
        && parameters(uri, "exclude").all(|excluded| excluded != "disk")
        && let Some(fault) = disk_fault(&group)
    {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("[-]disk failed: {fault}\n\n")).into_response();
    }
    let is_included = |check: &&Check| parameters(uri, "include").any(|name| name == check.name());
    let optional = Vec::from_iter(optional.iter().filter(is_included));
    for check in checks.iter().chain(optional) {
        if parameters(uri, "exclude").any(|excluded| excluded == check.name()) {
            continue;
        }
        // Writing to a string does not fail.
        let _ = match check.run(&group).await {
            Ok(()) => writeln!(report, "[+]{} ok", check.name()),
            Err(reason) => {
                is_good = false;
                writeln!(report, "[-]{} failed: {reason}", check.name())
            }
        };
    }
    let is_reading = checks == READYZ && group.node.unread_replicas.load(Ordering::Relaxed) > 0;
    if is_reading && parameters(uri, "exclude").all(|excluded| excluded != "replicas") {
        is_good = false;
        report += "[-]replicas failed: large states are still being read\n";
    }
    if !is_good {
        return (StatusCode::SERVICE_UNAVAILABLE, report + "\n").into_response();
    }
    let is_verbose = parameters(uri, "verbose").next().is_some();
    (StatusCode::OK, if is_verbose { report + "ok\n" } else { "ok\n".to_owned() }).into_response()
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
            Check::Registered(check) => check.name,
        }
    }

    async fn run(self, group: &KeyspaceReplica) -> Result<(), &'static str> {
        match self {
            Check::DataCorruption if alarms(group).contains(&"CORRUPT") => Err("alarm activated: CORRUPT"),
            Check::NonLearner if group.replica.is_learner() => Err("not supported for learner"),
            Check::Registered(check) if is_waiting(group, check).await => Err(check.failure),
            Check::DataCorruption | Check::NonLearner | Check::Registered(_) => Ok(()),
            Check::SerializableRead => read(group, true).await.map_err(ApiError::text),
            Check::LinearizableRead => read(group, false).await.map_err(ApiError::text),
        }
    }
}

/// Returns the values of a parameter of the query. A parameter without `=` has an empty value.
fn parameters<'a>(uri: &'a Uri, name: &str) -> impl Iterator<Item = &'a str> {
    let pairs = uri.query().unwrap_or_default().split('&');
    pairs.filter_map(move |pair| pair.strip_prefix(name)).filter_map(|rest| match rest {
        "" => Some(""),
        rest => rest.strip_prefix('='),
    })
}

/// Returns the response to methods other than `GET` on read-only paths.
pub fn only_get() -> Response {
    (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET")], "Method Not Allowed\n").into_response()
}
