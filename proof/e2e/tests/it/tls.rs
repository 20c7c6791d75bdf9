//! TLS with real processes: clients and peers with the right certificates, and with wrong ones or none.

mod clients;
pub mod office;
mod peers;
mod users;
