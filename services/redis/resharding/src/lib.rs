//! Moves hash slots between the shards of a cache, and keeps their shared state equal.
//!
//! ```text
//!  directory   Begin ─────────────────────────────────────────────▶ Route ─▶ End
//!  target         └▶ BeginImport           Push ··· last Push: owns ─┘        │
//!  source                └▶ BeginExport ─▶ Pull ··· last Pull: freezes        └▶ Assign: deletes
//! ```
//!
//! The target's commit of the last piece decides a migration. After any doubt, the [`Resharder`] *fences* the
//! target, which then either owns the slots or never will, and routes or aborts accordingly. It keeps nothing
//! durable, and every step names a version of the map. So it can stop anywhere, and several can run at once.
//!
//! Invariants:
//! 1. At most one shard serves a slot at any time.
//! 2. A shard deletes the keys of a slot only after another has committed that it owns the slot.
//! 3. A shard is removed only after it has committed that it owns nothing.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod claims;
mod resharder;
mod sharing;

pub use resharder::{Action, Bug, Resharder, Sizes};
pub use sharing::{Next, Sharing};

/// The reply to a step, or why there is none. After an error the step may still take effect.
pub type Outcome = Result<quorate_commands::shard_steps::ShardReply, alloc::string::String>;
