//! Routers over real engines.

mod failures;
mod maps;
mod pops;
mod protocol;
mod proxy;
mod world;
