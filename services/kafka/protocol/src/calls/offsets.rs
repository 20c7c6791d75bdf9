//! The calls about the committed offsets of consumer groups. Offsets belong to a topic's id, so a topic that
//! is deleted and created again has none.

use std::collections::{BTreeMap, BTreeSet};

use quorate_streams::PartitionId;
use quorate_streams::group::{GroupAnswer, GroupCall, GroupOffsets, Identity, Offset};

use super::Call;
use super::lookup::{Key, Topics, code_of, on_accepted};
use crate::code::Code;
use crate::messages::offset_fetch::{
    RequestGroupTopic, ResponseGroup, ResponseGroupTopic, ResponseGroupTopicPartition,
};
use crate::messages::{offset_commit, offset_delete, offset_fetch};
use crate::rights::Right;

/// The maximum total size of the metadata strings that a consumer attaches to the offsets of one commit.
const MAX_COMMIT_BYTES: usize = 1 << 20;

/// Once the offsets in a response have this size, no further consumer group is read for it.
const MAX_FETCHED_BYTES: usize = 8 << 20;

/// Translates the error code for an unreadable catalog into the code that clients expect from a coordinator.
pub(super) fn for_coordinator(code: Code) -> Code {
    if code == Code::NOT_LEADER_OR_FOLLOWER { Code::COORDINATOR_LOAD_IN_PROGRESS } else { code }
}

/// Checks one offset that a consumer wants to commit.
pub(super) fn admit(
    known: &Topics<'_>,
    partition: Result<(u8, PartitionId), Code>,
    offset: i64,
    leader_epoch: i32,
    metadata: &Option<String>,
) -> Result<(PartitionId, Offset), Code> {
    let (_, id) = partition.map_err(for_coordinator)?;
    let max_bytes = known.catalog.settings.number("offset.metadata.max.bytes") as usize;
    match metadata.clone().unwrap_or_default() {
        metadata if metadata.len() > max_bytes => Err(Code::OFFSET_METADATA_TOO_LARGE),
        metadata => Ok((id, Offset { offset, leader_epoch, metadata })),
    }
}

pub(super) fn check_size(offsets: &[(PartitionId, Offset)]) -> Result<(), Code> {
    let bytes: usize = offsets.iter().map(|(_, offset)| offset.metadata.len()).sum();
    if bytes > MAX_COMMIT_BYTES { Err(Code::INVALID_COMMIT_OFFSET_SIZE) } else { Ok(()) }
}

impl Call<'_> {
    pub(super) async fn offset_commit(&self, request: offset_commit::Request) -> offset_commit::Response {
        use offset_commit::{Response, ResponsePartition, ResponseTopic};
        let topics =
            || request.topics.iter().map(|topic| (Key::of(&topic.name, topic.topic_id), &topic.partitions));
        let named = topics().flat_map(|(key, partitions)| partitions.iter().map(move |it| (key, it.index)));
        let known = self.topics_with(named.collect()).await;
        let mut offsets = Vec::new();
        for (key, partitions) in topics() {
            let topic = self.check_group(&request.group).and(known.topic(key, Right::Consume));
            offsets.extend(partitions.iter().map(|asked| {
                let id = known.partition(topic, asked.index);
                admit(
                    &known,
                    id,
                    asked.committed_offset,
                    asked.committed_leader_epoch,
                    &asked.committed_metadata,
                )
            }));
        }
        let commit = |offsets: Vec<(PartitionId, Offset)>| async {
            let count = offsets.len();
            if let Err(code) = check_size(&offsets) {
                return vec![Err(code); count];
            }
            let identity = Identity { id: request.member_id.clone(), instance: request.instance_id.clone() };
            let call = GroupCall::Commit { identity, generation: request.generation, offsets };
            match self.coordinate(&request.group, call).await {
                Ok(GroupAnswer::Each(errors)) => {
                    errors.into_iter().map(|error| error.map(Code::of_group).map_or(Ok(()), Err)).collect()
                }
                result => vec![result.map(drop).map_err(|code| self.stale_epoch_since(9, code)); count],
            }
        };
        let mut results = on_accepted(offsets, commit).await.into_iter();
        let topics = request.topics.iter().map(|topic| {
            let answers = topic.partitions.iter().zip(&mut results);
            let partitions =
                answers.map(|(it, result)| ResponsePartition { index: it.index, error: code_of(&result) });
            ResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        Response { topics: topics.collect(), throttle_ms: 0 }
    }

    pub(super) async fn offset_fetch(&self, request: offset_fetch::Request) -> offset_fetch::Response {
        use offset_fetch::{RequestTopic, Response, ResponsePartition, ResponseTopic};
        let known = self.recent_topics().await;
        let mut response = Response::default();
        let mut seen = BTreeSet::new();
        let mut bytes = 0;
        for asked in request.groups.iter().filter(|asked| seen.insert(&asked.group)) {
            let admitted = match bytes > MAX_FETCHED_BYTES {
                // The response is full. This retriable error makes the client ask for the group again.
                true => Err(Code::COORDINATOR_LOAD_IN_PROGRESS),
                false => {
                    self.check_member_epoch(&asked.group, asked.member_id.as_deref(), asked.member_epoch)
                        .await
                }
            };
            if let Err(error) = admitted {
                response.groups.push(ResponseGroup { group: asked.group.clone(), error, topics: Vec::new() });
                continue;
            }
            let group =
                self.offsets_of(&known, &asked.group, asked.topics.as_deref(), request.require_stable).await;
            let offsets = group.topics.iter().flat_map(|topic| &topic.partitions);
            bytes += offsets
                .map(|it| size_of_val(it) + it.metadata.as_ref().map_or(0, String::len))
                .sum::<usize>();
            response.groups.push(group);
        }
        if self.version() >= 8 {
            return response;
        }
        // Versions before 8 ask for a single consumer group, and use different structs, which are converted
        // here.
        let convert = |RequestTopic { name, indexes }| RequestGroupTopic { name, topic_id: 0, indexes };
        let asked: Option<Vec<_>> = request.topics.map(|topics| topics.into_iter().map(convert).collect());
        let mut group =
            self.offsets_of(&known, &request.group, asked.as_deref(), request.require_stable).await;
        if self.version() < 2 && group.error != Code::NONE {
            group.topics = asked.iter().flatten().map(|topic| answer(topic, |_| Err(group.error))).collect();
        }
        let partition = |it: ResponseGroupTopicPartition| ResponsePartition {
            index: it.index,
            committed_offset: it.committed_offset,
            committed_leader_epoch: it.committed_leader_epoch,
            metadata: it.metadata,
            error: it.error,
        };
        let topics = group.topics.into_iter().map(|topic| ResponseTopic {
            name: topic.name,
            partitions: topic.partitions.into_iter().map(partition).collect(),
        });
        Response { topics: topics.collect(), error: group.error, ..response }
    }

    async fn offsets_of(
        &self,
        known: &Topics<'_>,
        group: &str,
        asked: Option<&[RequestGroupTopic]>,
        requires_stable: bool,
    ) -> ResponseGroup {
        let topics = self.read_offsets(known, group, asked, requires_stable).await.map_err(for_coordinator);
        ResponseGroup { group: group.into(), error: code_of(&topics), topics: topics.unwrap_or_default() }
    }

    /// Returns a consumer group's offsets in the `asked` partitions. `None` asks for all that the caller may
    /// see.
    async fn read_offsets(
        &self,
        known: &Topics<'_>,
        group: &str,
        asked: Option<&[RequestGroupTopic]>,
        requires_stable: bool,
    ) -> Result<Vec<ResponseGroupTopic>, Code> {
        self.check_group_for(Right::DescribeGroup, group)?;
        let find = |topic: &RequestGroupTopic, index| {
            known.partition(known.topic(Key::of(&topic.name, topic.topic_id), Right::Describe), index)
        };
        let all = || {
            asked.into_iter().flatten().flat_map(|it| it.indexes.iter().map(move |index| find(it, *index)))
        };
        // Fail if a topic is missing from a catalog that may be stale. Answering "no offset" would make the
        // consumer reset its position.
        all().find(|found| *found == Err(Code::NOT_LEADER_OR_FOLLOWER)).transpose()?;
        let wanted: BTreeSet<PartitionId> = all().flatten().map(|(_, id)| id).collect();
        let read = self.service.streams.offsets(group, asked.map(|_| wanted.into_iter().collect())).await;
        let GroupOffsets { committed, pending } = read.map_err(Code::of_group)?;
        let mut offsets = BTreeMap::from_iter(committed);
        let mut committed: Vec<RequestGroupTopic> = Vec::new();
        if asked.is_none() {
            let ids: Vec<&PartitionId> = offsets.keys().collect();
            committed.extend(ids.chunk_by(|a, b| a.topic == b.topic).filter_map(|ids| {
                let topic = known
                    .catalog
                    .by_id(ids[0].topic)
                    .filter(|it| self.rights.has(Right::Describe, &it.name))?;
                let indexes = ids.iter().map(|id| id.index as i32).collect();
                Some(RequestGroupTopic { name: topic.name.clone(), topic_id: topic.uuid(), indexes })
            }));
        }
        let answer_for = |topic: &RequestGroupTopic| {
            answer(topic, |index| match find(topic, index) {
                Ok((_, id)) if requires_stable && pending.contains(&id) => Err(Code::UNSTABLE_OFFSET_COMMIT),
                // The metadata is moved, not cloned, so repeating a partition cannot inflate the response.
                Ok((_, id)) => Ok(offsets
                    .get_mut(&id)
                    .map(|it| Offset { metadata: std::mem::take(&mut it.metadata), ..*it })),
                Err(Code::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
                Err(code) => Err(code),
            })
        };
        Ok(asked.unwrap_or(&committed).iter().map(answer_for).collect())
    }

    pub(super) async fn offset_delete(&self, request: offset_delete::Request) -> offset_delete::Response {
        use offset_delete::{Response, ResponsePartition, ResponseTopic};
        let known = self.recent_topics().await;
        let mut found = Vec::new();
        for topic in &request.topics {
            let named = known.topic(Key::Name(&topic.name), Right::Consume);
            let find =
                |index| Ok((topic.name.clone(), known.partition(named, index).map_err(for_coordinator)?.1));
            found.extend(topic.partitions.iter().map(|asked| find(asked.index)));
        }
        let call = GroupCall::DeleteOffsets(found.iter().flatten().cloned().collect());
        let errors = match self.coordinate(&request.group, call).await {
            Ok(GroupAnswer::Each(errors)) => errors,
            other => {
                return Response {
                    error: other.err().unwrap_or(Code::UNKNOWN_SERVER_ERROR),
                    ..Response::default()
                };
            }
        };
        let errors = errors.into_iter().map(|error| error.map(Code::of_group).map_or(Ok(()), Err)).collect();
        let mut results = on_accepted(found, |_| async { errors }).await.into_iter();
        let topics = request.topics.iter().map(|topic| {
            let answers = topic.partitions.iter().zip(&mut results);
            let partitions =
                answers.map(|(it, result)| ResponsePartition { index: it.index, error: code_of(&result) });
            ResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
        });
        Response { topics: topics.collect(), ..Response::default() }
    }
}

/// Builds the answer for a topic from the offset of each of its partitions.
fn answer(
    topic: &RequestGroupTopic,
    mut offset_of: impl FnMut(i32) -> Result<Option<Offset>, Code>,
) -> ResponseGroupTopic {
    let partition = |&index: &i32| {
        let found = offset_of(index);
        let error = code_of(&found);
        let offset =
            found.ok().flatten().unwrap_or(Offset { offset: -1, leader_epoch: -1, metadata: String::new() });
        ResponseGroupTopicPartition {
            index,
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch,
            metadata: Some(offset.metadata),
            error,
        }
    };
    let partitions = topic.indexes.iter().map(partition).collect();
    ResponseGroupTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions }
}
