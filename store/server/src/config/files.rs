//! The settings of the object store. A member without any stores its share of the objects, and serves no S3.

use std::fmt;
use std::path::PathBuf;

use super::Url;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct FileSettings {
    /// For the blocks; see [`Config::files_directory`](super::Config::files_directory).
    pub directory: Option<PathBuf>,
    /// `--replace-lost-files`: the folder of the blocks is lost, and the member begins with an empty one.
    pub replace_lost: bool,
    /// `--adopt-files-dir`: the blocks in the folder are this member's, whatever its label says.
    pub adopt: bool,
    /// With `https`, they have the certificate for clients.
    pub listen_s3_urls: Vec<Url>,
    /// A client that asks for the host `BUCKET.DOMAIN` means that bucket. In lower case, without ports.
    pub s3_domains: Vec<String>,
    /// The id and the secret of an access key that may do everything, and is not stored. No flag sets it.
    pub s3_root_key: Option<(String, String)>,
}

/// Leaves out the secret.
impl fmt::Debug for FileSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileSettings")
            .field("directory", &self.directory)
            .field("replace_lost", &self.replace_lost)
            .field("adopt", &self.adopt)
            .field("listen_s3_urls", &self.listen_s3_urls)
            .field("s3_domains", &self.s3_domains)
            .finish_non_exhaustive()
    }
}
