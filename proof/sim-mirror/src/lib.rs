//! Simulated mirrors, for `--protocol mirror`. Each node runs the product's [`quorate_mirror::Mirror`], and
//! exchanges its encoded datagrams. The host around it is a model: its pieces have sizes and origins, but no
//! bytes.
//!
//! | module | subject |
//! |---|---|
//! | `crowd` | measures a download by many nodes at once |
//! | `world` | a seeded run: its faults, and the checks after they have ended |
//! | `clients` | the choice of requests |
//! | `fleet` | all nodes, and the transfers between them |
//! | `bandwidth` | how transfers share links |
//! | `host` | carries out a node's effects |
//! | `reads`, `values` | a download, and a request to the store, with the checks of their answers |
//! | `node`, `request`, `disk` | the state of a machine |
//! | `origin`, `history` | the server of the files, and what the store has been given |
//! | `rules` | the bugs that are planted in the core |
#![forbid(unsafe_code)]

mod bandwidth;
mod clients;
mod crowd;
mod disk;
mod fleet;
mod history;
mod host;
mod node;
mod origin;
mod reads;
mod request;
mod rules;
mod values;
mod world;

pub use crowd::{Crowd, Figures};
pub use world::run;

const SECOND_US: u64 = 1_000_000;

fn count(name: &'static str, env: &mut quorate_sim_base::base::env::Env) {
    env.stats.count_named(name, 1);
}
