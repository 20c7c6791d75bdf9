//! Lists the secrets of the object store that the members' disks have.

use quorate_admin::resources::StoredSecret;
use quorate_admin::service;
use quorate_kv::trust::SecretKind;
use quorate_kv::{GroupKind, original_name};
use quorate_node::Cluster;
use quorate_s3_host::S3Service;
use tonic::Status;

use super::{keys, master_keys};

pub async fn list(cluster: &Cluster) -> Result<Vec<StoredSecret>, Status> {
    let store = service::<S3Service>(cluster)?;
    let mut secrets = Vec::new();
    for key in store.s3.keys().await.map_err(keys::status_of)? {
        secrets.push(StoredSecret::new(SecretKind::AccessKey, &key.id, &key.secret));
    }
    let keyring = &store.s3.encryption().keyring;
    let mut master_ids = store.master_keys.ids();
    if let Some(current) = keyring.current().await.map_err(master_keys::status_of)? {
        master_ids.push(current);
        let directory = cluster.directory();
        for (name, entry) in Vec::from_iter(directory.of_kind(GroupKind::Bucket)) {
            // A bucket in the trash cannot be read, so it may have a key.
            if !directory.is_trashed(entry.id) {
                let master_id = keyring.master_key_of(name).await.map_err(master_keys::status_of)?;
                let Some(master_id) = master_id else { continue };
                master_ids.push(master_id);
            }
            // A bucket keeps its key for life.
            secrets.push(StoredSecret::new(
                SecretKind::BucketKey,
                original_name(name),
                entry.id.to_le_bytes(),
            ));
        }
    }
    secrets.extend(master_ids.iter().map(|id| StoredSecret::new(SecretKind::MasterKey, id, "")));
    Ok(secrets)
}
