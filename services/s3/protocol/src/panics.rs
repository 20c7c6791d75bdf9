//! Catches a panic that occurs while the S3 library `s3s` reads a request, so that only that request fails.
//!
//! Such a request is refused as invalid. Continuing is safe, because the library has no state that could be
//! left half changed. Quorate's operations run inside the library's future and do change state, so they are
//! wrapped in [`unguarded`], which leaves their panics to the host.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::Poll;

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Returns true if a panic on this thread would only fail a request. A panic hook that ends the process must
/// call this function first. If it returns true, the hook must let the panic unwind instead.
pub fn is_reading_request() -> bool {
    IS_GUARDED.get()
}

/// Runs a future of the S3 library `s3s`, and returns `None` if it panics.
pub fn guarded<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = Option<F::Output>> {
    poll_fn(move |context| {
        let before = IS_GUARDED.replace(true);
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)));
        // A panic in `unguarded` has left the flag unset.
        match (IS_GUARDED.replace(before), polled) {
            (_, Ok(polled)) => polled.map(Some),
            (true, Err(_)) => Poll::Ready(None),
            (false, Err(panic)) => resume_unwind(panic),
        }
    })
}

/// Runs the future of a callback from the S3 library `s3s`. A panic in this future is not caught by
/// [`guarded`]. The caller pins the future, so that a large future is not copied.
pub fn unguarded<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let before = IS_GUARDED.replace(false);
        let polled = Pin::new(&mut future).poll(context);
        IS_GUARDED.set(before);
        polled
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn now<T>(future: impl Future<Output = T>) -> Poll<T> {
        pin!(future).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn only_the_library_is_guarded() {
        let marks = async { (unguarded(pin!(async { is_reading_request() })).await, is_reading_request()) };
        assert_eq!(now(guarded(pin!(marks))), Poll::Ready(Some((false, true))));
        assert_eq!(now(guarded(pin!(async { panic!("planted") }))), Poll::Ready(None::<()>));
        let operation = async { unguarded(pin!(async { panic!("planted") })).await };
        assert!(catch_unwind(AssertUnwindSafe(|| now::<Option<()>>(guarded(pin!(operation))))).is_err());
        assert!(!is_reading_request());
    }
}
