//! Runs a [`Router`]: sends its calls to the shards' leaders, and gives it the responses.
//!
//! The client joins the route of each shard that it uses, always with the same mailbox. The first shard's
//! route also brings what concerns the whole connection.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use quorate_cache::Request;
use quorate_commands::{Answer, ClientId, LocalCall, Origin};
use quorate_node::groups::GroupId;
use quorate_redis_cluster::{Host, MapId, Router, Status};

use crate::buffers::{CHARGE_UNIT_BYTES, Usage};
use crate::endpoint::Endpoint;
use crate::mailbox::Mailbox;
use crate::meter::{Meter, TOO_MANY_CONNECTIONS};
use crate::route::{Claim, Mail, Route, Target};
use crate::session::Progress;
use crate::shared::Shared;
use crate::time::{Alarm, monotonic_ms};

/// The way to one shard.
struct Path {
    route: Arc<Route>,
    leader: Option<Claim>,
    /// The replica to which the session was last presented.
    attached: Option<Target>,
}

struct Paths {
    id: ClientId,
    shared: Arc<Shared>,
    first: Arc<Route>,
    mailbox: Arc<Mailbox<Mail>>,
    by_shard: BTreeMap<GroupId, Path>,
}

impl Paths {
    fn open(&mut self, route: Arc<Route>) -> Option<u64> {
        route.join_with(self.id, &self.mailbox);
        let leader = route.leader();
        let member = leader.as_ref().map(|claim| claim.member);
        self.by_shard.insert(route.group, Path { route, leader, attached: None });
        member
    }
}

impl Host for Paths {
    fn leader(&mut self, shard: GroupId) -> Option<u64> {
        if let Some(path) = self.by_shard.get(&shard) {
            return path.leader.as_ref().map(|claim| claim.member);
        }
        let route = self.shared.routes.read().get(&shard).cloned()?;
        self.open(route)
    }

    fn send(&mut self, shard: GroupId, attachment: u32, request: Request) {
        let Some(path) = self.by_shard.get_mut(&shard) else { return };
        if matches!(&request, Request::Call(call) if call.session.is_some()) {
            path.attached = path.leader.as_ref().map(|claim| claim.target.clone());
        }
        if let Some(target) = &path.attached {
            target.send(shard, self.id, attachment, request);
        }
    }

    fn read_locally(&mut self, shard: GroupId, call: LocalCall) -> Poll<Option<Answer>> {
        let runner = self.by_shard.get(&shard).and_then(|path| path.route.runner());
        runner.map_or(Poll::Ready(None), |runner| runner.read_locally(call))
    }

    fn share(&mut self) {
        let shared = Arc::clone(&self.shared);
        let mailbox = Arc::clone(&self.mailbox);
        let cache = self.first.group;
        self.shared.threads().get(self.first.home).spawn(async move {
            mailbox.post(Mail::Shared(crate::resharding::share(&shared, cache).await));
        });
    }

    fn record_map(&mut self, map: MapId) {
        self.first.published.lock().record(map);
    }

    fn confirm_map(&mut self, map: MapId) -> Poll<bool> {
        let shared = Arc::clone(&self.shared);
        let mailbox = Arc::clone(&self.mailbox);
        let cache = self.first.group;
        self.shared.threads().get(self.first.home).spawn(async move {
            mailbox.post(Mail::MapChecked(shared.confirm_map(cache, map).await));
        });
        Poll::Pending
    }
}

pub struct Routed {
    /// `None` if the client counts for no application.
    pub meter: Option<Meter>,
    /// Further buffers of the client, which are charged with the router's.
    pub extra_bytes: usize,
    router: Router,
    paths: Paths,
    /// The connection ends when the cache's setting `proxy` changes.
    follows_mode: bool,
    /// A buffer for the mail, which is reused.
    mail: Vec<Mail>,
    alarm: Alarm,
    charged: Usage,
    charged_shard: GroupId,
    is_aborted: bool,
    is_abandoned: bool,
}

impl Routed {
    /// Creates the endpoint for a client of the cache's port.
    pub fn new(shared: &Arc<Shared>, first: &Arc<Route>, id: ClientId, origin: Origin) -> Routed {
        Routed::create(shared, first, id, origin, true)
    }

    /// Creates a proxy, whatever the cache's settings are.
    pub fn proxy(shared: &Arc<Shared>, first: &Arc<Route>, id: ClientId, origin: Origin) -> Routed {
        Routed::create(shared, first, id, origin, false)
    }

    /// Creates an operator's proxy that ignores [`Mail::Abort`], which would leave its outcome unknown.
    pub fn for_returns(shared: &Arc<Shared>, first: &Arc<Route>) -> Routed {
        let origin = Origin { is_operator: true, ..Origin::default() };
        let mut proxy = Routed::proxy(shared, first, shared.new_id(), origin);
        proxy.is_abandoned = true;
        proxy
    }

    fn create(
        shared: &Arc<Shared>,
        first: &Arc<Route>,
        id: ClientId,
        mut origin: Origin,
        follows_mode: bool,
    ) -> Routed {
        // A shard takes an operator without addresses for one that does its own routing.
        if origin.is_internal() {
            origin.address = "router:0".into();
            origin.local_address.clone_from(&origin.address);
        }
        let mut paths = Paths {
            id,
            shared: Arc::clone(shared),
            first: Arc::clone(first),
            mailbox: Arc::default(),
            by_shard: BTreeMap::new(),
        };
        paths.open(Arc::clone(first));
        let topology = shared.topology(first);
        let is_proxy = topology.layout.is_proxy || !follows_mode;
        Routed {
            meter: None,
            extra_bytes: 0,
            router: Router::new(id, origin, topology, is_proxy),
            paths,
            follows_mode,
            mail: Vec::new(),
            alarm: Alarm::default(),
            charged: Usage::default(),
            charged_shard: first.group,
            is_aborted: false,
            is_abandoned: false,
        }
    }

    fn paused_until_ms(&self) -> Option<u64> {
        self.meter.as_ref()?.paused_until_ms
    }

    fn take_mail(&mut self, now_ms: u64) {
        let Routed { router, paths, mail, .. } = self;
        paths.mailbox.take(mail);
        let mut has_new_leaders = false;
        for mail in mail.drain(..) {
            match mail {
                Mail::Response { group, attachment, response, .. } => {
                    router.on_response(group, attachment, response, now_ms)
                }
                Mail::Leader(_) => has_new_leaders = true,
                Mail::Topology { .. } => {
                    let topology = paths.shared.topology(&paths.first);
                    if self.follows_mode && topology.layout.is_proxy != router.is_proxy() {
                        router.end_input();
                    }
                    router.set_topology(topology);
                }
                Mail::Shared(outcome) => router.on_shared(outcome),
                Mail::MapChecked(is_confirmed) => router.on_map_checked(is_confirmed),
                Mail::Lost(member) => router.on_lost(member, now_ms),
                Mail::Reset { group, member } => router.on_reset(group, member),
                Mail::Drain => {
                    router.end_input();
                    if !router.output().is_empty() && router.owes_reply() {
                        router.wind_down();
                    }
                }
                Mail::LoginDue => self.is_aborted |= router.is_refused() && router.is_idle(),
                Mail::Deleted(group) if group != paths.first.group => {
                    paths.by_shard.remove(&group);
                    router.on_deleted(group, now_ms);
                    has_new_leaders = true;
                }
                Mail::Abort if self.follows_mode && router.owes_reply() => {
                    router.wind_down();
                    paths.by_shard.values().for_each(|path| path.route.readmit(paths.id));
                    self.charged = Usage::default();
                }
                Mail::Abort | Mail::Stop => self.is_aborted |= !self.is_abandoned,
                Mail::Deleted(_) => {
                    self.is_aborted = true;
                    router.detach(paths);
                }
            }
        }
        if has_new_leaders {
            paths.by_shard.values_mut().for_each(|path| path.leader = path.route.leader());
            router.on_leaders_changed();
        }
    }

    fn count(&mut self, now_ms: u64) {
        let count = self.router.take_request_count();
        if let Some(meter) = &mut self.meter
            && !meter.count_for(self.router.user(), count, now_ms)
        {
            self.router.fail(TOO_MANY_CONNECTIONS);
        }
    }
}

impl Endpoint for Routed {
    fn input(&mut self) -> &mut BytesMut {
        self.router.input()
    }

    fn wants_input(&self) -> bool {
        self.router.wants_input() && self.paused_until_ms().is_none()
    }

    fn end_input(&mut self) {
        self.router.end_input();
    }

    fn has_input_ended(&self) -> bool {
        self.router.has_input_ended()
    }

    fn advance(&mut self) -> Progress {
        let now_ms = monotonic_ms();
        self.take_mail(now_ms);
        if self.is_aborted {
            return Progress::Aborted;
        }
        self.count(now_ms);
        self.router.set_congested(self.paths.by_shard.values().any(|path| path.route.is_congested()));
        let status = self.router.poll(&mut self.paths, now_ms);
        match status {
            Status::Busy => {
                self.count(now_ms);
                // A call to a leader on this member has often been answered already.
                self.take_mail(now_ms);
                Progress::Sent
            }
            Status::Waiting(until_ms) => Progress::Waiting(until_ms),
            Status::Closed => Progress::Closed,
        }
    }

    fn output(&self) -> &VecDeque<Bytes> {
        self.router.output()
    }

    fn on_written(&mut self, count: usize) {
        self.router.on_written(count);
    }

    /// Removed data are charged to their shard, whose leader refuses further large removals in a congestion.
    fn charge(&mut self, has_written: bool, is_presumed_gone: bool) {
        let router = &self.router;
        let bytes = router.memory() + self.extra_bytes;
        if bytes < CHARGE_UNIT_BYTES && self.charged.bytes == 0 {
            return;
        }
        let now_ms = monotonic_ms();
        let Paths { id, first, by_shard, .. } = &self.paths;
        let source = router.removed_from().and_then(|shard| by_shard.get(&shard));
        let route = source.map_or(first, |path| &path.route);
        let usage = self.charged.next([bytes, router.output_memory()], router.is_idle(), has_written, now_ms);
        let is_pinned = router.is_pinned();
        let usage =
            Usage { has_removals: source.is_some() || is_pinned, is_pinned, is_presumed_gone, ..usage };
        let previous = std::mem::replace(&mut self.charged_shard, route.group);
        if let Some(path) = by_shard.get(&previous).filter(|_| previous != route.group) {
            path.route.charge(*id, Usage::default(), now_ms);
        }
        if std::mem::replace(&mut self.charged, usage) != usage || previous != route.group {
            route.charge(*id, usage, now_ms);
        }
    }

    fn park(&mut self, until_ms: Option<u64>, context: &mut Context<'_>) -> bool {
        let until_ms = until_ms.into_iter().chain(self.paused_until_ms()).min();
        !self.alarm.poll(until_ms, context) && self.paths.mailbox.park(context)
    }

    fn is_authenticated(&self) -> bool {
        self.router.is_authenticated()
    }

    fn is_idle(&self) -> bool {
        self.router.is_idle()
    }

    fn awaits_only_reads(&self) -> bool {
        self.router.awaits_only_reads()
    }

    fn owes_reply(&self) -> bool {
        self.router.owes_reply()
    }

    fn end(mut self) {
        if !self.router.has_pops() {
            return;
        }
        self.router.abandon();
        self.is_aborted = false;
        self.is_abandoned = true;
        let Paths { id, shared, first, by_shard, .. } = &self.paths;
        by_shard.values().for_each(|path| path.route.charge(*id, Usage::default(), monotonic_ms()));
        let shared = Arc::clone(shared);
        let first = Arc::clone(first);
        crate::returns::spawn(shared, first, self, |routed| routed.router.take_pops());
    }
}

impl Drop for Routed {
    fn drop(&mut self) {
        self.router.detach(&mut self.paths);
        self.paths.by_shard.values().for_each(|path| path.route.leave(self.paths.id));
    }
}
