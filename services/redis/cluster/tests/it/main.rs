//! Routers over real engines.

mod failures;
mod pops;
mod protocol;
mod proxy;
mod world;
