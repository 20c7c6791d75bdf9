//! The S3 ports of a cluster's members.

use super::{Cluster, Setup};
use crate::TIMEOUT;
use crate::s3::{Client, KEY_ID, SECRET};

impl Setup {
    /// Gives every member an S3 port, without TLS.
    pub fn with_s3(self) -> Setup {
        Setup { s3_scheme: Some("http"), ..self }
    }
}

impl Cluster {
    pub fn s3_port(&self, at: usize) -> u16 {
        self.client_port(at) + 3
    }

    pub fn s3_url(&self, at: usize) -> String {
        format!("{}://{}:{}", self.setup.s3_scheme.unwrap_or("http"), self.address(at), self.s3_port(at))
    }

    /// Creates the access key [`KEY_ID`], with all permissions. The command is retried, because a new cluster
    /// needs a moment to reach the cluster level that access keys require.
    pub fn create_s3_key(&self, at: usize) {
        let words = ["files", "key", "create", "tests", "--admin", "*", "--id", KEY_ID, "--secret", SECRET];
        self.retry(&[at], &words, TIMEOUT);
    }

    /// Returns an S3 client of one member, which signs with the access key [`KEY_ID`].
    pub fn s3(&self, at: usize) -> Client {
        Client::new(self.s3_port(at), KEY_ID, SECRET)
    }
}
