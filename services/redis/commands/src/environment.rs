//! What an engine asks of its host.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::contract::Facts;
use crate::interpreter::Interpreter;
use crate::session::Origin;

/// The host's services to an engine. `()` is an environment in which no time passes.
pub trait Environment: Send {
    /// Reads a monotonic clock. It only measures how long commands take.
    fn stopwatch_us(&self) -> u64 {
        0
    }

    /// Reads the processor time of the calling thread. It is compared only within one call.
    fn processor_us(&self) -> u64 {
        self.stopwatch_us()
    }

    fn facts(&self) -> Facts {
        Facts::default()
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
