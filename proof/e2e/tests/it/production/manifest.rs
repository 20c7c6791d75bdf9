//! Runs the containers of the manifests for Kubernetes. Only names, addresses and paths are replaced.

use std::process::Command;

use quorate_harness::process;
use quorate_tls::KeyPair;
use quorate_tls::issue::Authority;
use serde_json::json;
use yaml_rust2::{Yaml, YamlLoader};

use super::machine::{CLIENT_PORT, Machine};
use super::{assert_fails, describe, retry};
use crate::common::{Process, quorate};
use crate::packaging::read;

/// Returns the `spec` of the first object of this kind.
fn spec(file: &str, kind: &str) -> Yaml {
    let documents = YamlLoader::load_from_str(&read(&format!("kubernetes/{file}"))).expect("YAML");
    documents.iter().find(|it| it["kind"].as_str() == Some(kind)).expect(kind)["spec"].clone()
}

struct Pods {
    machines: [Machine; 3],
    /// Stands for the Secret, and for the volume of the backups.
    shared: tempfile::TempDir,
}

impl Pods {
    fn new() -> Pods {
        let shared = tempfile::tempdir().expect("a directory");
        let path = |name: &str| shared.path().join(name);
        let pair = KeyPair { cert_file: path("tls.crt"), key_file: path("tls.key") };
        Authority::new("own").and_then(|it| it.write(&pair)).expect("an authority");
        std::fs::copy(&pair.cert_file, path("ca.pem")).expect("copied");
        std::fs::write(path("master.key"), format!("{}=\n", "A".repeat(43))).expect("written");
        Pods { machines: std::array::from_fn(|_| Machine::new()), shared }
    }

    fn command(&self, at: usize, container: &Yaml) -> Command {
        let machine = &self.machines[at];
        let shared = self.shared.path().display();
        let local = |arg: &str| {
            let mut arg = arg.replace("$(POD)", &format!("quorate-{at}"));
            for (of, other) in self.machines.iter().enumerate() {
                arg = arg
                    .replace(&format!("quorate-{of}.quorate.$(NAMESPACE).svc"), &other.address.to_string());
            }
            arg.replace("$(NAMESPACE)", "prod")
                .replace("0.0.0.0", &machine.address.to_string())
                .replace("//quorate-client", &format!("//{}", machine.address))
                .replace("/data/member", &machine.path(""))
                .replace("/data/token", &format!("{shared}/token"))
                .replace("/backups/", &format!("{shared}/backups/"))
                .replace("/etc/quorate/", &format!("{shared}/"))
        };
        let mut command = quorate();
        command
            .args(container["args"].as_vec().expect("arguments").iter().filter_map(Yaml::as_str).map(local));
        command
    }
}

fn succeed(command: &mut Command) -> String {
    let output = process::output(command);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_stateful_set_forms_a_closed_cluster_that_the_cron_job_saves() {
    let pods = Pods::new();
    succeed(&mut pods.command(0, &spec("init.yaml", "Job")["template"]["spec"]["containers"][0]));
    let pod = &spec("quorate.yaml", "StatefulSet")["template"]["spec"];
    let container = &pod["containers"][0];
    let _members = [0, 1, 2].map(|at| {
        succeed(&mut pods.command(at, &pod["initContainers"][0]));
        let mut member = Process::start(pods.command(at, container).arg("--set=wal-segment-bytes=8388608"));
        member.says("ready to serve client requests");
        assert!(!member.said().contains("no effect"), "{}", member.said());
        member
    });
    pods.machines[0].await_voters(3);
    for machine in &pods.machines {
        let metrics = std::net::TcpStream::connect((machine.address, 2381));
        assert!(metrics.is_err(), "many network plugins enforce no policy, so the port must be closed");
        let dialer = machine.port(CLIENT_PORT).dialer();
        for probe in ["startupProbe", "readinessProbe", "livenessProbe"] {
            let path = container[probe]["httpGet"]["path"].as_str().expect("a path");
            retry(|| {
                dialer
                    .get(path)
                    .map_err(describe)
                    .and_then(|it| it.starts_with("HTTP/1.1 200").then_some(()).ok_or(it))
            });
        }
        let stranger = machine.port(CLIENT_PORT).grpc().expect("a connection");
        assert_fails(stranger.call("Put", json!({ "key": "eA==" })), "user name is empty");
    }

    let password = json!({ "name": "root", "password": "secret" });
    pods.machines[0].root().and_then(|it| it.call("UserChangePassword", password)).expect("a password");
    let job = &spec("quorate.yaml", "CronJob")["jobTemplate"]["spec"]["template"]["spec"];
    let steps = ["initContainers", "containers"].iter().flat_map(|list| job[*list].as_vec().expect("steps"));
    let printed = String::from_iter(steps.map(|step| {
        let secret = step["envFrom"].as_vec().map(|_| ("ETCDCTL_USER", "root:secret"));
        succeed(pods.command(1, step).envs(secret))
    }));
    assert!(printed.contains("1 kept"), "{printed}");
}

#[test]
fn the_network_policy_admits_everybody_only_to_ports_with_a_login() {
    let policy = spec("quorate.yaml", "NetworkPolicy");
    let open = policy["ingress"].as_vec().expect("rules").iter().filter(|rule| rule["from"].is_badvalue());
    for range in open.flat_map(|rule| rule["ports"].as_vec().expect("ports")) {
        let first = range["port"].as_i64().expect("a port");
        let ports = first..=range["endPort"].as_i64().unwrap_or(first);
        assert!(!ports.contains(&2380) && !ports.contains(&2381), "{ports:?}");
    }
}
