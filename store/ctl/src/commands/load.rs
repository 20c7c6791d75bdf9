//! Sends a snapshot to a keyspace that has never been written to. The snapshot is read from a file, or
//! streamed from another cluster.

use std::fs::File;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::levels;
use quorate_api::proto::etcdserverpb::StatusRequest;
use quorate_api::proto::quorate as pb;
use quorate_client::{Client, ClientError, Connection, Responses};

use super::output::size;

/// The number of snapshot bytes in one message.
const BLOB_BYTES: usize = 64 << 10;

/// The interval between progress reports on a terminal.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// How long a new cluster may take to reach its level, and how often it is asked.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);
const LEVEL_INTERVAL: Duration = Duration::from_millis(100);

/// An ongoing transfer of a snapshot into a keyspace.
pub(super) struct Load {
    connection: Connection,
    responses: Responses<pb::KeyspaceLoadResponse>,
    sent: u64,
    reported: Instant,
    is_refused: bool,
}

/// An open snapshot file that is to be loaded into a keyspace.
pub(super) struct Snapshot {
    file: File,
    path: PathBuf,
}

/// Opens a snapshot file. Call this before changing anything, so that a wrong path fails early.
pub(super) fn open(path: &Path) -> Result<Snapshot, ClientError> {
    let file =
        File::open(path).map_err(|error| ClientError::Io { what: path.display().to_string(), error })?;
    Ok(Snapshot { file, path: path.to_owned() })
}

/// Waits until a new cluster has its level. Fails if revisions are to be skipped, unless every member does
/// that when it loads a snapshot. Any of them may get the call, and a keyspace can be loaded only once.
pub(super) async fn check_level(client: &Client, keep_history: bool) -> Result<(), ClientError> {
    match level(client).await? {
        level if level >= levels::LINEAGE || keep_history => Ok(()),
        level => Err(too_low(level, "--keep-history")),
    }
}

/// Returns the cluster's level, once a new cluster has reached level 8.
pub(super) async fn level(client: &Client) -> Result<u32, ClientError> {
    let client = client.without_end();
    let begun = Instant::now();
    loop {
        let status = client.read(&StatusRequest {}).await?;
        if status.level >= levels::LINEAGE
            || status.max_level < levels::LINEAGE
            || begun.elapsed() > LEVEL_TIMEOUT
        {
            return Ok(status.level);
        }
        tokio::time::sleep(LEVEL_INTERVAL).await;
    }
}

/// Returns the refusal of a load below level 8. `flags` are those that would allow it.
pub(super) fn too_low(level: u32, flags: &str) -> ClientError {
    ClientError::Input(format!(
        "a cluster at level {level} could use revisions twice, and serves a keyspace before it is loaded: \
         raise it to {} (see `quorate upgrade`), or accept that with {flags}",
        levels::LINEAGE
    ))
}

/// Loads a file into the client's keyspace. Returns the keyspace's resulting revision.
pub(super) async fn file(
    client: &Client,
    snapshot: Snapshot,
    keep_history: bool,
    may_open: bool,
) -> Result<i64, ClientError> {
    let Snapshot { mut file, path } = snapshot;
    let mut load = Load::begin(client, keep_history, may_open).await?;
    let mut buffer = vec![0; BLOB_BYTES];
    loop {
        let read = file.read(&mut buffer);
        let read = read.map_err(|error| ClientError::Io { what: path.display().to_string(), error })?;
        if read == 0 || !load.send(Bytes::copy_from_slice(&buffer[..read])).await {
            return load.finish().await.inspect(|_| eprintln!("quorate: {}", crate::RIGHTS_OF_SNAPSHOT));
        }
    }
}

impl Load {
    pub(super) async fn begin(
        client: &Client,
        keep_history: bool,
        may_open: bool,
    ) -> Result<Load, ClientError> {
        let connection = client.connect().await?;
        let first =
            pb::KeyspaceLoadRequest { blob: Bytes::new(), keep_history, accept_open_target: may_open };
        let responses = connection.converse(&first).await.map_err(|status| connection.refused(&status))?;
        Ok(Load { connection, responses, sent: 0, reported: Instant::now(), is_refused: false })
    }

    /// Sends the next part. Returns false if the server accepts no more; [`Load::finish`] says why.
    pub(super) async fn send(&mut self, blob: Bytes) -> bool {
        self.sent += blob.len() as u64;
        self.is_refused = !self.responses.send(&pb::KeyspaceLoadRequest { blob, ..Default::default() }).await;
        let sent = self.sent as i64;
        self.report(|| format!("{} sent", size(sent)));
        !self.is_refused
    }

    /// Waits until everything is loaded. Returns the keyspace's revision.
    pub(super) async fn finish(mut self) -> Result<i64, ClientError> {
        self.responses.end_requests();
        loop {
            let response = self.responses.next().await;
            match response.map_err(|status| self.connection.refused(&status))? {
                Some(pb::KeyspaceLoadResponse { records, revision: 0 }) => {
                    self.report(|| format!("{records} records loaded"));
                }
                Some(pb::KeyspaceLoadResponse { records, revision }) => {
                    self.reported -= REPORT_INTERVAL;
                    self.report(|| format!("{records} records loaded"));
                    if std::io::stderr().is_terminal() {
                        eprintln!();
                    }
                    // The load has succeeded, however the call ends.
                    _ = self.responses.await_end().await;
                    return Ok(revision);
                }
                None => return Err(super::incomplete("revision")),
            }
        }
    }

    /// Shows the progress, in one line of a terminal.
    fn report(&mut self, text: impl FnOnce() -> String) {
        if self.reported.elapsed() >= REPORT_INTERVAL && std::io::stderr().is_terminal() {
            eprint!("\r\x1b[Kquorate: {}", text());
            self.reported = Instant::now();
        }
    }
}
