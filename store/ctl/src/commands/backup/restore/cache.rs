//! Restores a cache: creates it without users, fills it, and then marks it as complete.

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use quorate_transfer::backup::{Execute, Restore, load_journal};

use super::Task;
use crate::commands::backup::{Result, sealed};
use crate::commands::incomplete;

pub fn parse_port(text: &str) -> Result<(String, u16), &'static str> {
    let parsed = text.split_once('=').and_then(|(name, port)| Some((name.into(), port.parse().ok()?)));
    parsed.ok_or("write NAME=PORT")
}

impl Task<'_> {
    pub(super) fn cache(&self, saved: pb::CacheSettings) -> Result<()> {
        let session = self.session;
        let chosen = self.options.cache_port.iter().rfind(|(name, _)| name == self.name);
        let port = chosen.map_or(saved.port, |(_, port)| u32::from(*port));
        let wanted = |complete| Some(pb::CacheSettings { port, complete, ..saved });
        let pb::Cache { id, settings, .. } = self.find_or_create(wanted(false))?;
        let set = |complete| session.call(&pb::CacheSetRequest { id, settings: wanted(complete) }).map(drop);
        let execute: Execute = &|requests| session.execute(id, requests);
        match Restore::begin(execute, &self.entry.sha256)? {
            Some(restore) => {
                set(false)?;
                restore.send(&load_journal(&|sink| sealed::for_each_part(&self.file, sink))?)?;
            }
            None if settings.unwrap_or_default().complete => return self.restored_before(),
            None => {}
        }
        set(true)
    }

    fn find_or_create(&self, settings: Option<pb::CacheSettings>) -> Result<pb::Cache> {
        let request = pb::CacheCreateRequest { name: self.name.into(), settings };
        let found = self.session.retry(|connection| match self.session.find_cache(self.name)? {
            None => Ok(self.session.wait(connection, connection.call(&request))?.cache),
            found => Ok(found),
        });
        match found {
            Err(error) if error.says(" port") => {
                Err(ClientError::Input(format!("{error} (see --cache-port {}=PORT)", self.name)))
            }
            found => found?.ok_or_else(|| incomplete("cache")),
        }
    }
}
