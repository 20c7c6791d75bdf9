//! Helpers shared by the tests of this crate.

pub mod broken;
pub mod ghost;
pub mod script;
pub mod show;
pub mod store;
pub mod storm;
pub mod world;

use quorate_commit::{Config, SiteId};

/// Returns a configuration with short timeouts for the site `own`.
pub fn config(own: SiteId) -> Config {
    Config {
        vote_ticks: 20,
        retry_ticks: 4,
        doubt_ticks: 10,
        close_ticks: 0,
        close_lag: 0,
        read_ticks: 40,
        ..Config::new(own)
    }
}
