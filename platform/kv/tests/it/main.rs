//! All integration tests of the crate in one program, which is quicker to build than one per file.

mod acls;
mod applications;
mod auth;
mod batch;
mod catch_up;
mod client;
mod common;
mod compaction;
mod cost;
mod duplicates;
mod event_log;
mod load;
mod members;
mod model;
mod pages;
mod promises;
mod recorded;
mod recorded_watch;
mod twin;
