//! The settings that a seed draws: the size of the cluster, its speeds, its load, and which faults are on
//! (swarm testing).
//!
//! Objects have a few dozen bytes and sweeps come every second or so, so that a short run has many of both.

use quorate_protocol::Random;

use super::plant::Plant;
use crate::draw::one_of;

macro_rules! faults {
    ($($fault:ident $name:literal $description:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Fault {
            $(#[doc = $description] $fault,)*
        }

        impl Fault {
            pub const ALL: &[Fault] = &[$(Fault::$fault,)*];

            pub fn name(self) -> &'static str {
                match self { $(Fault::$fault => $name,)* }
            }

            pub fn description(self) -> &'static str {
                match self { $(Fault::$fault => $description,)* }
            }
        }
    };
}

faults! {
    Loss "loss" "calls, commands and their answers are lost",
    Late "late" "calls, commands, syncs and changes of the directory take seconds",
    Duplicates "duplicates" "calls arrive twice",
    Partition "partition" "the members are split into two sides, or one link fails; they may not notice",
    Crash "crash" "a member is killed or loses power, with torn writes, and may return after it was replaced",
    Blackout "blackout" "the power of all members fails at once",
    Pause "pause" "a member stops for some seconds",
    Hang "hang" "a member stays connected, but does nothing, for so long that others take its place as leader",
    Clock "clock" "the clocks of a minority are a year ahead or behind",
    BitFlip "bit-flip" "a bit of a block is flipped",
    DiskError "disk-error" "a write, a sync or the punching of a hole fails",
    ReadError "read-error" "reads of one or several disks fail for a while, also during a start",
    ReadOnly "read-only" "one or several file systems are read-only for a while, also during a start",
    DiskFull "disk-full" "one or several disks are full for a while, also during a start",
    SlowDisk "slow-disk" "a disk is slow for a while, so that rounds of repair overlap with moves",
    Wipe "wipe" "a disk is lost, and its member replaced or removed",
    Move "move" "a volume or a bucket is placed elsewhere, also during a move, and back",
    Drain "drain" "a member is drained, then removed or used again",
    Remove "remove" "members are removed one after the other without being drained, as far as the guard allows",
    Refound "refound" "a member is started with a new data directory beside its blocks, and later with its own again",
    Grow "grow" "a member is added",
    Sweep "sweep" "an operator sweeps, repairs or scrubs",
    Stall "stall" "a client stops for several sweeps in the middle of a transfer",
}

impl Fault {
    /// Returns true if no request may fail because of this fault.
    pub(super) fn is_masked(self) -> bool {
        use Fault::{BitFlip, Clock, Drain, Duplicates, Grow, Move};
        matches!(self, Duplicates | BitFlip | Move | Drain | Grow | Clock)
    }

    pub fn named(name: &str) -> Option<Fault> {
        Fault::ALL.iter().copied().find(|fault| fault.name() == name)
    }
}

/// The options that determine a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub seed: u64,
    /// The initial number of members; `None` draws it from the seed.
    pub nodes: Option<usize>,
    /// The faults that are allowed, if the seed draws them; `None` allows all.
    pub faults: Option<Vec<Fault>>,
    pub plant: Option<Plant>,
}

impl Options {
    /// Returns the command that repeats the run.
    pub fn command(&self) -> String {
        let names = |faults: &Vec<Fault>| match faults.is_empty() {
            true => "none".into(),
            false => faults.iter().map(|fault| fault.name()).collect::<Vec<_>>().join(","),
        };
        let flags = [
            self.nodes.map(|nodes| format!(" --nodes {nodes}")),
            self.plant.map(|plant| format!(" --plant {}", plant.name())),
            self.faults.as_ref().map(|faults| format!(" --faults {}", names(faults))),
        ];
        format!(
            "cargo lab sim --seed {} --protocol files{}",
            self.seed,
            flags.into_iter().flatten().collect::<String>()
        )
    }
}

#[derive(Clone, Debug)]
pub struct Settings {
    pub founders: u64,
    pub files: quorate_files::Options,
    /// The faults from which the nemesis picks. One that is listed several times is more frequent.
    pub faults: Vec<Fault>,
    /// The only member that faults hit, in some runs.
    pub victim: Option<u64>,
    /// The duration of the phase with clients and faults.
    pub faults_ms: u64,
    /// The longest time between two actions of the nemesis.
    pub nemesis_ms: u64,
    /// The chance that a message is lost, late or duplicated, if that fault is enabled.
    pub mishap_percent: u64,
    /// The longest usual latency of a message. `sync_ms` is that of a sync, and `lag_ms` the time that a
    /// member takes to learn of a change of the directory.
    pub network_ms: u64,
    pub sync_ms: u64,
    pub lag_ms: u64,
    /// The timeout of a call or a command.
    pub timeout_ms: u64,
    /// The time after which the replicas of a member that is down are replaced.
    pub dead_ms: u64,
    pub clients: u64,
    pub buckets: usize,
    pub has_versions: bool,
    /// Whether buckets have lifecycle rules, and days pass.
    pub has_lifecycle: bool,
    /// Whether an operator scrubs and sweeps at the end. Otherwise the members' periodic work must suffice.
    pub is_attended: bool,
}

impl Settings {
    pub fn draw(options: &Options, random: &mut Random) -> Self {
        let is_restless = random.percent(30);
        let founders =
            one_of(random, if is_restless { &[4, 5, 6, 6] } else { &[1, 2, 3, 3, 3, 3, 4, 4, 5, 6] });
        let fault_percent = one_of(random, &[0, 15, 15, 30, 30, 30, 50, 50, 50, 70, 70, 100]);
        let mut faults: Vec<Fault> =
            Fault::ALL.iter().copied().filter(|_| random.percent(fault_percent)).collect();
        if is_restless {
            faults.extend(random.percent(50).then_some(Fault::SlowDisk));
            faults.extend(vec![Fault::Move; faults.len() + 1]);
        }
        // The effect of one member's fault could not be isolated among other faults.
        let has_one_victim = !is_restless && founders == 3 && random.percent(25);
        if has_one_victim {
            let choices = [Fault::Hang, Fault::Hang, Fault::ReadError, Fault::ReadOnly, Fault::DiskFull];
            faults = vec![one_of(random, &choices)];
        }
        let (is_attended, has_lifecycle) = (random.percent(60), random.percent(25));
        faults.extend((has_lifecycle && random.percent(50)).then_some(Fault::Clock));
        faults.retain(|fault| options.faults.as_ref().is_none_or(|allowed| allowed.contains(fault)));
        let files = quorate_files::Options {
            inline_bytes: 4,
            block_bytes: one_of(random, &[8, 16, 32]),
            volumes: one_of(random, &[1, 2, 4]),
            sweep_ms: one_of(random, &[900, 1_500, 3_000]),
            repair_ms: one_of(random, if is_attended { &[500, 2_000, 15_000] } else { &[500, 1_000, 2_000] }),
            expiry_ms: if has_lifecycle { one_of(random, &[300, 1_000]) } else { 20_000 },
            read_blocks: 2,
            scrub_ms: if is_attended { 3_600_000 } else { 6_000 },
        };
        Settings {
            founders: options.nodes.map_or(founders, |nodes| nodes as u64),
            files,
            faults,
            victim: has_one_victim.then_some(1),
            faults_ms: if has_one_victim { 10_000 } else { one_of(random, &[2_000, 5_000, 10_000]) },
            nemesis_ms: one_of(random, &[150, 600, 2_000]),
            mishap_percent: one_of(random, &[1, 3, 10]),
            network_ms: one_of(random, &[1, 4, 15]),
            sync_ms: one_of(random, &[1, 8, 40]),
            lag_ms: one_of(random, &[5, 100, 1_500]),
            timeout_ms: one_of(random, &[500, 2_000, 5_000]),
            dead_ms: one_of(random, &[500, 3_000, 60_000]),
            clients: random.between(2, 5),
            buckets: one_of(random, &[1, 1, 2]),
            has_versions: random.percent(if has_lifecycle { 75 } else { 20 }),
            has_lifecycle,
            is_attended,
        }
    }
}
