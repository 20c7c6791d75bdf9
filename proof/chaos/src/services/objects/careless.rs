//! The careless clients of S3.

use quorate_harness::s3::Request;

use super::{BUCKETS, Objects};
use crate::Result;
use crate::careless::{Habit, ROUND, TENANT, in_parallel};
use crate::testbed::Testbed;

const BUCKET: &str = BUCKETS[0];

/// Stores an object of 20 MB.
pub fn store_bulk(objects: &Objects, testbed: &Testbed) -> Result<()> {
    testbed.operate(&format!("files bucket create {TENANT}"))?;
    Ok(objects.client(0).put(BUCKET, "bulk", &vec![7; 20_000_000]).map(drop)?)
}

pub fn misbehave(objects: &Objects, habit: Habit, member: usize, round: u64) -> Result<()> {
    let everything = Request::new("GET", &format!("/{BUCKET}/bulk"));
    match habit {
        Habit::NotReading => in_parallel(200, |_| {
            let _connection = objects.client(member).send_unread(&everything, 1)?;
            std::thread::sleep(ROUND);
            Ok(())
        }),
        Habit::Everything => in_parallel(40, |_| Ok(objects.client(member).send(&everything).map(drop)?)),
        Habit::Pipelining => in_parallel(20, |_| {
            let put = Request::new("PUT", &format!("/{BUCKET}/hot")).body(&[7; 100]);
            let _connection = objects.client(member).send_unread(&put, 200)?;
            std::thread::sleep(ROUND);
            Ok(())
        }),
        Habit::Names | Habit::Connections => {
            let mut client = objects.client(member);
            for at in 0..100 {
                client.send(
                    &Request::new("POST", &format!("/{TENANT}/{round}-{at:.<900}")).query("uploads", ""),
                )?;
            }
            Ok(())
        }
    }
}
