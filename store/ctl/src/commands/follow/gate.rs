//! Closes a Quorate target to all but this command, until the clients move.
//!
//! A client's write would take the place of one of the source's, and be lost when the target is filled again.
//! So the target gets the [`alarm`] `FOLLOWING`, under which it takes only the forced writes of `root`, and
//! no lease expires. Raising and clearing it gives every lease its whole time. It outlasts the command.
//!
//! etcd has no such alarm. There, a client's write is found by comparing the clusters.

use std::cell::Cell;

use quorate_api::{FOLLOWING, MOVED, levels};
use quorate_client::{Client, ClientError};

use super::{alarm, arguments, fence, may_pass, revision, same_cluster, say};
use crate::commands::load;

pub(super) struct Gate<'c> {
    source: &'c Client,
    target: &'c Client,
    is_etcd: bool,
    is_closed: Cell<bool>,
    /// True while the alarm is this command's own, and the target may turn out to be the wrong one.
    must_reopen: Cell<bool>,
}

/// Fails if the source is the target of a move itself. Its clients are elsewhere, and do not move with it.
pub(super) async fn check_source(source: &Client) -> Result<(), ClientError> {
    if !alarm::is_raised(source, FOLLOWING).await? {
        return Ok(());
    }
    Err(ClientError::Input(
        "the source is the target of a move that has not ended: complete that with --switch, or give it up with \
         `quorate alarm disarm --reopen`"
            .into(),
    ))
}

impl<'c> Gate<'c> {
    pub(super) async fn new(source: &'c Client, target: &'c Client) -> Result<Gate<'c>, ClientError> {
        let is_etcd = fence::is_etcd(target).await?;
        if !is_etcd && load::level(target).await? < levels::LINEAGE {
            return Err(ClientError::Input(format!(
                "the target is below level {}, so it could take clients' writes before the move, and they \
                 would be lost: upgrade it first (see `quorate upgrade`)",
                levels::LINEAGE
            )));
        }
        Ok(Gate { source, target, is_etcd, is_closed: Cell::new(false), must_reopen: Cell::new(false) })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    async fn close(&self) -> Result<(), ClientError> {
        if self.is_etcd || self.is_closed() {
            return Ok(());
        }
        self.must_reopen.set(!alarm::is_raised(self.target, FOLLOWING).await?);
        alarm::set(self.target, FOLLOWING, true).await?;
        self.is_closed.set(true);
        if alarm::is_raised(self.source, FOLLOWING).await? { Err(same_cluster()) } else { Ok(()) }
    }

    /// Revives the leases of a target that serves no clients anyway.
    pub(super) async fn take_over(&self) -> Result<(), ClientError> {
        if alarm::is_raised(self.target, FOLLOWING).await? || alarm::is_raised(self.target, MOVED).await? {
            self.close().await?;
        }
        Ok(())
    }

    /// Closes an empty target, and runs the load of a snapshot.
    pub(super) async fn fill(
        &self,
        load: impl Future<Output = Result<(), ClientError>>,
    ) -> Result<(), ClientError> {
        self.close().await?;
        // Unless it is refused, the load may end without this command.
        let must_reopen = self.must_reopen.replace(false);
        load.await.inspect_err(|error| self.must_reopen.set(must_reopen && !may_pass(error)))
    }

    /// Closes a target whose revision `at` was found to be the source's, and keeps it closed.
    pub(super) async fn accept(&self, at: i64, is_source_closed: bool) -> Result<(), ClientError> {
        // The clients have moved already if a target is open, and has everything of a closed source.
        if self.is_etcd || !self.is_closed() && is_source_closed && revision(self.source).await? == at {
            return Ok(());
        }
        if !self.is_closed() {
            self.close().await?;
            if revision(self.target).await? != at {
                return Err(ClientError::Input("somebody else writes to the target".into()));
            }
        }
        self.must_reopen.set(false);
        alarm::set(self.target, MOVED, false).await?;
        say(&format!(
            "the target refuses clients until they move; to give the move up: quorate alarm disarm --reopen \
             --endpoints {}",
            arguments(self.target, "--keyspace")
        ));
        Ok(())
    }

    /// Leaves a target that was not accepted as open as it was.
    pub(super) async fn reject(&self) {
        if self.must_reopen.get() && alarm::restore(self.target, FOLLOWING, false).await.is_err() {
            say(&format!("the target may be closed: {}", super::opening(self.target)));
        }
    }
}
