//! Connections from nodes to clients and watchers.

use quorate_kv::{StreamId, WatchMessage};

use super::env::Env;
use super::event::{ClientEvent, Connection, Event, NodeEvent, Reply, Waiter, WatcherEvent};
use crate::faults::{Fault, FaultClass};

impl Env {
    /// Sends a reply to a client. It may be lost.
    pub fn reply(&mut self, waiter: Waiter, reply: Reply) {
        let lost = self.swarm.faults.level(FaultClass::Answers);
        if lost > 0 && self.random.clients.below(1000) < lost {
            return self.stats.count(Fault::LostAnswer);
        }
        self.send_reply(waiter, reply);
    }

    /// Tells a client that its request was not executed and will not be.
    pub fn refuse(&mut self, waiter: Waiter) {
        self.send_reply(waiter, Reply::Refused);
    }

    /// Closes the connection to a client, which leaves the outcome of its request unknown.
    pub fn disconnect(&mut self, waiter: Waiter) {
        self.send_reply(waiter, Reply::Lost);
    }

    fn send_reply(&mut self, Waiter { client, number }: Waiter, reply: Reply) {
        let delay = self.random.clients.between(50, 500);
        self.schedule(delay, Event::Client(ClientEvent::Reply { client, number, reply }));
    }

    pub fn send_to_watcher(&mut self, connection: &mut Connection, stream: StreamId, message: WatchMessage) {
        let at = (self.now + self.random.watchers.between(50, 500)).max(connection.arrives + 1);
        connection.arrives = at;
        let watcher = connection.watcher;
        self.schedule(at - self.now, Event::Watcher(WatcherEvent::Message { watcher, stream, message }));
    }

    pub fn disconnect_watcher(&mut self, watcher: usize, stream: StreamId) {
        self.schedule(400, Event::Watcher(WatcherEvent::ConnectionLost { watcher, stream }));
    }

    /// Fails the request or watch in `event`, because its node is down or has no replica of the keyspace.
    pub fn refuse_connection(&mut self, event: NodeEvent) {
        match event {
            NodeEvent::Request { client, number, .. } => self.refuse(Waiter { client, number }),
            NodeEvent::Watch { watcher, stream, .. } => {
                self.schedule(300, Event::Watcher(WatcherEvent::ConnectionLost { watcher, stream }))
            }
            NodeEvent::InGroup { event, .. } => self.refuse_connection(*event),
            _ => {}
        }
    }
}
