//! A virtual host that has lost the majority of its replicas.

mod long {
    use std::time::{Duration, Instant};

    use quorate_harness::amqp::Amqp;
    use quorate_harness::proxy::Proxies;
    use quorate_harness::{Cluster, TIMEOUT, wait_until};

    use crate::queues::{
        CONNECTION_FORCED, assert_holds, await_count, await_state, connect, exclusive, fill,
    };
    use crate::queues::{leader, others, replicas, setup, start};

    #[test]
    fn a_member_in_a_minority_confirms_nothing_and_closes_its_connections() {
        let mut cluster = Cluster::prepare(setup(3).proxied());
        let proxies = Proxies::start(&cluster).expect("free ports");
        cluster.start_all();
        cluster.await_level();
        fill(&mut connect(&cluster, 0), "work", &["held"]);
        await_state(&cluster, 0, "healthy");
        let alone = leader(&cluster);
        let [mut consumer, mut publisher] = [(); 2].map(|()| connect(&cluster, alone));
        consumer.get("work").expect("an answer");
        publisher.declare("unconfirmed").expect("a queue");
        let ids = [0, 1, 2].map(|at| u64::from_str_radix(&cluster.id(at, at), 16).expect("an id"));
        for other in others(alone) {
            proxies.set((ids[alone], other), |rule| rule.cut = true);
            proxies.set((ids[other], alone), |rule| rule.cut = true);
        }
        let cut = Instant::now();

        for outcome in [publisher.put("unconfirmed", "lost"), consumer.delivery().map(drop)] {
            let failure = outcome.expect_err("the connection ends");
            assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}");
        }
        // The member needs about two seconds to notice, and then waits for five.
        assert!(cut.elapsed() < Duration::from_secs(20), "closed after {:?}", cut.elapsed());
        let failure = Amqp::connect(cluster.amqp_port(alone)).err().expect("a refusal");
        assert!(failure.code().is_some(), "{failure}");
        await_count(&mut connect(&cluster, others(alone)[0]), "work", 1);
        proxies.heal();
        assert_holds(&mut connect(&cluster, alone), "work", &["held*"]);
    }

    /// Returns a connection that holds a delivery and an exclusive queue.
    fn hold(cluster: &Cluster, at: usize) -> Amqp {
        let mut client = connect(cluster, at);
        fill(&mut client, "work", &["held", "ready"]);
        client.get("work").and_then(|_| client.call(exclusive("own"))).expect("an answer");
        client
    }

    fn assert_released(cluster: &Cluster, at: usize) {
        let mut client = connect(cluster, at);
        client.put("work", "new").expect("confirmed");
        assert_holds(&mut client, "work", &["held*", "ready", "new"]);
        client.call(exclusive("own")).expect("the name is free");
    }

    #[test]
    fn one_replica_of_three_is_recovered() {
        let mut cluster = start(5);
        connect(&cluster, 0);
        await_state(&cluster, 0, "healthy");
        let [left, a, b] = replicas(&cluster)[..] else { panic!("another number of replicas") };
        let _holder = hold(&cluster, a);
        // A member answers from its own replica, so this one has all that was confirmed before.
        await_count(&mut connect(&cluster, left), "work", 1);
        cluster.kill(a);
        cluster.kill(b);
        await_state(&cluster, left, "no-quorum");
        let listed = || cluster.retry(&[left], &["vhost", "list"], TIMEOUT);
        wait_until!(!listed().contains("serving"), TIMEOUT, "{}", listed());
        let plan =
            cluster.retry(&[left], &["recover", &format!("m{a}"), &format!("m{b}"), "--apply"], TIMEOUT);
        assert!(plan.contains("vhost default"), "{plan}");
        await_state(&cluster, left, "healthy");
        assert_released(&cluster, left);
    }

    #[test]
    fn the_last_member_goes_on_alone_with_all_messages() {
        let mut cluster = start(3);
        let _holder = hold(&cluster, 0);
        await_count(&mut connect(&cluster, 1), "work", 1);
        (0..3).for_each(|at| cluster.kill(at));
        cluster.launch_with(1, &["--force-new-cluster"]);
        cluster.await_ready(1);
        assert_released(&cluster, 1);
    }
}
