//! One type for the cores of Raft, Paxos and Zab, with or without a planted bug.
//!
//! Nodes and worlds that were generic over the core would be compiled six times. Instead they use
//! [`AnyCore`], which passes every call to the core of the current run. A run without a planted bug uses
//! exactly the type that the server uses.

use std::cell::Cell;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::{
    Caps, Config, Consensus, Effect, Effects, Entry, Event, Index, LogId, Random, Recovered, Status,
    Violation,
};

use crate::plant::{self, Plant, paxos, raft, zab};
use crate::protocol::Protocol;

/// Describes a consensus core that is chosen at run time: how to create it and decode its messages.
#[derive(Clone, Copy)]
pub struct CoreType {
    pub name: &'static str,
    pub caps: Caps,
    recover: fn(Config, Recovered, Random) -> AnyCore,
    decode: fn(&mut Reader) -> Result<AnyMessage, Malformed>,
}

thread_local! {
    /// The core of the run on this thread. It is thread-local because `Consensus::recover` and
    /// `Decode::decode` take no `self` that could hold it.
    static CURRENT: Cell<Option<CoreType>> = const { Cell::new(None) };
}

/// Calls `run` with this thread set to use the consensus core of `protocol`, and the bug `plant` if any.
pub fn with<T>(protocol: Protocol, plant: Option<Plant>, run: impl FnOnce() -> T) -> T {
    let before = CURRENT.replace(CoreType::select(protocol, plant.is_some()));
    let result = match plant {
        Some(plant) => plant::with(plant, run),
        None => run(),
    };
    CURRENT.set(before);
    result
}

impl CoreType {
    /// Returns the core of the run on this thread.
    ///
    /// # Panics
    /// Panics unless it is called inside [`with`] for a consensus protocol.
    pub fn current() -> CoreType {
        CURRENT.get().expect("the run has a consensus protocol")
    }

    fn select(protocol: Protocol, has_plant: bool) -> Option<CoreType> {
        // To keep the download small, the browser build contains only the `Planted` cores. They follow the
        // correct rules unless a bug is planted.
        Some(match (protocol, has_plant || cfg!(target_arch = "wasm32")) {
            (Protocol::Raft, false) => CoreType::of::<raft::Correct>(),
            (Protocol::Raft, true) => CoreType::of::<raft::Planted>(),
            (Protocol::Paxos, false) => CoreType::of::<paxos::Correct>(),
            (Protocol::Paxos, true) => CoreType::of::<paxos::Planted>(),
            (Protocol::Zab, false) => CoreType::of::<zab::Correct>(),
            (Protocol::Zab, true) => CoreType::of::<zab::Planted>(),
            _ => return None,
        })
    }

    fn of<C: Consensus<Message: Variant> + 'static>() -> CoreType {
        CoreType {
            name: C::NAME,
            caps: C::CAPS,
            recover: |config, durable, random| {
                AnyCore(Box::new(Adapter { core: C::recover(config, durable, random), effects: Vec::new() }))
            },
            decode: |input| C::Message::decode(input).map(Variant::into_any),
        }
    }
}

/// A message type that is a variant of [`AnyMessage`].
trait Variant {
    fn into_any(self) -> AnyMessage;
    fn from_any(message: AnyMessage) -> Self;
}

macro_rules! messages {
    ($($variant:ident($message:ty) of $core:ty,)*) => {
        /// A message of any core. It has the encoding of that core's message, without a tag.
        #[derive(Clone, Debug)]
        pub enum AnyMessage {
            $($variant($message),)*
        }

        impl AnyMessage {
            /// Returns the id of the snapshot that this message carries, if any; see
            /// [`Consensus::carries_snapshot`].
            pub fn carries_snapshot(&self) -> Option<LogId> {
                match self {
                    $(AnyMessage::$variant(message) => <$core>::carries_snapshot(message),)*
                }
            }
        }

        impl Encode for AnyMessage {
            fn encode(&self, out: &mut Writer) {
                match self {
                    $(AnyMessage::$variant(message) => message.encode(out),)*
                }
            }
        }

        $(impl Variant for $message {
            fn into_any(self) -> AnyMessage {
                AnyMessage::$variant(self)
            }

            fn from_any(message: AnyMessage) -> Self {
                let AnyMessage::$variant(message) = message else { unreachable!("a run has one protocol") };
                message
            }
        })*
    };
}

messages! {
    Raft(quorate_raft::Message) of raft::Correct,
    Paxos(quorate_paxos::Message) of paxos::Correct,
    Zab(quorate_zab::Message) of zab::Correct,
}

impl Decode for AnyMessage {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        (CoreType::current().decode)(input)
    }
}

/// The core of the current run. Get its name and capabilities from [`CoreType::current`]: code that uses this
/// type's `NAME` or `CAPS` does not compile.
pub struct AnyCore(Box<dyn DynCore>);

impl Consensus for AnyCore {
    type Message = AnyMessage;

    const NAME: &'static str = panic!("use CoreType::current");
    const CAPS: Caps = panic!("use CoreType::current");

    fn recover(config: Config, durable: Recovered, random: Random) -> Self {
        (CoreType::current().recover)(config, durable, random)
    }

    fn step(&mut self, event: Event<AnyMessage>, effects: &mut Effects<AnyMessage>) {
        self.0.step(event, effects);
    }

    fn entries(&self, from: Index, upto: Index) -> Vec<Entry> {
        self.0.entries(from, upto)
    }

    fn carries_snapshot(message: &AnyMessage) -> Option<LogId> {
        message.carries_snapshot()
    }

    fn status(&self) -> Status {
        self.0.status()
    }

    fn config(&self) -> &Config {
        self.0.config()
    }

    fn set_priority(&mut self, priority: u8) {
        self.0.set_priority(priority);
    }

    fn broken(&self) -> Option<Violation> {
        self.0.broken()
    }

    fn check(&self) -> Result<(), Violation> {
        self.0.check()
    }
}

/// The methods of [`Consensus`], in a form that a trait object can have.
trait DynCore {
    fn step(&mut self, event: Event<AnyMessage>, effects: &mut Effects<AnyMessage>);
    fn entries(&self, from: Index, upto: Index) -> Vec<Entry>;
    fn status(&self) -> Status;
    fn config(&self) -> &Config;
    fn set_priority(&mut self, priority: u8);
    fn broken(&self) -> Option<Violation>;
    fn check(&self) -> Result<(), Violation>;
}

struct Adapter<C: Consensus> {
    core: C,
    /// Holds the effects of `core` until their messages are converted to `AnyMessage`. Empty between steps.
    effects: Effects<C::Message>,
}

impl<C: Consensus<Message: Variant>> DynCore for Adapter<C> {
    fn step(&mut self, event: Event<AnyMessage>, effects: &mut Effects<AnyMessage>) {
        self.core.step(event_from_any(event), &mut self.effects);
        effects.extend(self.effects.drain(..).map(effect_into_any));
    }

    fn entries(&self, from: Index, upto: Index) -> Vec<Entry> {
        self.core.entries(from, upto)
    }

    fn status(&self) -> Status {
        self.core.status()
    }

    fn config(&self) -> &Config {
        self.core.config()
    }

    fn set_priority(&mut self, priority: u8) {
        self.core.set_priority(priority);
    }

    fn broken(&self) -> Option<Violation> {
        self.core.broken()
    }

    fn check(&self) -> Result<(), Violation> {
        self.core.check()
    }
}

fn event_from_any<M: Variant>(event: Event<AnyMessage>) -> Event<M> {
    match event {
        Event::Receive { from, message } => Event::Receive { from, message: M::from_any(message) },
        Event::Tick => Event::Tick,
        Event::LinkReset(peer) => Event::LinkReset(peer),
        Event::Durable(seq) => Event::Durable(seq),
        Event::Propose(commands) => Event::Propose(commands),
        Event::Read(id) => Event::Read(id),
        Event::SnapshotReady { to, id, membership } => Event::SnapshotReady { to, id, membership },
        Event::SnapshotSent { to, ok } => Event::SnapshotSent { to, ok },
        Event::Compact(index) => Event::Compact(index),
        Event::Change(membership) => Event::Change(membership),
        Event::Transfer(to) => Event::Transfer(to),
    }
}

fn effect_into_any<M: Variant>(effect: Effect<M>) -> Effect<AnyMessage> {
    match effect {
        Effect::Send { to, message, after } => Effect::Send { to, message: message.into_any(), after },
        Effect::Write { seq, ops } => Effect::Write { seq, ops },
        Effect::Commit(index) => Effect::Commit(index),
        Effect::ReadReady { id, index } => Effect::ReadReady { id, index },
        Effect::ReadFailed(id) => Effect::ReadFailed(id),
        Effect::Dropped { proposals, reason } => Effect::Dropped { proposals, reason },
        Effect::SendSnapshot(to) => Effect::SendSnapshot(to),
        Effect::InstallSnapshot(id) => Effect::InstallSnapshot(id),
        Effect::Role { role, round, leader } => Effect::Role { role, round, leader },
    }
}
