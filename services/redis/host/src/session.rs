//! Runs a [`Connection`]: sends its calls to the leader, and gives it the responses. It knows no socket.

use std::sync::Arc;
use std::task::{Context, Poll};

use quorate_cache::{Connection, Request, Step};
use quorate_commands::{Answer, ClientId, Origin, Response, new_session};

use crate::buffers::{CHARGE_UNIT_BYTES, Usage};
use crate::mailbox::Mailbox;
use crate::meter::{Meter, TOO_MANY_CONNECTIONS};
use crate::route::{Claim, Mail, Route, Target};
use crate::shared::Shared;
use crate::time::{Alarm, monotonic_ms};

/// Without a leader, a call is offered again to a busy follower after this time.
const BUSY_RETRY_MS: u64 = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// A request has been sent, and another may be due.
    Sent,
    /// Nothing is to be done until there is input or mail, or until this time.
    Waiting(Option<u64>),
    /// Write the remaining output, and then close the connection.
    Closed,
    /// The remaining output must be dropped.
    Aborted,
}

pub struct Session {
    pub connection: Connection,
    /// No more input will be read.
    pub has_input_ended: bool,
    /// `None` for an operator's session.
    pub meter: Option<Meter>,
    /// Set for the session of a client with a socket, whose pops may have to be undone.
    pub shared: Option<Arc<Shared>>,
    id: ClientId,
    route: Arc<Route>,
    mailbox: Arc<Mailbox<Mail>>,
    /// A buffer for the mail, which is reused.
    mail: Vec<Mail>,
    leader: Option<Claim>,
    /// The replica to which the session was last presented.
    attached: Option<Target>,
    /// The attachment of the last request. The connection ignores the responses to earlier ones.
    attachment: u32,
    has_called: bool,
    alarm: Alarm,
    charged: Usage,
    is_aborted: bool,
    is_abandoned: bool,
}

impl Session {
    pub fn new(route: &Arc<Route>, id: ClientId, origin: Origin) -> Session {
        Session {
            connection: Connection::new(new_session(origin)),
            has_input_ended: false,
            meter: None,
            shared: None,
            id,
            route: Arc::clone(route),
            mailbox: route.join(id),
            mail: Vec::new(),
            leader: None,
            attached: None,
            attachment: 0,
            has_called: false,
            alarm: Alarm::default(),
            charged: Usage::default(),
            is_aborted: false,
            is_abandoned: false,
        }
    }

    /// Takes one step. A call to a leader on this member is often answered within it.
    pub fn advance(&mut self) -> Progress {
        let now_ms = monotonic_ms();
        if let Some(meter) = &mut self.meter {
            meter.paused_until_ms.take_if(|until_ms| *until_ms <= now_ms);
        }
        self.take_mail(now_ms);
        if self.is_aborted {
            return Progress::Aborted;
        }
        self.connection.set_congested(self.route.is_congested());
        let local = self.read_locally();
        if local == Poll::Ready(true) {
            return Progress::Sent;
        }
        let leader = self.leader.as_ref().map(|claim| claim.member);
        let cancellation = self.has_input_ended.then(|| self.connection.cancel_blocking()).flatten();
        match cancellation.unwrap_or_else(|| self.connection.poll(leader, now_ms)) {
            Step::Send { attachment, request, .. } => {
                self.send(attachment, request);
                self.take_mail(now_ms);
                Progress::Sent
            }
            Step::Wait(_) if self.has_input_ended && !self.is_owed_answers() => {
                self.connection.close();
                self.advance()
            }
            Step::Wait(_) if local.is_pending() => Progress::Waiting(Some(now_ms + BUSY_RETRY_MS)),
            Step::Wait(until_ms) => Progress::Waiting(until_ms),
            Step::Close => Progress::Closed,
        }
    }

    /// See [`Endpoint::end`](crate::endpoint::Endpoint::end).
    pub fn abandon(mut self) {
        let Some(shared) = self.shared.take().filter(|_| self.connection.has_pops()) else { return };
        self.connection.abandon();
        self.is_aborted = false;
        self.is_abandoned = true;
        self.route.charge(self.id, Usage::default(), monotonic_ms());
        crate::returns::spawn(shared, Arc::clone(&self.route), self, |session| {
            session.connection.take_pops()
        });
    }

    /// Returns true if the follower on this member has answered some requests.
    fn read_locally(&mut self) -> Poll<bool> {
        if !matches!(self.leader, Some(Claim { target: Target::Local(_), .. }))
            && let Some(call) = self.connection.local_call(self.id, self.leader.is_some())
            && let Some(runner) = self.route.runner()
            && let Some(answer) = std::task::ready!(runner.read_locally(call))
        {
            let is_admitted = count(&mut self.meter, &self.connection, &answer, monotonic_ms());
            self.connection.on_local_answer(answer);
            if !is_admitted {
                self.connection.fail(TOO_MANY_CONNECTIONS);
            }
            self.has_called = true;
            return Poll::Ready(true);
        }
        Poll::Ready(false)
    }

    /// Returns true if the session must go on after its input has ended. A client may half-close its socket,
    /// and then read the answers.
    fn is_owed_answers(&self) -> bool {
        !self.connection.is_idle()
    }

    /// Returns the time until which the rate of the client's application allows no input.
    pub fn paused_until_ms(&self) -> Option<u64> {
        self.meter.as_ref()?.paused_until_ms
    }

    /// Arranges for the task to be woken by mail, or at `until_ms`. Returns false if either has come already.
    pub fn park(&mut self, until_ms: Option<u64>, context: &mut Context<'_>) -> bool {
        let until_ms = until_ms.into_iter().chain(self.paused_until_ms()).min();
        !self.alarm.poll(until_ms, context) && self.mailbox.park(context)
    }

    /// Charges the buffers to the cache's budget.
    pub fn charge(&mut self, has_written: bool, is_presumed_gone: bool) {
        let connection = &self.connection;
        let bytes = connection.memory();
        if bytes < CHARGE_UNIT_BYTES && self.charged.bytes == 0 {
            return;
        }
        let now_ms = monotonic_ms();
        let sizes = [bytes, connection.output_memory()];
        let usage = self.charged.next(sizes, connection.is_idle(), has_written, now_ms);
        let is_pinned = connection.is_pinned();
        let has_removals = connection.has_removals() || is_pinned;
        let usage = Usage { has_removals, is_pinned, is_presumed_gone, ..usage };
        if std::mem::replace(&mut self.charged, usage) != usage {
            self.route.charge(self.id, usage, now_ms);
        }
    }

    fn take_mail(&mut self, now_ms: u64) {
        self.mailbox.take(&mut self.mail);
        let connection = &mut self.connection;
        for mail in self.mail.drain(..) {
            match mail {
                Mail::Response { attachment, response, .. } => {
                    let is_current = attachment == self.attachment && connection.member().is_some();
                    let is_admitted = match &response {
                        Response::Answer(answer) if is_current => {
                            count(&mut self.meter, connection, answer, now_ms)
                        }
                        _ => true,
                    };
                    connection.on_response(attachment, response, now_ms);
                    if !is_admitted {
                        connection.fail(TOO_MANY_CONNECTIONS);
                    }
                }
                Mail::Leader(leader) => self.leader = leader,
                Mail::Lost(member) if connection.member() == Some(member) => connection.on_lost(now_ms),
                Mail::Reset { member, .. } if connection.member() == Some(member) => connection.close(),
                Mail::Lost(_) | Mail::Reset { .. } | Mail::Shared(_) | Mail::MapChecked(_) => {}
                // The client of a cache that has become sharded connects again, and then gets a router.
                Mail::Topology { is_sharded } => self.has_input_ended |= is_sharded && self.meter.is_some(),
                Mail::Drain => {
                    self.has_input_ended = true;
                    if !connection.output().is_empty() && connection.owes_reply() {
                        connection.wind_down();
                    }
                }
                // Spare a client that has sent nothing: it may be idle in a pool, and may need no password.
                Mail::LoginDue => {
                    self.is_aborted |=
                        self.has_called && connection.is_idle() && !connection.is_authenticated();
                }
                Mail::Abort if self.shared.is_some() && connection.owes_reply() => {
                    connection.wind_down();
                    self.route.readmit(self.id);
                    self.charged = Usage::default();
                }
                Mail::Abort | Mail::Stop => self.is_aborted |= !self.is_abandoned,
                Mail::Deleted(_) => {
                    self.is_aborted = true;
                    connection.close();
                }
            }
        }
    }

    fn send(&mut self, attachment: u32, request: Request) {
        if matches!(&request, Request::Call(call) if call.session.is_some()) {
            self.has_called = true;
            self.attached = self.leader.as_ref().map(|claim| claim.target.clone());
        }
        self.attachment = attachment;
        if let Some(target) = &self.attached {
            target.send(self.route.group, self.id, attachment, request);
        }
    }
}

fn count(meter: &mut Option<Meter>, connection: &Connection, answer: &Answer, now_ms: u64) -> bool {
    meter.as_mut().is_none_or(|meter| meter.count(connection.unanswered(), answer, now_ms))
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connection.close();
        if let Step::Send { attachment, request, .. } = self.connection.poll(None, monotonic_ms()) {
            self.send(attachment, request);
        }
        self.route.leave(self.id);
    }
}
