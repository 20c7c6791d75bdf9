//! Carries answers and events to a client's socket with one copy, few system calls and few wake-ups.
//!
//! | part | what it saves |
//! |---|---|
//! | [`encode`] | an event is encoded once for all watchers; a large range shares its values |
//! | [`feed`] | a watch stream is woken once for all messages that have gathered |
//! | [`Pump`] | a thread is woken once for all its watch streams |
//! | [`Rope`] | many shared pieces go into one DATA frame |
//! | [`Corked`] | many frames go into one write |

#![forbid(unsafe_code)]

mod cork;
pub mod encode;
pub mod feed;
mod pump;
mod rope;
#[cfg(test)]
mod tests;

pub use cork::Corked;
pub use pump::Pump;
pub use rope::Rope;
