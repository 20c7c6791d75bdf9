//! The calls of the consumer protocol (KIP-848).

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_streams::consumer::classic::MAX_SUBSCRIBED_NAMES;
use quorate_streams::consumer::{
    self, Assignment, Assignor, DescribedMember, Heartbeat, JOIN_EPOCH, MemberCall, Progress,
    STATIC_LEAVE_EPOCH, Viewer,
};
use quorate_streams::group::{GroupAnswer, GroupCall};
use quorate_streams::limits::MAX_MEMBER_ID_BYTES;
use quorate_streams::{Catalog, Error, Task, TopicId};

use super::Call;
use super::topics::keep_first;
use crate::code::{Code, Refusal, report};
use crate::messages::{consumer_group_describe as describe, consumer_group_heartbeat, share_group_heartbeat};
use crate::patterns::{MAX_AUTOMATON_BYTES, match_all};
use crate::rights::Right;
use crate::wire::Nullable;

pub(super) const NOT_UPGRADED: &str =
    "the consumer protocol needs release 0.5 on all members: see `quorate upgrade`";

fn refusal_of(error: Error) -> Refusal {
    match error {
        Error::NotAllUpgraded => Refusal::new(Code::UNSUPPORTED_VERSION, NOT_UPGRADED),
        // librdkafka silently repeats a heartbeat after a code that the protocol does not list.
        _ if Code::of(error) == Code::POLICY_VIOLATION => {
            Refusal::new(Code::GROUP_MAX_SIZE_REACHED, error.to_string())
        }
        _ => Refusal::new(Code::of_group(error), error.to_string()),
    }
}

/// Returns the rule of the protocol that a heartbeat breaks.
fn flaw_of(request: &consumer_group_heartbeat::Request, version: i16) -> Option<&'static str> {
    let is_blank = |text: &String| text.trim().is_empty();
    let is_joining = request.member_epoch == JOIN_EPOCH;
    let has_subscription =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    let is_static_leave = request.member_epoch == STATIC_LEAVE_EPOCH;
    let name_count = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
    let rules = [
        (is_blank(&request.group), "the group id is empty"),
        (is_blank(&request.member_id) && (version >= 1 || !is_joining), "the member id is empty"),
        (request.member_id.len() > MAX_MEMBER_ID_BYTES, "the member id has more than 1,024 bytes"),
        (request.instance_id.as_ref().is_some_and(is_blank), "the instance id is empty"),
        (request.rack_id.as_ref().is_some_and(is_blank), "the rack id is empty"),
        (name_count > MAX_SUBSCRIBED_NAMES, "the subscription names more than 20,000 topics"),
        (request.member_epoch < STATIC_LEAVE_EPOCH, "the member epoch is below -2"),
        (is_static_leave && request.instance_id.is_none(), "the member epoch -2 needs an instance id"),
        (is_joining && request.rebalance_timeout_ms < 0, "the first heartbeat needs a rebalance timeout"),
        (is_joining && !owns_nothing, "the first heartbeat needs an empty list of partitions"),
        (is_joining && !has_subscription, "the first heartbeat needs topics or a regular expression"),
    ];
    rules.into_iter().find_map(|(is_broken, why)| is_broken.then_some(why))
}

fn signed(indexes: Vec<u32>) -> Vec<i32> {
    indexes.into_iter().map(|index| index as i32).collect()
}

fn described(member: DescribedMember) -> describe::ResponseMember {
    let convert = |assignment: Assignment| {
        let topics = assignment.into_iter().map(|(topic, indexes)| describe::ResponseTopic {
            topic_id: topic.uuid(),
            name: topic.name,
            partitions: signed(indexes),
        });
        describe::ResponseAssignment { topic_partitions: topics.collect() }
    };
    describe::ResponseMember {
        member_type: i8::from(!member.profile.is_classic()),
        member_id: member.id,
        instance_id: member.profile.instance,
        rack_id: member.profile.rack,
        member_epoch: member.epoch,
        client_id: member.profile.client_id,
        client_host: member.profile.client_host,
        subscribed_topic_names: member.subscription.names.into_iter().collect(),
        subscribed_topic_regex: Some(member.subscription.pattern),
        assignment: convert(member.assigned),
        target_assignment: convert(member.target),
    }
}

impl Viewer for Call<'_> {
    fn user(&self) -> &str {
        self.rights.user().unwrap_or_default()
    }

    fn can_see(&self, topic: &str) -> bool {
        self.rights.has(Right::Describe, topic)
    }

    fn matching<'a>(
        &'a self,
        pattern: &'a str,
        catalog: &'a Arc<Catalog>,
    ) -> Task<'a, Result<Arc<[TopicId]>, Error>> {
        // The syntax was checked when the consumer subscribed.
        Box::pin(
            async move { self.match_topics(pattern, catalog).await?.map_err(|_| Error::PatternTooComplex) },
        )
    }
}

impl Call<'_> {
    /// Returns the topics that a regular expression matches. The inner error says why it cannot be used.
    ///
    /// Only the names that the user may see are tried, so that others cannot make the expression too complex.
    async fn match_topics(
        &self,
        expression: &str,
        catalog: &Arc<Catalog>,
    ) -> Result<Result<Arc<[TopicId]>, String>, Error> {
        let cached = self.service.matches.lock().get(expression, catalog, &self.rights);
        if let Some(topics) = cached {
            return Ok(Ok(topics));
        }
        let text = expression.to_owned();
        let all = Arc::clone(catalog);
        let rights = self.rights.clone();
        let work = move || -> Result<Arc<[TopicId]>, String> {
            let visible = Vec::from_iter(all.topics().filter(|it| rights.has(Right::Describe, &it.name)));
            let matches = match_all(&text, visible.iter().map(|topic| topic.name.as_str()))?;
            Ok(visible
                .iter()
                .zip(matches)
                .filter_map(|(topic, is_match)| is_match.then_some(topic.id))
                .collect())
        };
        let found = self.decompressing(&self.service.budgets.bulk, 2 * MAX_AUTOMATON_BYTES, work).await?;
        Ok(found.inspect(|topics| {
            self.service.matches.lock().insert(expression, catalog, &self.rights, Arc::clone(topics))
        }))
    }

    async fn call_while_open(&self, group: &str, call: MemberCall) -> Result<GroupAnswer, Error> {
        let calling = self.service.streams.coordinate_member(group, call, self);
        self.connection.while_open(calling).await.unwrap_or(Err(Error::OutcomeUnknown))
    }

    /// Serves the join or the heartbeat of a classic member, whichever protocol its group uses.
    pub(super) async fn coordinate_member(&self, group: &str, call: MemberCall) -> Result<GroupAnswer, Code> {
        self.check_group(group)?;
        if group.is_empty() {
            return Err(Code::INVALID_GROUP_ID);
        }
        self.service.streams.coordinate_member(group, call, self).await.map_err(Code::of_group)
    }

    /// Checks the epoch in an `OffsetFetch`. Tools and classic consumers send none.
    pub(super) async fn check_member_epoch(
        &self,
        group: &str,
        id: Option<&str>,
        epoch: i32,
    ) -> Result<(), Code> {
        let id = id.unwrap_or_default();
        if (id.is_empty() && epoch < 0) || !self.service.streams.has_consumer_protocol() {
            return Ok(());
        }
        self.check_group_for(Right::DescribeGroup, group)?;
        let call = GroupCall::CheckEpoch { id: id.into(), epoch };
        self.service.streams.coordinate(group, call).await.map(drop).map_err(Code::of_group)
    }

    /// Replaces `STALE_MEMBER_EPOCH` in the versions of a call that precede it.
    pub(super) fn stale_epoch_since(&self, first_version: i16, code: Code) -> Code {
        if code == Code::STALE_MEMBER_EPOCH && self.version() < first_version {
            Code::ILLEGAL_GENERATION
        } else {
            code
        }
    }

    pub(super) async fn consumer_group_heartbeat(
        &self,
        request: consumer_group_heartbeat::Request,
    ) -> consumer_group_heartbeat::Response {
        use consumer_group_heartbeat::{Response, ResponseAssignment, TopicPartitions};
        let convert = |assignment: Assignment| {
            let topics = assignment.into_iter().map(|(topic, indexes)| TopicPartitions {
                topic_id: topic.uuid(),
                partitions: signed(indexes),
            });
            ResponseAssignment { topic_partitions: topics.collect() }
        };
        match self.serve_heartbeat(request).await {
            Ok((id, progress)) => Response {
                member_id: Some(id),
                member_epoch: progress.epoch,
                heartbeat_interval_ms: progress.heartbeat_interval_ms as i32,
                assignment: Nullable(progress.assignment.map(convert)),
                ..Response::default()
            },
            refused => {
                let (error, message) = report(refused);
                Response { error, message, ..Response::default() }
            }
        }
    }

    /// Returns the member's id and its state.
    async fn serve_heartbeat(
        &self,
        request: consumer_group_heartbeat::Request,
    ) -> Result<(String, Progress), Refusal> {
        self.check_heartbeat(&request).await?;
        let streams = &self.service.streams;
        let id = match request.member_id.is_empty() {
            true => format!(
                "{:016x}-{:016x}",
                streams.volumes().host().member(),
                streams.volumes().host().nonce()
            ),
            false => request.member_id,
        };
        let owned = request.topic_partitions.map(|topics| {
            let all =
                topics.iter().flat_map(|it| it.partitions.iter().map(|at| (it.topic_id as u64, *at as u32)));
            BTreeSet::from_iter(all)
        });
        let call = MemberCall::Heartbeat(Heartbeat {
            id: id.clone(),
            epoch: request.member_epoch,
            instance: request.instance_id,
            rack: request.rack_id,
            client_id: self.header.client_id.clone().unwrap_or_default(),
            client_host: self.client_host(),
            rebalance_timeout_ms: request.rebalance_timeout_ms.try_into().ok(),
            names: request.subscribed_topic_names.map(BTreeSet::from_iter),
            pattern: request.subscribed_topic_regex,
            assignor: request.server_assignor.as_deref().and_then(Assignor::named),
            owned,
        });
        let answer = match request.member_epoch {
            // A consumer that leaves may not wait for the answer.
            ..JOIN_EPOCH => streams.coordinate_member(&request.group, call, self).await,
            _ => self.call_while_open(&request.group, call).await,
        };
        match answer.map_err(refusal_of)? {
            GroupAnswer::Progress(progress) => Ok((id, progress)),
            _ => Err(Error::Internal.into()),
        }
    }

    async fn check_heartbeat(&self, request: &consumer_group_heartbeat::Request) -> Result<(), Refusal> {
        self.check_group(&request.group).map_err(|code| match code {
            Code::INVALID_GROUP_ID => {
                Refusal::new(Code::INVALID_REQUEST, "the group id has more than 1,024 bytes")
            }
            code => code.into(),
        })?;
        if let Some(why) = flaw_of(request, self.version()) {
            return Err(Refusal::new(Code::INVALID_REQUEST, why));
        }
        if request.member_epoch < JOIN_EPOCH {
            return Ok(());
        }
        if let Some(name) = request.subscribed_topic_names.iter().flatten().find(|name| !self.can_see(name)) {
            return Err(Refusal::new(
                Code::TOPIC_AUTHORIZATION_FAILED,
                format!("the user has no right to the topic {name:.250}"),
            ));
        }
        let catalog = self.service.streams.known_catalog().unwrap_or_default();
        if let Some(name) = request.server_assignor.as_deref() {
            let offered = Vec::from_iter(consumer::assignors(&catalog.settings).map(Assignor::name));
            if !offered.contains(&name) {
                let why = format!("there is no assignor `{name:.100}`: use {}", offered.join(" or "));
                return Err(Refusal::new(Code::UNSUPPORTED_ASSIGNOR, why));
            }
        }
        if let Some(expression) = request.subscribed_topic_regex.as_deref().filter(|it| !it.is_empty()) {
            let matched = self.match_topics(expression, &catalog).await.map_err(refusal_of)?;
            matched.map_err(|why| Refusal::new(Code::INVALID_REGULAR_EXPRESSION, why))?;
        }
        Ok(())
    }

    pub(super) async fn consumer_group_describe(&self, mut request: describe::Request) -> describe::Response {
        let mut response = describe::Response::default();
        // A description can take megabytes, so each group is described only once.
        keep_first(&mut request.groups, String::clone);
        for group in request.groups {
            let mut result = self.describe_consumers(&group).await;
            let mut answer = result.as_mut().map(std::mem::take).unwrap_or_default();
            if result.is_ok() && request.include_authorized_operations {
                answer.authorized_operations = self.group_operations(&group);
            }
            let (error, message) = report(result);
            response.groups.push(describe::ResponseGroup { group, error, message, ..answer });
        }
        response
    }

    async fn describe_consumers(&self, name: &str) -> Result<describe::ResponseGroup, Refusal> {
        // After this code, tools try `DescribeGroups`.
        let not_found = |why| Refusal::new(Code::GROUP_ID_NOT_FOUND, format!("Group {name} {why}."));
        let (state, group) = match self.coordinate(name, GroupCall::Describe).await {
            Ok(GroupAnswer::Consumers { state, group }) => (state, group),
            Ok(_) => return Err(not_found("is not a consumer group")),
            Err(Code::GROUP_ID_NOT_FOUND) => return Err(not_found("not found")),
            Err(code) => return Err(code.into()),
        };
        // Subscriptions count too, so that the answer does not tell whether a hidden topic exists.
        let is_visible = |member: &DescribedMember| {
            let assigned = member.assigned.iter().chain(&member.target).map(|(topic, _)| &topic.name);
            assigned.chain(&member.subscription.names).all(|name| self.can_see(name))
        };
        if !group.members.iter().all(is_visible) {
            return Err(Refusal::new(
                Code::TOPIC_AUTHORIZATION_FAILED,
                "the group has a topic to which the user has no right",
            ));
        }
        // A group without members has the default assignor again.
        let catalog = self.service.streams.known_catalog().unwrap_or_default();
        let default = consumer::assignors(&catalog.settings).next().filter(|_| group.members.is_empty());
        Ok(describe::ResponseGroup {
            group_state: state.name().into(),
            group_epoch: group.head.epoch,
            assignment_epoch: group.head.assignment_epoch,
            assignor_name: default.unwrap_or(group.head.assignor).name().into(),
            members: group.members.into_iter().map(described).collect(),
            ..Default::default()
        })
    }

    /// Answers as Kafka does with share groups turned off. Without this call, librdkafka waits in silence.
    pub(super) async fn share_group_heartbeat(
        &self,
        _: share_group_heartbeat::Request,
    ) -> share_group_heartbeat::Response {
        let message = Some("share groups are not supported: use a consumer group".into());
        share_group_heartbeat::Response { error: Code::UNSUPPORTED_VERSION, message, ..Default::default() }
    }
}
