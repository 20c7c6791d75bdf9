//! Decodes a request, finds the function that serves it, and encodes the response.
//!
//! As in Kafka, a request that is malformed or has an unknown call or version ends the connection: the layout
//! of its response is unknown. The exception is `ApiVersions`, by which clients find the versions.

mod abort;
mod auto_create;
mod cluster;
mod config_resources;
mod configs;
mod consumers;
mod duplicates;
mod fetch;
mod groups;
mod lookup;
mod offsets;
mod partitions;
mod positions;
mod produce;
mod quorum;
mod replicas;
mod sasl;
mod security;
mod tokens;
mod topics;
mod transaction_tools;
mod transactions;

use std::io;

use bytes::Bytes;
use quorate_budget::Lease;

use crate::code::Code;
use crate::connection::{Connection, Peer};
use crate::messages::{self, APIS, Request, api_versions};
use crate::rights::Rights;
use crate::service::Service;
use crate::wire::{Header, Malformed, Reader, Writer};
pub(crate) use sasl::Sasl;

/// One request in progress.
pub(crate) struct Call<'a> {
    pub service: &'a Service,
    pub peer: &'a Peer,
    pub connection: &'a Connection<'a>,
    pub rights: Rights,
    pub header: Header,
}

/// What is sent in answer to one or more requests.
#[derive(Default)]
pub(crate) struct Reply {
    pub pieces: Vec<Bytes>,
    /// The share of the member's memory budget that is already reserved for this reply.
    pub lease: Option<Lease>,
    /// The connection ends after this reply.
    pub is_last: bool,
}

impl Reply {
    fn last() -> Self {
        Reply { is_last: true, ..Reply::default() }
    }
}

fn invalid(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

impl<'a> Call<'a> {
    /// Parses a request's header. Returns the `Call`, and a reader for the request's body.
    fn begin(connection: &'a Connection<'a>, request: Bytes) -> io::Result<(Self, Reader)> {
        let (header, reader) = Reader::header(request).map_err(invalid)?;
        let api = APIS.iter().find(|api| api.key == header.key);
        let api =
            api.ok_or_else(|| invalid(format_args!("the call with the key {} is not served", header.key)))?;
        if !api.versions.contains(&header.version) && api.key != api_versions::Request::API.key {
            return Err(invalid(format_args!("version {} of {} is not served", header.version, api.name)));
        }
        let rights = connection.rights();
        if rights.needs_new_login() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if connection.peer.needs_password && !rights.auth().is_some_and(|auth| auth.is_enabled()) {
            return Err(invalid("a port of --kafka-password-urls serves nobody while authentication is off"));
        }
        Ok((Call { service: connection.service, peer: &connection.peer, connection, rights, header }, reader))
    }

    /// Records an administrative change that has been made, or may have been.
    fn record(&self, action: &str, detail: &str, code: Code) {
        let is_uncertain = code == Code::REQUEST_TIMED_OUT;
        if code == Code::NONE || is_uncertain {
            self.service.users.record((self.rights.user(), self.peer.ip), action, detail, is_uncertain);
        }
    }

    fn version(&self) -> i16 {
        self.header.version
    }

    fn reply<R: Request>(&self, response: &R::Response) -> Reply {
        let frame = Writer::response::<R>(&self.header, response);
        self.service.count(R::API, frame.has_error);
        Reply { pieces: frame.pieces, ..Reply::default() }
    }
}

fn decode<R: Request>(reader: Reader) -> io::Result<R> {
    reader
        .request()
        .map_err(|Malformed(what)| invalid(format_args!("{} has a malformed {what}", R::API.name)))
}

pub(crate) fn is_produce(connection: &Connection<'_>, request: &[u8]) -> bool {
    request.starts_with(&messages::produce::Request::API.key.to_be_bytes())
        && !connection.expects_bare_token()
}

/// Serves `requests`, which is either a single request of any type, or several `Produce` requests.
pub(crate) async fn serve(connection: &Connection<'_>, mut requests: Vec<Bytes>) -> io::Result<Reply> {
    if connection.expects_bare_token() {
        return Ok(connection.take_bare_token(&requests[0]).await);
    }
    if is_produce(connection, &requests[0]) {
        let mut valid = Vec::new();
        let mut is_last = false;
        for request in requests {
            match Call::begin(connection, request).and_then(|(call, rest)| Ok((call, decode(rest)?))) {
                Ok(begun) => valid.push(begun),
                Err(error) if valid.is_empty() => return Err(error),
                // An invalid request ends the connection, but the requests before it are still served.
                Err(_) => {
                    is_last = true;
                    break;
                }
            }
        }
        let reply = produce::serve(valid).await;
        return Ok(Reply { is_last: is_last || reply.is_last, ..reply });
    }
    let (call, reader) = Call::begin(connection, requests.remove(0))?;
    // Each Kafka call is served by the method of `Call` with the same name. The `custom` methods build their
    // own reply. Each future is boxed, so that an idle connection does not hold memory for the largest one.
    macro_rules! dispatch {
        (custom: $($custom:ident),*; $($plain:ident),* $(,)?) => {
            match call.header.key {
                $(key if key == messages::$custom::Request::API.key => Box::pin(call.$custom(reader)).await,)*
                $(key if key == messages::$plain::Request::API.key => {
                    let response = Box::pin(call.$plain(decode(reader)?)).await;
                    Ok(call.reply::<messages::$plain::Request>(&response))
                })*
                key => Err(invalid(format_args!("the call with the key {key} is not served"))),
            }
        };
    }
    dispatch! {
        custom: api_versions, metadata, fetch, join_group, sync_group, sasl_authenticate;
        describe_cluster, describe_log_dirs, describe_acls, init_producer_id, sasl_handshake,
        list_offsets, offset_for_leader_epoch, delete_records,
        create_acls, delete_acls, describe_client_quotas, alter_client_quotas,
        describe_user_scram_credentials, alter_user_scram_credentials,
        write_txn_markers, alter_replica_log_dirs, create_delegation_token, renew_delegation_token,
        expire_delegation_token, describe_delegation_token, elect_leaders, alter_partition_reassignments,
        list_partition_reassignments, describe_quorum, update_features, unregister_broker,
        list_config_resources, describe_topic_partitions, add_raft_voter, remove_raft_voter,
        unregister_controller,
        create_topics, delete_topics, create_partitions,
        describe_configs, alter_configs, incremental_alter_configs,
        find_coordinator, heartbeat, leave_group, describe_groups, list_groups, delete_groups,
        consumer_group_heartbeat, consumer_group_describe, share_group_heartbeat,
        offset_commit, offset_fetch, offset_delete,
        add_partitions_to_txn, add_offsets_to_txn, txn_offset_commit, end_txn,
        describe_producers, describe_transactions, list_transactions,
    }
}
