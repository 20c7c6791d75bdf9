//! Tests of the `quorate` binary with real processes, real ports and real files. One test binary, so that it
//! is compiled and linked once.
//!
//! The body of an asynchronous test may block: it has a thread of its own, and its tasks run on others.

mod auth;
mod auth_genuine;
mod bad_input;
mod chaos;
mod client;
mod client_errors;
mod client_habits;
mod common;
mod consistency;
mod console;
mod descriptors;
mod dev;
mod differential;
mod documents;
mod drop_in;
mod etcd_client;
mod faults;
mod files;
mod files_admin;
mod force_new;
mod full_store;
mod gateway;
mod grpc_common;
mod hostile;
mod housekeeping;
mod http;
mod keyspaces;
mod leadership;
mod listening;
mod loads;
mod locks;
mod logs;
mod members;
mod members_genuine;
mod metrics;
mod moving;
mod open_streams;
mod packaging;
mod peers;
mod placement;
mod ports;
mod protocols;
mod readiness;
mod recorded_answers;
mod recovery;
mod released;
mod restarts;
mod serve;
mod snapshot_saves;
mod snapshots;
mod tls;
mod transactions;
mod websocket;
