//! The table of faults. Flags, plans and reports follow from it.

use std::thread;
use std::time::Duration;

use quorate_harness::tmpfs;

use self::Action::{Change, Nothing, Operate};
use crate::testbed::Testbed;
use crate::{MEMBERS, Result};

/// How long clients write to the three members that are left, before those end, too.
const WRITING_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Fault {
    pub name: &'static str,
    pub description: &'static str,
    pub(crate) part: Part,
    /// Whether the member certainly answers nobody, so that the status must fail.
    pub(crate) is_fatal: bool,
    pub(crate) inject: Action,
    /// After it, the episode starts the members that do not run.
    pub(crate) heal: Action,
}

/// What a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Process,
    Network,
    /// Neither member is at fault, so both must serve while they are ready.
    Link,
    /// The member may end by itself.
    Disk,
    Clock,
    /// A majority of some group, so that clients need not be served until it is healed.
    Majority,
}

#[derive(Debug)]
pub enum Action {
    Nothing,
    /// A change of the cluster's environment.
    Change(fn(&mut Testbed, Target)),
    /// An operator's procedure, which the cluster may fail to carry out.
    Operate(fn(&mut Testbed, Target) -> Result<()>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub member: usize,
    /// The other end, if the fault is that of a link.
    pub peer: usize,
}

pub static FAULTS: &[Fault] = &[
    Fault {
        name: "kill",
        description: "SIGKILL",
        part: Part::Process,
        is_fatal: true,
        inject: Change(|it, on| it.cluster.bury(on.member)),
        heal: Nothing,
    },
    Fault {
        name: "hang",
        description: "SIGSTOP",
        part: Part::Process,
        is_fatal: true,
        inject: Change(|it, on| it.cluster.hang(on.member, true)),
        heal: Change(|it, on| it.cluster.hang(on.member, false)),
    },
    Fault {
        name: "power-loss",
        description: "the member ends, and no packet tells its peers or clients",
        part: Part::Network,
        is_fatal: true,
        inject: Change(lose_power),
        heal: Change(|it, on| it.machines[on.member].plug_in()),
    },
    Fault {
        name: "link-one-way",
        description: "what the member sends to the peer port of one other member is dropped",
        part: Part::Link,
        is_fatal: false,
        inject: Change(|it, on| block_port(it, on.member, on.peer)),
        heal: Change(reconnect),
    },
    Fault {
        name: "link-both-ways",
        description: "all packets between two members are dropped",
        part: Part::Link,
        is_fatal: false,
        inject: Change(|it, on| cut(it, on.member, on.peer)),
        heal: Change(reconnect),
    },
    Fault {
        name: "peer-port-blocked",
        description: "what any member sends to its peer port is dropped",
        part: Part::Network,
        is_fatal: false,
        inject: Change(|it, on| on.others().for_each(|other| block_port(it, other, on.member))),
        heal: Change(reconnect),
    },
    Fault {
        name: "cut-off",
        description: "it exchanges packets with clients, but with no member",
        part: Part::Network,
        is_fatal: false,
        inject: Change(|it, on| on.others().for_each(|other| cut(it, other, on.member))),
        heal: Change(reconnect),
    },
    Fault {
        name: "disk-nearly-full",
        description: "another file takes all but 25 MB",
        part: Part::Disk,
        is_fatal: false,
        inject: Change(|it, on| tmpfs::fill(&it.machines[on.member].disk(), 24 << 20)),
        heal: Change(|it, on| tmpfs::free(&it.machines[on.member].disk())),
    },
    Fault {
        name: "disk-full",
        description: "another file takes all space",
        part: Part::Disk,
        is_fatal: false,
        inject: Change(|it, on| tmpfs::fill(&it.machines[on.member].disk(), 0)),
        heal: Change(|it, on| tmpfs::free(&it.machines[on.member].disk())),
    },
    Fault {
        name: "disk-slow",
        description: "writes wait for up to 300 ms",
        part: Part::Disk,
        is_fatal: false,
        inject: Change(|it, on| it.machines[on.member].slow_down()),
        heal: Change(|it, on| it.machines[on.member].thaw()),
    },
    Fault {
        name: "disk-hung",
        description: "writes do not return",
        part: Part::Disk,
        is_fatal: false,
        inject: Change(|it, on| it.machines[on.member].freeze()),
        heal: Change(|it, on| it.machines[on.member].thaw()),
    },
    Fault {
        name: "disk-errors",
        description: "writes and syncs fail",
        part: Part::Disk,
        is_fatal: false,
        inject: Change(|it, on| it.machines[on.member].break_disk()),
        heal: Change(repair_disk),
    },
    Fault {
        name: "clock-ahead",
        description: "the wall clock jumps 30 minutes ahead",
        part: Part::Clock,
        is_fatal: false,
        inject: Change(|it, on| it.machines[on.member].set_clock(30)),
        heal: Change(|it, on| it.machines[on.member].set_clock(0)),
    },
    Fault {
        name: "clock-behind",
        description: "the wall clock jumps 30 minutes back",
        part: Part::Clock,
        is_fatal: false,
        inject: Change(|it, on| it.machines[on.member].set_clock(-30)),
        heal: Change(|it, on| it.machines[on.member].set_clock(0)),
    },
    Fault {
        name: "restart",
        description: "SIGTERM, and a new start",
        part: Part::Process,
        is_fatal: false,
        inject: Operate(|it, on| it.stop(on.member).map(|()| it.launch(on.member, &[]))),
        heal: Nothing,
    },
    Fault {
        name: "drain",
        description: "`node drain`",
        part: Part::Process,
        is_fatal: false,
        inject: Operate(|it, on| it.drain(on.member)),
        heal: Operate(|it, on| it.operate(&format!("node undrain m{}", on.member)).map(drop)),
    },
    Fault {
        name: "join",
        description: "it is drained and removed, and an empty member joins in its place",
        part: Part::Process,
        is_fatal: false,
        inject: Operate(|it, on| it.replace(on.member)),
        heal: Nothing,
    },
    Fault {
        name: "split",
        description: "it and one other member exchange no packets with the other three",
        part: Part::Majority,
        is_fatal: false,
        inject: Change(split),
        heal: Change(reconnect),
    },
    Fault {
        name: "empty-start",
        description: "two members are down, then all are, and it starts with an empty disk beside those two",
        part: Part::Majority,
        is_fatal: true,
        inject: Change(start_empty),
        heal: Operate(|it, on| it.restart_all(on.member)),
    },
];

impl Fault {
    pub fn named(name: &str) -> Option<&'static Fault> {
        FAULTS.iter().find(|fault| fault.name == name)
    }

    pub fn needs_namespaces(&self) -> bool {
        self.part != Part::Process
    }

    /// Returns true if the fault is drawn only beside the operator, since no client need be served.
    pub fn is_outage(&self) -> bool {
        self.part == Part::Majority
    }

    /// Returns the members that must serve despite this fault, as long as they are ready.
    pub(crate) fn spares(&self, target: Target) -> Vec<usize> {
        (0..MEMBERS).filter(|&at| at != target.member || self.part == Part::Link).collect()
    }
}

impl Action {
    pub fn apply(&self, testbed: &mut Testbed, target: Target) -> Result<()> {
        match self {
            Nothing => {}
            Change(change) => change(testbed, target),
            Operate(operate) => operate(testbed, target)?,
        }
        Ok(())
    }
}

impl Target {
    pub fn others(self) -> impl Iterator<Item = usize> {
        (0..MEMBERS).filter(move |&at| at != self.member)
    }
}

fn lose_power(testbed: &mut Testbed, target: Target) {
    testbed.machines[target.member].unplug();
    testbed.cluster.bury(target.member);
}

fn block_port(testbed: &mut Testbed, from: usize, to: usize) {
    testbed.machines[to].drop_from(testbed.cluster.address(from), Some(testbed.cluster.peer_port(to)));
}

fn cut(testbed: &mut Testbed, one: usize, other: usize) {
    testbed.machines[one].drop_from(testbed.cluster.address(other), None);
    testbed.machines[other].drop_from(testbed.cluster.address(one), None);
}

fn split(testbed: &mut Testbed, target: Target) {
    for other in target.others().filter(|other| *other != target.peer) {
        cut(testbed, other, target.member);
        cut(testbed, other, target.peer);
    }
}

fn start_empty(testbed: &mut Testbed, target: Target) {
    let behind = Vec::from_iter(target.others().filter(|other| *other != target.peer).take(2));
    behind.iter().for_each(|at| testbed.cluster.bury(*at));
    thread::sleep(WRITING_TIME);
    (0..MEMBERS).for_each(|at| testbed.cluster.bury(at));
    testbed.wipe(target.member);
    testbed.launch(target.member, &[]);
    testbed.cluster.member_mut(target.member).says("no connection to a peer");
    behind.iter().for_each(|at| testbed.launch(*at, &[]));
}

fn reconnect(testbed: &mut Testbed, _: Target) {
    testbed.machines.iter_mut().for_each(|machine| machine.reconnect());
}

fn repair_disk(testbed: &mut Testbed, target: Target) {
    testbed.cluster.bury(target.member);
    testbed.machines[target.member].remount();
}
