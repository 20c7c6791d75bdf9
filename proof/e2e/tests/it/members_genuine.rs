//! Compares the Cluster API with a genuine etcd's: the same requests must give the same answers, and errors
//! must have the same code and text.
//!
//! The test looks for a genuine etcd in `$ETCD_BIN` and on PATH. If there is none, it prints a note and
//! passes. Member ids are derived from URLs and the time, so they differ between the two servers. They are
//! replaced by names before the answers are compared.
//!
//! The requests avoid three behaviours of etcd that Quorate deliberately does not copy. etcd does not
//! validate the peer URLs in a member update. etcd 3.5.1 forgets that a member is a learner when that member
//! is updated. And etcd never answers a membership change that arrives before the previous one is complete.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::raw::{self, Raw};
use tonic::Status;

use crate::common::start;

/// A request to the Cluster API. It refers to members by `Who`, because ids differ between the two servers.
#[derive(Clone, Debug)]
enum Op {
    List { linearizable: bool },
    Learner(&'static [&'static str]),
    Voter(&'static [&'static str]),
    Remove(Who),
    Update(Who, &'static [&'static str]),
    Promote(Who),
    Lead(Who),
}

#[derive(Clone, Copy, Debug)]
enum Who {
    Own,
    Added(usize),
    Nobody,
}

struct Side {
    raw: Raw,
    own: u64,
    added: Vec<u64>,
}

impl Side {
    async fn new(endpoint: &str) -> Side {
        let raw = raw::at(endpoint);
        let list = pb::MemberListRequest { linearizable: true };
        let members = raw.call(list).await.expect("a list").members;
        Side { raw, own: members[0].id, added: Vec::new() }
    }

    fn id(&self, who: Who) -> u64 {
        match who {
            Who::Own => self.own,
            Who::Added(at) => self.added[at],
            Who::Nobody => 0x1234,
        }
    }

    /// Sends a request. Returns the answer with names instead of ids, and without anything that depends on
    /// where the server runs.
    async fn ask(&mut self, ask: &Op) -> Result<String, String> {
        // Pause first: if a change arrives before the previous one is complete, etcd drops the new
        // change and never answers.
        tokio::time::sleep(Duration::from_millis(150)).await;
        let answer = tokio::time::timeout(Duration::from_secs(10), self.carry_out(ask)).await;
        let answer = answer.unwrap_or_else(|_| panic!("no answer to {ask:?}"));
        answer.map_err(|status| format!("{:?}: {}", status.code(), status.message()))
    }

    async fn carry_out(&mut self, ask: &Op) -> Result<String, Status> {
        let texts = |urls: &[&str]| urls.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>();
        let (header, members) = match ask {
            Op::List { linearizable } => {
                let request = pb::MemberListRequest { linearizable: *linearizable };
                let answer = self.raw.call(request).await?;
                (answer.header, answer.members)
            }
            Op::Learner(urls) | Op::Voter(urls) => {
                let is_learner = matches!(ask, Op::Learner(_));
                let request = pb::MemberAddRequest { peer_ur_ls: texts(urls), is_learner };
                let answer = self.raw.call(request).await?;
                self.added.push(answer.member.as_ref().expect("a member").id);
                (answer.header, answer.members)
            }
            Op::Remove(who) => {
                let request = pb::MemberRemoveRequest { id: self.id(*who) };
                let answer = self.raw.call(request).await?;
                (answer.header, answer.members)
            }
            Op::Update(who, urls) => {
                let request = pb::MemberUpdateRequest { id: self.id(*who), peer_ur_ls: texts(urls) };
                let answer = self.raw.call(request).await?;
                (answer.header, answer.members)
            }
            Op::Promote(who) => {
                let request = pb::MemberPromoteRequest { id: self.id(*who) };
                let answer = self.raw.call(request).await?;
                (answer.header, answer.members)
            }
            Op::Lead(who) => {
                let request = pb::MoveLeaderRequest { target_id: self.id(*who) };
                let answer = self.raw.call(request).await?;
                return Ok(format!("moved, with a header: {}", answer.header.is_some()));
            }
        };
        let header = header.expect("a header");
        assert_eq!((header.revision, header.member_id), (0, self.own), "{ask:?}");
        let mut rows: Vec<String> = members.iter().map(|member| self.row(member)).collect();
        rows.sort();
        Ok(rows.join("; "))
    }

    fn row(&self, member: &pb::Member) -> String {
        let added = || self.added.iter().position(|&id| id == member.id);
        match member.id == self.own {
            true => format!("own {} learner {}", member.client_ur_ls.len(), member.is_learner),
            false => format!(
                "added {:?} {:?} {:?} {:?} learner {}",
                added(),
                member.name,
                member.peer_ur_ls,
                member.client_ur_ls,
                member.is_learner
            ),
        }
    }
}

/// The requests, in an order that lets the only running member keep its quorum until the end.
const ASKED: &[Op] = &[
    Op::List { linearizable: true },
    Op::List { linearizable: false },
    Op::Remove(Who::Nobody),
    Op::Promote(Who::Nobody),
    Op::Update(Who::Nobody, &["http://127.0.0.1:1"]),
    Op::Remove(Who::Own),
    Op::Promote(Who::Own),
    Op::Lead(Who::Nobody),
    Op::Lead(Who::Own),
    Op::Learner(&[]),
    Op::Learner(&["bad"]),
    Op::Voter(&["127.0.0.1:1"]),
    Op::Learner(&["http://127.0.0.1:1", "http://127.0.0.1:2"]),
    Op::Learner(&["http://127.0.0.1:3"]),
    Op::Learner(&["http://127.0.0.1:2"]),
    Op::Voter(&["http://127.0.0.1:2"]),
    Op::Promote(Who::Added(0)),
    Op::Lead(Who::Added(0)),
    Op::Remove(Who::Added(0)),
    Op::Remove(Who::Added(0)),
    Op::Promote(Who::Added(0)),
    Op::Update(Who::Added(0), &["http://127.0.0.1:4"]),
    Op::Voter(&["http://127.0.0.1:4"]),
    Op::List { linearizable: false },
];

#[tokio::test(flavor = "multi_thread")]
async fn members_are_changed_and_refused_as_by_genuine_etcd() {
    for binary in etcd::find() {
        let etcd = Etcd::start(&binary);
        let ours = start(1);
        let (mut left, mut right) = (Side::new(&etcd.endpoint()).await, Side::new(&ours.endpoint(0)).await);
        for ask in ASKED {
            let (due, got) = (left.ask(ask).await, right.ask(ask).await);
            println!("{ask:?}: {got:?}");
            assert_eq!(due, got, "{ask:?}: etcd {} and ours", etcd.version);
        }
    }
}
