//! Several futures at a time, without a runtime.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

/// Do something for each item, for at most `window` of them at a time.
pub async fn each<T, F: Future<Output = ()>>(items: Vec<T>, window: usize, mut act: impl FnMut(T) -> F) {
    let (mut items, mut running) = (items.into_iter(), Vec::new());
    poll_fn(|context| {
        loop {
            running.extend(items.by_ref().take(window - running.len()).map(|item| Box::pin(act(item))));
            running.retain_mut(|future| future.as_mut().poll(context).is_pending());
            match (running.len(), items.len()) {
                (0, 0) => return Poll::Ready(()),
                (count, left) if count == window || left == 0 => return Poll::Pending,
                _ => {}
            }
        }
    })
    .await;
}

/// Run two futures until one of them ends.
pub async fn first(a: impl Future<Output = ()>, b: impl Future<Output = ()>) {
    let (mut a, mut b) = (core::pin::pin!(a), core::pin::pin!(b));
    poll_fn(
        |context| {
            if a.as_mut().poll(context).is_ready() { Poll::Ready(()) } else { b.as_mut().poll(context) }
        },
    )
    .await;
}
