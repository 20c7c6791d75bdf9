//! A member's part in the object store. Every member can serve every request.
//!
//! | module | does |
//! |---|---|
//! | `buckets` | creates, finds and deletes buckets, and takes requests to one of their replicas |
//! | `catalog` | lists buckets |
//! | `writer`, `download` | blobs to the replicas of a volume, and from them |
//! | `serve` | answers other members |
//! | `heartbeat` | finds members that hang, and tells those that uploads have left out |
//! | `repair` | rounds that run the next three |
//! | `fetch` | fetches the blocks that this member lacks |
//! | `garbage` | removes blocks that no bucket lists |
//! | `moves` | hands over the blocks of volumes that have left, and ends moves |
//! | `scrub` | reads all blocks to find damage |
//! | `expiry` | applies lifecycle rules |
//! | `indexing` | has buckets build their index of null versions |
//! | `time` | reads the members' clocks, by which writes are dated and things expire |
//! | `upkeep` | runs all that, sweeps the buckets that this member leads, and watches its disks |
//! | `health` | what this member says of itself |
//! | `removal` | makes sure that the cluster can do without a member's blocks |
//! | `admin` | what an operator asks of all members |

mod admin;
mod buckets;
mod catalog;
mod download;
mod expiry;
mod fetch;
mod files;
mod garbage;
mod health;
mod heartbeat;
mod indexing;
mod moves;
mod removal;
mod repair;
mod scrub;
mod serve;
mod tasks;
mod time;
mod upkeep;
mod writer;

pub use buckets::Bucket;
pub use download::Download;
pub use files::{Files, Options};
pub use removal::Removal;
pub use writer::Writer;
