//! The careless clients of Redis's protocol.

use super::{Cache, call};
use crate::Result;
use crate::careless::{Habit, ROUND, in_parallel, repeat};

/// Stores a string of 8 MB.
pub fn store_bulk(cache: &Cache) -> Result<()> {
    call(&mut cache.log_in(0)?, "SETRANGE bulk 8000000 x").map(drop)
}

pub fn misbehave(cache: &Cache, habit: Habit, member: usize, round: u64) -> Result<()> {
    match habit {
        Habit::NotReading => in_parallel(100, |_| {
            let mut redis = cache.log_in(member)?;
            (0..10).try_for_each(|_| redis.send("GET bulk"))?;
            std::thread::sleep(ROUND);
            Ok(())
        }),
        Habit::Everything => in_parallel(40, |_| {
            let mut redis = cache.log_in(member)?;
            repeat(|| call(&mut redis, "GET bulk"))
        }),
        Habit::Pipelining => {
            let mut redis = cache.log_in(member)?;
            let line = format!("SET hot {}", "x".repeat(4_000));
            Ok(repeat(|| redis.send(&line))?)
        }
        Habit::Names | Habit::Connections => {
            let mut redis = cache.log_in(member)?;
            (0..200)
                .try_for_each(|at| call(&mut redis, &format!("EVAL return'{round}-{at}' 0")).map(drop))?;
            (0..2_000).try_for_each(|at| call(&mut redis, &format!("SUBSCRIBE {round}-{at}")).map(drop))
        }
    }
}
