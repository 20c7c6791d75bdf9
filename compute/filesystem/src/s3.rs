//! Files in a bucket of S3.
//!
//! | module | what |
//! |---|---|
//! | `server` | the endpoint and the credentials, signed requests, and what errors mean |
//! | `request` | the threads on which requests run |
//! | `location` | `s3://BUCKET/KEY`, and the operations on it that take one request |
//! | `download`, `upload` | an object as a stream of bytes |
//! | `list` | what is in a folder |
//! | `pattern` | finds the objects that match a pattern |
//! | `publish` | makes a job's finished output visible |

mod download;
mod list;
mod location;
mod pattern;
mod publish;
mod request;
mod server;
mod upload;

pub use download::Download;
pub use location::{Location, is_in_bucket, store};
pub use pattern::matching;
pub use publish::{copy, publish, publish_file};
pub use upload::Upload;
