//! The careless clients of Kafka's protocol. They have topics of their own, which share the shards.

use quorate_harness::kafka;
use quorate_kafka::Code;
use quorate_kafka::messages::fetch;

use super::Topic;
use crate::careless::{Habit, ROUND, in_parallel, repeat};
use crate::testbed::Testbed;
use crate::{Result, retry};

const BULK: &str = "careless-bulk";
const HOT: &str = "careless-hot";

/// Stores 20 MB, in batches of half a megabyte.
pub fn store_bulk(topic: &Topic, testbed: &Testbed) -> Result<()> {
    for name in [BULK, HOT] {
        testbed.grant_acl(&format!("topic/{name}"))?;
        testbed.operate(&format!("topic create {name} --partitions 1"))?;
    }
    testbed.grant_acl("group/careless")?;
    let request = kafka::production(BULK, 0, kafka::batch(&[vec![7; 500_000]], 0, None));
    let produce = || match topic.log_in(0)?.call(12, &request)?.topics[0].partitions[0].error {
        Code::NONE => Ok(()),
        code => Err(format!("{code:?}").into()),
    };
    (0..40).try_for_each(|_| retry(quorate_harness::TIMEOUT, produce))
}

fn everything() -> fetch::Request {
    let mut request = kafka::fetching(BULK, 0, 0);
    request.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    request
}

pub fn misbehave(topic: &Topic, habit: Habit, member: usize, round: u64) -> Result<()> {
    match habit {
        Habit::NotReading => in_parallel(100, |_| {
            let mut connection = topic.log_in(member)?;
            (0..10).try_for_each(|_| connection.send(12, &everything()))?;
            std::thread::sleep(ROUND);
            Ok(())
        }),
        Habit::Everything => in_parallel(40, |_| {
            let mut connection = topic.log_in(member)?;
            Ok(repeat(|| connection.call(12, &everything()))?)
        }),
        Habit::Pipelining => {
            let request = kafka::production(HOT, 0, kafka::batch(&[[7; 200]], 0, None));
            let mut connection = topic.log_in(member)?;
            Ok(repeat(|| connection.send(12, &request))?)
        }
        Habit::Names | Habit::Connections => {
            let mut connection = topic.log_in(member)?;
            for at in 0..100 {
                connection.call(8, &kafka::commitment(&format!("careless-{round}-{at}"), BULK, 0, 1))?;
            }
            Ok(())
        }
    }
}
