//! Admits requests to a shard within the share that each application has of the shard's limits.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_kv::application::Resource;
use quorate_node::replica::apply::KindHost;
use quorate_streams::group::{GroupAnswer, GroupRequest};
use quorate_streams::transaction::Step;
use quorate_streams::{Append, Command, Error, Outcome, ShardHost};

use crate::host::MemberHost;
use crate::shard::ShardReplica;

const WARNING_INTERVAL: Duration = Duration::from_secs(10);

impl MemberHost {
    /// A refusal is checked again after a linearizable read, because a replica that lags would take a known
    /// producer or transactional id for a new one.
    pub(crate) async fn execute_within_shares(
        &self,
        shard: Arc<ShardReplica>,
        command: Command,
        time_ms: u64,
    ) -> Result<Outcome, Error> {
        if let Command::Transact { id, step: Step::Init { .. } } = &command
            && self.check_transactional_id(&shard, id).is_err()
        {
            shard.confirm_read().await?;
            self.check_transactional_id(&shard, id).inspect_err(|error| self.warn(id, *error))?;
        }
        match command {
            Command::Append(appends) if self.check_producers(&shard, &appends).is_some() => {
                shard.confirm_read().await?;
                let errors = self.check_producers(&shard, &appends).unwrap_or(vec![None; appends.len()]);
                Box::pin(append_admitted(&shard, appends, errors, time_ms)).await
            }
            command => shard.execute(command, time_ms).await,
        }
    }

    pub(crate) async fn coordinate_within_shares(
        &self,
        shard: Arc<ShardReplica>,
        request: GroupRequest,
    ) -> Result<GroupAnswer, Error> {
        let owner = self.applications().owner(Resource::Group, &request.group).cloned();
        let name = owner.as_ref().map(|_| request.group.clone()).unwrap_or_default();
        let answer = shard.coordinate(request, owner).await;
        match &answer {
            Ok(GroupAnswer::Each(errors)) => errors.iter().flatten().for_each(|it| self.warn(&name, *it)),
            Ok(_) => {}
            Err(error) => self.warn(&name, *error),
        }
        answer
    }

    fn check_transactional_id(&self, shard: &ShardReplica, id: &str) -> Result<(), Error> {
        let applications = self.applications();
        let Some(owner) = applications.owner(Resource::Transaction, id) else { return Ok(()) };
        shard.state().read().check_transactional_id_share(owner, id)
    }

    /// Returns the error of each batch, or `None` if all are admitted.
    fn check_producers(&self, shard: &ShardReplica, appends: &[Append]) -> Option<Vec<Option<Error>>> {
        if !shard.state().read().has_many_producers() {
            return None;
        }
        let applications = self.applications();
        let catalog = self.known_catalog()?;
        let errors = shard.state().read().check_producer_shares(&applications, &catalog, appends);
        errors.iter().any(Option::is_some).then_some(errors)
    }

    /// Logs an exceeded share, because the responses of Kafka's coordinators have no field for a message.
    fn warn(&self, name: &str, error: Error) {
        let Error::ShareExceeded(_) = error else { return };
        let mut last = self.last_share_warning.lock();
        if last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!("a Kafka request for {name:?} is refused: {error}");
        }
    }
}

/// Appends the batches that have no error, and returns the results of all in their order.
async fn append_admitted(
    shard: &ShardReplica,
    mut appends: Vec<Append>,
    errors: Vec<Option<Error>>,
    time_ms: u64,
) -> Result<Outcome, Error> {
    let mut remaining = errors.iter();
    appends.retain(|_| remaining.next() == Some(&None));
    if appends.is_empty() {
        return Ok(Outcome::Appended(errors.into_iter().flatten().map(Err).collect()));
    }
    let Outcome::Appended(results) = shard.execute(Command::Append(appends), time_ms).await? else {
        return Err(Error::OutcomeUnknown);
    };
    let mut results = results.into_iter();
    let merged = errors.into_iter().filter_map(|error| error.map(Err).or_else(|| results.next()));
    Ok(Outcome::Appended(merged.collect()))
}
