//! All integration tests of the crate in one program, which is quicker to build than one for each file.

mod atomic_commit;
mod caches;
mod chord_ring;
mod common;
mod isolation;
mod isolation_twin;
mod linearizable;
mod objects;
mod oracles;
mod queues;
mod replicas;
mod topics;
mod twin;
mod txns;
mod watch;
