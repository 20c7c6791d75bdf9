//! The load of a run: clients, watchers, and what they record for the final checks.
//!
//! | subject | file |
//! |---|---|
//! | clients of keyspaces, and their transactions across keyspaces | `clients`, `across` |
//! | clients that watch the store | `watchers` |
//! | clients of transactions over several sites, and what their transactions do | `transactions`, `workload` |

mod across;
pub mod clients;
pub mod transactions;
pub mod watchers;
mod workload;

use quorate_group::FIRST_GROUP;

use crate::base::env::Env;
use clients::Clients;
use watchers::Watchers;

/// Lets the simulator stop the clients and watchers once all faults have ended, and then check liveness.
pub trait Load {
    /// Ends the load: clients complete the requests in flight and send no others.
    fn stop(&mut self);

    fn requests_in_flight(&self) -> usize;

    /// Starts a probe for each of these members or, in atomic commit, for each site. A probe is a client that
    /// retries at one member or site until it is served.
    fn probe(&mut self, members: &[usize], env: &mut Env);

    /// Returns the members or sites that have not yet served the client that `probe` started for them.
    fn unserved(&self) -> Vec<usize>;

    /// Returns the number of watchers that have not received the whole history yet, and requests a progress
    /// notification for each of them that is connected.
    fn lagging_watchers(&mut self, _env: &mut Env) -> usize {
        0
    }
}

pub struct StoreLoad {
    pub clients: Clients,
    pub watchers: Watchers,
}

impl Load for StoreLoad {
    fn stop(&mut self) {
        self.clients.stopped = true;
        self.watchers.stable = true;
    }

    fn requests_in_flight(&self) -> usize {
        self.clients.in_flight()
    }

    fn probe(&mut self, members: &[usize], env: &mut Env) {
        self.clients.probe(FIRST_GROUP, members, env);
        for group in env.keyspaces().split_off(1) {
            self.clients.probe(group, &env.serving(group), env);
        }
    }

    fn unserved(&self) -> Vec<usize> {
        self.clients.unserved()
    }

    fn lagging_watchers(&mut self, env: &mut Env) -> usize {
        self.watchers.request_progress(env)
    }
}
