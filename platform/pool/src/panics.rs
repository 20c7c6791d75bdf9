//! Marks the code in which a panic may be survived.
//!
//! A member's panic hook ends the process unless [`is_contained`] is true. A request's thread also runs
//! consensus cores and state machines, so these are wrapped in [`uncontained`].

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::Poll;

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// The work has panicked. The panic hook has seen the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Panicked;

/// Returns true if a panic on this thread would now be caught.
pub fn is_contained() -> bool {
    IS_CONTAINED.get()
}

/// Runs `work`, and catches its panic. The caller must not use what `work` may have left half changed.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    with_containment(true, || catch_unwind(AssertUnwindSafe(work)).map_err(|_| Panicked))
}

/// Like [`contain`], for a future. The caller pins it, so that a large future is not copied.
pub fn contain_future<F: Future + Unpin>(mut future: F) -> impl Future<Output = Result<F::Output, Panicked>> {
    std::future::poll_fn(move |context| match contain(|| Pin::new(&mut future).poll(context)) {
        Ok(polled) => polled.map(Ok),
        Err(panicked) => Poll::Ready(Err(panicked)),
    })
}

/// Runs `work`, whose panic ends the process even within [`contain`].
pub fn uncontained<T>(work: impl FnOnce() -> T) -> T {
    with_containment(false, work)
}

fn with_containment<T>(is_contained: bool, work: impl FnOnce() -> T) -> T {
    let before = IS_CONTAINED.replace(is_contained);
    let result = work();
    IS_CONTAINED.set(before);
    result
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::{Context, Waker};

    use super::*;
    use crate::combiner::{Combiner, Work};

    struct Probe;

    impl Work for Probe {
        type Input = mpsc::Sender<bool>;

        fn work(&mut self, inputs: &mut Vec<Self::Input>) -> bool {
            inputs.drain(..).all(|report| report.send(is_contained()).is_ok())
        }
    }

    #[test]
    fn a_request_is_contained_but_a_combiner_that_it_runs_is_not() {
        let combiner = Combiner::new(Probe, &crate::tests::pool(0, 0));
        let (report, reported) = mpsc::channel();
        let request = pin!(async {
            combiner.submit(report.clone());
            _ = report.send(is_contained());
            panic!("planted");
        });
        let outcome = pin!(contain_future(request)).poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(outcome, Poll::Ready(Err::<(), _>(Panicked)));
        assert_eq!(Vec::from_iter(reported.try_iter()), [false, true]);
        assert!(!is_contained());
    }
}
