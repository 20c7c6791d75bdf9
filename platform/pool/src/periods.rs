//! The pauses of periodic tasks. All count from one origin, so one wake-up of an idle thread serves many.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::time::{Sleep, sleep_until};

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps until the next multiple of `period`. That may come at once, so this is not a timeout.
pub fn next_period(period: Duration) -> Sleep {
    sleep_until((*ORIGIN + next_multiple(ORIGIN.elapsed(), period)).into())
}

fn next_multiple(elapsed: Duration, period: Duration) -> Duration {
    elapsed + period - Duration::from_nanos_u128(elapsed.as_nanos() % period.as_nanos().max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_begin_apart_wake_together() {
        let ms = Duration::from_millis;
        let ends = [(0, 250), (751, 250), (999, 500), (3, 1_000), (1_000, 1_000), (7, 0)]
            .map(|(elapsed, period)| next_multiple(ms(elapsed), ms(period)));
        assert_eq!(ends, [250, 1_000, 1_000, 1_000, 2_000, 7].map(ms));
    }
}
