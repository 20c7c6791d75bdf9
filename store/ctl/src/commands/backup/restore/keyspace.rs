//! Restores a keyspace: creates it, loads its snapshot, and then gives it its settings.

use std::fs::File;
use std::io::Read;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind;
use quorate_client::{ClientError, Connection};

use super::{DEFAULT_KEYSPACE, Task};
use crate::commands::backup::{Result, failed};
use crate::commands::incomplete;

const PART_BYTES: usize = 256 << 10;

/// While a snapshot is loaded, the quota of the keyspace is this much plus four times the size of the
/// snapshot.
const BASE_QUOTA_BYTES: u64 = 256 << 20;

impl Task<'_> {
    pub(super) fn keyspace(&self, saved: pb::KeyspaceSettings, existing: &[pb::SavedGroup]) -> Result<()> {
        let load = || self.session.retry(|connection| self.load(&connection.to_keyspace(self.name)?));
        if self.name == DEFAULT_KEYSPACE {
            return load();
        }
        let wanted =
            pb::KeyspaceSettings { port: if self.name == self.group.name { saved.port } else { 0 }, ..saved };
        // During the load the keyspace has no port, so that clients cannot write to it early. It also gets a
        // temporary quota, so that even the snapshot of a full keyspace fits.
        let quota_bytes = self.entry.bytes.saturating_mul(4).saturating_add(BASE_QUOTA_BYTES);
        let loading = pb::KeyspaceSettings { port: 0, quota_bytes, ..saved };
        let found = existing.iter().find_map(|group| match group.kind {
            Some(Kind::Keyspace(settings)) if group.name == self.name => Some(settings),
            _ => None,
        });
        match found {
            None => {
                _ = self
                    .session
                    .call(&pb::KeyspaceCreateRequest { name: self.name.into(), settings: Some(loading) })?
            }
            Some(settings) if settings == loading => {}
            Some(settings) if settings == wanted => return load(),
            Some(_) => {
                return Err(ClientError::Input(format!(
                    "the cluster has a keyspace {} with other settings, which is left as it is: see --as",
                    self.name
                )));
            }
        }
        load()?;
        self.session
            .call(&pb::KeyspaceSetRequest { name: self.name.into(), settings: Some(wanted) })
            .map(drop)
    }

    fn load(&self, connection: &Connection) -> Result<()> {
        let session = self.session;
        let mut file = File::open(&self.file).map_err(failed(&self.file))?;
        let mut call =
            session.wait(connection, connection.converse(&pb::KeyspaceRestoreRequest::default()))?;
        let mut buffer = vec![0; PART_BYTES];
        while let read @ 1.. = file.read(&mut buffer).map_err(failed(&self.file))? {
            let part = pb::KeyspaceRestoreRequest { blob: Bytes::copy_from_slice(&buffer[..read]) };
            // If the member has ended the call, stop sending: the response below has the reason.
            if !session.wait(connection, async { Ok(call.send(&part).await) })? {
                break;
            }
            session.advance(read as u64);
        }
        call.end_requests();
        session.begin(format!("loading {}", self.group), None);
        loop {
            match session.wait(connection, call.next())? {
                Some(pb::KeyspaceLoadResponse { revision: 0, .. }) => session.advance(PART_BYTES as u64),
                Some(_) => return Ok(()),
                None => return Err(incomplete("revision")),
            }
        }
    }
}
