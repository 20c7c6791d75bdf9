//! The messages between sites, and their encoding.
//!
//! `docs/learn/commit.md` has a table of senders and receivers. A message reports only state that is durable
//! at its sender, so the report stays true after a crash. Decoding never panics.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

use crate::ids::{Age, Ballot, SiteId, Timestamp, TxnId};
use crate::record::{Decision, Protocol, Reason, decode_sites};
use crate::work::Work;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Vote {
    /// The site has prepared, and can no longer abort on its own.
    Yes {
        ts: Timestamp,
        holds: bool,
        answer: Bytes,
    },
    No(Reason),
}

/// A message about one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub txn: TxnId,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Coordinator to participant: request for a vote.
    Prepare {
        age: Age,
        protocol: Protocol,
        participants: Vec<SiteId>,
        /// The part of the transaction that the receiver must execute.
        work: Work,
        ts: Timestamp,
    },
    Vote(Vote),
    /// The decision, from any site that knows it to any site that needs it.
    Decision(Decision),
    /// Participant to coordinator: the participant has applied the commit.
    Ack {
        /// The result of the commit, as returned by the participant's `Resource`, which executes the
        /// transaction.
        result: Bytes,
    },
    /// Participant to coordinator or to another participant: request for the decision.
    Enquiry,
    /// The coordinator's reply to an `Enquiry`: the transaction is still in progress, and not decided yet.
    Wait,
    /// Three-phase commit: asks a participant to pre-commit or pre-abort. The sender leads an *attempt* to
    /// reach a decision (see [`Ballot`]).
    PreCommit {
        ballot: Ballot,
        decision: Decision,
    },
    /// Sent by a participant to the site that leads the attempt to decide under `ballot`. It confirms that
    /// the participant has pre-committed or pre-aborted.
    PreAck {
        ballot: Ballot,
    },
    /// Asks a participant to join `ballot` and to report its state. It is sent by the site that leads the
    /// attempt to decide under this ballot. In a parallel commit (the variant in which the client learns the
    /// outcome before the decision is durable), the coordinator also sends it to request a missing vote.
    Query {
        ballot: Ballot,
    },
    /// Answers `Query`: the participant is prepared, and does not know the decision.
    State {
        ballot: Ballot,
        /// The ballot of the latest attempt in which the participant pre-committed or pre-aborted, and the
        /// decision that it accepted there.
        accepted: Option<(Ballot, Decision)>,
        /// True if the participant's driver (the replica that leads the site and sends its messages) has
        /// restarted or changed since the transaction was prepared. The site may then have been down.
        recovered: bool,
    },
}

impl Body {
    /// Returns the name of the message's kind, for counting and display.
    pub fn kind(&self) -> &'static str {
        match self {
            Body::Prepare { .. } => "Prepare",
            Body::Vote(_) => "Vote",
            Body::Decision(_) => "Decision",
            Body::Ack { .. } => "Ack",
            Body::Enquiry => "Enquiry",
            Body::Wait => "Wait",
            Body::PreCommit { .. } => "PreCommit",
            Body::PreAck { .. } => "PreAck",
            Body::Query { .. } => "Query",
            Body::State { .. } => "State",
        }
    }
}

impl Encode for Message {
    fn encode(&self, out: &mut Writer) {
        self.txn.encode(out);
        match &self.body {
            Body::Prepare { age, protocol, participants, work, ts } => {
                out.u8(1);
                age.encode(out);
                protocol.encode(out);
                out.list(participants);
                work.encode(out);
                ts.encode(out);
            }
            Body::Vote(Vote::Yes { ts, holds, answer }) => {
                out.u8(2);
                ts.encode(out);
                out.bool(*holds);
                out.bytes(answer);
            }
            Body::Vote(Vote::No(reason)) => {
                out.u8(3);
                reason.encode(out);
            }
            Body::Decision(decision) => {
                out.u8(4);
                decision.encode(out);
            }
            Body::Ack { result } => {
                out.u8(5);
                out.bytes(result);
            }
            Body::Enquiry => out.u8(6),
            Body::PreCommit { ballot, decision } => {
                out.u8(7);
                ballot.encode(out);
                decision.encode(out);
            }
            Body::PreAck { ballot } => {
                out.u8(8);
                ballot.encode(out);
            }
            Body::Query { ballot } => {
                out.u8(9);
                ballot.encode(out);
            }
            Body::State { ballot, accepted, recovered } => {
                out.u8(10);
                ballot.encode(out);
                accepted.encode(out);
                out.bool(*recovered);
            }
            Body::Wait => out.u8(11),
        }
    }
}

impl Decode for Message {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let txn = TxnId::decode(input)?;
        let body = match input.u8()? {
            1 => Body::Prepare {
                age: Age::decode(input)?,
                protocol: Protocol::decode(input)?,
                participants: decode_sites(input)?,
                work: Work::decode(input)?,
                ts: Timestamp::decode(input)?,
            },
            2 => Body::Vote(Vote::Yes {
                ts: Timestamp::decode(input)?,
                holds: input.bool()?,
                answer: input.bytes()?,
            }),
            3 => Body::Vote(Vote::No(Reason::decode(input)?)),
            4 => Body::Decision(Decision::decode(input)?),
            5 => Body::Ack { result: input.bytes()? },
            6 => Body::Enquiry,
            7 => Body::PreCommit { ballot: Ballot::decode(input)?, decision: Decision::decode(input)? },
            8 => Body::PreAck { ballot: Ballot::decode(input)? },
            9 => Body::Query { ballot: Ballot::decode(input)? },
            10 => Body::State {
                ballot: Ballot::decode(input)?,
                accepted: Decode::decode(input)?,
                recovered: input.bool()?,
            },
            11 => Body::Wait,
            _ => return Err(Malformed("commit message")),
        };
        Ok(Message { txn, body })
    }
}
