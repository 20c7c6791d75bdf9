//! What an engine asks of its host.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::contract::{ClientId, Facts, Response, WaitingCall};
use crate::interpreter::Interpreter;
use crate::session::Origin;

/// The calls that have reached the host since the running script began.
pub trait WaitingCalls {
    /// Offers calls that have not been offered yet; with `is_repeated`, it starts again from the first. The
    /// host sends each response at once, and drops its call. If that had a session, the client is attached.
    fn offer(&self, is_repeated: bool, answer: &mut dyn FnMut(WaitingCall) -> Option<Response>);
}

/// The host's services to an engine. `()` is an environment in which no time passes.
pub trait Environment: Send {
    /// Reads the clock of [`Conditions::monotonic_ms`](crate::Conditions::monotonic_ms) again.
    fn monotonic_ms(&self) -> u64 {
        0
    }

    /// Reads a monotonic clock. It only measures how long commands take.
    fn stopwatch_us(&self) -> u64 {
        0
    }

    /// Reads a finer monotonic clock for statistics. No decision depends on it.
    fn timer_ns(&self) -> u64 {
        0
    }

    /// Without access to the waiting calls, no script can be killed.
    fn waiting_calls(&self) -> Option<Box<dyn WaitingCalls>> {
        None
    }

    /// Reads the processor time of the calling thread. It is compared only within one call.
    fn processor_us(&self) -> u64 {
        self.stopwatch_us()
    }

    fn facts(&self) -> Facts {
        Facts::default()
    }

    /// Returns at least the name and the addresses among the facts. It is called several times a second.
    fn addresses(&self) -> Facts {
        self.facts()
    }

    /// Returns the host and port of the last leader on another member.
    fn previous_leader(&self) -> Option<(String, u16)> {
        None
    }

    /// Returns the advertised host and port of the member whose clients arrive over a link.
    fn address_behind(&self, _link: u64) -> Option<(String, u16)> {
        None
    }

    /// Returns true if this member has the client's socket.
    fn is_connected_here(&self, _client: ClientId) -> bool {
        true
    }

    /// Returns a lower bound of the number of replicas that vote.
    fn replica_count(&self) -> usize {
        1
    }

    /// Makes an interpreter, when the first script arrives. Without one, scripts are refused.
    fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
        None
    }

    /// Fills a buffer with cryptographically secure random bytes. Returns false if there are none.
    fn fill_secret(&self, _secret: &mut [u8]) -> bool {
        false
    }

    /// Logs a message that a script has passed to `redis.log`.
    fn log_for_script(&self, _message: &[u8]) {}

    /// Reports an administrative command that has been executed. Its words may include passwords.
    fn audit(&self, _origin: &Origin, _user: &[u8], _words: &[Vec<u8>]) {}
}

impl Environment for () {}
