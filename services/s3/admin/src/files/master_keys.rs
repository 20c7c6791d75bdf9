//! The steps of a rotation of the master key. Only the ids of keys are sent over the network: each member
//! reads the keys themselves from its own key file.

use std::sync::Arc;

use quorate_kv::Members;
use quorate_s3_encryption::Error;
use quorate_s3_host::S3Service;
use tonic::Status;

pub(super) fn status_of(error: Error) -> Status {
    match error {
        Error::Files(error) => super::status_of(error),
        error => Status::failed_precondition(format!("quorate: {error}")),
    }
}

/// Makes the first key in this member's key file the current master key, and returns its id. That key must
/// also be first in the other members' files, so that a member with an outdated file cannot undo a rotation.
pub(super) async fn rotate(
    store: Arc<S3Service>,
    members: Arc<Members>,
    is_forced: bool,
) -> Result<String, Status> {
    let reports = store.reports.collect().await;
    let id = store.master_keys.ids().into_iter().next().ok_or_else(|| status_of(Error::NoMasterKey))?;
    for member in members.iter() {
        let name = members.name_of(member.id);
        let why = match reports.get(&member.id) {
            None if !is_forced => {
                format!("{name} does not answer, and may lack the key {id}: start it, or use --force")
            }
            Some(report) if report.needs_master_keys && report.master_keys.first() != Some(&id) => {
                format!("{id} is not the first key of {name}: give all members the same --s3-master-key-file")
            }
            _ => continue,
        };
        return Err(Status::failed_precondition(format!("quorate: {why}")));
    }
    store.s3.encryption().keyring.set_current(&id).await.map_err(status_of)?;
    tracing::info!(id, "the current master key is set");
    Ok(id)
}

pub(super) async fn rewrap(store: Arc<S3Service>, bucket: String) -> Result<bool, Status> {
    match store.s3.encryption().keyring.rewrap(&bucket).await {
        // A bucket that was deleted during the rotation needs no key.
        Err(Error::Files(quorate_files::Error::NoSuchBucket)) => Ok(false),
        result => result.map_err(status_of),
    }
}
