//! `quorate vhost` and `quorate queue`, and the part of virtual hosts in backups.
#![forbid(unsafe_code)]

mod backup;
mod defaults;
mod fields;
mod import;
mod queue;
mod virtual_host;

use quorate_api::ApiError;
use quorate_client::ClientError;

pub use backup::VirtualHostBackup;
pub use queue::Queues;
pub use virtual_host::VirtualHosts;

/// Says what to do if the server lacks the calls.
fn explain_release(error: ClientError) -> ClientError {
    match error.is_unimplemented() {
        true => ClientError::Input(ApiError::NeedsLevel7.text().replace("quorate:", "virtual hosts are")),
        false => error,
    }
}
