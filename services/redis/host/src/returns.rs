//! Gives back what a client has popped, if its connection ends before the replies have been written.
//!
//! A return is repeated until it succeeds or the cache is deleted. That includes one whose outcome is
//! unknown, since a shard executes each number of a [chain](crate::chains) only once.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{ClientId, Pops, Return};
use quorate_kv::levels;
use quorate_node::groups::GroupId;

use crate::buffers::Usage;
use crate::endpoint::{Endpoint, collect_replies};
use crate::mailbox::Mailbox;
use crate::route::{Mail, Route};
use crate::routed::Routed;
use crate::session::Progress;
use crate::shared::Shared;
use crate::time::monotonic_ms;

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
    let returning = Arc::clone(&shared.returning);
    tokio::spawn(async move {
        let _returning = returning;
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
        let returns = pops.into_returns();
        let id = shared.new_id();
        let mailbox = first.join(id);
        charge(&first, id, &returns);
        for next in returns {
            let shard = shared.topology(&first).shard_of(next.slot());
            let route = shared.routes.read().get(&shard).map_or_else(|| Arc::clone(&first), Arc::clone);
            let attempt = |request: &[u8]| {
                let mut proxy = Routed::for_returns(&shared, &first);
                proxy.input().extend_from_slice(request);
                collect_replies(proxy)
            };
            let send = |chain, number| {
                let request = next.encode(chain, number);
                give_back(&mailbox, first.group, move || attempt(&request))
            };
            route.chains.extend(shared.new_id(), send).await;
        }
        first.leave(id);
    });
}

/// Counts the returns as replies that must be kept, so that the leader refuses large removals at the limit.
fn charge(route: &Route, id: ClientId, returns: &[Return]) {
    let bytes = returns.iter().map(|it| it.size() as u64).sum();
    let usage = Usage { bytes, output_bytes: bytes, has_removals: true, is_pinned: true, ..Usage::default() };
    route.charge(id, usage, monotonic_ms());
}

async fn give_back<F: Future<Output = Result<Bytes, &'static str>>>(
    mailbox: &Mailbox<Mail>,
    group: GroupId,
    mut attempt: impl FnMut() -> F,
) {
    let mut has_warned = false;
    loop {
        let why = match attempt().await {
            // A value of another type has replaced the key, and would have replaced these elements, too.
            Ok(reply) if reply.starts_with(b":") || reply.starts_with(b"-WRONGTYPE") => return,
            Ok(reply) => reply.trim_ascii().escape_ascii().to_string(),
            Err(why) => why.to_owned(),
        };
        let mut mail = Vec::new();
        mailbox.take(&mut mail);
        if let Some(deleted) = mail.into_iter().find(|mail| matches!(mail, Mail::Deleted(_))) {
            // The requests that follow must see it, too.
            return mailbox.post(deleted);
        }
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(group, why, "what a closed client has popped cannot be put back yet");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of attempts that a request gets, if they have these outcomes.
    async fn attempts(mailbox: &Mailbox<Mail>, outcomes: &[Result<&'static str, &'static str>]) -> usize {
        let mut count = 0;
        give_back(mailbox, 1, || {
            count += 1;
            std::future::ready(outcomes[count - 1].map(Bytes::from))
        })
        .await;
        count
    }

    #[tokio::test]
    async fn a_return_is_repeated_until_it_succeeds_or_the_cache_is_deleted() {
        let route = Route::new(1, 0);
        let mailbox = route.join(1);
        assert_eq!(attempts(&mailbox, &[Ok("-UNCERTAIN"), Err("no leader"), Ok(":1")]).await, 3);
        assert_eq!(attempts(&mailbox, &[Ok("-WRONGTYPE")]).await, 1);
        route.close();
        for _ in 0..2 {
            assert_eq!(attempts(&mailbox, &[Err("deleted")]).await, 1);
        }
    }
}
