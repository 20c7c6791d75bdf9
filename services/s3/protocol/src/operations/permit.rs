//! Judges a download or a copy again while it runs. Both outlive the [`Call`] that has begun them.

use std::sync::Arc;

use bytes::Bytes;
use http::Extensions;
use quorate_files::{Content, Object};
use s3s::S3Result;
use s3s::auth::Credentials;

use super::Call;
use crate::access::{Caller, Circumstances, Gate, Rights};

/// A caller, and the object that it reads.
pub struct Permit {
    gate: Arc<Gate>,
    credentials: Option<Credentials>,
    extensions: Extensions,
    bucket: String,
    key: String,
    version: Option<String>,
    /// The object without its content.
    record: Object,
}

impl Permit {
    pub fn new(call: &Call, bucket: &str, key: &str, version: Option<&str>, object: &Object) -> Permit {
        let mut extensions = Extensions::new();
        if let Some(circumstances) = call.extensions.get::<Circumstances>() {
            extensions.insert(circumstances.clone());
        }
        Permit {
            gate: Arc::clone(call.gate),
            credentials: call.credentials.clone(),
            extensions,
            bucket: bucket.into(),
            key: key.into(),
            version: version.map(String::from),
            record: Object {
                summary: object.summary.clone(),
                attributes: object.attributes.clone(),
                content: Content::Inline(Bytes::new()),
            },
        }
    }

    /// Returns the object's bucket and key.
    pub fn source(&self) -> (&str, &str) {
        (&self.bucket, &self.key)
    }

    /// Returns the rights that the caller has now in any bucket.
    pub async fn rights<'a>(&'a self, bucket: &'a str) -> S3Result<Rights<'a>> {
        self.gate.rights(Caller::new(self.credentials.as_ref(), &self.extensions), bucket).await
    }

    /// Checks that the caller may still read the object.
    pub async fn check(&self) -> S3Result {
        self.rights(&self.bucket).await?.check_found(&self.key, self.version.as_deref(), &self.record).await
    }
}
