//! A connection to one shard, whose requests come from a router instead of a socket.

use bytes::Bytes;

use super::Connection;

impl Connection {
    /// Sets the requests of the next call, of which the first has been due since `due_ms`. The connection
    /// must be [idle](Self::is_idle).
    pub fn submit(&mut self, requests: Bytes, due_ms: u64) {
        self.requests = requests;
        self.due_ms = Some(due_ms);
    }

    /// Takes back the unanswered requests. Their call must have ended, or must have been declined.
    pub fn withdraw(&mut self) {
        self.requests = Bytes::new();
        self.is_calling = false;
        self.searching_ms = None;
    }

    /// Detaches, and starts again with another session, even after closing. Unless it `reattaches`, the
    /// connection stays detached until it has a request.
    pub fn restart(&mut self, session: Bytes, reattaches: bool) {
        *self = Connection {
            member: self.member,
            attachment: self.attachment,
            is_attachment_outdated: true,
            last: self.last.take().filter(|_| reattaches),
            ..Connection::new(session)
        };
    }

    /// Sets the session for the next attachment, without ending the current one.
    pub fn replace_session(&mut self, session: Bytes) {
        self.session = session.into();
    }

    /// Returns the encoded session as of the last answer.
    pub fn session(&self) -> &[u8] {
        &self.session
    }

    /// Returns true if a response with this count of attachments is still wanted.
    pub fn is_current(&self, attachment: u32) -> bool {
        self.member.is_some()
            && attachment == self.attachment
            && !self.is_closed
            && !self.is_attachment_outdated
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub fn is_calling(&self) -> bool {
        self.is_calling
    }

    /// Returns true if the client must not miss a message without noticing.
    pub fn is_subscribed(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.is_subscribed)
    }
}
