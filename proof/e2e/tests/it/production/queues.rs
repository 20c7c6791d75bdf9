//! Tests AMQP connections with TLS that a member relays.

mod long {
    use crate::production::machine::cluster;
    use crate::production::retry;

    /// The client closes its socket without `connection.close`, and without TLS's `close_notify`.
    #[test]
    fn the_last_acknowledgement_before_an_abrupt_close_takes_effect() {
        const ROUNDS: usize = 30;
        let machines = cluster::<2>("");
        let shop = machines[0].create_app("shop");
        machines[0].ok("vhost create shop --replicas 1");
        for machine in &machines {
            let mut publisher = retry(|| shop.at(machine).amqp());
            publisher.declare("work").expect("a queue");
            (0..ROUNDS).for_each(|_| publisher.put("work", "task").expect("confirmed"));
            for _ in 0..ROUNDS {
                let mut worker = shop.at(machine).amqp().expect("a login");
                let task = worker.get("work").expect("an answer").expect("a message");
                assert!(!task.is_redelivered, "an acknowledgement through {} is lost", machine.address);
                worker.ack(task.tag).expect("sent");
            }
            retry(|| {
                let queue = machine.json("queue show work --vhost shop");
                (queue["ready"] == 0 && queue["unacknowledged"] == 0).then_some(()).ok_or(queue.to_string())
            });
        }
    }
}
