//! The worlds that can be searched, by name.
//!
//! Each scenario covers a part of a protocol, with limits that keep its number of states finite. For each
//! protocol, [`Searched::small`](crate::Searched) lists the scenarios that take only seconds. The table gives
//! the sizes of the larger scenarios with Raft, in millions of states and steps:
//!
//! | scenario | states | steps | search completed |
//! |---|---|---|---|
//! | `pre-votes` | 3.1 | 25 | yes |
//! | `figure-8` | 3.0 | 20 | yes |
//! | `change-crashes` | 5.3 | 42 | yes |
//! | `three-campaigns` | more than 9.0 | more than 54 | no |
//! | `late-messages` | more than 2.9 | | no |

use crate::world::{Limits, NODES, Past};

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub name: &'static str,
    pub about: &'static str,
    pub(crate) limits: Limits,
    pub(crate) pre_vote: bool,
}

/// The limits on which the scenarios build: two campaigns in two rounds among three voters, without PreVote.
const BASE: Limits = Limits {
    rounds: 2,
    proposals: 0,
    crashes: 0,
    leader_ticks: 0,
    changes: 0,
    campaigns: 2,
    stale: false,
    syncs: false,
    voters: &[1, 2, 3],
    targets: &[],
    past: None,
};

/// Figure 8 (b) of the Raft paper, with three nodes: node 1 has written an entry in round 1, and node 3 has
/// written a different entry in round 2. Neither entry is on any other node, and the log of node 2 is empty.
const FIGURE_8: [Past; NODES] = [
    Past { round: 2, vote: 0, log: &[(1, 1)] },
    Past { round: 2, vote: 3, log: &[] },
    Past { round: 2, vote: 3, log: &[(2, 3)] },
];

const fn world(name: &'static str, about: &'static str, limits: Limits) -> Scenario {
    Scenario { name, about, limits, pre_vote: false }
}

impl Scenario {
    pub const ALL: [Scenario; 16] = [
        world(
            "one-campaign",
            "one campaign, one command; old messages arrive",
            Limits { rounds: 1, campaigns: 1, stale: true, proposals: 1, ..BASE },
        ),
        world(
            "one-leader",
            "one campaign, one command",
            Limits { rounds: 1, campaigns: 1, proposals: 1, ..BASE },
        ),
        world(
            "one-leader-crashes",
            "one campaign, one crash with everything on the disk",
            Limits { rounds: 1, campaigns: 1, crashes: 1, ..BASE },
        ),
        world(
            "two-voters",
            "two campaigns in two rounds, one command, among two voters",
            Limits { proposals: 1, voters: &[1, 2], ..BASE },
        ),
        world(
            "rivals",
            "two campaigns in one round, one command; old messages arrive",
            Limits { rounds: 1, stale: true, proposals: 1, ..BASE },
        ),
        world(
            "promises",
            "two campaigns in one round, one command, one crash with everything on the disk",
            Limits { rounds: 1, crashes: 1, proposals: 1, ..BASE },
        ),
        world("elections", "two campaigns in two rounds", BASE),
        world(
            "stale",
            "three campaigns in one round; old messages arrive",
            Limits { rounds: 1, campaigns: 3, stale: true, ..BASE },
        ),
        world(
            "commands",
            "the same with one command",
            Limits { rounds: 1, campaigns: 3, stale: true, proposals: 1, ..BASE },
        ),
        world(
            "crashes",
            "two campaigns in one round, one crash at any moment between writing and syncing",
            Limits { rounds: 1, crashes: 1, syncs: true, ..BASE },
        ),
        world("change", "voter 3 replaces voters 1 and 2, two campaigns", CHANGE),
        Scenario {
            pre_vote: true,
            ..world(
                "pre-votes",
                "two campaigns in one round with PreVote; old messages arrive",
                Limits { rounds: 1, stale: true, ..BASE },
            )
        },
        world(
            "figure-8",
            "everything that can follow Raft's figure 8 (b) within two campaigns",
            Limits { rounds: 4, past: Some(FIGURE_8), ..BASE },
        ),
        world(
            "change-crashes",
            "voter 3 replaces voters 1 and 2, three campaigns, one crash",
            Limits { campaigns: 3, crashes: 1, syncs: true, ..CHANGE },
        ),
        world(
            "three-campaigns",
            "three campaigns in two rounds, one command",
            Limits { campaigns: 3, proposals: 1, ..BASE },
        ),
        world(
            "late-messages",
            "two campaigns in two rounds; old messages arrive",
            Limits { stale: true, ..BASE },
        ),
    ];

    pub fn named(name: &str) -> Option<Scenario> {
        Scenario::ALL.into_iter().find(|scenario| scenario.name == name)
    }
}

/// A scenario that replaces all voters at once, which is safe only with joint consensus.
const CHANGE: Limits = Limits { changes: 1, voters: &[1, 2], targets: &[&[3]], ..BASE };
