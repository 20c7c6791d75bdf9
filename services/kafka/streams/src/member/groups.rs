//! Reaches the coordinators of consumer groups, and reads and corrects their offsets.

use alloc::string::String;
use alloc::vec::Vec;

use super::{Streams, join_all};
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::group::{GroupAnswer, GroupCall, GroupOffsets, GroupRequest, Listed, Offset};
use crate::query::{Answer, Query};
use crate::topic::{PartitionId, SHARDS, shard_of_group};

impl Streams {
    /// Makes a call to a consumer group's coordinator. A join or a sync is repeated until it ends, which can
    /// take as long as the group's rebalance timeout. So the answer is never [`GroupAnswer::Pending`].
    ///
    /// # Errors
    /// Fails if the coordinator refuses the call or cannot be reached.
    pub async fn coordinate(&self, group: &str, call: GroupCall) -> Result<GroupAnswer, Error> {
        self.create_shards().await?;
        let shard = self.shard(shard_of_group(group))?;
        let mut request = GroupRequest { group: group.into(), call };
        loop {
            match (shard.coordinate(request.clone()).await?, &mut request.call) {
                (GroupAnswer::Pending(id), GroupCall::Join(join)) => join.member.identity.id = id,
                (GroupAnswer::Pending(_), _) => {}
                (answer, _) => return Ok(answer),
            }
        }
    }

    /// Deletes an empty consumer group. Returns false, and changes nothing, if it has an offset in a topic
    /// whose name `can_consume` refuses. Topics in the trash count.
    ///
    /// # Errors
    /// Fails like [`coordinate`](Self::coordinate). A first commit in another topic, after the check, gives
    /// [`Error::GroupNotEmpty`].
    pub async fn delete_group(&self, group: &str, can_consume: impl Fn(&str) -> bool) -> Result<bool, Error> {
        let topics = self.offsets(group, None).await?.topics();
        // The catalog is read second, so a topic that it lacks has been deleted.
        let catalog = self.catalog().await?;
        if !topics.iter().filter_map(|id| catalog.kept(*id).ok()).all(|it| can_consume(&it.topic.name)) {
            return Ok(false);
        }
        let call = if self.dates_losses() { GroupCall::DeleteWithin(topics) } else { GroupCall::Delete };
        self.coordinate(group, call).await.map(|_| true)
    }

    /// Returns the consumer groups of all shards, ordered by name.
    ///
    /// # Errors
    /// Fails if any shard does not answer.
    pub async fn groups(&self) -> Result<Vec<Listed>, Error> {
        self.groups_of((0..SHARDS).collect()).await
    }

    /// Lists the consumer groups of the shards whose numbers are in `shards`.
    pub async fn groups_of(&self, shards: Vec<u8>) -> Result<Vec<Listed>, Error> {
        let list = |number| async move {
            let request = GroupRequest { group: String::new(), call: GroupCall::List };
            match self.shard(number)?.coordinate(request).await? {
                GroupAnswer::Listed(groups) => Ok(groups),
                _ => Err(Error::Internal),
            }
        };
        let mut groups = Vec::new();
        for listed in join_all(shards.into_iter().filter(|_| self.has_shards()), list).await {
            groups.extend(listed?);
        }
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(groups)
    }

    /// Reads a consumer group's committed offsets linearizably, for the given partitions or (with `None`) for
    /// all. Partitions without an offset are left out.
    ///
    /// # Errors
    /// Fails if the group's shard does not answer.
    pub async fn offsets(
        &self,
        group: &str,
        partitions: Option<Vec<PartitionId>>,
    ) -> Result<GroupOffsets, Error> {
        self.create_shards().await?;
        let shard = self.shard(shard_of_group(group))?;
        ask!(shard, Query::Offsets { group: group.into(), partitions }, Answer::Offsets(offsets) => offsets)
    }

    /// Overwrites offsets of a consumer group for an operator. Unlike a commit, this also works while the
    /// group has members. That matters because killed consumers remain members until their sessions time out.
    ///
    /// # Errors
    /// Fails if the group's shard does not answer. The offsets may have been set all the same.
    pub async fn overwrite_offsets(
        &self,
        group: &str,
        offsets: Vec<(PartitionId, Offset)>,
    ) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let offsets = offsets.into_iter().map(|(id, offset)| (id, Some(offset))).collect();
        let command = Command::SetOffsets { group: group.into(), offsets };
        match self.shard(shard_of_group(group))?.execute(command).await? {
            Outcome::Each(errors) => errors.into_iter().flatten().next().map_or(Ok(()), Err),
            _ => Ok(()),
        }
    }
}
