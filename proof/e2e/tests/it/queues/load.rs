//! A publisher and a consumer of numbered messages, and the check of what they have seen.
//!
//! After a failure, each turns to its next member. The publisher never sends a number twice, so every
//! repetition is the server's.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_amqp_wire::Properties;
use quorate_harness::amqp::{self, Amqp};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

/// The number of unconfirmed messages, and of unacknowledged ones.
const WINDOW: u16 = 20;
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, Default)]
pub struct History {
    /// All numbers below this one have been sent.
    sent: u64,
    confirmed: BTreeSet<u64>,
    /// The number of each delivery, and whether it was marked as redelivered.
    deliveries: Vec<(u64, bool)>,
    failures: Vec<String>,
}

impl History {
    fn undelivered(&self) -> Option<u64> {
        let delivered = BTreeSet::from_iter(self.deliveries.iter().map(|(number, _)| *number));
        self.confirmed.difference(&delivered).next().copied()
    }

    /// Checks what holds under any fault. A message that was never confirmed may arrive late, or not at all.
    pub fn check(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        let mut latest = None;
        for &(number, is_redelivered) in &self.deliveries {
            if number >= self.sent {
                return Err(format!("{number} was never sent"));
            }
            if !seen.insert(number) && !is_redelivered {
                return Err(format!("{number} is repeated without a mark"));
            }
            if !is_redelivered && self.confirmed.contains(&number) && latest.replace(number) > Some(number) {
                return Err(format!("{number} is out of order"));
            }
        }
        self.undelivered().map_or(Ok(()), |number| Err(format!("{number} is lost: {:?}", self.failures)))
    }

    /// Also checks that the clients have noticed nothing.
    pub fn check_undisturbed(&self) -> Result<(), String> {
        if let Some(failure) = self.failures.first() {
            return Err(format!("a client has failed: {failure}"));
        }
        let repeated = self.deliveries.iter().find(|(_, is_redelivered)| *is_redelivered);
        repeated.map_or_else(|| self.check(), |(number, _)| Err(format!("{number} is redelivered")))
    }
}

#[derive(Default)]
struct Shared {
    queue: String,
    history: Mutex<History>,
    stops_publishing: AtomicBool,
    stops_consuming: AtomicBool,
}

impl Shared {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("no holder panics")
    }

    /// Runs `client` on one connection after another, until it ends without a failure.
    fn run(&self, ports: &[u16], stops: &AtomicBool, client: fn(&Shared, Amqp) -> amqp::Result<()>) {
        for port in ports.iter().cycle().take_while(|_| !stops.load(Ordering::SeqCst)) {
            if let Err(failure) = Amqp::connect(*port).and_then(|amqp| client(self, amqp)) {
                self.history().failures.push(format!("port {port}: {failure}"));
                std::thread::sleep(10 * PAUSE);
            }
        }
    }

    fn publish(&self, mut amqp: Amqp) -> amqp::Result<()> {
        while !self.stops_publishing.load(Ordering::SeqCst) {
            let first = self.history().sent;
            let numbers = first..first + u64::from(WINDOW);
            self.history().sent = numbers.end;
            for number in numbers.clone() {
                amqp.publish("", &self.queue, &Properties::default(), format!("{number:01000}").as_bytes())?;
            }
            amqp.await_confirms()?;
            self.history().confirmed.extend(numbers);
            std::thread::sleep(PAUSE);
        }
        amqp.close()
    }

    fn consume(&self, mut amqp: Amqp) -> amqp::Result<()> {
        amqp.consume(&self.queue, WINDOW)?;
        amqp.socket.set_read_timeout(Some(10 * PAUSE))?;
        while !self.stops_consuming.load(Ordering::SeqCst) {
            let delivery = match amqp.delivery() {
                Err(failure) if failure.is_timeout() => continue,
                delivery => delivery?,
            };
            let number = delivery.text().parse().unwrap_or(u64::MAX);
            self.history().deliveries.push((number, delivery.is_redelivered));
            amqp.ack(delivery.tag)?;
        }
        amqp.socket.set_read_timeout(Some(TIMEOUT))?;
        amqp.close()
    }
}

pub struct Load {
    shared: Arc<Shared>,
    /// The publisher comes last.
    threads: Vec<JoinHandle<()>>,
}

impl Load {
    /// Declares a queue, which must be new, and returns once messages pass through it.
    #[track_caller]
    pub fn start(cluster: &Cluster, queue: &str, publishers: &[usize], consumers: &[usize]) -> Load {
        for &at in publishers.iter().chain(consumers) {
            super::connect(cluster, at).declare(queue).expect("a queue");
        }
        let shared = Arc::new(Shared { queue: queue.into(), ..Shared::default() });
        let spawn = |members: &[usize], run: fn(&Shared, &[u16])| {
            let ports = Vec::from_iter(members.iter().map(|&at| cluster.amqp_port(at)));
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || run(&shared, &ports))
        };
        let threads = vec![
            spawn(consumers, |it, ports| it.run(ports, &it.stops_consuming, Shared::consume)),
            spawn(publishers, |it, ports| it.run(ports, &it.stops_publishing, Shared::publish)),
        ];
        let load = Load { shared, threads };
        load.await_progress();
        load
    }

    /// Waits until a message that is sent after this call has been delivered.
    #[track_caller]
    pub fn await_progress(&self) {
        let history = || self.shared.history();
        let next = history().sent + u64::from(WINDOW);
        let has_passed = || history().deliveries.last().is_some_and(|(number, _)| *number >= next);
        wait_until!(has_passed(), TIMEOUT, "no message passes: {:?}", history().failures.last());
    }

    /// Waits for progress, and then lets the consumer take the remaining messages.
    #[track_caller]
    pub fn finish(mut self) -> History {
        self.await_progress();
        self.shared.stops_publishing.store(true, Ordering::SeqCst);
        self.join_one();
        let begun = Instant::now();
        while self.shared.history().undelivered().is_some() && begun.elapsed() < TIMEOUT {
            std::thread::sleep(PAUSE);
        }
        self.shared.stops_consuming.store(true, Ordering::SeqCst);
        self.join_one();
        self.shared.history().clone()
    }

    fn join_one(&mut self) {
        self.threads.pop().expect("a thread").join().expect("no panic");
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stops_publishing.store(true, Ordering::SeqCst);
        self.shared.stops_consuming.store(true, Ordering::SeqCst);
    }
}

#[test]
fn the_checks_find_planted_bugs() {
    let deliveries = vec![(0, false), (1, false), (2, false)];
    let clean = History { sent: 4, confirmed: [0, 1, 2].into(), deliveries, failures: Vec::new() };
    assert_eq!(clean.check_undisturbed(), Ok(()));
    let plant = |bug: fn(&mut History), finding: &str, is_allowed_under_faults: bool| {
        let mut history = clean.clone();
        bug(&mut history);
        assert!(history.check_undisturbed().is_err_and(|it| it.contains(finding)), "{finding}");
        assert_eq!(history.check().is_ok(), is_allowed_under_faults, "{finding}");
    };
    plant(|it| _ = it.deliveries.remove(1), "1 is lost", false);
    plant(|it| it.deliveries.swap(1, 2), "1 is out of order", false);
    plant(|it| it.deliveries.push((2, false)), "2 is repeated", false);
    plant(|it| it.deliveries.push((4, false)), "4 was never sent", false);
    plant(|it| it.deliveries.push((0, true)), "0 is redelivered", true);
    plant(|it| it.failures.push("reset".into()), "has failed", true);
}
