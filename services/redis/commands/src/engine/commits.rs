//! Tracks the writes that were answered before their commit, so that a client can wait for them.

use super::Engine;
use crate::session::Client;

/// What has become of the writes that a client has made since they were last reported to be committed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Committed,
    Open,
    /// An earlier leader has answered some of them, and may have lost them.
    Unknown,
}

impl Engine {
    /// Records that the mutations up to a position are committed. The next tick answers those who wait.
    pub fn commit(&mut self, position: u64) {
        self.db.table.commit(position);
        self.committed = position;
    }

    /// Returns true if a client is blocked until mutations are committed.
    pub fn is_commit_awaited(&self) -> bool {
        !self.commit_waits.is_empty()
    }

    pub(super) fn on_async_write(&self, client: &mut Client) {
        client.written_at = self.db.table.position();
        let bookmark = &mut client.bookmark;
        if core::mem::take(&mut bookmark.is_doubt_reported) || bookmark.unconfirmed_epoch.is_none() {
            bookmark.unconfirmed_epoch = Some(self.epoch);
        }
    }

    /// Returns whether the client's writes are committed. `Fate::Unknown` persists until the client writes
    /// again, so that asking twice gives the same result.
    pub(crate) fn report_fate(&self, client: &mut Client) -> Fate {
        // After a script was rolled back, `written_at` may be beyond the table's position.
        client.written_at = client.written_at.min(self.db.table.position());
        match client.bookmark.unconfirmed_epoch {
            Some(epoch) if epoch != self.epoch => {
                client.bookmark.is_doubt_reported = true;
                Fate::Unknown
            }
            Some(_) if client.written_at > self.committed => Fate::Open,
            _ => {
                client.bookmark.unconfirmed_epoch = None;
                Fate::Committed
            }
        }
    }

    pub(super) fn serve_committed(&mut self) {
        while let Some(&(position, id)) = self.commit_waits.first()
            && position <= self.committed
        {
            self.commit_waits.pop_first();
            let wait = self.clients.get(&id).and_then(|client| client.as_ref()?.wait.as_ref());
            if wait.is_some_and(|wait| wait.keys.is_empty()) {
                self.serve(id);
            }
        }
    }
}
