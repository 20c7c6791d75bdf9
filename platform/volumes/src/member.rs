//! A member's part in keeping the volumes.
//!
//! | module | does |
//! |---|---|
//! | `volumes` | the handle that all tasks share |
//! | `owners` | finds the groups that own blobs |
//! | `writer`, `download` | blobs to the replicas of a volume, and from them |
//! | `serve` | answers other members |
//! | `heartbeat` | finds members that hang, and tells those that uploads have left out |
//! | `repair` | rounds that run the next three |
//! | `fetch` | fetches the blocks that this member lacks |
//! | `garbage` | removes blocks that no owner lists |
//! | `moves` | hands over the blocks of volumes that have left, and ends moves |
//! | `scrub` | reads all blocks to find damage |
//! | `time` | reads the members' clocks, by which writes are dated and things expire |
//! | `background` | runs all that, and watches this member's disks |
//! | `health` | what this member says of itself |
//! | `removal` | makes sure that the cluster can do without a member's blocks |
//! | `admin` | what an operator asks of all members |

mod admin;
mod background;
mod download;
mod fetch;
mod garbage;
mod health;
mod heartbeat;
mod moves;
mod owners;
mod removal;
mod repair;
mod scrub;
mod serve;
mod time;
mod volumes;
mod writer;

pub use download::Download;
pub use removal::Removal;
pub use volumes::{Options, Volumes};
pub use writer::{Hints, MAX_WRITER_BLOCKS, Writer};
