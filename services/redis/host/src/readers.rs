//! Shares the caches' [`Readers`](quorate_redis_cluster::Readers) among the members, and keeps them in a file
//! of the data directory, since clients outlive a stop of all members. Both need level 8.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use bytes::Bytes;
use quorate_node::groups::GroupId;
use quorate_protocol::codec::{Reader, Writer};

use crate::link::ProgramMaps;
use crate::shared::Shared;

const FILE: &str = "cache-maps";
const NEW_FILE: &str = "cache-maps.new";

type Saved = Vec<(GroupId, Vec<ProgramMaps>)>;

fn read(data_dir: &Path) -> io::Result<Saved> {
    match fs::read(data_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        bytes => Reader::whole(Bytes::from(bytes?)).map_err(|_| ErrorKind::InvalidData.into()),
    }
}

fn write(data_dir: &Path, saved: &Saved) -> io::Result<()> {
    let new = data_dir.join(NEW_FILE);
    let mut file = File::create(&new)?;
    file.write_all(&Writer::whole(saved))?;
    file.sync_all()?;
    fs::rename(new, data_dir.join(FILE))?;
    File::open(data_dir)?.sync_all()
}

impl Shared {
    /// A member that cannot read its file learns from the others.
    pub fn load_readers(&self) {
        let warn = |error: &io::Error| tracing::warn!("the file {FILE} cannot be read: {error}");
        for (group, programs) in
            read(&self.cluster.node.config.data_dir).inspect_err(warn).unwrap_or_default()
        {
            let route = self.route(group);
            let mut readers = route.readers.lock();
            programs.iter().for_each(|it| readers.merge(it.program, it.reading()));
            readers.take_change();
        }
    }

    /// Writes the file if it is outdated. This blocks the thread.
    pub fn save_readers(&self) {
        let mut has_failed = self.has_unsaved_readers.lock();
        let routes = self.all_routes();
        let changes = routes.iter().filter(|route| route.readers.lock().take_change()).count();
        if changes == 0 && !*has_failed || routes.is_empty() {
            return;
        }
        let saved =
            routes.iter().map(|route| (route.group, ProgramMaps::of(&route.readers.lock()))).collect();
        let outcome = write(&self.cluster.node.config.data_dir, &saved);
        if !std::mem::replace(&mut *has_failed, outcome.is_err())
            && let Err(error) = outcome
        {
            tracing::warn!("the file {FILE} cannot be written: {error}");
        }
    }
}
