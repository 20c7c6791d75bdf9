//! Gives back what a client has popped, if its connection ends before the replies have been written.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Origin, Pops};
use quorate_kv::levels;

use crate::endpoint::Endpoint;
use crate::route::Route;
use crate::routed::Routed;
use crate::session::Progress;
use crate::shared::Shared;

/// The errors after which a request has had no effect, and may succeed later.
const TRANSIENT: [&str; 3] = ["-MASTERDOWN", "-TRYAGAIN", "-LOADING Redis"];
const ATTEMPTS: usize = 600;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Runs an abandoned session to its end in the background, and then undoes its pops.
pub fn spawn<E: Endpoint + Send + 'static>(
    shared: Arc<Shared>,
    first: Arc<Route>,
    mut session: E,
    take_pops: fn(&mut E) -> Pops,
) {
    if shared.cluster.node.level.get() < levels::CACHE_POP_RETURNS {
        return;
    }
    tokio::spawn(async move {
        poll_fn(|context| match session.advance() {
            Progress::Closed | Progress::Aborted => Poll::Ready(()),
            Progress::Waiting(until_ms) if session.park(until_ms, context) => Poll::Pending,
            Progress::Waiting(_) | Progress::Sent => {
                context.waker().wake_by_ref();
                Poll::Pending
            }
        })
        .await;
        let pops = take_pops(&mut session);
        drop(session);
        for request in pops.into_returns() {
            if let Err(why) = give_back(&shared, &first, &request).await {
                tracing::warn!(group = first.group, why, "what a closed client has popped may be lost");
            }
        }
    });
}

async fn give_back(shared: &Arc<Shared>, first: &Arc<Route>, request: &Bytes) -> Result<(), String> {
    let mut reply = Bytes::new();
    for _ in 0..ATTEMPTS {
        let origin = Origin { is_operator: true, ..Origin::default() };
        let proxy = Routed::proxy(shared, first, shared.new_id(), origin);
        reply = shared.converse(first, proxy, request).await.map_err(|error| error.0)?;
        if !TRANSIENT.iter().any(|code| reply.starts_with(code.as_bytes())) {
            break;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    if reply.starts_with(b":") { Ok(()) } else { Err(reply.trim_ascii().escape_ascii().to_string()) }
}
