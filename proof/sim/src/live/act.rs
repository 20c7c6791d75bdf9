//! The actions that a visitor (the user of the lab in the browser) can take in a world.

const LONGEST_PAUSE_US: u64 = 3_600_000_000;

/// The largest amount of money in one transfer. The limit ensures that no sum of balances can overflow.
const MOST_MONEY: i64 = 1_000_000_000;

/// An action that a visitor of the lab's web page performs on the simulated world. Nodes and sites are
/// numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// Kills the process; with `power`, unsynced writes are lost or torn.
    Crash {
        node: usize,
        power: bool,
    },
    Start {
        node: usize,
    },
    /// The process is suspended for this time.
    Pause {
        node: usize,
        for_us: u64,
    },
    /// The link fails in both directions.
    Cut {
        a: usize,
        b: usize,
    },
    Mend {
        a: usize,
        b: usize,
    },
    /// A client asks this node to write; only in worlds of consensus.
    Put {
        node: usize,
        key: String,
        value: String,
    },
    /// A client asks this node for a linearizable read; only in worlds of consensus.
    Get {
        node: usize,
        key: String,
    },
    /// A client moves money between the accounts of two sites, and the site `from` coordinates the
    /// transaction. Only in worlds of atomic commit.
    Transfer {
        from: usize,
        to: usize,
        amount: i64,
    },
    /// This node looks up which node is responsible for a key; only in Chord.
    LookUp {
        node: usize,
        key: u64,
    },
    /// This node leaves gracefully; only in Chord.
    Leave {
        node: usize,
    },
}

impl Act {
    /// Parses `crash 3`, `power 3`, `start 3`, `pause 3 200000`, `cut 1 2`, `mend 1 2`, `put 1 x 7`,
    /// `get 1 x`, `transfer 1 2 30`, `look-up 1 ff00000000000000`, `leave 3`.
    pub fn parse(text: &str) -> Option<Act> {
        let words: Vec<&str> = text.split_ascii_whitespace().collect();
        let node = |at: usize| words.get(at)?.parse::<usize>().ok().filter(|node| *node > 0);
        let word = |at: usize| words.get(at).map(|word| (*word).to_owned());
        let pause_us = || word(2)?.parse().ok().filter(|us| *us <= LONGEST_PAUSE_US);
        let amount = || word(3)?.parse().ok().filter(|amount| (1..=MOST_MONEY).contains(amount));
        Some(match *words.first()? {
            "crash" => Act::Crash { node: node(1)?, power: false },
            "power" => Act::Crash { node: node(1)?, power: true },
            "start" => Act::Start { node: node(1)? },
            "pause" => Act::Pause { node: node(1)?, for_us: pause_us()? },
            "cut" => Act::Cut { a: node(1)?, b: node(2)? },
            "mend" => Act::Mend { a: node(1)?, b: node(2)? },
            "put" => Act::Put { node: node(1)?, key: word(2)?, value: word(3)? },
            "get" => Act::Get { node: node(1)?, key: word(2)? },
            "transfer" => Act::Transfer { from: node(1)?, to: node(2)?, amount: amount()? },
            "look-up" => Act::LookUp { node: node(1)?, key: u64::from_str_radix(&word(2)?, 16).ok()? },
            "leave" => Act::Leave { node: node(1)? },
            _ => return None,
        })
    }

    /// Returns the numbers of the nodes or sites that this action refers to.
    pub(super) fn places(&self) -> Vec<usize> {
        match self {
            Act::Crash { node, .. }
            | Act::Start { node }
            | Act::Pause { node, .. }
            | Act::Put { node, .. }
            | Act::Get { node, .. }
            | Act::LookUp { node, .. }
            | Act::Leave { node } => vec![*node],
            Act::Cut { a, b } | Act::Mend { a, b } => vec![*a, *b],
            Act::Transfer { from, to, .. } => vec![*from, *to],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acts_are_read_from_their_words() {
        assert_eq!(Act::parse("cut 1  2"), Some(Act::Cut { a: 1, b: 2 }));
        assert_eq!(Act::parse("put 3 x 7"), Some(Act::Put { node: 3, key: "x".into(), value: "7".into() }));
        assert_eq!(Act::parse("look-up 1 ff"), Some(Act::LookUp { node: 1, key: 255 }));
        for nonsense in [
            "",
            "crash",
            "crash 0",
            "crash x",
            "cut 1",
            "put 1 x",
            "dance 1",
            "transfer 1 2 -5",
            "pause 1 99999999999999999999",
        ] {
            assert_eq!(Act::parse(nonsense), None, "{nonsense}");
        }
    }
}
