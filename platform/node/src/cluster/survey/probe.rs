//! A measurement that may block on a disk, for callers that must not.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

#[derive(Default)]
pub struct Probe<T> {
    /// Held during a measurement, so that a hung file system blocks only one thread.
    running: Arc<tokio::sync::Mutex<()>>,
    last: Arc<Mutex<T>>,
}

impl<T: Clone + Send + 'static> Probe<T> {
    /// Runs `measure` on a thread that may block. Returns false if it has not ended within `timeout`.
    pub async fn refresh(&self, timeout: Duration, measure: impl FnOnce() -> T + Send + 'static) -> bool {
        let measured = async {
            let running = Arc::clone(&self.running).lock_owned().await;
            let last = Arc::clone(&self.last);
            let task = tokio::task::spawn_blocking(move || {
                let value = measure();
                *last.lock() = value;
                drop(running);
            });
            task.await.is_ok()
        };
        tokio::time::timeout(timeout, measured).await.unwrap_or(false)
    }

    pub fn last(&self) -> T {
        self.last.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hung_measurement_blocks_no_caller_and_no_second_thread() {
        let probe = Probe::<u8>::default();
        let [short, long] = [50, 60_000].map(Duration::from_millis);
        assert!(probe.refresh(long, || 1).await);
        let (release, released) = std::sync::mpsc::channel();
        assert!(!probe.refresh(short, move || released.recv().unwrap_or(0)).await);
        assert!(!probe.refresh(short, || 3).await);
        assert_eq!(probe.last(), 1);
        release.send(2).expect("it waits");
        assert!(probe.refresh(long, || 4).await);
        assert_eq!(probe.last(), 4);
    }
}
