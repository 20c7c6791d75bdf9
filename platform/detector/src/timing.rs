//! The detector's timeouts, and hysteresis.

#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// A peer is suspected after this much silence. Hosts ping twice, and tick at least four times, as often.
    pub suspicion_ms: u64,
    /// The unit of all longer timeouts: `T` in the [table of verdicts](crate).
    pub timeout_ms: u64,
}

impl Timing {
    pub fn new(election_timeout_ms: u64) -> Timing {
        Timing { suspicion_ms: 1_000, timeout_ms: election_timeout_ms.max(1_000) }
    }

    /// Returns the time after which a silent peer or a stalled disk has failed.
    pub(crate) fn failure_ms(self) -> u64 {
        2 * self.timeout_ms
    }

    /// Returns the time after which a link is not just waiting to be dialled, and a disk is not just slow.
    pub(crate) fn lasting_ms(self) -> u64 {
        8 * self.timeout_ms
    }

    /// Returns how long a fault must have been absent before it counts as over.
    pub(crate) fn recovery_ms(self) -> u64 {
        5 * self.timeout_ms
    }
}

/// A flag that follows an observation with hysteresis.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Debounced {
    pub is_set: bool,
    /// Since when all observations have contradicted the flag.
    contradicted_ms: Option<u64>,
}

impl Debounced {
    /// Sets the flag once a fault has lasted for `delay_ms`, and clears it after the recovery time.
    pub fn observe(&mut self, is_faulty: bool, now_ms: u64, delay_ms: u64, timing: Timing) {
        let wait_ms = if is_faulty { delay_ms } else { timing.recovery_ms() };
        if is_faulty == self.is_set || now_ms >= *self.contradicted_ms.get_or_insert(now_ms) + wait_ms {
            *self = Debounced { is_set: is_faulty, contradicted_ms: None };
        }
    }
}
