//! Lets a running script answer the calls in its cache's inbox, so that a client can kill it.

use std::sync::Arc;

use quorate_cache::{Input, Request};
use quorate_commands::{Response, WaitingCall, WaitingCalls};

use crate::inbox::Inbox;
use crate::route::Route;
use crate::shared::Shared;

pub struct Waiting {
    pub shared: Arc<Shared>,
    pub route: Arc<Route>,
    pub inbox: Arc<Inbox>,
}

impl WaitingCalls for Waiting {
    fn offer(&self, is_repeated: bool, answer: &mut dyn FnMut(WaitingCall) -> Option<Response>) {
        self.inbox.sift(is_repeated, &mut |input| {
            let Input::Request(address, Request::Call(call)) = &input else { return Some(input) };
            let session = call.session.as_ref();
            let call = WaitingCall {
                client: address.client,
                link: address.link,
                attachment: address.attachment,
                session,
                requests: &call.requests,
            };
            let has_room = self.route.transit().room() > 0;
            let Some(response) = has_room.then(|| answer(call)).flatten() else { return Some(input) };
            self.shared.respond(&self.route, *address, response);
            session.map(|_| Input::Attached(*address))
        });
    }
}
