//! What operators and their tools see of a cache.

use quorate_harness::{TIMEOUT, wait_until};

use super::client::retry;
use super::{leader, setup, start};
use crate::http::get;
use crate::packaging::{CACHE_METRICS, MONITORING, named_metrics};

#[test]
fn metrics_show_a_full_cache_and_a_lost_leader() {
    let mut cluster = start(setup(3), "");
    retry(&cluster, 0, "SET k v");
    retry(&cluster, 0, "CONFIG SET maxmemory 1");
    let metrics = || get(&cluster.endpoint(leader(&cluster)), "/metrics").body;
    let named = Vec::from_iter(MONITORING.into_iter().flat_map(named_metrics));
    for name in named.iter().filter(|name| name.starts_with(CACHE_METRICS)) {
        wait_until!(metrics().contains(&format!("\n{name}{{")), TIMEOUT, "no metric is called {name}");
    }
    wait_until!(metrics().contains("quorate_cache_full{cache=\"jobs\"} 1"), TIMEOUT, "{}", metrics());
    let readiness = || get(&cluster.endpoint(0), "/readyz?include=caches&verbose").body;
    wait_until!(readiness().contains("[+]caches ok"), TIMEOUT, "{}", readiness());
    wait_until!(get(&cluster.endpoint(0), "/readyz/caches").body == "ok\n", TIMEOUT, "{}", readiness());
    assert!(get(&cluster.endpoint(0), "/readyz?include=cache").body.starts_with("only the check"));
    cluster.retry(&[0], &["node", "can-stop", "m1"], TIMEOUT);

    (1..3).for_each(|at| cluster.kill(at));
    let metrics = || get(&cluster.endpoint(0), "/metrics").body;
    wait_until!(metrics().contains("quorate_cache_has_leader{cache=\"jobs\"} 0"), TIMEOUT, "{}", metrics());
}
