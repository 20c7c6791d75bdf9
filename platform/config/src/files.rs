//! The settings of the object store. With the defaults, a member stores its share of the objects, but does
//! not serve S3 clients.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::Url;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct FileSettings {
    /// The directory in which blocks are stored, if not the default. See
    /// [`Config::files_directory`](super::Config::files_directory).
    pub directory: Option<PathBuf>,
    /// The directories on further disks, if `--files-dir` names several.
    pub further_directories: Vec<PathBuf>,
    /// `--replace-lost-files`: the folder of the blocks is lost, and the member begins with an empty one.
    pub replace_lost: bool,
    /// `--adopt-files-dir`: treat the blocks in the folder as this member's, even if the folder's label file
    /// names another member.
    pub adopt: bool,
    /// The URLs that serve S3. With `https`, they use the same certificate as the client ports.
    pub listen_s3_urls: Vec<Url>,
    /// Domains for virtual-hosted requests: the host `BUCKET.DOMAIN` addresses the bucket `BUCKET`. The
    /// domains are in lower case, without ports.
    pub s3_domains: Vec<String>,
    /// The id and the secret of an access key that has all permissions. The key is not stored in the cluster.
    /// No flag sets it.
    pub s3_root_key: Option<(String, String)>,
    /// The file with the master keys of encrypted objects.
    pub s3_master_key_file: Option<PathBuf>,
    /// The addresses and networks of the proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` are
    /// believed. The S3 service parses them.
    pub s3_trusted_proxies: Vec<String>,
    /// The file that gets a line for each S3 request; `-` means standard output.
    pub s3_access_log: Option<PathBuf>,
    pub limits: RequestLimits,
}

impl FileSettings {
    /// Returns all directories in which blocks are stored. There is at least one.
    pub fn directories(&self, data_dir: &Path) -> Vec<PathBuf> {
        let first = self.directory.clone().unwrap_or_else(|| data_dir.join("files"));
        [&[first][..], &self.further_directories].concat()
    }
}

/// Limits on the time and the memory that requests may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// How long transfers in progress on the S3 ports may continue once the member has been told to stop.
    pub s3_stop_timeout: Duration,
    /// How long a transfer may stall; 0 selects the default.
    pub s3_stall_timeout: Duration,
    /// The limit on the memory that requests hold for bodies and blocks; 0 selects the default.
    pub request_memory_bytes: usize,
}

impl Default for RequestLimits {
    fn default() -> Self {
        RequestLimits {
            s3_stop_timeout: Duration::from_secs(30),
            s3_stall_timeout: quorate_budget::Timeouts::default().stall,
            request_memory_bytes: 0,
        }
    }
}

/// Omits the secret of `s3_root_key`.
impl fmt::Debug for FileSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileSettings")
            .field("directory", &self.directory)
            .field("further_directories", &self.further_directories)
            .field("replace_lost", &self.replace_lost)
            .field("adopt", &self.adopt)
            .field("listen_s3_urls", &self.listen_s3_urls)
            .field("s3_domains", &self.s3_domains)
            .field("s3_master_key_file", &self.s3_master_key_file)
            .field("s3_trusted_proxies", &self.s3_trusted_proxies)
            .field("s3_access_log", &self.s3_access_log)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}
