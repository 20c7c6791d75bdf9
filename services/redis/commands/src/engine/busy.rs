//! Answers some of the calls that wait for a long script, from within that script.
//!
//! | request | answer |
//! |---|---|
//! | `SCRIPT KILL`, `FUNCTION KILL` | ends the script, which is rolled back |
//! | the handshake of a new connection, `PING`, Sentinel's queries | as usual, so that a client can kill |
//! | most others, once a lowered `busy-reply-threshold` has passed | `BUSY` |
//!
//! None of these touches the data, which the script has half changed. All other calls go on waiting, as do
//! those of clients that get pushes or are in a transaction.
//!
//! No lease covers these answers, so a newer leader may have revoked a password. A login is therefore
//! *provisional*: only this engine knows it, and the session gets it once a call has run under a lease.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use quorate_resp::{Reply, split_request};

use super::{ANSWER_BYTES, Engine};
use crate::access::Source;
use crate::args::is;
use crate::command::flags::NOT_QUEUED;
use crate::command::{Args, Command, Handler};
use crate::contract::{ClientId, Response, WaitingCall};
use crate::error::{Error, Result};
use crate::registry::resolve;
use crate::session::Client;

/// A shorter script is left alone, so that a kill that comes too late does not hit an ordinary one.
const GRACE_US: u64 = 100_000;
const POLL_INTERVAL_US: u64 = 10_000;

/// These bound the work on one call.
const MAX_CALL_BYTES: usize = 64 << 10;
const MAX_REQUESTS: usize = 64;

enum Treatment {
    Run,
    Kill,
    Refuse,
}

/// Returns how long a script runs after a pause, so that pauses prolong it by about a quarter at most.
fn poll_interval_us(pause_us: u64) -> u64 {
    POLL_INTERVAL_US.max(4 * pause_us)
}

fn is_plain(client: &Client) -> bool {
    let profile = &client.profile;
    let is_special = profile.is_in_transaction || profile.is_muted || profile.skips_next_reply;
    !is_special && !client.closes && client.tracking.is_none() && client.pinned_bytes() == 0
}

impl Engine {
    /// Takes note of a client that has attached during a script. Returns false if it is gone by now.
    pub fn confirm_attachment(&mut self, id: ClientId) -> bool {
        let exists = self.clients.contains_key(&id);
        self.db.counters.connections += u64::from(exists);
        exists
    }

    /// Serves the waiting calls if that is due. Fails if one of them has killed the script.
    pub(crate) fn serve_waiting(&mut self, now_us: u64) -> Result {
        let busy = &mut self.scripting.busy;
        let elapsed_us = now_us.saturating_sub(*busy.began_us.get_or_insert(now_us));
        let refuses = self.settings.scripts.busy_ms.is_some_and(|ms| elapsed_us >= ms * 1000);
        if now_us < busy.poll_us || elapsed_us < GRACE_US && !refuses {
            return Ok(());
        }
        let Some(calls) = self.environment.waiting_calls() else { return Ok(()) };
        let is_repeated = core::mem::replace(&mut busy.refuses, refuses) != refuses;
        let began_us = self.environment.processor_us();
        calls.offer(is_repeated, &mut |call| self.answer_waiting(call));
        let pause_us = self.environment.processor_us().saturating_sub(began_us);
        // Other clients must not use up the script's time.
        if let Some(deadline_us) = self.db.script_deadline_us.get_mut() {
            *deadline_us += pause_us;
        }
        self.scripting.busy.poll_us = self.environment.stopwatch_us() + poll_interval_us(pause_us);
        if core::mem::take(&mut self.scripting.busy.is_killed) {
            return Err(Error::limit("ERR Script killed by user with SCRIPT KILL... It was rolled back."));
        }
        Ok(())
    }

    fn answer_waiting(&mut self, call: WaitingCall) -> Option<Response> {
        let bytes = call.requests.len() + call.session.map_or(0, |session| session.len());
        if bytes > MAX_CALL_BYTES || self.scripting.busy.is_killed || self.db.trackers.is_target(call.client)
        {
            return None;
        }
        let newcomer = (call.client, call.attachment);
        let Some(session) = call.session else {
            let mut client = self.take_client(call.client)?;
            let is_new = self.scripting.busy.newcomers.contains(&newcomer);
            let response = self.answer_beside_script(&mut client, call.requests, is_new);
            self.put_client(client);
            return response;
        };
        let mut client =
            Client::restore(call.client, session.clone(), self.db.conditions.monotonic_ms).ok()?;
        // Only committed users may log in.
        if self.clients.contains_key(&call.client)
            || self.users.changed_at > self.committed
            || self.is_revoked(&client)
            || client.profile.user.is_none() && !self.has_current_users()
        {
            return None;
        }
        client.link = call.link;
        client.written_at = self.db.table.position();
        client.is_login_provisional |= client.profile.user.is_none();
        self.users.log_in_without_password(&mut client.profile);
        let response = self.answer_beside_script(&mut client, call.requests, true)?;
        self.scripting.busy.newcomers.insert(newcomer);
        self.put_client(Box::new(client));
        Some(response)
    }

    fn answer_beside_script(
        &mut self,
        client: &mut Client,
        requests: &[u8],
        is_new: bool,
    ) -> Option<Response> {
        is_plain(client).then_some(())?;
        let mut reply = self.new_reply(client);
        let mut args = Vec::new();
        let mut rest = requests;
        let login = client.profile.user.clone();
        for _ in 0..MAX_REQUESTS {
            let mark = reply.mark();
            let Some(after) = split_request(rest, &mut args) else { break };
            let Some(outcome) = self.run_beside_script(client, &args, is_new, &mut reply) else { break };
            _ = self.finish_reply(outcome, mark, &mut reply);
            rest = after;
            if client.profile.user != login || self.scripting.busy.is_killed || reply.mark() > ANSWER_BYTES {
                break;
            }
        }
        client.is_login_provisional |= client.profile.user != login;
        let consumed = requests.len() - rest.len();
        (consumed > 0 || requests.is_empty()).then(|| self.conclude(client, consumed, reply))
    }

    /// Returns `None` if the request must wait.
    fn run_beside_script(
        &mut self,
        client: &mut Client,
        args: Args,
        is_new: bool,
        reply: &mut Reply,
    ) -> Option<Result> {
        let command = match resolve(args) {
            Ok(command) if command.has(NOT_QUEUED) => return None,
            Ok(command) => command,
            // Handshakes probe for the commands of other servers.
            Err(error) => return (is_new && !is(args[0], "exec")).then_some(Err(error)),
        };
        let treatment = self.treatment(client, command, args, is_new)?;
        let admitted = self.authorize(client, command, args, Source::Client).and_then(|()| match treatment {
            Treatment::Refuse => Err(self.busy_error()),
            Treatment::Run | Treatment::Kill => Ok(()),
        });
        if let Err(error) = &admitted {
            self.count_rejection(args, error);
            return Some(admitted);
        }
        let outcome = match (treatment, command.handler) {
            (Treatment::Run, Handler::Server(run)) => run(self, client, args, reply),
            (Treatment::Run, Handler::Data(run)) => run(&mut self.db, args, reply),
            (Treatment::Kill, _) if is(args[0], "function") == self.scripting.busy.is_function => {
                self.scripting.busy.is_killed = true;
                reply.ok();
                Ok(())
            }
            _ => Err(self.busy_error()),
        };
        client.last_command = command.name;
        self.count_untimed(command.name, outcome.is_err());
        Some(outcome)
    }

    /// Only a new client can change its session. The call of another may belong to an outdated attachment.
    fn treatment(&self, client: &Client, command: &Command, args: Args, is_new: bool) -> Option<Treatment> {
        match command.name {
            "script|kill" | "function|kill" => Some(Treatment::Kill),
            _ if client.profile.origin.is_operator => None,
            "auth" | "hello" | "select" | "client|setinfo" | "client|setname" => {
                let knows_users = !self.must_defer_login(client, args);
                (is_new && knows_users && self.users.changed_at <= self.committed).then_some(Treatment::Run)
            }
            // Redis's sentinels are separate processes, which are never busy.
            "subscribe" | "psubscribe" | "sentinel|ckquorum" => None,
            "sentinel|get-master-addr-by-name"
            | "sentinel|masters"
            | "sentinel|master"
            | "sentinel|replicas"
            | "sentinel|slaves"
            | "sentinel|sentinels"
            | "sentinel|myid" => Some(Treatment::Run),
            _ if self.scripting.busy.refuses => Some(Treatment::Refuse),
            "ping" | "client|id" | "command" | "command|docs" => Some(Treatment::Run),
            "info" => matches!(args, [_, section] if is(section, "server")).then_some(Treatment::Run),
            _ => None,
        }
    }

    fn busy_error(&self) -> Error {
        let command = if self.scripting.busy.is_function { "FUNCTION" } else { "SCRIPT" };
        format!("BUSY Redis is busy running a script. You can only call {command} KILL.").into()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_long_pause_delays_the_next() {
        assert_eq!([0, 50_000].map(super::poll_interval_us), [10_000, 200_000]);
    }
}
