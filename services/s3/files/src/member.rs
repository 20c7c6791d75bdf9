//! A member's part in the object store. Every member can serve every request.
//!
//! | module | does |
//! |---|---|
//! | `store` | the handle that all tasks share; answers other members |
//! | `buckets` | creates, finds and deletes buckets, and routes requests to one of their replicas |
//! | `catalog` | lists buckets |
//! | `content` | uploads and downloads the bytes of objects |
//! | `backup` | saves and restores buckets |
//! | `losses` | lists the objects whose bytes are not available from any running member |
//! | `owner` | tells the volumes which of a bucket's blobs are in use |
//! | `expiry` | applies lifecycle rules |
//! | `indexing` | makes buckets index their versions that have the id `null` |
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
