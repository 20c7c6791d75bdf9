//! The way from the first group, which every service has, to the node's object store.

use std::sync::Arc;

use super::Group;

pub struct ObjectStore {
    pub files: quorate_files::Files,
    pub s3: quorate_s3::Service,
    /// Where its requests run.
    pub runtime: tokio::runtime::Handle,
}

impl Group {
    /// `None` in any other group, and once the node stops.
    pub fn object_store(&self) -> Option<Arc<ObjectStore>> {
        self.object_store.read().clone()
    }

    pub fn set_object_store(&self, store: Option<ObjectStore>) {
        *self.object_store.write() = store.map(Arc::new);
    }
}
