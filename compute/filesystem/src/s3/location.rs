//! `s3://BUCKET/KEY`: an object, or the folder of all objects whose keys begin with `KEY/`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use object_store::aws::AmazonS3;
use object_store::path::Path as Key;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::s3::request::run;
use crate::s3::server::Server;

const SCHEME: &str = "s3://";

/// The characters that Signature Version 4 escapes in a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

pub fn is_in_bucket(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().starts_with(SCHEME.as_bytes())
}

/// Returns a client of a bucket, for callers that send their own requests.
pub fn store(bucket: &str) -> io::Result<Arc<dyn ObjectStore>> {
    Ok(Location::parse(bucket)?.store)
}

#[derive(Clone)]
pub struct Location {
    pub server: &'static Server,
    pub store: Arc<AmazonS3>,
    pub bucket: String,
    pub key: Key,
}

impl Location {
    /// Parses a path in a bucket. Returns `None` for a path on a disk.
    pub fn of(path: &Path) -> io::Result<Option<Self>> {
        if !is_in_bucket(path) {
            return Ok(None);
        }
        let text = path.to_str().and_then(|text| text.strip_prefix(SCHEME));
        Self::parse(text.ok_or_else(|| io::Error::other("the name is not valid UTF-8"))?).map(Some)
    }

    /// Parses `BUCKET/KEY`.
    fn parse(text: &str) -> io::Result<Self> {
        let (bucket, key) = text.split_once('/').unwrap_or((text, ""));
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
        if !bucket.starts_with(|first: char| first.is_ascii_alphanumeric()) || !bucket.chars().all(is_allowed)
        {
            return Err(io::Error::other(format!("{bucket:?} is not a bucket name: write s3://BUCKET/PATH")));
        }
        let (key, server) = (parse_key(key)?, Server::get()?);
        Ok(Location { server, store: Arc::new(server.bucket(bucket)?), bucket: bucket.to_owned(), key })
    }

    pub fn with_key(&self, key: Key) -> Self {
        Location { key, ..self.clone() }
    }

    pub fn join(&self, name: &str) -> io::Result<Self> {
        Ok(self.with_key(parse_key(&format!("{}/{name}", self.key))?))
    }

    pub fn is_root(&self) -> bool {
        self.key.is_root()
    }

    pub fn name(&self) -> &str {
        self.key.filename().unwrap_or_default()
    }

    pub fn path(&self) -> PathBuf {
        format!("{SCHEME}{}/{}", self.bucket, self.key).into()
    }

    pub fn url(&self) -> String {
        format!("s3:/{}", self.target())
    }

    /// Returns `/BUCKET/KEY`, escaped.
    pub fn target(&self) -> String {
        format!("/{}/{}", self.bucket, utf8_percent_encode(self.key.as_ref(), ESCAPED))
    }

    /// Runs `request` with this location's client and key, and waits for it. An error is converted to an I/O
    /// error that states its cause.
    pub fn request<T, F>(&self, request: impl FnOnce(Arc<AmazonS3>, Key) -> F) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let (server, request) = (self.server, request(self.store.clone(), self.key.clone()));
        run(async move { request.await.map_err(|error| server.explain(error)) })
    }

    pub fn head(&self) -> io::Result<ObjectMeta> {
        self.request(|store, key| async move { store.head(&key).await })
    }

    pub fn put(&self, bytes: Vec<u8>) -> io::Result<()> {
        self.request(|store, key| async move { store.put(&key, bytes.into()).await.map(drop) })
    }

    pub fn remove(&self) -> io::Result<()> {
        self.request(|store, key| async move { store.delete(&key).await })
    }

    pub fn is_object(&self) -> io::Result<bool> {
        match self.head() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Returns true if an object or a folder exists here. The folder is checked first, because a failed
    /// listing explains its error. The object is checked by a HEAD request, whose answer has no body to
    /// explain an error.
    pub fn exists(&self) -> io::Result<bool> {
        Ok(self.is_folder()? || self.is_object()?)
    }

    /// Removes all objects of a folder.
    pub fn remove_all(&self) -> io::Result<()> {
        if self.is_root() {
            return Err(io::Error::other("a bucket is not removed"));
        }
        self.request(|store, key| async move {
            let keys = store.list(Some(&key)).map_ok(|object| object.location).boxed();
            store.delete_stream(keys).try_for_each(|_| std::future::ready(Ok(()))).await
        })
    }
}

fn parse_key(key: &str) -> io::Result<Key> {
    let cause = "a path in a bucket has no control characters, and no parts that are empty, `.` or `..`";
    Key::parse(key).map_err(|_| io::Error::other(cause))
}
