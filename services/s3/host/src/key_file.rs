//! Keeps the master keys in step with their file, so that a rotation needs no restart.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::workers::report_failure;
use quorate_s3::MasterKeys;
use tokio::sync::Mutex;

const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

pub struct KeyFile {
    pub keys: MasterKeys,
    /// Why the last read of the file has failed. The mutex is held during a read, so that a hung file system
    /// blocks only one thread.
    failure: Mutex<Option<String>>,
}

impl KeyFile {
    pub fn new(keys: MasterKeys) -> Self {
        KeyFile { keys, failure: Mutex::default() }
    }

    pub async fn reload(&self) {
        let Ok(mut known) = tokio::time::timeout(RELOAD_INTERVAL, self.failure.lock()).await else {
            return;
        };
        let keys = self.keys.clone();
        let Ok(result) = tokio::task::spawn_blocking(move || keys.reload()).await else { return };
        match &result {
            Ok(true) => tracing::info!(ids = ?self.keys.ids(), "the master keys have changed"),
            Err(error) if *known != Some(error.to_string()) => {
                report_failure(format_args!("cannot use --s3-master-key-file; the last keys stay: {error}"));
            }
            _ => {}
        }
        *known = result.err().map(|error| error.to_string());
    }

    pub async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            self.reload().await;
        }
    }
}
