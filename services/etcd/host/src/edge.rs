//! Serves client connections: HTTP/2 and HTTP/1, on one port unless the flags say otherwise. The diagram
//! shows the modules through which a request passes; the lower branch, from `worker` on, is HTTP/2. The most
//! frequent calls are executed in batches. `http` routes the others to a gRPC service or an HTTP handler.
//!
//! ```text
//!  frontend ──┬─▶ HTTP/1 (hyper) ──────────────────────────────┐
//!             └─▶ worker ──▶ connection ─┬─▶ forward ──────────┴─▶ http: the services, plain HTTP
//!                                        └─▶ batch: Range, Put, DeleteRange, Txn
//! ```

mod abortable;
pub mod batch;
pub mod closing;
pub mod connection;
mod content_type;
mod counting;
mod forward;
pub mod frontend;
mod gateway;
mod health;
pub mod http;
pub mod http1;
pub mod metrics;
pub mod port_kind;
mod relay;
pub mod routing;
mod tenancy;
mod websocket;
pub mod worker;

pub use port_kind::PortKind;
pub use quorate_lenient as lenient;
