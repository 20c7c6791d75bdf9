//! All integration tests of the crate in one program, which is quicker to build than one for each file.

mod caches;
mod chord;
mod common;
mod files;
mod keyspaces;
mod live;
mod mirror;
mod operations;
mod placement;
mod planted;
mod planted_commit;
mod queues;
mod recorded;
mod seeds;
mod shards;
mod shrunk;
mod topics;
mod transactions;
