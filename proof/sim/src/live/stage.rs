//! A world that a *visitor* can act on. The visitor is the user of the lab in the browser. The code is
//! generic over the kind of node.

use quorate_protocol::LogId;

use super::act::Act;
use super::node::Shown;
use super::world::Visitable;
use crate::base::event::{ClientEvent, Event};
use crate::base::{Base, SimNode};
use crate::label;
use crate::story::event::TraceEvent;
use crate::story::json::Object;
use crate::story::record::Recorder;
use crate::story::trace::record;

/// The client number of the visitor: the user who acts on the world from the browser.
pub const VISITOR: usize = 1000;

/// The downtime of a crashed node: in effect, it stays down until the user in the browser starts it.
const FOREVER_US: u64 = 1 << 50;

/// The interface of an interactive world. As a trait object, it hides the type of the world's nodes.
pub trait Watched {
    fn advance(&mut self, until_us: u64, out: &mut Recorder<Vec<u8>>);
    fn act(&mut self, act: &Act, out: &mut Recorder<Vec<u8>>) -> bool;
    fn judge(&mut self, out: &mut Recorder<Vec<u8>>);
    fn digest(&mut self) -> (u64, u64);
}

/// A node's state as it was last written to the trace, kept to detect changes.
#[derive(Clone, Debug, Default)]
struct Seen {
    state: Option<u64>,
    due: u64,
    log: Vec<LogId>,
}

/// A simulated world with which a user interacts. See the [module](self).
pub struct Stage<W> {
    world: W,
    seen: Vec<Seen>,
    requests: u64,
    violated: bool,
}

impl<W: Visitable> Stage<W> {
    pub fn new(world: W) -> Self {
        Stage { world, seen: Vec::new(), requests: 0, violated: false }
    }

    fn handle(&mut self, event: Event, out: &mut Recorder<Vec<u8>>) {
        let node = if let Event::Node { node, .. } = &event { Some(*node) } else { None };
        match event {
            Event::Client(ClientEvent::Reply { client: VISITOR, number, reply }) => {
                let env = &mut self.world.base().env;
                let label = label::of_reply(&reply);
                record!(env, TraceEvent::Reply { client: VISITOR as u64, number, label });
            }
            event => self.world.handle(event),
        }
        self.report(node, out);
    }

    /// Writes the new events, and the states of the nodes that have changed. With `only`, just that node is
    /// examined for changes.
    fn report(&mut self, only: Option<usize>, out: &mut Recorder<Vec<u8>>) {
        let Base { env, nodes } = self.world.base();
        env.trace.flush(&mut Some(&mut |entry| out.write(entry)));
        let (now, tick_us) = (env.now, env.swarm.tick_us);
        self.seen.resize(nodes.len(), Seen::default());
        for at in only.map_or(0..nodes.len(), |node| node..node + 1) {
            report_node(at, &nodes[at], &mut self.seen[at], (now, tick_us), out);
        }
        if !self.violated
            && let Some((property, detail)) = &env.checks.failure
        {
            self.violated = true;
            let mut line = Object::new();
            line.number("t", now).text("kind", "violation").text("property", property).text("detail", detail);
            out.line(&line.end());
        }
    }
}

fn report_node<N: Shown>(
    at: usize,
    node: &N,
    seen: &mut Seen,
    (now, tick_us): (u64, u64),
    out: &mut Recorder<Vec<u8>>,
) {
    let Some(state) = node.state() else {
        // The node is down. The trace has already reported its crash, so there is nothing to write.
        return *seen = Seen::default();
    };
    let begin = |kind| {
        let mut line = Object::new();
        line.number("t", now).number("node", at as u64 + 1).text("kind", kind);
        line
    };
    let due = node.ticks_left().map_or(0, |ticks| now + ticks * tick_us);
    if due.abs_diff(seen.due) > tick_us {
        seen.due = due;
        let mut line = begin("timer");
        line.number("due", due);
        out.line(&line.end());
    }
    if seen.state.replace(state) != Some(state) {
        let mut line = begin("state");
        node.describe(&mut seen.log, &mut line);
        out.line(&line.end());
    }
}

impl<W: Visitable> Watched for Stage<W> {
    fn advance(&mut self, until_us: u64, out: &mut Recorder<Vec<u8>>) {
        while let Some(event) = self.world.base().env.next_event_until(until_us) {
            self.handle(event, out);
        }
    }

    fn act(&mut self, act: &Act, out: &mut Recorder<Vec<u8>>) -> bool {
        let base = self.world.base();
        if act.places().iter().any(|node| *node > base.nodes.len()) {
            return false;
        }
        let Base { env, nodes } = base;
        if matches!(act, Act::Crash { .. } | Act::Pause { .. } | Act::Cut { .. }) {
            env.commit_checks.run_has_faults();
        }
        let is_possible = match act {
            Act::Crash { node, power } => nodes[node - 1].crash(*power, FOREVER_US, env),
            Act::Start { node } => {
                nodes[node - 1].start_now(env);
                true
            }
            Act::Pause { node, for_us } => {
                nodes[node - 1].stall().paused_until = env.now + for_us;
                record!(env, TraceEvent::Pause { node: *node as u64, for_us: *for_us });
                true
            }
            Act::Cut { a, b } => {
                env.network.cut(a - 1, b - 1);
                env.network.cut(b - 1, a - 1);
                let links = vec![(*a as u64, *b as u64), (*b as u64, *a as u64)];
                record!(env, TraceEvent::Cut { what: "by hand", links });
                true
            }
            Act::Mend { a, b } => {
                env.network.mend(a - 1, b - 1);
                env.network.mend(b - 1, a - 1);
                let mut line = Object::new();
                line.number("t", env.now)
                    .text("kind", "mend")
                    .raw("links", &format!("[[{a},{b}],[{b},{a}]]"));
                out.line(&line.end());
                true
            }
            request => {
                self.requests += 1;
                self.world.request(request, self.requests)
            }
        };
        self.report(None, out);
        is_possible
    }

    fn judge(&mut self, out: &mut Recorder<Vec<u8>>) {
        let env = &mut self.world.base().env;
        if env.now < env.swarm.chaos_us {
            env.schedule(0, Event::EndFaults);
        }
        while !self.world.has_recovered() && self.world.base().env.checks.failure.is_none() {
            let Some(event) = self.world.base().env.next_event() else { break };
            self.handle(event, out);
        }
        if self.world.base().env.checks.failure.is_none() {
            self.world.check_history();
        }
        self.report(None, out);
    }

    fn digest(&mut self) -> (u64, u64) {
        let trace = &self.world.base().env.trace;
        (trace.events(), trace.hash())
    }
}
