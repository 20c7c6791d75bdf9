//! `WriteTxnMarkers`, by which `kafka-transactions.sh abort` ends a transaction that is open in a partition.
//!
//! Kafka writes the marker to that partition alone, so the rest of the transaction can still commit. Here the
//! coordinator aborts the whole transaction and fences its producer, as after a timeout. That concerns other
//! topics too, so the caller needs the right to the transactional id as well as the right to manage the
//! topic.

use quorate_streams::PartitionId;

use super::Call;
use super::lookup::{Key, code_of};
use crate::code::Code;
use crate::messages::write_txn_markers::{
    Request, RequestMarker, Response, ResponseMarker, ResponsePartition, ResponseTopic,
};
use crate::rights::Right;

/// The partitions of a request beyond this number get an error that clients retry. Tools name only one.
const MAX_PARTITIONS: usize = 100;

impl Call<'_> {
    pub(super) async fn write_txn_markers(&self, request: Request) -> Response {
        let known = self.recent_topics().await;
        let mut response = Response::default();
        let mut room = MAX_PARTITIONS;
        for marker in &request.markers {
            let mut topics = Vec::new();
            for topic in &marker.topics {
                let found = known.topic(Key::Name(&topic.name), Right::Manage);
                let mut partitions = Vec::new();
                for &index in &topic.indexes {
                    let error = match known.partition(found, index) {
                        Ok(_) if marker.committed => Code::INVALID_REQUEST,
                        Ok(_) if room == 0 => Code::NOT_LEADER_OR_FOLLOWER,
                        Ok((shard, id)) => code_of(&self.abort_in(shard, id, marker).await),
                        Err(code) => code,
                    };
                    // After one shard has not answered, the remaining partitions fail without waiting.
                    room = if error == Code::NOT_LEADER_OR_FOLLOWER { 0 } else { room.saturating_sub(1) };
                    partitions.push(ResponsePartition { index, error });
                }
                topics.push(ResponseTopic { name: topic.name.clone(), partitions });
            }
            response.markers.push(ResponseMarker { producer_id: marker.producer_id, topics });
        }
        response
    }

    async fn abort_in(&self, shard: u8, partition: PartitionId, marker: &RequestMarker) -> Result<(), Code> {
        let streams = &self.service.streams;
        let open = streams.open_transaction(shard, partition, marker.producer_id).await;
        let Some(ticket) = open.map_err(Code::of_read)? else { return Ok(()) };
        self.check_transactional_id(&ticket.id)?;
        if ticket.producer.epoch != marker.producer_epoch {
            return Err(Code::INVALID_PRODUCER_EPOCH);
        }
        let aborted = streams.abort_transaction(shard, &ticket).await.map_err(Code::of);
        self.record("transaction abort", &ticket.id, code_of(&aborted));
        aborted
    }
}
