//! The calls about the members of consumer groups, in Kafka's classic protocol.

use std::io;

use bytes::Bytes;
use quorate_streams::consumer::MemberCall;
use quorate_streams::group::{GroupAnswer, GroupCall, GroupState, Identity, Join, Joined, Member, Sync};
use quorate_streams::limits::MAX_GROUP_NAME_BYTES;
use quorate_streams::shard_of_group;

use super::lookup::code_of;
use super::topics::keep_first;
use super::{Call, Reply, decode};
use crate::code::{Code, Refusal, report};
use crate::messages::{
    delete_groups, describe_groups, find_coordinator, heartbeat, join_group, leave_group, list_groups,
    sync_group,
};
use crate::rights::Right;
use crate::wire::Reader;

/// The types of key with which `FindCoordinator` asks for a consumer group and for a transactional id.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

/// The maximum number of assignment protocols that a consumer may offer.
const MAX_PROTOCOLS: usize = 16;

/// A consumer's member id begins with its instance id or client id, truncated to this many bytes.
const MAX_ID_PREFIX_BYTES: usize = 256;

/// Kafka's operations on a consumer group, as bits: read, delete, describe, describe configs and alter
/// configs. One right covers them all.
const OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;
const DESCRIBING_OPERATIONS: i32 = 1 << 8 | 1 << 10;

impl Call<'_> {
    pub(super) fn check_group(&self, name: &str) -> Result<(), Code> {
        self.check_group_for(Right::Group, name)
    }

    /// Returns the operations of a caller who may at least see the consumer group.
    pub(super) fn group_operations(&self, name: &str) -> i32 {
        if self.rights.has(Right::Group, name) { OPERATIONS } else { DESCRIBING_OPERATIONS }
    }

    pub(super) fn check_group_for(&self, right: Right, name: &str) -> Result<(), Code> {
        match self.rights.has(right, name) {
            true if name.len() > MAX_GROUP_NAME_BYTES => Err(Code::INVALID_GROUP_ID),
            true => Ok(()),
            false => Err(Code::GROUP_AUTHORIZATION_FAILED),
        }
    }

    pub(super) async fn coordinate(&self, group: &str, call: GroupCall) -> Result<GroupAnswer, Code> {
        let right = if matches!(call, GroupCall::Describe) { Right::DescribeGroup } else { Right::Group };
        self.check_group_for(right, group)?;
        // As in Kafka, the consumer group with the empty name can have offsets, but no members.
        if group.is_empty() && !matches!(call, GroupCall::Commit { .. } | GroupCall::Describe) {
            return Err(Code::INVALID_GROUP_ID);
        }
        self.service.streams.coordinate(group, call).await.map_err(Code::of_group)
    }

    pub(super) async fn find_coordinator(
        &self,
        request: find_coordinator::Request,
    ) -> find_coordinator::Response {
        use find_coordinator::{Response, ResponseCoordinator};
        self.prepare().await;
        let brokers = self.brokers(&self.service.streams.known_catalog().unwrap_or_default()).await;
        let find = |key: &str| {
            match request.key_type {
                GROUP_KEY => self.check_group_for(Right::DescribeGroup, key)?,
                TRANSACTION_KEY => self.check_transactional_id_for(Right::DescribeTransaction, key)?,
                _ => return Err(Refusal::new(Code::INVALID_REQUEST, "share groups are not supported")),
            }
            let leader = brokers.shards[usize::from(shard_of_group(key))].leader;
            leader
                .and_then(|id| brokers.alive.get_key_value(&id))
                .ok_or(Code::COORDINATOR_NOT_AVAILABLE.into())
        };
        let answer = |key: &String| {
            let found = find(key);
            let (node_id, host, port) = match &found {
                Ok((id, address)) => (**id, address.host.clone(), address.port as i32),
                Err(_) => (-1, String::new(), -1),
            };
            let (error, message) = report(found);
            ResponseCoordinator { key: key.clone(), node_id, host, port, error, message }
        };
        if self.version() >= 4 {
            let coordinators = request.coordinator_keys.iter().map(answer).collect();
            return Response { coordinators, ..Response::default() };
        }
        let ResponseCoordinator { node_id, host, port, error, message, .. } = answer(&request.key);
        Response { node_id, host, port, error, message, ..Response::default() }
    }

    pub(super) async fn join_group(self, reader: Reader) -> io::Result<Reply> {
        use join_group::{Request, Response};
        let request: Request = decode(reader)?;
        let joining = async {
            self.coordinate_member(&request.group, MemberCall::ClassicJoin(self.join_of(&request).await?))
                .await
        };
        let Some(answer) = self.connection.while_open(joining).await else { return Ok(Reply::last()) };
        // Before version 7 of `JoinGroup`, `protocol_name` cannot be null, so refusals send an empty one.
        let protocol_name = (self.version() < 7).then(String::new);
        let refusal = |error, member_id| Response { error, member_id, protocol_name, ..Response::default() };
        Ok(self.reply::<Request>(&match answer {
            Ok(GroupAnswer::Joined(joined)) => self.joined(joined),
            Ok(GroupAnswer::IdRequired(id)) => refusal(Code::MEMBER_ID_REQUIRED, id),
            other => refusal(other.err().unwrap_or(Code::UNKNOWN_SERVER_ERROR), request.member_id),
        }))
    }

    async fn join_of(&self, request: &join_group::Request) -> Result<Join, Code> {
        let session_timeout_ms = request.session_timeout_ms.max(0) as u32;
        self.check_bound(Code::INVALID_SESSION_TIMEOUT, |it| {
            (it.number("group.min.session.timeout.ms")..=it.number("group.max.session.timeout.ms"))
                .contains(&u64::from(session_timeout_ms))
        })
        .await?;
        if request.protocols.len() > MAX_PROTOCOLS {
            return Err(Code::INCONSISTENT_GROUP_PROTOCOL);
        }
        let client_id = self.header.client_id.clone().unwrap_or_default();
        let prefix = request.instance_id.as_ref().unwrap_or(&client_id);
        let host = self.service.streams.volumes().host();
        let prefix = &prefix[..prefix.floor_char_boundary(MAX_ID_PREFIX_BYTES)];
        let new_id = format!("{prefix}-{:016x}-{:016x}", host.member(), host.nonce());
        let member = Member {
            identity: Identity { id: request.member_id.clone(), instance: request.instance_id.clone() },
            client_id,
            client_host: self.client_host(),
            session_timeout_ms,
            rebalance_timeout_ms: request.rebalance_timeout_ms.try_into().unwrap_or(session_timeout_ms),
            protocols: request.protocols.iter().map(|it| (it.name.clone(), it.metadata.clone())).collect(),
            assignment: Bytes::new(),
        };
        Ok(Join {
            member,
            protocol_type: request.protocol_type.clone(),
            new_id,
            needs_known_id: self.version() >= 4,
        })
    }

    pub(super) fn client_host(&self) -> String {
        self.peer.ip.map(|ip| format!("/{}", ip.to_canonical())).unwrap_or_default()
    }

    fn joined(&self, Joined { id, mut group, keeps_assignment }: Joined) -> join_group::Response {
        let skip_assignment = keeps_assignment && group.leader == id;
        if skip_assignment && self.version() < 9 {
            // Older clients cannot be told to skip the assignment (KIP-814). So the leader's id is altered,
            // and the client does not learn that it leads the group.
            group.leader.push_str("-former");
            group.members.clear();
        }
        let members = group.members.iter().map(|member| join_group::ResponseMember {
            member_id: member.identity.id.clone(),
            instance_id: member.identity.instance.clone(),
            metadata: member.metadata(&group.protocol).cloned().unwrap_or_default(),
        });
        join_group::Response {
            members: members.collect(),
            generation: group.generation,
            protocol_type: Some(group.protocol_type),
            protocol_name: Some(group.protocol),
            leader: group.leader,
            skip_assignment,
            member_id: id,
            ..Default::default()
        }
    }

    pub(super) async fn sync_group(self, reader: Reader) -> io::Result<Reply> {
        use sync_group::{Request, Response};
        let request: Request = decode(reader)?;
        if self.version() >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
            let error = Code::INCONSISTENT_GROUP_PROTOCOL;
            return Ok(self.reply::<Request>(&Response { error, ..Response::default() }));
        }
        let sync = Sync {
            identity: Identity { id: request.member_id, instance: request.instance_id },
            generation: request.generation,
            protocol_type: request.protocol_type,
            protocol: request.protocol_name,
            assignments: request.assignments.into_iter().map(|it| (it.member_id, it.assignment)).collect(),
        };
        let syncing = self.coordinate(&request.group, GroupCall::Sync(sync));
        let response = match self.connection.while_open(syncing).await {
            Some(Ok(GroupAnswer::Synced { protocol_type, protocol, assignment })) => Response {
                protocol_type: Some(protocol_type),
                protocol_name: Some(protocol),
                assignment,
                ..Response::default()
            },
            Some(other) => {
                Response { error: other.err().unwrap_or(Code::UNKNOWN_SERVER_ERROR), ..Response::default() }
            }
            None => return Ok(Reply::last()),
        };
        Ok(self.reply::<Request>(&response))
    }

    pub(super) async fn heartbeat(&self, request: heartbeat::Request) -> heartbeat::Response {
        let identity = Identity { id: request.member_id, instance: request.instance_id };
        let call = MemberCall::ClassicHeartbeat { identity, generation: request.generation };
        heartbeat::Response {
            error: code_of(&self.coordinate_member(&request.group, call).await),
            throttle_ms: 0,
        }
    }

    pub(super) async fn leave_group(&self, request: leave_group::Request) -> leave_group::Response {
        use leave_group::{Response, ResponseMember};
        let leaving: Vec<Identity> = match self.version() {
            ..3 => vec![Identity { id: request.member_id, instance: None }],
            _ => request
                .members
                .into_iter()
                .map(|it| Identity { id: it.member_id, instance: it.instance_id })
                .collect(),
        };
        let errors = match self.coordinate(&request.group, GroupCall::Leave(leaving.clone())).await {
            Ok(GroupAnswer::Each(errors)) => {
                errors.iter().map(|it| it.map_or(Code::NONE, Code::of_group)).collect()
            }
            Err(Code::UNKNOWN_MEMBER_ID) => vec![Code::UNKNOWN_MEMBER_ID; leaving.len()],
            other => {
                return Response {
                    error: other.err().unwrap_or(Code::UNKNOWN_SERVER_ERROR),
                    ..Response::default()
                };
            }
        };
        let error = errors.first().copied().filter(|_| self.version() < 3).unwrap_or_default();
        let member = |(Identity { id, instance }, error)| ResponseMember {
            member_id: id,
            instance_id: instance,
            error,
        };
        Response { error, members: leaving.into_iter().zip(errors).map(member).collect(), throttle_ms: 0 }
    }

    pub(super) async fn describe_groups(
        &self,
        mut request: describe_groups::Request,
    ) -> describe_groups::Response {
        use describe_groups::{Response, ResponseGroup, ResponseMember};
        let mut response = Response::default();
        // A description can take megabytes, so each consumer group is described only once.
        keep_first(&mut request.groups, String::clone);
        for name in request.groups {
            let mut answer = ResponseGroup::default();
            match self.coordinate(&name, GroupCall::Describe).await {
                Ok(GroupAnswer::Described { state, group }) => {
                    let stable = (state == GroupState::Stable).then_some(&group.protocol);
                    let members = group.members.iter().map(|member| ResponseMember {
                        member_id: member.identity.id.clone(),
                        instance_id: member.identity.instance.clone(),
                        client_id: member.client_id.clone(),
                        client_host: member.client_host.clone(),
                        member_metadata: stable
                            .and_then(|it| member.metadata(it))
                            .cloned()
                            .unwrap_or_default(),
                        member_assignment: member.assignment.clone(),
                    });
                    answer.members = members.collect();
                    answer.group_state = state.name().into();
                    answer.protocol_data = stable.cloned().unwrap_or_default();
                    answer.protocol_type = group.protocol_type;
                    if request.include_authorized_operations {
                        answer.authorized_operations = self.group_operations(&name);
                    }
                }
                found @ (Ok(GroupAnswer::Consumers { .. }) | Err(Code::GROUP_ID_NOT_FOUND)) => {
                    answer.group_state = "Dead".into();
                    if self.version() >= 6 {
                        answer.error = Code::GROUP_ID_NOT_FOUND;
                        let why = if found.is_ok() { "is not a classic group" } else { "not found" };
                        answer.message = Some(format!("Group {name} {why}."));
                    }
                }
                other => answer.error = other.err().unwrap_or(Code::UNKNOWN_SERVER_ERROR),
            }
            response.groups.push(ResponseGroup { group: name, ..answer });
        }
        response
    }

    /// Returns the shards whose consumer groups and transactions this broker lists. Clients ask every broker
    /// and merge the lists, so each broker covers the shards that it leads.
    pub(super) async fn own_shards(&self) -> Vec<u8> {
        let brokers = self.brokers(&self.service.streams.known_catalog().unwrap_or_default()).await;
        // A shard without a majority has no leader. Every broker includes such a shard, so that clients get
        // an error instead of a partial list.
        let is_own =
            |number: &u8| brokers.shards[usize::from(*number)].leader.is_none_or(|id| id == brokers.own);
        (0..quorate_streams::SHARDS).filter(is_own).filter(|_| self.rights.is_known()).collect()
    }

    pub(super) async fn list_groups(&self, request: list_groups::Request) -> list_groups::Response {
        use list_groups::{Response, ResponseGroup};
        let passes = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        match self.service.streams.typed_groups_of(self.own_shards().await).await {
            Ok(groups) => {
                let named = |(group, is_consumer)| (group, if is_consumer { "consumer" } else { "classic" });
                let groups = groups.into_iter().map(named).filter(|(group, group_type)| {
                    self.rights.has(Right::DescribeGroup, &group.name)
                        && passes(&request.states_filter, group.state.name())
                        && passes(&request.types_filter, group_type)
                });
                let groups = groups.map(|(group, group_type)| ResponseGroup {
                    group: group.name,
                    protocol_type: group.protocol_type,
                    group_state: group.state.name().into(),
                    group_type: group_type.into(),
                });
                Response { groups: groups.collect(), ..Response::default() }
            }
            Err(error) => Response { error: Code::of_group(error), ..Response::default() },
        }
    }

    async fn delete_group(&self, group: &str) -> Result<(), Code> {
        self.check_group(group)?;
        let can_consume = |topic: &str| self.rights.has(Right::Consume, topic);
        let is_deleted =
            self.service.streams.delete_group(group, can_consume).await.map_err(Code::of_group)?;
        is_deleted.then_some(()).ok_or(Code::GROUP_AUTHORIZATION_FAILED)
    }

    pub(super) async fn delete_groups(&self, mut request: delete_groups::Request) -> delete_groups::Response {
        keep_first(&mut request.groups, String::clone);
        let mut response = delete_groups::Response::default();
        for group in request.groups {
            let error = code_of(&self.delete_group(&group).await);
            self.record("group delete", &group, error);
            response.results.push(delete_groups::ResponseResult { group, error, message: None });
        }
        response
    }
}
