//! How long a client waits for answers: `--command-timeout`.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The time allowed for each answer, or for all answers of a command together.
#[derive(Debug, Clone)]
pub(crate) struct Deadline {
    pub(crate) timeout: Duration,
    /// The deadline of the whole command, set by its first call; `None` if each answer has its own timeout.
    end: Option<Arc<OnceLock<Instant>>>,
}

impl Deadline {
    pub(crate) fn for_each_answer(timeout: Duration) -> Deadline {
        Deadline { timeout, end: None }
    }

    pub(crate) fn for_all_answers(timeout: Duration) -> Deadline {
        Deadline { timeout, end: Some(Arc::default()) }
    }

    /// Returns the time allowed for the next answer.
    pub(crate) fn left(&self) -> Duration {
        let now = Instant::now();
        match &self.end {
            Some(end) => end.get_or_init(|| now + self.timeout).saturating_duration_since(now),
            None => self.timeout,
        }
    }

    /// Returns the time allowed for a connection attempt: `timeout`, or less if the command's deadline comes
    /// sooner. That deadline is set by the command's first call, so earlier attempts get the full `timeout`.
    pub(crate) fn left_to_connect(&self, timeout: Duration) -> Duration {
        let end = self.end.as_ref().and_then(|end| end.get());
        end.map_or(timeout, |end| timeout.min(end.saturating_duration_since(Instant::now())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answers_of_a_command_share_its_time() {
        let (pause, timeout) = (Duration::from_millis(20), Duration::from_secs(60));
        let (each, all) = (Deadline::for_each_answer(timeout), Deadline::for_all_answers(timeout));
        std::thread::sleep(pause);
        assert_eq!((each.left(), all.left_to_connect(timeout), all.left()), (timeout, timeout, timeout));
        std::thread::sleep(pause);
        assert_eq!((each.left(), each.left_to_connect(timeout)), (timeout, timeout));
        assert!(all.left() <= timeout - pause && all.clone().left_to_connect(timeout) <= timeout - pause);
        assert_eq!(all.left_to_connect(pause), pause);
    }
}
