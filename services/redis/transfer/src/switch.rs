//! Lets a command with `--switch` end the one that follows, so that nothing has to be copied again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::import::Import;
use crate::quiet::Quiet;
use crate::replies::{Result, failure};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long an unfinished import may show no follower. That is longer than an ordinary failover.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Keeps the period of `quiet` at what another command requests.
pub(crate) async fn listen(first: Import, source: String, quiet: Arc<Quiet>) {
    loop {
        let reply = first.execute(&[b"TRANSFER", b"FOLLOWING", source.as_bytes()]).await;
        let seconds = reply.ok().and_then(|text| text.parse::<u64>().ok()).filter(|seconds| *seconds > 0);
        quiet.set_period(seconds.map(Duration::from_secs));
        sleep(POLL_INTERVAL).await;
    }
}

/// Tells the command that follows `source` to end after a quiet `period`, and waits until it has completed
/// the import.
pub(crate) async fn request(first: &Import, source: &str, period: Duration) -> Result {
    eprintln!("Waiting until the source has had no write for {period:?}");
    let seconds = period.as_secs().to_string();
    let mut seen_at = Instant::now();
    loop {
        match &*first.execute(&[b"TRANSFER", b"SWITCH", source.as_bytes(), seconds.as_bytes()]).await? {
            "OK" => return Ok(()),
            "" if seen_at.elapsed() < FOLLOWER_TIMEOUT => {}
            "" => {
                return Err(failure(
                    "the cache is incomplete, and no command follows the source: begin again with --replace",
                ));
            }
            followed if followed == source => seen_at = Instant::now(),
            followed => return Err(failure(format!("the cache follows {followed}: name that in --from"))),
        }
        sleep(POLL_INTERVAL).await;
    }
}
