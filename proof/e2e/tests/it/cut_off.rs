//! Tests that a command which takes something away succeeds only if members that are cut off cannot go on
//! without it.

use std::time::{Duration, Instant};

use quorate_api::metadata::ADMIN_TOKEN;
use quorate_api::proto::etcdserverpb::{
    AuthenticateRequest, RangeRequest, SnapshotRequest, WatchCreateRequest,
};
use quorate_api::proto::quorate::LogOutRequest;
use quorate_harness::proxy::Proxies;
use quorate_harness::raw::{self, Raw, Watching};
use quorate_harness::{Cluster, Setup, TIMEOUT, cluster, run_async, wait_until};

use crate::common::{program, setup};
use crate::files::outages::said;
use crate::released::{folder, program_of};

struct Network {
    cluster: Cluster,
    proxies: Proxies,
    ids: Vec<u64>,
}

impl Network {
    fn start(members: usize) -> Network {
        let mut cluster = Cluster::prepare(setup(members).proxied().flag("--bcrypt-cost=4"));
        let proxies = Proxies::start(&cluster).expect("free ports");
        cluster.start_all();
        cluster.await_level();
        let id = |at| u64::from_str_radix(&cluster.id(at, at), 16).expect("an id");
        let ids = (0..members).map(id).collect();
        Network { cluster, proxies, ids }
    }

    fn cut(&self, some: &[usize], others: &[usize]) {
        for (&one, &other) in some.iter().flat_map(|one| others.iter().map(move |other| (one, other))) {
            self.proxies.set((self.ids[one], other), |rule| rule.cut = true);
            self.proxies.set((self.ids[other], one), |rule| rule.cut = true);
        }
    }

    fn retry(&self, at: usize, line: &str) -> String {
        self.cluster.retry(&[at], &Vec::from_iter(line.split(' ')), TIMEOUT)
    }

    fn run(&self, at: usize, line: &str) -> Result<(), String> {
        let output = self.cluster.run(&[at], &Vec::from_iter(line.split(' ')));
        if output.status.success() { Ok(()) } else { Err(said(&output)) }
    }

    /// Creates the keyspace `k` on these members, and waits until `through` can write to it.
    fn place(&self, members: &str, through: usize) {
        self.retry(0, "keyspace create k --replicas=3");
        self.retry(0, &format!("keyspace move k {members}"));
        self.retry(through, "put a 1 --keyspace k");
    }

    fn has_barred(&self, at: usize, member: &str) -> bool {
        self.cluster.log(at).contains(&format!("member {member} has missed a change"))
    }
}

#[test]
fn a_deletion_fails_while_a_majority_of_the_keyspace_is_cut_off() {
    let network = Network::start(5);
    network.place("m2 m3 m4", 4);
    network.cut(&[3, 4], &[0, 1, 2]);
    network.cluster.await_write(&[0]);
    let refusal = network.run(0, "keyspace delete k --command-timeout=60s").expect_err("m3 and m4 serve it");
    assert!(refusal.contains("m3") && refusal.contains("m4"), "{refusal}");
}

#[test]
fn a_deletion_during_an_upgrade_fails_while_the_keyspace_may_still_take_writes() {
    let Some(release) = folder("-0.5") else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster =
        Cluster::start(Setup { level: Some(7), ..Setup::new(program_of(&release, directory.path()), 3) });
    for (name, member) in [("confirmed", "m2"), ("unconfirmed", "m2"), ("elsewhere", "m1")] {
        cluster.retry(&[0], &["keyspace", "create", name, "--replicas=1"], TIMEOUT);
        cluster.retry(&[0], &["keyspace", "move", name, member], TIMEOUT);
    }
    cluster.stop(0);
    cluster.set_binary(0, program().as_ref());
    cluster.restart(0);
    cluster.retry(&[0], &["put", "a", "1", "--keyspace=confirmed"], TIMEOUT);
    cluster.ok(0, &["keyspace", "delete", "confirmed", "--force", "--command-timeout=30s"]);

    cluster.kill(2);
    cluster.await_write(&[0]);
    for (name, place) in [("unconfirmed", "for unconfirmed"), ("elsewhere", "at m2")] {
        let output = cluster.run(&[0], &["keyspace", "delete", name, "--force", "--command-timeout=30s"]);
        let is_named = said(&output).contains(&format!("is not yet in effect {place}"));
        assert!(!output.status.success() && is_named, "{output:?}");
    }
}

#[test]
fn a_broken_link_of_the_asked_member_bars_nobody() {
    let network = Network::start(3);
    network.retry(0, "user add ann:a");
    network.cut(&[0], &[2]);
    // Both can write only once member 1 leads.
    [0, 2, 0].into_iter().for_each(|at| network.cluster.await_write(&[at]));
    network.run(0, "user delete ann --command-timeout=60s").expect("all confirm it");
    assert!(!network.has_barred(0, "m2"));
}

#[test]
fn a_command_through_a_barred_member_bars_no_other() {
    let mut network = Network::start(3);
    network.place("m0 m1 m2", 2);
    ["user add ann:a", "user add bob:b"].into_iter().for_each(|line| _ = network.retry(0, line));
    network.cut(&[2], &[0, 1]);
    network.cluster.await_write(&[0]);
    network.run(0, "user delete ann --command-timeout=60s").expect("a majority confirms it");
    assert!(network.has_barred(0, "m2"));
    network.proxies.heal();
    network.cluster.member_mut(2).says("rejoins once");
    network.run(2, "user delete bob --command-timeout=60s").expect("all confirm it");
    assert!(!network.has_barred(0, "m1") && !network.has_barred(1, "m0"));
}

#[test]
fn a_member_that_has_missed_a_revocation_serves_no_keyspace_until_it_has_caught_up() {
    miss_a_revocation(|_| {});
}

/// Starts three members with the keyspace `k`, in which `ann` may read `a`.
fn with_users() -> Network {
    let network = Network::start(3);
    network.place("m0 m1 m2", 2);
    for line in [
        "put a 1",
        "user add root:root",
        "user add ann:ann",
        "role add r",
        "role grant-permission r read a",
        "user grant-role ann r",
        "auth enable",
    ] {
        network.retry(0, line);
    }
    network
}

async fn log_in(member: &Raw, name: &str) -> String {
    member
        .call(AuthenticateRequest { name: name.into(), password: name.into() })
        .await
        .expect("a login")
        .token
}

#[test]
fn a_member_that_is_cut_off_serves_only_a_snapshot_and_only_for_its_admin_token() {
    let network = with_users();
    network.retry(0, "user grant-role ann root --user root:root");
    run_async(async {
        let member = raw::stranger(&network.cluster.endpoint(2));
        let root = log_in(&member, "root").await;
        let ann = log_in(&member, "ann").await;
        let stale = || RangeRequest { serializable: true, ..raw::range("a", "") };
        let keyspaces = [member.clone(), member.with_keyspace("k")];
        for keyspace in &keyspaces {
            keyspace.with_token(&ann).call(stale()).await.expect("she has the right");
        }
        network.cut(&[2], &[0, 1]);
        network.retry(0, "put needed x --user root:root");
        network
            .run(0, "user delete ann --user root:root --command-timeout=60s")
            .expect("a majority confirms it");
        for keyspace in &keyspaces {
            let deleted = keyspace.with_token(&ann);
            let saved = deleted.with("quorate-consistency", "any").receive(&SnapshotRequest {}).await;
            assert!(
                saved.is_err_and(|refusal| refusal.message().contains("--admin-token-file")),
                "she saves it"
            );
            deleted.call(stale()).await.expect_err("she is deleted");
            for level in ["any", "session=1", "bounded=3600000"] {
                deleted.with("quorate-consistency", level).call(raw::range("a", "")).await.expect_err(level);
            }
            let history = WatchCreateRequest { key: "a".into(), start_revision: 1, ..Default::default() };
            let opened =
                tokio::time::timeout(Duration::from_millis(500), Watching::open(&deleted, history)).await;
            assert!(opened.is_err(), "she watches the past");
            let operator = keyspace.with_token(&root).with(ADMIN_TOKEN, cluster::ADMIN_TOKEN);
            operator.with("quorate-consistency", "any").receive(&SnapshotRequest {}).await.expect("a rescue");
        }
    });
}

#[test]
fn a_logout_bars_a_member_that_is_cut_off() {
    let network = with_users();
    run_async(async {
        let member = network.cluster.raw(0).with_keyspace("k");
        let ann = log_in(&member, "ann").await;
        network.cut(&[2], &[0, 1]);
        network.retry(0, "put needed x --user root:root");
        member.with_token(&ann).call(LogOutRequest {}).await.expect("a majority confirms it");
        assert!(network.has_barred(0, "m2"));
    });
}

#[test]
fn a_logout_from_a_keyspace_with_users_fails_unless_all_replicas_confirm_it() {
    let network = Network::start(3);
    run_async(async {
        network.place("m0 m1 m2", 2);
        network.retry(0, "user add root:root --keyspace k");
        network.retry(0, "auth enable --keyspace k");
        let member = network.cluster.raw(0).with_keyspace("k");
        let first = log_in(&member, "root").await;
        let second = log_in(&member, "root").await;
        member.with_token(&first).call(LogOutRequest {}).await.expect("all confirm it");
        network.cut(&[2], &[0, 1]);
        network.retry(0, "put needed x --keyspace k --user root:root");
        let refusal = member.with_token(&second).call(LogOutRequest {}).await.expect_err("m2 has the token");
        assert!(refusal.message().contains("has not confirmed"), "{refusal}");
    });
}

mod long {
    /// Member 3 has confirmed the bar, but its next checkpoint may be seconds away.
    #[test]
    fn a_bar_outlasts_a_crash() {
        super::miss_a_revocation(|cluster| {
            cluster.kill(3);
            cluster.launch(3);
        });
    }
}

/// Member 4 comes back to a majority of the keyspace, while the default keyspace has none.
fn miss_a_revocation(before_its_return: impl FnOnce(&mut Cluster)) {
    let mut network = Network::start(5);
    network.place("m2 m3 m4", 4);
    for line in
        ["user add root:r", "user add ann:a", "user grant-role ann root", "auth enable --all-keyspaces"]
    {
        network.retry(0, line);
    }
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let member = network.cluster.raw(4).with_keyspace("k").with_timeout(Duration::from_secs(1));
    let [root, ann] = [("root", "r"), ("ann", "a")].map(|(name, password)| {
        let request = AuthenticateRequest { name: name.into(), password: password.into() };
        let log_in = || runtime.block_on(member.call(request.clone()));
        wait_until!(log_in().is_ok(), TIMEOUT, "{:?}", log_in());
        member.with_token(&log_in().expect("a token").token)
    });
    let can_put = |user: &Raw| runtime.block_on(user.call(raw::put("a", "2"))).is_ok();
    wait_until!(can_put(&ann), TIMEOUT, "she has the right");

    network.cut(&[4], &[0, 1, 2, 3]);
    network.retry(0, "put needed x --user root:r");
    network.run(0, "user delete ann --user root:r --command-timeout=60s").expect("a majority confirms it");
    (0..3).for_each(|at| network.cluster.kill(at));
    before_its_return(&mut network.cluster);
    network.proxies.heal();
    // Without the bar, the keyspace would elect a leader well within this time.
    let healed = Instant::now();
    while healed.elapsed() < Duration::from_secs(8) {
        assert!(!can_put(&ann), "a deleted user has written");
        std::thread::sleep(Duration::from_millis(100));
    }

    (0..2).for_each(|at| network.cluster.launch(at));
    wait_until!(can_put(&root), TIMEOUT, "member 4 does not rejoin");
    assert!(!can_put(&ann));
}
