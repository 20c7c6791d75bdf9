//! Creates, lists and deletes access keys. A key's secret is returned only in the answer to its creation.

use std::sync::Arc;

use quorate_api::proto::quorate as pb;
use quorate_s3::{Access, AccessKey, Grant, KeyError};
use tonic::Status;

use quorate_s3_host::S3Service;

pub(super) fn status_of(error: KeyError) -> Status {
    match error {
        KeyError::Files(error) => super::status_of(error),
        KeyError::Exists => Status::already_exists("quorate: an access key with this id exists already"),
        KeyError::NotFound => Status::not_found("quorate: there is no access key with this id"),
        KeyError::Invalid(why) => Status::invalid_argument(format!("quorate: {why}")),
    }
}

fn grant(pb::Grant { bucket, access }: pb::Grant) -> Result<Grant, Status> {
    let access = match pb::grant::Access::try_from(access) {
        Ok(pb::grant::Access::Read) => Access::Read,
        Ok(pb::grant::Access::Write) => Access::Write,
        Ok(pb::grant::Access::Admin) => Access::Admin,
        Err(_) => return Err(Status::invalid_argument("quorate: a grant's access is READ, WRITE or ADMIN")),
    };
    Ok(Grant { bucket, access })
}

fn without_secret(AccessKey { id, name, created_ms, grants, secret: _ }: AccessKey) -> pb::AccessKey {
    let message = |Grant { bucket, access }| {
        let access = match access {
            Access::Read => pb::grant::Access::Read,
            Access::Write => pb::grant::Access::Write,
            Access::Admin => pb::grant::Access::Admin,
        };
        pb::Grant { bucket, access: access.into() }
    };
    pb::AccessKey { id, name, created_ms, grants: grants.into_iter().map(message).collect() }
}

pub async fn create(
    store: Arc<S3Service>,
    pb::AccessKeyCreateRequest { name, grants, id, secret }: pb::AccessKeyCreateRequest,
) -> Result<pb::AccessKeyCreateResponse, Status> {
    let grants = grants.into_iter().map(grant).collect::<Result<_, _>>()?;
    let given = match (id.is_empty(), secret.is_empty()) {
        (true, true) => None,
        (false, false) => Some((id, secret)),
        _ => {
            return Err(Status::invalid_argument(
                "quorate: give both the id and the secret of a key, or neither",
            ));
        }
    };
    let key = store.s3.create_key(&name, grants, given).await.map_err(status_of)?;
    Ok(pb::AccessKeyCreateResponse { secret: key.secret.clone(), key: Some(without_secret(key)) })
}

pub async fn list(store: Arc<S3Service>) -> Result<Vec<pb::AccessKey>, Status> {
    Ok(store.s3.keys().await.map_err(status_of)?.into_iter().map(without_secret).collect())
}

pub async fn delete(store: Arc<S3Service>, id: String) -> Result<(), Status> {
    store.s3.delete_key(&id).await.map_err(status_of)
}
