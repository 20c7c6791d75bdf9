//! Routers over real engines.

mod failures;
mod protocol;
mod proxy;
mod world;
