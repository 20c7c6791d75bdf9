//! Keeps the source's data from a target that admits clients whom the source refuses.
//!
//! The source can get its protection at any time, so each change is checked after it has been read. The
//! target is asked only when the copying begins or resumes: an operator who opens it later opens its data.

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};
use tokio::sync::mpsc::Sender;

use super::change::Change;
use super::{Changes, users};

/// Who may use a cluster or keyspace.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Open,
    OwnUsers,
    ClusterUsers,
    Application,
}

async fn access(client: &Client) -> Result<Access, ClientError> {
    Ok(match client.read(&pb::AuthStatusRequest {}).await {
        Ok(status) if status.application => Access::Application,
        Ok(status) if status.cluster_users => Access::ClusterUsers,
        Ok(status) if status.enabled => Access::OwnUsers,
        // etcd 3.4 does not tell. A snapshot brings its users along.
        Err(error) if !error.is_unimplemented() => return Err(error),
        _ => Access::Open,
    })
}

fn compare(source: Access, target: Access, needs_snapshot: bool) -> Result<(), ClientError> {
    let lack = match (source, target) {
        (Access::Open, _) | (_, Access::Application) => return Ok(()),
        // A snapshot replaces the target's own users with the source's.
        (Access::OwnUsers, _) if needs_snapshot => return Ok(()),
        (_, Access::OwnUsers) if !needs_snapshot => return Ok(()),
        (Access::Application, _) => "belongs to an application, and the target does not",
        (_, Access::ClusterUsers) => return Ok(()),
        (Access::OwnUsers, _) => "has authentication on, and the target has not",
        (Access::ClusterUsers, _) => "is a closed keyspace, and the target is not",
    };
    Err(ClientError::Input(format!(
        "the source {lack}, so more clients could read the copy: name a target that does not allow that, or \
         add --accept-open-target; nothing was copied while that was so"
    )))
}

pub(super) async fn check(source: &Client, target: &Client, needs_snapshot: bool) -> Result<(), ClientError> {
    compare(access(source).await?, access(target).await?, needs_snapshot)
}

/// Passes changes on while the target protects them as the source does. One check covers all that wait.
pub(super) async fn guard(
    source: Client,
    target: Client,
    mut unchecked: Changes,
    checked: Sender<Result<Change, ClientError>>,
) {
    let passing = async {
        let admitted = access(&target).await?;
        let limit = unchecked.max_capacity();
        let mut batch = Vec::new();
        while unchecked.recv_many(&mut batch, limit).await > 0 {
            // No source needs more than an application's.
            if batch[0].is_ok() && admitted != Access::Application {
                let required = access(&source).await?;
                compare(required, admitted, false)?;
                // The target's copy of the users may have a right that the source has withdrawn.
                if required == Access::OwnUsers && admitted == Access::OwnUsers {
                    users::check_revisions(&source, &target).await?;
                }
            }
            for change in batch.drain(..) {
                _ = checked.send(change).await;
            }
        }
        Ok(())
    };
    if let Err(error) = passing.await {
        _ = checked.send(Err(error)).await;
    }
}
