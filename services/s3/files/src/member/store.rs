//! `ObjectStore`, the handle that all S3 tasks of a member share. It also answers requests from other
//! members.

use alloc::sync::Arc;

use quorate_volumes::Volumes;

use crate::error::Error;
use crate::host::BucketHost;
use crate::message::{Request, Response};

const HOUR_MS: u64 = 3_600_000;

/// The settings of the buckets, and those of the [volumes](quorate_volumes::Options).
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// An object of at most this size is kept inline, in its record in the bucket's state, without blocks.
    pub inline_bytes: usize,
    pub block_bytes: u32,
    /// The number of blocks that a download reads at a time; at least 1.
    pub read_blocks: usize,
    /// The number of volumes, which are created with the first bucket. Data is spread over the members in
    /// whole volumes, so there should be many more volumes than members.
    pub volumes: u32,
    /// The interval between two sweeps of a bucket.
    pub sweep_ms: u64,
    /// The interval between two rounds of repair while nothing is known to be missing.
    pub repair_ms: u64,
    /// The interval between two applications of a bucket's lifecycle rules.
    pub expiry_ms: u64,
    /// The period in which the scrub reads every block once.
    pub scrub_ms: u64,
}

impl Default for Options {
    fn default() -> Self {
        let quorate_volumes::Options { block_bytes, read_blocks, volumes, sweep_ms, repair_ms, scrub_ms } =
            Default::default();
        Options {
            inline_bytes: 8 << 10,
            expiry_ms: HOUR_MS,
            block_bytes,
            read_blocks,
            volumes,
            sweep_ms,
            repair_ms,
            scrub_ms,
        }
    }
}

impl From<Options> for quorate_volumes::Options {
    fn from(options: Options) -> Self {
        let Options { block_bytes, read_blocks, volumes, sweep_ms, repair_ms, scrub_ms, .. } = options;
        Self { block_bytes, read_blocks, volumes, sweep_ms, repair_ms, scrub_ms }
    }
}

/// The object store, as one member serves it. The host must run the [`workers`](Self::workers) in the
/// background.
#[derive(Clone)]
pub struct ObjectStore {
    pub(super) volumes: Volumes,
    pub(super) replicas: Arc<dyn BucketHost>,
    pub(super) options: Options,
}

impl ObjectStore {
    /// Returns an object store that keeps its blobs in `volumes`, which must have been created with the same
    /// options. The host of the volumes must get its handles to buckets from [`owner`](Self::owner).
    pub fn on(volumes: Volumes, host: Arc<dyn BucketHost>, options: Options) -> Self {
        ObjectStore { volumes, replicas: host, options }
    }

    pub fn volumes(&self) -> &Volumes {
        &self.volumes
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the cluster's level.
    pub fn level(&self) -> u32 {
        self.host().level()
    }

    /// Notifies the background tasks that the directory has changed. See [`Volumes::on_directory`].
    pub fn on_directory(&self) {
        self.volumes.on_directory();
    }

    /// Answers a request from a member. Requests that do not concern buckets are passed on to the volumes.
    ///
    /// # Errors
    /// Returns [`Error::NotHere`] if this member does not have the requested bucket or block. Also passes on
    /// the errors of the bucket and the disk.
    pub async fn serve(&self, request: Request) -> Result<Response, Error> {
        Ok(match request {
            Request::Query { bucket, query } => Response::Answer(self.replicas.query(bucket, query).await?),
            Request::Execute { bucket, command } => {
                let time_ms =
                    if command.is_dated() { self.volumes.stamp_ms().await? } else { self.volumes.wall_ms() };
                Response::Outcome(self.replicas.execute_at(bucket, command, time_ms).await?)
            }
            Request::Dates(buckets) => Response::Dates(self.own_dates(buckets)),
            request => {
                let request = request.try_into().map_err(|_| Error::NotHere)?;
                self.volumes.serve(request).await?.into()
            }
        })
    }

    /// Returns the host of the volumes, which provides the member's clock, directory and logging.
    pub(super) fn host(&self) -> &dyn quorate_volumes::Host {
        self.volumes.host()
    }
}
