//! An idempotent producer. It has a few batches in flight for one partition, and repeats each until it is
//! acknowledged. It sends the batches either in one request, or in separate requests to random members, which
//! can reorder them.

use bytes::Bytes;
use quorate_checker::topics::{Produced, Record, Step};
use quorate_streams::{Append, Appended, Error, Streams};

use super::batches;
use super::clients::{Client, Partition};

/// The maximum number of batches in flight.
const MAX_BATCHES: u64 = 3;

#[derive(Clone)]
struct Batch {
    records: Vec<Record>,
    bytes: Bytes,
}

pub struct Producer {
    client: Client,
    id: i64,
    /// The next sequence number for each partition.
    sequences: Vec<u64>,
}

impl Producer {
    /// Writes records until the faults have ended and all batches are acknowledged.
    pub async fn run(client: Client) -> Option<()> {
        let new_id = || client.request(|streams| async move { streams.new_producer().await });
        let id = client.insist("the start of a producer", new_id).await?;
        let mut producer =
            Producer { client: client.clone(), id, sequences: vec![0; client.partitions.len()] };
        loop {
            let partition = client.any_partition();
            let batches = (0..=client.below(MAX_BATCHES)).map(|_| producer.next_batch(partition)).collect();
            producer.deliver(partition, batches).await?;
            if !client.is_faulty() {
                return Some(());
            }
            client.sim.idle(client.sim.settings.faults_ms / 20).await;
        }
    }

    fn next_batch(&mut self, partition: Partition) -> Batch {
        let client = &self.client;
        let records = client.draw_records(&mut self.sequences[partition.number as usize], None);
        let sequence = (self.id, 0, records[0].sequence as i32);
        Batch { bytes: batches::encode(sequence, &records, client.sim.world().true_ms()), records }
    }

    /// Sends batches until all are acknowledged. Returns `None` if the producer has to give up.
    async fn deliver(&self, partition: Partition, mut pending: Vec<Batch>) -> Option<()> {
        let client = &self.client;
        loop {
            let size = if client.below(2) == 0 { pending.len() } else { 1 };
            let start = |batches: &[Batch]| {
                client.sim.runtime.run(None, send(client.clone(), partition, batches.to_vec()))
            };
            let mut errors = Vec::new();
            for request in Vec::from_iter(pending.chunks(size).map(start)) {
                errors.extend(request.await?);
            }
            // A sequence error for the oldest batch is fatal, as for a real producer. The checker reports it.
            if errors[0] == Some(Error::OutOfOrderSequence) {
                return None;
            }
            let Some(error) = errors.iter().find_map(|error| *error) else { return Some(()) };
            pending =
                pending.into_iter().zip(errors).filter_map(|(batch, error)| error.map(|_| batch)).collect();
            client.back_off("a batch", error).await?;
        }
    }
}

/// Sends batches in one request, and records the answers. Returns the error of each batch, if it has failed.
async fn send(client: Client, partition: Partition, batches: Vec<Batch>) -> Vec<Option<Error>> {
    let Partition { shard, id, first_new_producer, .. } = partition;
    let append = |batch: &Batch| {
        (shard, Append { partition: id, batch: batch.bytes.clone(), first_new_producer, ticket: None })
    };
    let appends = batches.iter().map(append).collect();
    let invoked = client.stamp();
    let answer = client.request(|streams: Streams| async move { Ok(streams.append(appends).await) }).await;
    let results = answer.unwrap_or_else(|error| vec![Err(error); batches.len()]);
    for (Batch { records, .. }, result) in batches.into_iter().zip(&results) {
        record_batch(&client, partition, invoked, records, *result);
    }
    results.into_iter().map(Result::err).collect()
}

/// Records the answer to one attempt to append a batch.
pub fn record_batch(
    client: &Client,
    partition: Partition,
    invoked: u64,
    records: Vec<Record>,
    result: Result<Appended, Error>,
) {
    let (outcome, counter) = match result {
        Ok(appended) => (Produced::At(appended.base_offset as u64), "batches acknowledged"),
        Err(Error::OutOfOrderSequence) => (Produced::OutOfSequence, "batches out of sequence"),
        Err(Error::TransactionFenced) => (Produced::Unknown, "batches fenced"),
        Err(_) => (Produced::Unknown, "batches repeated"),
    };
    client.sim.world().count(counter);
    client.record(partition, invoked, Step::Produce { records, outcome });
}
