//! TLS with real processes: clients and peers with the right certificates, and with wrong ones or none.

mod clients;
mod key_exchange;
pub mod office;
mod peers;
mod users;
