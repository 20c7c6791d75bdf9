//! Storms: random faults, followed by a phase without faults in which everything must be resolved.

use std::collections::{BTreeMap, BTreeSet};

use quorate_commit::{
    Age, Event, FINAL_FLOOR, Outcome, Protocol, ReadId, Retirement, Rules, SiteId, Termination, Timestamp,
    TxnId,
};
use quorate_protocol::Random;
use quorate_protocol::codec::Writer;

use super::store::{Store, work};
use super::world::World;

/// The settings of a storm, which is one test run under random faults.
#[derive(Clone, Copy, Debug)]
pub struct Weather {
    pub sites: u64,
    pub replicas: usize,
    pub protocol: Protocol,
    pub partitions: bool,
    /// If true, replicas fail, and the role of sending a site's messages (the driver) moves between replicas.
    pub failures: bool,
    /// If true, messages are lost, repeated and reordered.
    pub losses: bool,
    /// If true, all messages in flight arrive before the next tick.
    pub prompt: bool,
    /// If true, the test's observer (`Ghost`) checks neither the core's own invariants nor durability; see
    /// `Ghost::blind`.
    pub blind: bool,
    /// If set, one site begins to retire during the run with random faults, and is removed as soon as it
    /// reaches this stage.
    pub removal: Option<Retirement>,
    pub steps: usize,
}

impl Weather {
    pub fn all(replicas: usize, protocol: Protocol) -> Self {
        let (partitions, failures, losses) = (true, true, true);
        let (prompt, blind) = (false, false);
        Weather {
            sites: 4,
            replicas,
            protocol,
            partitions,
            failures,
            losses,
            prompt,
            blind,
            removal: None,
            steps: 1_500,
        }
    }
}

/// The statistics of a storm, which is one test run under random faults.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    pub committed: usize,
    pub aborted: usize,
    pub reads: usize,
    pub removed_sites: usize,
}

struct Storm<R> {
    world: World<R>,
    weather: Weather,
    random: Random,
    number: u64,
    epoch: u64,
    reads: Vec<(SiteId, ReadId, Timestamp)>,
}

pub fn storm<R: Rules>(seed: u64, weather: Weather) -> Result<Tally, String> {
    let mut storm = Storm::<R> {
        world: World::new(weather.sites, weather.replicas, super::config),
        weather,
        random: Random::new(seed),
        number: 0,
        epoch: 1,
        reads: Vec::new(),
    };
    storm.world.ghost.blind = weather.blind;
    for step in 0..weather.steps {
        storm.step().map_err(|what| format!("step {step}: {what}"))?;
        if step >= weather.steps / 3 {
            storm.retire()?;
        }
        storm.world.lines.clear();
    }
    storm.calm().map_err(|what| format!("in the calm: {what}"))
}

impl<R: Rules> Storm<R> {
    fn step(&mut self) -> Result<(), String> {
        let Weather { losses, failures, partitions, .. } = self.weather;
        match self.random.below(100) {
            0..4 => self.begin(),
            4 => self.begin_again(),
            5 => self.read(),
            6..50 => self.message(losses),
            50..88 => self.record(),
            88..95 => {
                if self.weather.prompt {
                    self.world.stabilize()?;
                }
                self.world.tick()
            }
            95 if partitions => {
                self.cut();
                Ok(())
            }
            96 if failures => self.fail(),
            97 => self.drive(failures),
            98 => self.odd(),
            _ => Ok(()),
        }
    }

    fn retire(&mut self) -> Result<(), String> {
        let id = SiteId(1);
        let Some((stage, at)) = self.weather.removal.zip(self.world.driver(id)) else { return Ok(()) };
        if self.world.site(id).is_some_and(|site| site.retirement() >= stage) {
            self.world.removed = Some(id);
        }
        self.world.step(id, at, Event::Floor(FINAL_FLOOR))
    }

    fn any_site(&mut self) -> SiteId {
        SiteId(self.random.between(1, self.weather.sites + 1))
    }

    fn payload(&mut self, number: u64) -> String {
        let key = |random: &mut Random| ["a", "b", "c", "d", "e", "f"][random.below(6) as usize];
        let mut ops = Vec::new();
        for _ in 0..self.random.between(1, 4) {
            let (one, two) = (key(&mut self.random), key(&mut self.random));
            ops.push(match self.random.below(6) {
                0 => format!("get {one}"),
                1 => format!("range {one} {}", if self.random.percent(50) { "-" } else { two }),
                2 => format!("add {one} 1"),
                3 => format!("get {one};put {two} {number}"),
                4 => format!("put {one} {number}"),
                _ => format!("if {one} -;put {one} {number}"),
            });
        }
        if self.random.percent(20) {
            ops.push(format!("else;put g {number}"));
        }
        ops.join(";")
    }

    fn begin(&mut self) -> Result<(), String> {
        self.number += 1;
        let coordinator = self.any_site();
        let txn = TxnId { epoch: self.epoch, coordinator, number: self.number };
        let mut sites = BTreeSet::new();
        for _ in 0..self.random.between(1, 4) {
            sites.insert(self.any_site());
        }
        let works = sites.into_iter().map(|site| (site, work(&self.payload(txn.number)))).collect();
        let age = Age(self.number.saturating_sub(self.random.below(4)));
        let protocol = match self.weather.protocol {
            // Three-phase commit with quorum termination and two-phase commit are both safe under any faults,
            // so they can be mixed. Run a quarter of the transactions with two-phase commit.
            Protocol::ThreePhase(Termination::Quorum) if self.random.percent(25) => Protocol::TwoPhase,
            protocol => protocol,
        };
        self.world.begin(txn, age, protocol, works)
    }

    /// Lets a client repeat a request.
    fn begin_again(&mut self) -> Result<(), String> {
        let begun: Vec<_> = self.world.ghost.begun.iter().map(|(txn, begun)| (*txn, begun.clone())).collect();
        if begun.is_empty() {
            return Ok(());
        }
        let (txn, begun) = begun[self.random.below(begun.len() as u64) as usize].clone();
        self.world.begin(txn, Age(txn.number), begun.protocol, begun.works.into_iter().collect())
    }

    fn read(&mut self) -> Result<(), String> {
        let id = self.any_site();
        let at = self.random.below(self.weather.replicas as u64) as usize;
        let read = ReadId(self.reads.len() as u64);
        let moment = Timestamp(self.world.now.saturating_sub(self.random.below(10)));
        self.reads.push((id, read, moment));
        let payload = bytes::Bytes::from_static(b"range a -");
        self.world.step(id, at, Event::Read { read, at: moment, payload })
    }

    fn message(&mut self, losses: bool) -> Result<(), String> {
        if self.world.net.is_empty() {
            return Ok(());
        }
        if !losses {
            // Without message faults nothing may be reordered, so deliver the oldest message.
            return self.world.deliver(0);
        }
        let which = self.random.below(self.world.net.len() as u64) as usize;
        match self.random.below(20) {
            0 => {
                self.world.net.remove(which);
                Ok(())
            }
            1 | 2 => self.world.hand_over(self.world.net[which].clone()),
            _ => self.world.deliver(which),
        }
    }

    fn record(&mut self) -> Result<(), String> {
        let id = self.any_site();
        let proposed = self.world.places[&id].proposed.len();
        if proposed > 0 {
            let group = self.weather.replicas > 1;
            let keep = !group || !self.weather.failures || self.random.percent(97);
            self.world.settle_record(id, 0, keep)?;
        }
        for at in 0..self.weather.replicas {
            while self.random.percent(80) && self.world.apply(id, at)? {}
        }
        Ok(())
    }

    fn cut(&mut self) {
        if self.random.percent(60) {
            return self.world.cut.clear();
        }
        let alone = self.any_site();
        let both = self.random.percent(70);
        for other in self.world.ids() {
            self.world.cut.insert((alone, other));
            if both {
                self.world.cut.insert((other, alone));
            }
        }
        self.world.cut.remove(&(alone, alone));
    }

    fn fail(&mut self) -> Result<(), String> {
        let id = self.any_site();
        let at = self.random.below(self.weather.replicas as u64) as usize;
        if self.world.places[&id].replicas[at].is_some() && self.random.percent(50) {
            self.world.crash(id, at);
            return Ok(());
        }
        if self.world.places[&id].replicas[at].is_some() {
            return Ok(());
        }
        self.world.restart(id, at)?;
        if self.weather.replicas == 1 {
            self.world.step(id, at, Event::Drive(true))?;
        }
        Ok(())
    }

    /// Makes a random replica its site's driver, the replica that sends the site's messages. Sometimes the
    /// previous driver is not told, so that the site has two drivers at once.
    fn drive(&mut self, failures: bool) -> Result<(), String> {
        let id = self.any_site();
        let at = self.random.below(self.weather.replicas as u64) as usize;
        if self.weather.replicas == 1 || !failures {
            return Ok(());
        }
        for other in 0..self.weather.replicas {
            if other != at && self.random.percent(80) {
                self.world.step(id, other, Event::Drive(false))?;
            }
        }
        self.world.step(id, at, Event::Drive(true))
    }

    /// Injects a rare event: a clock jumps, a new epoch of transaction ids begins, a site raises the oldest
    /// epoch that it accepts (its floor), or a replica is restored from a snapshot.
    fn odd(&mut self) -> Result<(), String> {
        let id = self.any_site();
        match self.random.below(4) {
            0 => {
                let skew = self.random.below(60) as i64 - 30;
                self.world.skew.insert(id, skew);
            }
            1 => self.epoch += 1,
            2 if self.weather.replicas > 1 => {
                let up = |at: &usize| self.world.places[&id].replicas[*at].is_some();
                if let Some(from) = (0..self.weather.replicas).find(up) {
                    let to = (from + 1) % self.weather.replicas;
                    self.world.crash(id, to);
                    self.world.install(id, from, to)?;
                }
            }
            _ => {
                let floor = self.epoch.saturating_sub(2);
                if let Some(at) = self.world.driver(id) {
                    self.world.step(id, at, Event::Floor(floor))?;
                }
            }
        }
        Ok(())
    }

    /// Ends all failures, and checks that everything is decided correctly.
    fn calm(mut self) -> Result<Tally, String> {
        self.world.cut.clear();
        for id in self.world.ids() {
            for at in 0..self.weather.replicas {
                if self.world.places[&id].replicas[at].is_none() {
                    self.world.restart(id, at)?;
                }
            }
            self.world.sync(id)?;
            for at in 1..self.weather.replicas {
                self.world.step(id, at, Event::Drive(false))?;
            }
            self.world.step(id, 0, Event::Drive(true))?;
        }
        let settled = |world: &World<R>| {
            world.ids().into_iter().all(|id| {
                let site = world.site(id).expect("all are up");
                site.in_doubt().next().is_none() && site.unfinished() == 0 && site.waiting() == 0
            })
        };
        for _ in 0..400 {
            self.world.stabilize()?;
            if settled(&self.world) {
                break;
            }
            self.world.tick()?;
        }
        if !settled(&self.world) {
            let doubts = self.world.ids().into_iter().map(|id| {
                let site = self.world.site(id).expect("all are up");
                let doubts: Vec<_> = site.in_doubt().collect();
                format!(
                    "site {id}: {} waiting, {} unfinished, in doubt {doubts:?}",
                    site.waiting(),
                    site.unfinished()
                )
            });
            let doubts: Vec<String> = doubts.collect();
            return Err(format!("AC5: something is still not decided\n{}", doubts.join("\n")));
        }
        for _ in 0..3 {
            self.retire()?;
            self.world.stabilize()?;
        }
        self.judge()
    }

    fn judge(&mut self) -> Result<Tally, String> {
        let mut left: BTreeMap<SiteId, Store> = BTreeMap::new();
        for (id, place) in &self.world.places {
            let images = place.replicas.iter().flatten().map(|replica| Writer::whole(&replica.site));
            if images.collect::<BTreeSet<_>>().len() != 1 {
                return Err(format!("replicas differ: at site {id}"));
            }
            left.insert(*id, self.world.site(*id).expect("all are up").resource().clone());
        }
        self.world.ghost.serializable(&left)?;
        let mut tally = Tally { removed_sites: self.world.removed.iter().count(), ..Tally::default() };
        for (id, read, at) in &self.reads {
            let Some(Ok(answer)) = self.world.answers.get(read) else { continue };
            let store = &left[id];
            let present = store.keys.keys().filter(|key| store.at(key, *at) != "-");
            let now: Vec<String> = present.map(|key| format!("{key}={}", store.at(key, *at))).collect();
            if *answer != now.join(",") {
                return Err(format!(
                    "closed timestamp: a read at {at} of site {id} returned {answer}, and now {now:?}"
                ));
            }
            tally.reads += 1;
        }
        for (decision, _) in self.world.ghost.decisions.values() {
            match decision {
                quorate_commit::Decision::Abort => tally.aborted += 1,
                _ => tally.committed += 1,
            }
        }
        for (txn, outcome) in &self.world.outcomes {
            let decision = self.world.ghost.decisions.get(txn).map(|(decision, _)| *decision);
            let right = match (outcome, decision) {
                (Outcome::Committed { ts, first, .. }, decision) => {
                    decision == Some(quorate_commit::Decision::Commit { ts: *ts, first: *first })
                }
                (Outcome::Aborted(_), Some(decision)) => decision == quorate_commit::Decision::Abort,
                _ => true,
            };
            if !right {
                return Err(format!("wrong outcome: {txn} is {outcome:?} for the client, and {decision:?}"));
            }
        }
        Ok(tally)
    }
}
