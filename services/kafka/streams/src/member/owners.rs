//! An application's consumer groups and transactional ids, which all initial shards hold.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::application::{Application, Resource};

use super::{Streams, join_all};
use crate::command::{Command, Disposal, OwnerMove};
use crate::error::Error;
use crate::group::GroupState;
use crate::topic::SHARDS;

impl Streams {
    /// Returns the consumer groups and transactional ids that an application of this name would own. A group
    /// counts if it has offsets, or if it has members and `counts_members` is set.
    ///
    /// # Errors
    /// Fails if a shard does not answer.
    pub async fn owned_names(
        &self,
        owner: &str,
        counts_members: bool,
    ) -> Result<Vec<(Resource, String)>, Error> {
        let mut names = Vec::new();
        if !self.has_shards() || !self.dates_losses() {
            return Ok(names);
        }
        for group in
            self.groups().await?.into_iter().filter(|it| Resource::Group.is_owned_by(owner, &it.name))
        {
            if counts_members && group.state != GroupState::Empty
                || !self.offsets(&group.name, None).await?.committed.is_empty()
            {
                names.push((Resource::Group, group.name));
            }
        }
        for ids in join_all(0..SHARDS, |number| self.transactional_ids(number, owner)).await {
            names.extend(ids?.into_iter().map(|id| (Resource::Transaction, id)));
        }
        Ok(names)
    }

    /// Returns the transactional ids that an application of this name would own in one shard.
    async fn transactional_ids(&self, number: u8, owner: &str) -> Result<Vec<String>, Error> {
        let mut ids = Vec::new();
        let mut after = String::from(owner);
        after.pop();
        loop {
            let page = self.transactions(number, after).await?;
            let last = page.last().map(|(id, _)| id.clone());
            ids.extend(
                page.into_iter().map(|(id, _)| id).filter(|id| Resource::Transaction.is_owned_by(owner, id)),
            );
            match last {
                Some(id) if *id < *owner || id.starts_with(owner) => after = id,
                _ => return Ok(ids),
            }
        }
    }

    /// Moves an application's groups and transactional ids into or out of the trash. It can be repeated.
    ///
    /// # Errors
    /// Fails if a shard does not answer.
    pub async fn move_owned(&self, application: &Application, disposal: Disposal) -> Result<(), Error> {
        if !self.has_shards() || !self.dates_losses() {
            return Ok(());
        }
        let Application { id, generation, ref name, .. } = *application;
        let command = &Command::MoveOwned(OwnerMove { id, name: name.clone(), generation, disposal });
        let execute = |number| async move { self.shard(number)?.execute(command.clone()).await.map(drop) };
        join_all(0..SHARDS, execute).await.into_iter().collect()
    }
}
