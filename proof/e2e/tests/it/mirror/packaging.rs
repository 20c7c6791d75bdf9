//! The mirror has the flags, paths and metrics that the files in `packaging/` use.

use yaml_rust2::{Yaml, YamlLoader};

use super::node::{Node, await_ring};
use super::origin::Origin;
use super::rings::share;
use super::{SMALL, content};
use crate::common::free_ports;
use crate::packaging::{MIRROR_METRICS, MONITORING, named_metrics, read};

/// Starts mirrors with the arguments from the Kubernetes manifest. Only names, addresses and paths are
/// replaced by local ones. As in Kubernetes, every pod is a seed, through which other pods can join the ring.
#[test]
fn the_pods_of_the_daemon_sets_form_rings() {
    let sets = documents("DaemonSet");
    assert_eq!(sets.len(), 2);
    sets.iter().for_each(form_ring);
}

fn documents(kind: &str) -> Vec<Yaml> {
    let files = ["kubernetes/mirror.yaml", "kubernetes/mirror-files.yaml"].map(read);
    let all = files.iter().flat_map(|text| YamlLoader::load_from_str(text).expect("YAML"));
    all.filter(|document| document["kind"].as_str() == Some(kind)).collect()
}

/// A client of an origin's port downloads with the mirror's address.
#[test]
fn an_origins_port_is_on_loopback_or_behind_a_network_policy() {
    for set in documents("DaemonSet") {
        let pod = &set["spec"]["template"]["spec"];
        let args = pod["containers"][0]["args"].as_vec().expect("arguments").iter().filter_map(Yaml::as_str);
        let is_guarded = documents("NetworkPolicy").iter().any(|policy| {
            let rules = policy["spec"]["ingress"].as_vec().expect("rules");
            policy["spec"]["podSelector"] == set["spec"]["selector"]
                && rules.iter().all(|it| it["from"].is_array())
        });
        for origin in args.filter_map(|arg| arg.strip_prefix("--origin=")) {
            assert!(
                origin.starts_with("127.0.0.1:") || is_guarded && pod["hostNetwork"].is_badvalue(),
                "{origin}"
            );
        }
    }
}

fn form_ring(set: &Yaml) {
    let seeds = format!("{}-peers", set["metadata"]["name"].as_str().expect("a name"));
    assert!(documents("Service").iter().any(|service| service["metadata"]["name"].as_str() == Some(&seeds)));
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    let args = container["args"].as_vec().expect("arguments").iter().filter_map(Yaml::as_str);
    let line = Vec::from_iter(args.skip(1)).join(" ");
    let file = content(1, SMALL);
    let origin = Origin::of(&file);
    let first = free_ports(1);
    let peers = [0, 1, 2].map(|at| format!("127.0.0.1:{}", first + at));
    let nodes = peers.each_ref().map(|peer| {
        let line = line
            .replace("$(NODE_IP):2370", peer)
            .replace("$(POD_IP):2370", peer)
            .replace("127.0.0.1:5001=https://registry.example.com", &format!("0={}", origin.url))
            .replace("$(POD_IP):5002=https://models.example.com", &format!("0={}", origin.url))
            .replace(&seeds, &peers.join(","))
            .replace("/etc/quorate/", "")
            .replace("/var/cache/", "");
        assert!(!line.contains("example.com") && !line.contains("=/"), "{line}");
        Node::start(&Vec::from_iter(line.split(' ')))
    });
    await_ring(&nodes);
    share(&nodes, &origin, &file, &[]);
    for probe in ["readinessProbe", "livenessProbe"] {
        assert_eq!(nodes[0].get(container[probe]["httpGet"]["path"].as_str().expect("a path")).status, 200);
    }
    assert_eq!(nodes[0].metric("ring_successors"), 2);
    let named: Vec<String> = MONITORING.into_iter().flat_map(named_metrics).collect();
    for name in named.iter().filter_map(|name| name.strip_prefix(MIRROR_METRICS)) {
        nodes[0].metric(name);
    }
}
