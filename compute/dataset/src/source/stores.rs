//! Where DataFusion finds the files that it reads itself, such as Parquet: on the disk, or in any bucket.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::execution::object_store::{DefaultObjectStoreRegistry, ObjectStoreRegistry};
use datafusion::object_store::ObjectStore;
use url::Url;

use crate::error::unreadable;

/// A registry that opens a bucket when it is asked for one. Buckets cannot be registered in advance, because
/// an executor learns their names only from the plans that it receives.
#[derive(Debug, Default)]
pub struct Stores(DefaultObjectStoreRegistry);

impl ObjectStoreRegistry for Stores {
    fn register_store(&self, url: &Url, store: Arc<dyn ObjectStore>) -> Option<Arc<dyn ObjectStore>> {
        self.0.register_store(url, store)
    }

    fn deregister_store(&self, url: &Url) -> Result<Arc<dyn ObjectStore>> {
        self.0.deregister_store(url)
    }

    fn get_store(&self, url: &Url) -> Result<Arc<dyn ObjectStore>> {
        match self.0.get_store(url) {
            Err(_) if url.scheme() == "s3" => quorate_filesystem::store(url.host_str().unwrap_or_default())
                .map_err(|error| unreadable(format!("cannot read {url}: {error}"))),
            registered => registered,
        }
    }
}
