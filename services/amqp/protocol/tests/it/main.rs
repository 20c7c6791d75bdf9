//! Connections and a virtual host together, driven by the bytes of clients.

mod backup;
mod client;
mod cluster;
mod connections;
mod differential;
mod failover;
mod handshake;
mod queues;
mod rights;
mod simulation;
