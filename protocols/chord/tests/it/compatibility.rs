//! Checks that expressions from programs written for release 0.3 still compile. They would break if one of
//! their types gained a type parameter, even with a default, or if an enum were replaced by a type alias.

use quorate_chord::{Effect, Effects, Event, Message, Peer, Reason, Token};
use quorate_protocol::codec::Writer;

#[test]
fn released_types_need_no_annotations() {
    let token = Token(1);
    assert!(!Writer::whole(&Message::Query { token }).is_empty());
    let event = Event::Tick;
    assert_eq!(format!("{event:?} {:?} {:?}", Effect::Joined, Reason::Join), "Tick Joined Join");
    assert_eq!(Peer::default().node.0, 0);
    assert!(Effects::new().is_empty());
}

#[test]
fn variants_can_be_imported() {
    use Message::*;
    let token = Token(1);
    assert_ne!(Query { token }, Busy { token });
}
