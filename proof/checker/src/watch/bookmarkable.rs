//! Property **WatchBookmarkable**: after a progress response at revision `R`, the watcher receives no event
//! at or below `R`.
//!
//! Also, the revisions of successive progress responses never decrease. [`super::reliable`] checks that every
//! event up to `R` arrived before the progress response.

use super::{Delivery, Stream};
use crate::Violation;
use alloc::format;

const PROPERTY: &str = "WatchBookmarkable";

/// Checks that no event or progress response contradicts an earlier progress response.
pub fn check(stream: &Stream) -> Result<(), Violation> {
    let mut promised = 0;
    for delivery in stream.deliveries() {
        match delivery {
            Delivery::Start { from, .. } => {
                promised = from.map_or(promised, |from| promised.min(from.saturating_sub(1)));
            }
            Delivery::Events(events) => {
                if let Some(late) = events.iter().find(|event| event.revision <= promised) {
                    let detail = format!("after progress at revision {promised} came\n  {late}");
                    return Err(Violation::new(PROPERTY, detail));
                }
            }
            Delivery::Progress(revision) => {
                if revision < promised {
                    let detail = format!("progress went back from revision {promised} to {revision}");
                    return Err(Violation::new(PROPERTY, detail));
                }
                promised = revision;
            }
            Delivery::Compacted(_) => {}
        }
    }
    Ok(())
}
