//! The tasks that a member runs to store, serve and repair the blocks of volumes.
//!
//! | module | does |
//! |---|---|
//! | `volumes` | the handle that all tasks share |
//! | `owners` | finds the groups that own blobs |
//! | `writer`, `download` | upload blobs to the replicas of a volume, and download them |
//! | `reading` | reads a block from its copies or its fragments |
//! | `forms` | asks which copies and fragments a block has |
//! | `conversion` | converts blocks to the cluster's erasure code, or back to copies |
//! | `coded_volumes` | adds and removes the volumes of a code |
//! | `confirmation` | confirms blocks to members that will remove theirs |
//! | `growth` | adds volumes, and chooses the volume of an upload |
//! | `serve` | answers other members |
//! | `heartbeat` | finds members that hang, and sends hints to members that have missed blocks |
//! | `repair` | runs `follow`, `fetch`, `garbage` and `moves` in rounds |
//! | `rounds` | the state that is kept from one round to the next |
//! | `follow` | asks the owners what has changed |
//! | `fetch` | fetches the blocks that this member lacks |
//! | `garbage` | removes blocks that no owner lists as in use |
//! | `moves`, `fragment_moves` | hand over the blocks of volumes that have moved to other members, and settle those moves |
//! | `scrub` | reads all blocks to find damage |
//! | `losses` | finds the blobs that no member can read whole |
//! | `time` | reads the members' clocks, for the timestamps of writes and for expiry |
//! | `background` | runs the background tasks, and watches this member's disks |
//! | `health` | builds this member's report of its own state |
//! | `removal` | makes sure that the cluster can do without a member's blocks |
//! | `admin` | operator commands that go to all members |

mod admin;
mod background;
mod coded_volumes;
mod confirmation;
mod conversion;
mod download;
mod fetch;
mod follow;
mod forms;
mod fragment_moves;
mod garbage;
mod growth;
mod health;
mod heartbeat;
mod losses;
mod moves;
mod owners;
mod reading;
mod removal;
mod repair;
mod rounds;
mod scrub;
mod serve;
mod time;
mod volumes;
mod writer;

pub use download::Download;
pub use removal::Removal;
pub use volumes::{Options, Volumes};
pub use writer::{Hints, MAX_WRITER_BLOCKS, Writer};
