//! Counts what happens in a run.

use quorate_sim_base::base::env::Env;

pub fn count(name: &'static str, env: &mut Env) {
    env.stats.count_named(name, 1);
}
