//! Counts what happens in a run.

use quorate_sim_base::base::env::Env;

pub fn count(name: &'static str, env: &mut Env) {
    *env.stats.files.entry(name).or_default() += 1;
}
