//! One interface to the core and to the overlay, so that the exhaustive search runs on both.

use std::fmt::Debug;
use std::hash::Hash;
use std::net::SocketAddr;

use quorate_chord::overlay::{self, Overlay, Standing};
use quorate_chord::{Chord, Config, Effect, Event, Id, Message, Peer, Reason, Rules, Token, View};
use quorate_protocol::NodeId;

pub enum Input<M> {
    Receive(NodeId, M),
    Join(NodeId),
    Stabilise,
    /// The pending query times out. If no query is pending, the admission of a joiner expires instead.
    Expire,
    Leave,
}

#[derive(PartialEq)]
pub enum Kind {
    State,
    Absent,
    Lookup,
    Other,
}

pub type Sent<M> = Vec<(NodeId, M)>;

pub trait Subject: Clone {
    type Message: Clone + Debug + Eq + Hash;
    /// Whether the node stabilises, and repeats a failed join, without being told to.
    const IS_PROMPT: bool;

    /// Creates a node, which is outside the ring if `members` is empty.
    fn create(config: Config, members: &[Peer], seed: u64) -> Self;
    fn take(&mut self, input: Input<Self::Message>) -> Sent<Self::Message>;
    fn view(&self) -> View;
    fn kind(message: &Self::Message) -> Kind;
    fn with_token(message: Self::Message, new: Token) -> Self::Message;

    fn admitted(&self) -> Option<Id> {
        None
    }

    fn is_stale(&self) -> bool {
        false
    }
}

impl<R: Rules + Clone> Subject for Chord<R> {
    type Message = Message;
    const IS_PROMPT: bool = false;

    fn create(config: Config, members: &[Peer], seed: u64) -> Self {
        if members.is_empty() { Chord::new(config, seed) } else { Chord::among(config, members, seed) }
    }

    fn take(&mut self, input: Input<Message>) -> Sent<Message> {
        let event = match input {
            Input::Receive(from, message) => Event::Receive { from, message },
            Input::Join(through) => Event::Join(through),
            Input::Stabilise => Event::Stabilise,
            Input::Expire => Event::Tick,
            Input::Leave => Event::Leave,
        };
        let mut effects = Vec::new();
        self.step(event, &mut effects);
        let sent = |effect| match effect {
            Effect::Send { to, message } => Some((to, message)),
            _ => None,
        };
        effects.into_iter().filter_map(sent).collect()
    }

    fn view(&self) -> View {
        Chord::view(self)
    }

    fn kind(message: &Message) -> Kind {
        match message {
            Message::State { .. } => Kind::State,
            Message::Absent { .. } => Kind::Absent,
            Message::Step { .. } => Kind::Lookup,
            _ => Kind::Other,
        }
    }

    fn with_token(mut message: Message, new: Token) -> Message {
        use Message::{Absent, Busy, Query, State};
        if let Query { token } | State { token, .. } | Busy { token } | Absent { token } = &mut message {
            *token = new;
        }
        message
    }
}

/// Returns a peer whose port equals its identifier.
pub fn socket_peer(id: u64) -> overlay::Peer {
    overlay::Peer { id: Id(id), node: SocketAddr::from(([127, 0, 0, 1], id as u16)) }
}

impl<R: Rules + Clone> Subject for Overlay<R> {
    type Message = overlay::Message;
    const IS_PROMPT: bool = true;

    fn create(config: Config, members: &[Peer], seed: u64) -> Self {
        let settings = |own| Config { stabilise_ticks: 0, ..Config::new(own, config.successors) };
        let members: Vec<_> = members.iter().map(|peer| socket_peer(peer.id.0)).collect();
        Overlay::with_config(socket_peer(config.own.id.0), &members, seed, &settings)
    }

    fn take(&mut self, input: Input<Self::Message>) -> Sent<Self::Message> {
        use overlay::{Effect, Event, Message};
        let receive = |from: overlay::Peer, message| Event::Receive { from: from.node, message };
        let event = match (input, self.core().view().asking) {
            (Input::Receive(from, message), _) => receive(socket_peer(from.0), message),
            (Input::Join(through), _) => {
                let own = socket_peer(through.0);
                receive(own, Message::Welcome { own, standing: Standing::Together, founder: None })
            }
            (Input::Stabilise, _) => receive(self.own(), Message::Changed),
            // Deliver `Absent`, which the core treats like the timeout of a query's last try. A real timeout
            // would need ticks, and those would also start greetings and lookups.
            (Input::Expire, Some((_, asked, token))) => {
                receive(socket_peer(asked.id.0), Message::Absent { token })
            }
            (Input::Expire, None) => {
                (0..10).for_each(|_| self.step(Event::Tick, &mut Vec::new()));
                assert_eq!(Overlay::admitted(self), None);
                return Vec::new();
            }
            (Input::Leave, _) => Event::Leave,
        };
        let mut effects = Vec::new();
        self.step(event, &mut effects);
        let sent = |effect| match effect {
            Effect::Send { to, message } => Some((NodeId(to.port().into()), message)),
            _ => None,
        };
        effects.into_iter().filter_map(sent).collect()
    }

    fn view(&self) -> View {
        let view = self.core().view();
        let plain = |peer: Peer| super::peer(peer.id.0);
        let reason = |reason| match reason {
            Reason::Rectify(peer) => Reason::Rectify(plain(peer)),
            other => other,
        };
        View {
            own: plain(view.own),
            phase: view.phase,
            alone: view.alone,
            predecessor: view.predecessor.map(plain),
            successors: view.successors.into_iter().map(plain).collect(),
            asking: view.asking.map(|(why, to, token)| (reason(why), plain(to), token)),
            notified: view.notified.map(plain),
            departed: view.departed.map(plain),
        }
    }

    fn kind(message: &Self::Message) -> Kind {
        match message {
            overlay::Message::State { .. } => Kind::State,
            overlay::Message::Absent { .. } => Kind::Absent,
            overlay::Message::Find { .. } => Kind::Lookup,
            _ => Kind::Other,
        }
    }

    fn with_token(mut message: Self::Message, new: Token) -> Self::Message {
        use overlay::Message::{Absent, Busy, Join, Query, State};
        if let Join { token, .. }
        | Query { token }
        | State { token, .. }
        | Busy { token }
        | Absent { token } = &mut message
        {
            *token = new;
        }
        message
    }

    fn admitted(&self) -> Option<Id> {
        Overlay::admitted(self).map(|peer| peer.id)
    }

    fn is_stale(&self) -> bool {
        Overlay::is_stale(self)
    }
}
