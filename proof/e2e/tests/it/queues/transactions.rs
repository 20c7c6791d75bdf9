//! A worker that acknowledges messages and publishes their results in one transaction.

mod long {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::{Duration, Instant};

    use quorate_amqp_wire::Properties;
    use quorate_amqp_wire::method::TxCommit;
    use quorate_harness::amqp::{self, Amqp};
    use quorate_harness::{TIMEOUT, wait_until};

    use crate::queues::{await_state, connect, leader, start};

    const MESSAGES: u32 = 10_000;
    const BATCH: u16 = 10;
    const KILLS: u32 = 10;

    /// Works until all results are there. `done` gets their number.
    fn work(port: u16, done: &AtomicU32) -> amqp::Result<()> {
        let mut amqp = Amqp::connect(port)?;
        // The last commit of an earlier connection may take effect late, and then no delivery comes.
        amqp.socket.set_read_timeout(Some(Duration::from_secs(5)))?;
        amqp.select_transactions()?;
        amqp.consume("tasks", BATCH)?;
        loop {
            done.store(amqp.count("results")?, Ordering::SeqCst);
            if done.load(Ordering::SeqCst) >= MESSAGES {
                return amqp.close();
            }
            for _ in 0..BATCH {
                let task = amqp.delivery()?;
                amqp.publish("", "results", &Properties::default(), &task.body)?;
                amqp.ack(task.tag)?;
            }
            amqp.call(TxCommit {})?;
        }
    }

    #[test]
    fn each_message_is_moved_exactly_once_while_leaders_and_the_own_member_are_killed() {
        let mut cluster = start(3);
        let mut client = connect(&cluster, 0);
        ["tasks", "results"].into_iter().for_each(|queue| client.declare(queue).expect("a queue"));
        for number in 0..MESSAGES {
            client.publish("", "tasks", &Properties::default(), number.to_string().as_bytes()).expect("sent");
        }
        client.await_confirms().expect("confirmed");
        let ports = [0, 1, 2].map(|at| cluster.amqp_port(at));
        let done = &AtomicU32::new(0);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let begun = Instant::now();
                for port in ports.into_iter().cycle() {
                    let Err(failure) = work(port, done) else { return };
                    assert!(begun.elapsed() < 3 * TIMEOUT, "{failure}");
                }
            });
            for round in 0..KILLS {
                let due = round * MESSAGES / KILLS;
                wait_until!(done.load(Ordering::SeqCst) > due, TIMEOUT, "the worker stalls");
                let victim = if round % 2 == 0 { round as usize / 2 % 3 } else { leader(&cluster) };
                cluster.kill(victim);
                cluster.restart(victim);
            }
        });
        await_state(&cluster, 0, "healthy");
        let mut client = connect(&cluster, 0);
        assert_eq!(["tasks", "results"].map(|queue| client.count(queue).expect("a count")), [0, MESSAGES]);
        client.consume("results", 0).expect("a consumer");
        let result = |_| client.delivery().expect("a delivery").text().parse::<u32>().expect("a number");
        let mut results = Vec::from_iter((0..MESSAGES).map(result));
        results.sort_unstable();
        assert!(results.into_iter().eq(0..MESSAGES), "a result is repeated, and another is missing");
    }
}
