//! The commands of this crate's test scripts. The commands of `quorate-golden` do not fit here, because they
//! drive a single consensus group. An observer checks every step.
//!
//! Sites and replicas are named by numbers; replicas are numbered from 0. A transaction is written as
//! `coordinator.number`, followed by `e` and its epoch unless the epoch is 0: for example, `1.5` or `1.6e2`.
//! `deliver`, `dup` and `drop` act on the messages that are in flight, oldest first. These filters select the
//! messages: `from=1`, `to=2`, `kind=Vote`, `txn=1.1`, `n=1` (at most this many messages). `dup` delivers a
//! message and keeps a copy of it in flight.

use std::error::Error;

use quorate_commit::{
    Age, Decision, Event, Paper, Protocol, ReadId, Rules, SiteId, Termination, Timestamp, TxnId,
};

use super::store::work;
use super::world::{Packet, World};

#[derive(Debug, goldenscript::Command)]
pub enum Verb {
    /// Create sites with replicas. The first replica of each site is its driver, which sends the site's
    /// messages.
    World {
        #[arg(key)]
        sites: u64,
        #[arg(key)]
        replicas: Option<usize>,
    },
    /// A client starts a transaction. Each of `works` is a site's number, followed by that site's payload.
    Begin {
        txn: String,
        #[arg(pos, many)]
        works: Vec<String>,
        #[arg(key)]
        age: Option<u64>,
        #[arg(key)]
        protocol: Option<String>,
    },
    /// Deliver the selected messages to the receiving site's driver (the replica that acts for the site), or
    /// to the replica that `r=` names.
    Deliver(#[arg(key, many, optional)] Keys),
    /// Deliver the messages that match the arguments, and keep a copy of each in flight.
    Dup(#[arg(key, many, optional)] Keys),
    Drop(#[arg(key, many, optional)] Keys),
    /// Make the proposals of the named sites (by default, all sites) durable, and apply them at all replicas.
    Sync {
        #[arg(pos, many, optional)]
        sites: Vec<u64>,
    },
    /// Make all proposals durable, without applying them.
    Keep {
        site: u64,
    },
    /// Discard the site's proposals that are not durable yet.
    Lose {
        site: u64,
    },
    /// A replica applies all durable records.
    Apply {
        site: u64,
        #[arg(key)]
        r: Option<usize>,
    },
    /// Crash the replica `r`, or all replicas of the site if none is named.
    Crash {
        site: u64,
        #[arg(key)]
        r: Option<usize>,
    },
    /// Start the replica `r`, or all stopped replicas if none is named, and apply the log. If the site has no
    /// driver (a replica that acts for the site), replica `r` (by default 0) becomes the driver.
    Restart {
        site: u64,
        #[arg(key)]
        r: Option<usize>,
    },
    /// Make this replica a driver (a replica that acts for the site), even if another replica still is one.
    Drive {
        site: u64,
        r: usize,
    },
    /// Make this replica stop acting for the site as its driver.
    Yield {
        site: u64,
        r: usize,
    },
    /// A replica joins a site, with an empty state.
    Join {
        site: u64,
    },
    /// Replace a replica's state with a snapshot from another replica.
    Install {
        site: u64,
        from: usize,
        to: usize,
    },
    Tick {
        #[arg(key)]
        n: Option<usize>,
        /// If true, deliver all messages and apply all proposals after each tick, until none are left.
        #[arg(key)]
        quiet: Option<bool>,
    },
    Stabilize,
    /// Lose all messages from the first site to the second, and in the other direction unless `oneway=true`.
    Cut {
        one: u64,
        two: u64,
        #[arg(key)]
        oneway: Option<bool>,
    },
    /// Restore all links.
    Heal,
    /// The site proposes to raise its floor, the oldest epoch that it accepts.
    Floor {
        site: u64,
        epoch: u64,
    },
    /// Set the offset of a site's clock.
    Skew {
        site: u64,
        by: i64,
    },
    /// Read as of a timestamp.
    Read {
        site: u64,
        payload: String,
        #[arg(key)]
        at: u64,
        #[arg(key)]
        r: Option<usize>,
    },
    /// Assert a transaction's outcome: `committed` at all its sites, `aborted` at all sites that know of it,
    /// or `undecided` everywhere.
    Expect {
        txn: String,
        fate: String,
    },
    /// Assert that exactly these transactions are in doubt at a site.
    Doubt {
        site: u64,
        #[arg(pos, many, optional)]
        txns: Vec<String>,
    },
    /// Assert the number of transactions waiting for locks at a site.
    Waiting {
        site: u64,
        n: usize,
    },
    /// Assert a key's latest value at a site; `-` for none.
    Value {
        site: u64,
        key: String,
        value: String,
    },
}

/// A running script.
pub struct Script<R = Paper> {
    world: Option<World<R>>,
    reads: u64,
}

impl<R> Default for Script<R> {
    fn default() -> Self {
        Script { world: None, reads: 0 }
    }
}

fn txn(text: &str) -> TxnId {
    let (name, epoch) = text.split_once('e').unwrap_or((text, "0"));
    let (coordinator, number) = name.split_once('.').expect("coordinator.number");
    let number = number.parse().expect("a number");
    TxnId {
        epoch: epoch.parse().expect("an epoch"),
        coordinator: SiteId(coordinator.parse().expect("a site")),
        number,
    }
}

fn protocol(text: Option<&str>) -> Protocol {
    match text {
        None => Protocol::TwoPhase,
        Some("parallel") => Protocol::Parallel,
        Some("classical") => Protocol::ThreePhase(Termination::Classical),
        Some("skeen") => Protocol::ThreePhase(Termination::Skeen),
        Some("quorum") => Protocol::ThreePhase(Termination::Quorum),
        Some(other) => panic!("no such protocol: {other}"),
    }
}

/// Arguments that select messages in flight.
type Keys = Vec<(String, String)>;

fn number(keys: &Keys, name: &str) -> Option<usize> {
    keys.iter().find(|(key, _)| key == name).map(|(_, value)| value.parse().expect("a number"))
}

fn is_selected(packet: &Packet, keys: &Keys) -> bool {
    keys.iter().all(|(key, value)| match key.as_str() {
        "from" => value.parse() == Ok(packet.from.0),
        "to" => value.parse() == Ok(packet.to.0),
        "kind" => packet.message.body.kind() == value,
        "txn" => packet.message.txn == txn(value),
        "n" | "r" => true,
        _ => panic!("no such key: {key}"),
    })
}

impl<R: Rules> Script<R> {
    fn world(&mut self) -> &mut World<R> {
        self.world.as_mut().expect("a script begins with its world")
    }

    /// Returns the messages in flight that match the filter `keys`, and removes them from the network unless
    /// `keep` is true.
    fn pick(&mut self, keys: &Keys, keep: bool) -> Result<Vec<Packet>, String> {
        let world = self.world();
        let mut picked = Vec::new();
        let mut left = Vec::new();
        for packet in std::mem::take(&mut world.net) {
            if is_selected(&packet, keys) && number(keys, "n").is_none_or(|n| picked.len() < n) {
                if keep {
                    left.push(packet.clone());
                }
                picked.push(packet);
            } else {
                left.push(packet);
            }
        }
        world.net = left;
        if picked.is_empty() { Err("nothing like that is under way".into()) } else { Ok(picked) }
    }

    fn deliver(&mut self, keys: &Keys, keep: bool) -> Result<(), String> {
        for packet in self.pick(keys, keep)? {
            let (from, to) = (packet.from, packet.to);
            let line = format!("{from} > {to} {}", super::show::message(&packet.message));
            self.world().lines.push(line);
            match number(keys, "r") {
                Some(at) => {
                    let message = packet.message;
                    self.world().step(to, at, Event::Receive { from, message })?;
                }
                None => self.world().hand_over(packet)?,
            }
        }
        Ok(())
    }

    fn verb(&mut self, verb: &Verb) -> Result<(), String> {
        match verb {
            Verb::World { sites, replicas } => {
                self.world = Some(World::new(*sites, replicas.unwrap_or(1), super::config));
                Ok(())
            }
            Verb::Begin { txn: name, works, age, protocol: how } => {
                let txn = txn(name);
                let works = works.iter().map(|text| {
                    let (site, payload) = text.split_once(' ').unwrap_or((text, ""));
                    (SiteId(site.parse().expect("a site")), work(payload))
                });
                let works = works.collect();
                self.world().begin(txn, Age(age.unwrap_or(txn.number)), protocol(how.as_deref()), works)
            }
            Verb::Deliver(keys) => self.deliver(keys, false),
            Verb::Dup(keys) => self.deliver(keys, true),
            Verb::Drop(keys) => {
                for packet in self.pick(keys, false)? {
                    let message = super::show::message(&packet.message);
                    let line = format!("{} > {} {message} (lost)", packet.from, packet.to);
                    self.world().lines.push(line);
                }
                Ok(())
            }
            verb => match self.host(verb) {
                Some(done) => done,
                None => self.expect(verb),
            },
        }
    }

    /// Executes a command that acts on a site's log or replicas. Passes any other command on to
    /// [`Self::surroundings`].
    fn host(&mut self, verb: &Verb) -> Option<Result<(), String>> {
        let world = self.world.as_mut()?;
        Some(match verb {
            Verb::Sync { sites } => {
                let sites =
                    if sites.is_empty() { world.ids() } else { sites.iter().map(|s| SiteId(*s)).collect() };
                sites.into_iter().try_for_each(|id| world.sync(id).map(|_| ()))
            }
            Verb::Keep { site } => world.settle_all(SiteId(*site), true),
            Verb::Lose { site } => world.settle_all(SiteId(*site), false),
            Verb::Apply { site, r } => {
                let mut done = Ok(true);
                while done == Ok(true) {
                    done = world.apply(SiteId(*site), r.unwrap_or(0));
                }
                done.map(|_| ())
            }
            Verb::Crash { site, r } => {
                let id = SiteId(*site);
                let all = 0..world.places[&id].replicas.len();
                all.filter(|at| r.is_none_or(|r| r == *at)).for_each(|at| world.crash(id, at));
                Ok(())
            }
            Verb::Restart { site, r } => restart(world, SiteId(*site), *r),
            Verb::Drive { site, r } => world.step(SiteId(*site), *r, Event::Drive(true)),
            Verb::Yield { site, r } => world.step(SiteId(*site), *r, Event::Drive(false)),
            Verb::Join { site } => {
                let place = world.places.get_mut(&SiteId(*site)).expect("the site is there");
                place.replicas.push(None);
                let at = place.replicas.len() - 1;
                world.restart(SiteId(*site), at)
            }
            Verb::Install { site, from, to } => world.install(SiteId(*site), *from, *to),
            _ => return self.surroundings(verb),
        })
    }

    /// Executes a command that acts on the environment, such as time or network links; returns `None` for any
    /// other command.
    fn surroundings(&mut self, verb: &Verb) -> Option<Result<(), String>> {
        let world = self.world.as_mut()?;
        Some(match verb {
            Verb::Tick { n, quiet } => (0..n.unwrap_or(1)).try_for_each(|_| {
                world.tick()?;
                if quiet.unwrap_or(false) { world.stabilize() } else { Ok(()) }
            }),
            Verb::Stabilize => world.stabilize(),
            Verb::Cut { one, two, oneway } => {
                world.cut.insert((SiteId(*one), SiteId(*two)));
                if !oneway.unwrap_or(false) {
                    world.cut.insert((SiteId(*two), SiteId(*one)));
                }
                Ok(())
            }
            Verb::Heal => {
                world.cut.clear();
                Ok(())
            }
            Verb::Floor { site, epoch } => {
                let at = world.driver(SiteId(*site)).expect("somebody drives");
                world.step(SiteId(*site), at, Event::Floor(*epoch))
            }
            Verb::Skew { site, by } => {
                world.skew.insert(SiteId(*site), *by);
                Ok(())
            }
            Verb::Read { site, payload, at, r } => {
                self.reads += 1;
                let (read, at, payload) = (ReadId(self.reads), Timestamp(*at), work(payload).payload);
                let replica = r.or(world.driver(SiteId(*site))).unwrap_or(0);
                world.step(SiteId(*site), replica, Event::Read { read, at, payload })
            }
            _ => return None,
        })
    }

    fn expect(&mut self, verb: &Verb) -> Result<(), String> {
        let world = self.world();
        let same = |what: &str, found: String, wanted: String| match found == wanted {
            true => Ok(()),
            false => Err(format!("expected {what} {wanted}, but it is {found}")),
        };
        let up = |site: u64| world.site(SiteId(site)).ok_or(format!("site {site} is down"));
        match verb {
            Verb::Expect { txn: name, fate } => same(name, fate_of(world, txn(name))?, fate.clone()),
            Verb::Doubt { site, txns } => {
                let found: Vec<String> = up(*site)?.in_doubt().map(|doubt| doubt.txn.to_string()).collect();
                same("in doubt", found.join(" "), txns.join(" "))
            }
            Verb::Waiting { site, n } => same("waiting", up(*site)?.waiting().to_string(), n.to_string()),
            Verb::Value { site, key, value } => {
                same(key, up(*site)?.resource().latest(key).to_owned(), value.clone())
            }
            _ => Err("not a command".into()),
        }
    }
}

fn restart<R: Rules>(world: &mut World<R>, id: SiteId, r: Option<usize>) -> Result<(), String> {
    for at in 0..world.places[&id].replicas.len() {
        if r.is_none_or(|r| r == at) && world.places[&id].replicas[at].is_none() {
            world.restart(id, at)?;
        }
    }
    match world.driver(id) {
        Some(_) => Ok(()),
        None => world.step(id, r.unwrap_or(0), Event::Drive(true)),
    }
}

/// Returns `committed`, `aborted` or `undecided` if the running sites agree on that state of the transaction.
/// Otherwise returns a listing of what each site knows.
fn fate_of<R: Rules>(world: &World<R>, txn: TxnId) -> Result<String, String> {
    let begun = world.ghost.begun.get(&txn).ok_or("it was never begun")?;
    let mut fates = Vec::new();
    for site in begun.works.keys().filter_map(|site| world.site(*site)) {
        fates.push(match site.fate(txn) {
            Some(Decision::Commit { .. }) => "committed",
            Some(Decision::Abort) => "aborted",
            None => "undecided",
        });
    }
    let verdict = world.site(txn.coordinator).and_then(|site| site.verdict(txn));
    let all = |fate: &str| fates.iter().all(|of| *of == fate);
    Ok(match verdict {
        _ if !fates.is_empty() && all("committed") => "committed".into(),
        Some(Decision::Abort) if !fates.contains(&"committed") => "aborted".into(),
        None if !fates.is_empty() && all("aborted") => "aborted".into(),
        None if all("undecided") => "undecided".into(),
        verdict => format!("{fates:?}, {verdict:?} at the coordinator"),
    })
}

impl<R: Rules> goldenscript::Runner for Script<R> {
    type Command = Verb;

    fn run(&mut self, verb: &Verb, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        self.verb(verb)?;
        let mut lines = std::mem::take(&mut self.world().lines);
        lines.push(String::new());
        Ok(lines.join("\n"))
    }
}
