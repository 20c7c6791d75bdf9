//! Keeps keys from expiring in a cache that follows a source.
//!
//! Only the source may expire a key, since a command that prolongs it may still be on its way. So each time
//! of expiry is postponed by a fixed delay, and restored at the end. A postponed time is recognised by its
//! range, which makes it safe to repeat the restoration.

use std::time::UNIX_EPOCH;

use crate::replies::Result;
use crate::target::Target;

/// About 230,000 years. The sum of both is below 2^53, so it is exact in Lua.
const DELAY_MS: u64 = 7_310_000_000_000_000;
/// A time after this one, which is in the year 2286, needs no delay.
const HORIZON_MS: u64 = 10_000_000_000_000;

pub(crate) fn postponed(time_ms: u64) -> u64 {
    if time_ms < HORIZON_MS { time_ms + DELAY_MS } else { time_ms }
}

pub(crate) fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

pub(crate) async fn restore_times(target: &Target) -> Result {
    let [delay, horizon] = [DELAY_MS, HORIZON_MS].map(|ms| ms.to_string());
    for (db, expiring) in target.info().await?.databases("expires") {
        let mut next = (expiring > 0).then(|| "0".to_owned());
        while let Some(cursor) = next {
            let call = ["EVAL", include_str!("lua/release.lua"), "0", &cursor, &delay, &horizon];
            next = Some(target.ask(&db.to_string(), &call).await?).filter(|cursor| cursor != "0");
        }
    }
    Ok(())
}
