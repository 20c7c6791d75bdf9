//! What members say on a link. The payload of a frame is a sequence of these messages. They need level 6.

use bytes::Bytes;
use quorate_cache::Request;
use quorate_commands::{ClientId, Response};
use quorate_node::groups::GroupId;
use quorate_protocol::layout;
use quorate_redis_cluster::MapId;

use crate::health::Health;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Names the sender, and shows that the link works.
    Heartbeat {
        member: u64,
    },
    /// The round in which the sender leads a cache, if it does.
    Claim {
        group: GroupId,
        round: Option<u64>,
    },
    /// The sender's replica has forgotten all its clients.
    Reset {
        group: GroupId,
    },
    Request {
        group: GroupId,
        client: ClientId,
        attachment: u32,
        request: Request,
    },
    Response {
        group: GroupId,
        client: ClientId,
        attachment: u32,
        response: Response,
    },
    /// A part of the encoding of a large message. If a whole message of the same client arrives before the
    /// last piece, the large message is dropped.
    Piece {
        client: ClientId,
        bytes: Bytes,
        is_last: bool,
    },
    Health(Health),
    /// The next part of a [payload](super::payloads).
    Payload {
        payload: u64,
        bytes: Bytes,
    },
    /// Pushes to `client` the bytes that earlier `Payload` messages have delivered under the id `payload`.
    Push {
        group: GroupId,
        client: ClientId,
        attachment: u32,
        payload: u64,
    },
    /// No further message refers to this payload.
    Release {
        payload: u64,
    },
    /// Tells a leader whether the sender's clients have left much removed data unread. It needs level 7.
    Congestion {
        group: GroupId,
        is_congested: bool,
    },
    /// The total that the sender has received, for [flow control](super::flow). It needs level 7.
    Acknowledge {
        bytes: u64,
    },
    /// The settings that do not hold in a cache that the sender leads. It needs level 7.
    UnmetSettings {
        group: GroupId,
        text: String,
    },
    /// Why the resharding of a cache that the sender leads makes no progress. It needs level 7.
    Stall {
        group: GroupId,
        text: String,
    },
    /// The cache is new, and admits no client yet. It needs level 8.
    Created {
        group: GroupId,
        membership: u64,
    },
    /// Asks whether the receiver [confirms](crate::maps) a map. It needs level 8.
    CheckMap {
        group: GroupId,
        check: u64,
        map: MapId,
        membership: u64,
    },
    /// The answer to `CheckMap`.
    MapChecked {
        check: u64,
        is_confirmed: bool,
    },
}

layout!(enum Message "message of a cache's link" {
    0 => Heartbeat { member },
    1 => Claim { group, round },
    2 => Reset { group },
    3 => Request { group, client, attachment, request },
    4 => Response { group, client, attachment, response },
    5 => Piece { client, bytes, is_last },
    6 => Health(health),
    7 => Payload { payload, bytes },
    8 => Push { group, client, attachment, payload },
    9 => Release { payload },
    10 => Congestion { group, is_congested },
    11 => Acknowledge { bytes },
    12 => UnmetSettings { group, text },
    70 => Stall { group, text },
    80 => Created { group, membership },
    81 => CheckMap { group, check, map, membership },
    82 => MapChecked { check, is_confirmed },
});

impl Message {
    pub fn client(&self) -> Option<ClientId> {
        match self {
            Message::Request { client, .. }
            | Message::Response { client, .. }
            | Message::Push { client, .. }
            | Message::Piece { client, .. } => Some(*client),
            Message::Heartbeat { .. }
            | Message::Claim { .. }
            | Message::Reset { .. }
            | Message::Payload { .. }
            | Message::Release { .. }
            | Message::Congestion { .. }
            | Message::Acknowledge { .. }
            | Message::Stall { .. }
            | Message::Created { .. }
            | Message::CheckMap { .. }
            | Message::MapChecked { .. }
            | Message::UnmetSettings { .. }
            | Message::Health(_) => None,
        }
    }

    /// Returns the memory that the message takes.
    pub fn size(&self) -> usize {
        let content = match self {
            Message::Request { request: Request::Call(call), .. } => {
                call.requests.len() + call.session.as_ref().map_or(0, Bytes::len)
            }
            Message::Response { response, .. } => response.size(),
            Message::Piece { bytes, .. } => bytes.len(),
            _ => 0,
        };
        size_of::<Message>() + content
    }
}

#[cfg(test)]
mod tests {
    use quorate_golden::encodings::{Form, check, variant};

    use super::*;

    #[test]
    fn the_encodings_are_those_of_level_6() {
        let messages = [
            Message::Heartbeat { member: 1 },
            Message::Claim { group: 1, round: Some(2) },
            Message::Reset { group: 1 },
            Message::Request { group: 1, client: 2, attachment: 3, request: Request::Detach },
            Message::Response { group: 1, client: 2, attachment: 3, response: Response::Closed },
            Message::Piece { client: 1, bytes: "ab".into(), is_last: true },
            Message::Health(Health { is_disk_full: true, listening: vec![(1, 6379)], tables: vec![1] }),
            Message::Payload { payload: 1, bytes: "ab".into() },
            Message::Push { group: 1, client: 2, attachment: 3, payload: 4 },
            Message::Release { payload: 1 },
        ];
        check("tests/encodings/link-level-6.txt", &Form::of(variant), messages);
    }

    #[test]
    fn the_encodings_are_those_of_level_7() {
        check(
            "tests/encodings/link-level-7.txt",
            &Form::of(variant),
            [
                Message::Congestion { group: 1, is_congested: true },
                Message::Acknowledge { bytes: 1 },
                Message::UnmetSettings { group: 1, text: "ab".into() },
                Message::Stall { group: 1, text: "ab".into() },
                Message::Response {
                    group: 1,
                    client: 2,
                    attachment: 3,
                    response: Response::Idle { timeout_ms: 4 },
                },
            ],
        );
    }

    #[test]
    fn the_encodings_are_those_of_level_8() {
        let answer = quorate_commands::Answer { has_expiring_pop: true, ..Default::default() };
        let messages = [
            Message::Created { group: 1, membership: 2 },
            Message::CheckMap { group: 1, check: 2, map: 3, membership: 4 },
            Message::MapChecked { check: 1, is_confirmed: true },
            Message::Response { group: 1, client: 2, attachment: 3, response: Response::Answer(answer) },
        ];
        check("tests/encodings/link-level-8.txt", &Form::of(variant), messages);
    }
}
