//! A member's part in the object store. Every member can serve every request.
//!
//! | module | does |
//! |---|---|
//! | `store` | the handle that all tasks share; answers other members |
//! | `buckets` | creates, finds and deletes buckets, and routes requests to one of their replicas |
//! | `catalog` | lists buckets |
//! | `content` | uploads and downloads the bytes of objects |
//! | `backup` | saves and restores buckets |
//! | `losses` | names the objects whose bytes no running member has |
//! | `owner` | tells the volumes which blobs a bucket has |
//! | `expiry` | applies lifecycle rules |
//! | `indexing` | makes buckets build their index of null versions |
//! | `background` | runs `expiry` and `indexing`, and sweeps the buckets that this member leads |
//! | `admin` | operator commands that concern all members, such as a sweep or a repair |

mod admin;
mod background;
mod backup;
mod buckets;
mod catalog;
mod content;
mod expiry;
mod indexing;
mod losses;
mod owner;
mod store;

pub use buckets::Bucket;
pub use content::{Download, Writer};
pub use losses::Losses;
pub use store::{ObjectStore, Options};
