//! Reads the changes of the source cluster.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, Watcher};
use tokio::sync::mpsc::Sender;
use tokio::time::sleep;

use super::change::{Change, changes};
use super::{RETRY_INTERVAL, ZERO, fill, revision};

/// How long a watch may withhold a revision before it is opened again. Keep-alive pings would find a hung
/// member only after the switch has timed out. The time doubles in each attempt, for very large responses.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Watches the source cluster from the revision `next` on, and sends its changes to `changes_to`.
pub(super) async fn read(source: Client, mut next: i64, changes_to: Sender<Result<Change, ClientError>>) {
    let open = |start_revision| {
        let request =
            pb::WatchCreateRequest { key: ZERO, range_end: ZERO, start_revision, ..Default::default() };
        Watcher::new(&source, request)
    };
    let mut watcher = open(next);
    let mut timeout = STALL_TIMEOUT;
    let error = loop {
        let events = tokio::select! {
            response = watcher.next() => match response {
                Ok(response) => response.events,
                Err(error) => break fill::explain(error, &source),
            },
            () = until_overdue(&source, next, timeout), if source.endpoints().len() > 1 => {
                watcher = open(next);
                timeout *= 2;
                continue;
            }
        };
        timeout = STALL_TIMEOUT;
        next = events.last().and_then(|event| event.kv.as_ref()).map_or(next, |kv| kv.mod_revision + 1);
        for change in changes(&events) {
            if changes_to.send(Ok(change)).await.is_err() {
                return;
            }
        }
    };
    _ = changes_to.send(Err(error)).await;
}

/// Waits until the source has had the revision `next` for the time `timeout`.
async fn until_overdue(source: &Client, next: i64, timeout: Duration) {
    loop {
        sleep(RETRY_INTERVAL).await;
        if revision(source).await.is_ok_and(|newest| newest >= next) {
            return sleep(timeout).await;
        }
    }
}
