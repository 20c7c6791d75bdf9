//! Tests the object store's guarantees with real processes, through the S3 port.
//!
//! The tests are small, and print what they measure. With `QUORATE_TEST_FULL_SIZE=1` they take minutes:
//! writers compete for 1,000 keys, a member is killed every 10 s, a folder has 10,000 objects, and 1,000
//! blocks are damaged.

mod absence;
mod backups;
mod block_index;
mod buckets;
mod budgets;
mod comparison;
mod conditions;
mod copies;
mod degraded;
mod durability;
mod encryption;
mod erasure;
mod folders;
mod histories;
mod lifecycle;
mod listings;
mod locks;
mod lost_members;
pub mod monitoring;
mod moves;
pub mod outages;
mod packs;
mod paging;
pub mod released;
mod repair;
mod settings;
pub mod space;
pub mod store;
mod texts;
mod withdrawal;
