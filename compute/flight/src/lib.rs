//! Serves SQL queries over Arrow Flight SQL, the protocol of ADBC's and JDBC's drivers.
//!
//! Each query runs in a process of its own, a *worker*. So a query that overflows its stack or exhausts the
//! memory ends no other query, and one whose client has gone can be ended at any point. The server keeps no
//! state about a client: tickets and prepared statements hold their query.
//!
//! | module | what |
//! |---|---|
//! | `server` | the listener, and what it demands beyond loopback |
//! | `connections`, `turns` | how clients share descriptors and workers |
//! | `open_answer` | tracks an answer until its last byte is sent, so that unread ones can be bounded |
//! | `logins`, `owner` | passwords and tokens; without them, the store's check of a connection's user |
//! | `service`, `metadata` | the calls of Flight SQL |
//! | `workers` | starts workers, relays their answers, and ends them |
//! | `messages` | what the server and a worker send each other |
//! | [`worker`] | the worker's side |

mod connections;
mod logins;
mod messages;
mod metadata;
mod open_answer;
#[cfg_attr(not(test), expect(dead_code, reason = "this server dials no connection"))]
#[path = "../../../platform/ports/src/owner.rs"]
mod owner;
mod server;
mod service;
mod turns;
pub mod worker;
mod workers;

pub use messages::Query;
pub use server::{Options, serve};
