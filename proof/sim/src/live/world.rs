//! The requests that a visitor (the user in the browser) can make in each kind of world.
//!
//! Two kinds of request appear only in the traces of interactive worlds: `Transfer`, with the fields `txn`,
//! `from`, `to` and `amount`, and `LookUp`, with the field `key`.

use quorate_chord::{Id, Manner, Rules};
use quorate_commit::{Age, SiteId, TxnId};
use quorate_kv::{Command, KeyRange, Put, Range};

use super::act::Act;
use super::node::Shown;
use super::stage::VISITOR;
use crate::base::Base;
use crate::base::env::Env;
use crate::base::event::{Begin, Event, NodeEvent, Request};
use crate::base::simulation::World;
use crate::chord::ChordWorld;
use crate::label;
use crate::node::ledger::LedgerService;
use crate::node::ledger::data::{self, Op, account};
use crate::story::event::TraceEvent;
use crate::story::label::Label;
use crate::story::trace::record;
use crate::verdict::commit::txn_of;
use crate::world::commit::CommitWorld;
use crate::world::consensus::ConsensusWorld;

/// The time that a request takes to reach a node. Requests come from the *visitor*: the user who controls the
/// simulation from the browser.
const REQUEST_US: u64 = 100;

/// A world that can be shown in the browser, and that takes requests from the user there.
pub trait Visitable: World<Node: Shown> {
    /// Sends a request of the browser's user, with the sequence number `number`. Returns false if this world
    /// does not support the request.
    fn request(&mut self, act: &Act, number: u64) -> bool;
}

fn send(node: usize, number: u64, label: Label, request: Request, env: &mut Env) {
    record!(env, TraceEvent::Request { client: VISITOR as u64, number, node: node as u64 + 1, label });
    let event = NodeEvent::Request { client: VISITOR, number, request };
    env.schedule(REQUEST_US, Event::Node { node, life: None, event });
}

impl Visitable for ConsensusWorld {
    fn request(&mut self, act: &Act, number: u64) -> bool {
        let (node, request) = match act {
            Act::Put { node, key, value } => {
                let put = Put { key: key.clone().into(), value: value.clone().into(), ..Put::default() };
                (node, Request::Write(Command::Put(put)))
            }
            Act::Get { node, key } => {
                let range = KeyRange { key: key.clone().into(), ..KeyRange::default() };
                (node, Request::Read(Range { range, ..Range::default() }))
            }
            _ => return false,
        };
        send(node - 1, number, label::of_request(&request), request, &mut self.base().env);
        true
    }
}

impl Visitable for CommitWorld {
    fn request(&mut self, act: &Act, number: u64) -> bool {
        let Act::Transfer { from, to, amount } = *act else { return false };
        let Base { env, nodes } = self.base();
        if from == to || from.max(to) > env.swarm.groups {
            return false;
        }
        let (from, to) = (from - 1, to - 1);
        let txn = TxnId {
            epoch: env.epoch(),
            coordinator: SiteId(from as u64),
            number: (VISITOR as u64) << 32 | number,
        };
        env.commit_checks.begun(txn_of(txn), [from as u64, to as u64].into_iter());
        let work = |site: usize, by| (SiteId(site as u64), data::work(&[Op::Add(account(site), by)]));
        let works = vec![work(from, -amount), work(to, amount)];
        let begin = Begin { txn, age: Age(env.now), protocol: env.commit_protocol(), works };
        let fields = vec![
            ("txn", txn.to_string().into()),
            ("from", (from as u64 + 1).into()),
            ("to", (to as u64 + 1).into()),
            ("amount", amount.to_string().into()),
        ];
        let label = Label::new(
            "Transfer",
            fields,
            format_args!("{amount} from site {} to site {}", from + 1, to + 1),
        );
        let is_driver = |node: &&usize| {
            nodes[**node]
                .host()
                .and_then(|host| host.first().service::<LedgerService>())
                .is_some_and(|site| site.driver().drives())
        };
        let node = env.endpoints[from].iter().find(is_driver).unwrap_or(&env.endpoints[from][0]);
        send(*node, number, label, Request::Begin(Box::new(begin)), env);
        true
    }
}

impl<R: Rules + Clone> Visitable for ChordWorld<R> {
    fn request(&mut self, act: &Act, number: u64) -> bool {
        let base = self.base();
        match *act {
            Act::LookUp { node, key } => {
                let text = format!("{key:016x}");
                let label = Label::new("LookUp", vec![("key", text.as_str().into())], format_args!("{text}"));
                let event = TraceEvent::Request { client: VISITOR as u64, number, node: node as u64, label };
                record!(base.env, event);
                base.nodes[node - 1].look_up(Id(key), Manner::Iterative, &mut base.env);
            }
            Act::Leave { node } => base.nodes[node - 1].leave(&mut base.env),
            _ => return false,
        }
        true
    }
}
