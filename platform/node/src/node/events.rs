//! The events of this member that have been logged, and wait to be replicated.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::SystemTime;

use parking_lot::Mutex;
use quorate_kv::ClusterEvent;
use tokio::sync::Notify;

/// Beyond these numbers of waiting events, in all and of one user, further ones are only logged.
const MAX_WAITING: usize = 2_000;
const MAX_WAITING_OF_USER: usize = 500;
const MAX_TEXT_BYTES: usize = 300;

/// Who has caused an event. The default is the cluster itself.
#[derive(Clone, Debug, Default)]
pub struct Actor {
    pub user: String,
    pub address: Option<IpAddr>,
}

impl Actor {
    pub fn client(user: Option<&str>, address: Option<IpAddr>) -> Actor {
        Actor { user: user.filter(|name| !name.is_empty()).unwrap_or("anonymous").into(), address }
    }
}

#[derive(Default)]
pub struct Events {
    /// The events lack their nonce and their member, which the task that replicates them adds.
    pub waiting: Mutex<VecDeque<ClusterEvent>>,
    pub added: Notify,
}

impl Events {
    /// Records what the cluster has done by itself.
    pub fn note(&self, action: &str, detail: &str) {
        self.record(&Actor::default(), action, detail, false);
    }

    pub fn record(&self, actor: &Actor, action: &str, detail: &str, is_uncertain: bool) {
        let [user, detail] =
            [&*actor.user, detail].map(|it| it[..it.floor_char_boundary(MAX_TEXT_BYTES)].to_owned());
        let address = actor.address.map(|ip| ip.to_canonical().to_string()).unwrap_or_default();
        tracing::info!(action, detail, user, address, uncertain = is_uncertain, "event");
        let time_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let mut waiting = self.waiting.lock();
        if waiting.len() < MAX_WAITING
            && waiting.iter().filter(|it| it.user == user).count() < MAX_WAITING_OF_USER
        {
            let event = ClusterEvent { time_ms, user, address, is_uncertain, ..Default::default() };
            waiting.push_back(ClusterEvent { action: action.into(), detail, ..event });
            self.added.notify_one();
        }
    }
}
