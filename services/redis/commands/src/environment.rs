//! What an engine asks of its host.

use alloc::boxed::Box;

use crate::contract::Facts;
use crate::interpreter::Interpreter;

/// The host's services to an engine. `()` is an environment in which no time passes.
pub trait Environment: Send {
    /// Reads a monotonic clock. It only measures how long commands take.
    fn stopwatch_us(&self) -> u64 {
        0
    }

    fn facts(&self) -> Facts {
        Facts::default()
    }

    /// Makes an interpreter, when the first script arrives. Without one, scripts are refused.
    fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
        None
    }

    /// Takes a message of `redis.log`.
    fn log_for_script(&self, _message: &[u8]) {}
}

impl Environment for () {}
