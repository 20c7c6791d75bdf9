//! Keeps applications apart, on the member to which they connect: a member that serves a relayed call knows
//! neither its connection nor its kind of port.

use std::time::Instant;

use http::Request;
use quorate_api::ApiError;
use quorate_api::proto::quorate::TransactionCommitRequest;
use quorate_api::rpc::Rpc;
use quorate_budget::Client;

use crate::grpc::credentials;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::authenticator::Credentials;

/// Counts a request towards the quotas of its application, and enforces `--protect-metrics`.
pub fn admit<B>(default: &KeyspaceReplica, client: &Client, request: &Request<B>) -> Result<(), ApiError> {
    if !default.authenticator.is_enabled() {
        return Ok(());
    }
    let auth = default.authenticator.auth();
    let identify = || default.identify(|| credentials::of(request.headers(), request.extensions()));
    if default.node.config.protects_metrics && request.uri().path() == "/metrics" {
        return Ok(auth.check_root(&identify()?)?);
    }
    if auth.applications().is_empty() {
        return Ok(());
    }
    // The gateway also takes a token from these headers.
    let others =
        ["grpc-metadata-token", "grpc-metadata-authorization", "authorization", "sec-websocket-protocol"];
    let by_header = |name: &str| {
        let token = request.headers().get(name)?.as_bytes().rsplit(|byte| b" ,".contains(byte)).next();
        default.identify(|| Credentials { token, certificate_name: None }).ok()
    };
    let mut principals = identify().into_iter().chain(others.into_iter().filter_map(by_header));
    let Some(application) = principals.find_map(|principal| auth.application_of(&principal)) else {
        return Ok(());
    };
    let quota = application.quota;
    let Some(tenant) = client.join(&default.node.tenants, (application.id, "etcd"), quota.connections) else {
        client.end();
        return Err(ApiError::ApplicationConnections);
    };
    // Other requests must not keep a client from renewing its leases. etcd's Go client logs in again before
    // it opens a stream, and logins have a limit of their own.
    let tenant = match request.uri().path() {
        _ if quota.rate == 0 => None,
        "/etcdserverpb.Auth/Authenticate" => None,
        path if path == "/etcdserverpb.Lease/LeaseKeepAlive" || path.ends_with("/lease/keepalive") => {
            Client::default().join(&default.node.tenants, (application.id, "keep-alive streams"), 0)
        }
        _ => Some(tenant),
    };
    let is_within_rate = tenant.is_none_or(|tenant| tenant.try_charge(quota.rate, Instant::now()));
    is_within_rate.then_some(()).ok_or(ApiError::TooManyRequests)
}

/// Returns true if a request on the port of `keyspace` goes to the default keyspace. That is so for an
/// application's transactions over keys and records, so that the application needs only one endpoint.
pub fn is_for_cluster(default: &KeyspaceReplica, keyspace: &str, path: &str) -> bool {
    [TransactionCommitRequest::PATH, "/v3/transaction/commit"].contains(&path)
        && default.authenticator.auth().applications().named(keyspace).is_some()
}
