//! Runs several futures concurrently, without a runtime.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

/// Runs `act` for each item, at most `window` at a time. Returns the results in order of completion.
pub async fn for_each_concurrent<T, F: Future>(
    items: Vec<T>,
    window: usize,
    mut act: impl FnMut(T) -> F,
) -> Vec<F::Output> {
    let (mut items, mut running, mut results) = (items.into_iter(), Vec::new(), Vec::new());
    poll_fn(|context| {
        loop {
            running.extend(items.by_ref().take(window - running.len()).map(|item| Box::pin(act(item))));
            running
                .retain_mut(|future| future.as_mut().poll(context).map(|it| results.push(it)).is_pending());
            match (running.len(), items.len()) {
                (0, 0) => return Poll::Ready(()),
                (count, left) if count == window || left == 0 => return Poll::Pending,
                _ => {}
            }
        }
    })
    .await;
    results
}

/// Returns the result of `future`, or `None` if the future `limit` (a timer, for example) completes first.
pub async fn within<T>(future: impl Future<Output = T>, limit: impl Future<Output = ()>) -> Option<T> {
    let mut result = None;
    race(async { result = Some(future.await) }, limit).await;
    result
}

/// Runs two futures until one of them ends.
pub async fn race(a: impl Future<Output = ()>, b: impl Future<Output = ()>) {
    let (mut a, mut b) = (core::pin::pin!(a), core::pin::pin!(b));
    poll_fn(
        |context| {
            if a.as_mut().poll(context).is_ready() { Poll::Ready(()) } else { b.as_mut().poll(context) }
        },
    )
    .await;
}
