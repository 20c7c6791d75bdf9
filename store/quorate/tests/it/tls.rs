//! TLS with real processes: clients and peers with the right certificates, and all the others.

mod clients;
pub mod office;
mod peers;
mod users;
