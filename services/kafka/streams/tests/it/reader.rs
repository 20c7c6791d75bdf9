//! A consumer that reads only committed records, in the way of Kafka's clients.

use std::collections::BTreeSet;

use quorate_streams::batch::{CODEC, HEADER_BYTES, Header};
use quorate_streams::compaction::Compression;
use quorate_streams::record::{self, Record};
use quorate_streams::{Fetched, PartitionId, Read};

use crate::cluster::Cluster;
use crate::host::Padding;

/// A partition with the number of its shard.
pub type Place = (u8, PartitionId);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    pub offset: i64,
    pub key: u8,
    /// `None` for a tombstone.
    pub value: Option<u64>,
}

pub fn record<'a>(key: &'a u8, value: Option<&'a [u8; 8]>) -> Record<'a> {
    Record { key: Some(std::slice::from_ref(key)), value: value.map(|it| &it[..]), ..Record::default() }
}

#[derive(Default)]
pub struct Reader {
    pub offset: i64,
    pub seen: Vec<Seen>,
    pub markers: usize,
}

impl Reader {
    /// Fetches once, through any member.
    pub async fn poll(&mut self, cluster: &Cluster, (shard, partition): Place) {
        let read = Read { partition, offset: self.offset, max_bytes: 1_500, is_committed: true };
        let fetched = cluster.any_member().fetch(vec![(shard, read)], 10_000).await.remove(0);
        let Ok(Fetched { batches, mut aborted, .. }) = fetched else { return };
        let mut aborting = BTreeSet::new();
        for batch in batches {
            let header = Header::parse(&batch).unwrap();
            let begun = aborted.extract_if(.., |it| it.first_offset < header.end_offset());
            aborting.extend(begun.map(|it| it.producer));
            if header.is_control() {
                aborting.remove(&header.producer);
                self.markers += 1;
            } else if !(header.is_transactional() && aborting.contains(&header.producer)) {
                let opened = Padding.decompress(header.attributes & CODEC, &batch[HEADER_BYTES..]).unwrap();
                record::for_each(&header, &opened, |Record { offset, key, value, .. }, _| {
                    let value = value.map(|value| u64::from_be_bytes(value.try_into().unwrap()));
                    self.seen.extend((offset >= self.offset).then(|| Seen {
                        offset,
                        key: key.unwrap()[0],
                        value,
                    }));
                })
                .unwrap();
            }
            self.offset = header.end_offset();
        }
    }

    /// Reads a whole partition, which must have no open transaction.
    pub async fn read_all(cluster: &Cluster, place: Place) -> Reader {
        let bounds = cluster.any_member().bounds(vec![place]).await.remove(0).unwrap();
        assert!(bounds.stable_offset == bounds.end_offset, "a transaction hangs");
        let mut reader = Reader { offset: bounds.start_offset, ..Reader::default() };
        while reader.offset < bounds.end_offset {
            reader.poll(cluster, place).await;
            cluster.sleep(1).await;
        }
        reader
    }
}
