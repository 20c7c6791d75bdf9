//! Runs blocking calls without stalling an asynchronous runtime, and runs them on many files concurrently.

use std::panic::resume_unwind;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

/// The number of files that are processed concurrently.
const CONCURRENT_FILES: usize = 16;

/// Runs a blocking call. If this thread is a worker of a Tokio runtime, its other tasks move to another
/// worker. So a slow S3 server cannot delay the task that renews this process's lease in Quorate's key-value
/// store.
pub fn blocking<T>(wait: impl FnOnce() -> T) -> T {
    let has_workers =
        Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_workers { block_in_place(wait) } else { wait() }
}

/// Runs a function on many files concurrently, so that their round trips overlap. Returns the results in
/// order, or the first error.
pub fn concurrently<F: Sync, T: Send, E: Send>(
    files: &[F],
    each: impl Fn(&F) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let shares = files.chunks(files.len().div_ceil(CONCURRENT_FILES).max(1));
    let work = |share: &[F]| share.iter().map(&each).collect::<Result<Vec<T>, E>>();
    blocking(|| {
        std::thread::scope(|scope| {
            let threads: Vec<_> = shares.map(|share| scope.spawn(|| work(share))).collect();
            let mut results = Vec::with_capacity(files.len());
            for thread in threads {
                results.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic))?);
            }
            Ok(results)
        })
    })
}
