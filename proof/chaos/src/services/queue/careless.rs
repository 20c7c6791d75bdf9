//! The careless clients of AMQP.

use quorate_amqp_wire::Properties;

use super::{Queue, declare_exclusive};
use crate::Result;
use crate::careless::{Habit, ROUND, in_parallel, repeat};

const BULK: &str = "bulk";

/// Stores 150 messages of 1 MB. They are never acknowledged.
pub fn store_bulk(queue: &Queue) -> Result<()> {
    let mut amqp = queue.log_in(0)?;
    amqp.declare(BULK)?;
    Ok((0..150).try_for_each(|_| amqp.put(BULK, vec![b'x'; 1_000_000]))?)
}

/// Whatever a client creates is in exclusive queues, so that the quota never blocks the modest publishers.
pub fn misbehave(queue: &Queue, habit: Habit, member: usize) -> Result<()> {
    match habit {
        Habit::NotReading => in_parallel(100, |_| {
            let mut amqp = queue.log_in(member)?;
            amqp.consume(BULK, 0)?;
            std::thread::sleep(ROUND);
            Ok(())
        }),
        Habit::Everything => in_parallel(40, |_| {
            let mut amqp = queue.log_in(member)?;
            Ok(repeat(|| amqp.get(BULK).and_then(|_| amqp.requeue_all()))?)
        }),
        Habit::Pipelining => {
            let mut amqp = queue.log_in(member)?;
            let own = declare_exclusive(&mut amqp)?;
            Ok(repeat(|| amqp.publish("", &own, &Properties::default(), &[b'x'; 4_000]))?)
        }
        Habit::Names | Habit::Connections => {
            let mut amqp = queue.log_in(member)?;
            repeat(|| declare_exclusive(&mut amqp))
        }
    }
}
