//! Access to the member's object store through the first group, which every service holds.

use std::sync::Arc;

use super::Group;

pub struct ObjectStore {
    pub files: quorate_files::Files,
    pub s3: quorate_s3::Service,
    /// The runtime in which the object store's requests run.
    pub runtime: tokio::runtime::Handle,
}

impl Group {
    /// Returns the object store, or `None` in any group but the first and once the member stops.
    pub fn object_store(&self) -> Option<Arc<ObjectStore>> {
        self.object_store.read().clone()
    }

    pub fn set_object_store(&self, store: Option<ObjectStore>) {
        *self.object_store.write() = store.map(Arc::new);
    }
}
