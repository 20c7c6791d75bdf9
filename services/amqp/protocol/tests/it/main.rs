//! Connections and a virtual host together, driven by the bytes of clients. `proof/sim-queues` runs them
//! under faults.

mod ages;
mod backpressure;
mod backup;
mod client;
mod cluster;
mod connections;
mod dead_letters;
mod defaults;
mod delays;
mod differential;
mod direct_replies;
mod dismissals;
mod expiry;
mod failover;
mod handshake;
mod moves;
mod multiplexer;
mod overdraft;
mod overload;
mod queues;
mod quota;
mod remnants;
mod rights;
mod timeliness;
mod transactions;
