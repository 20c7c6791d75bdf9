//! The operations of the clients' transactions, drawn anew for each transaction.
//!
//! | kind | what it reveals |
//! |---|---|
//! | reads, scans, appends and writes of lists and registers at several sites | dependency cycles of every kind |
//! | a transfer between two accounts, if the balance suffices | read skew, partly executed transactions |
//! | a read of all accounts | the same |

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::base::env::Env;
use crate::node::ledger::data::{Op, account};

/// A transaction's operations at each site.
pub type Work = BTreeMap<usize, Vec<Op>>;

/// A client moves on to fresh list keys after this many transactions, so that no list grows long.
const WINDOW: u64 = 24;

/// Draws the transactions of one client.
#[derive(Debug, Default)]
pub struct Generator {
    client: usize,
    transactions: u64,
    values: i64,
}

impl Generator {
    pub fn new(client: usize) -> Self {
        Generator { client, transactions: 0, values: 0 }
    }

    /// Returns the number of the next transaction, which is a part of its id.
    pub fn next_number(&mut self) -> u64 {
        self.transactions += 1;
        self.transactions
    }

    /// Gives every write a unique value.
    pub fn assign_values(&mut self, work: &mut Work) {
        for op in work.values_mut().flatten() {
            if let Op::Put(_, value) = op {
                self.values += 1;
                *value = (self.client as i64 + 1) << 32 | self.values;
            }
        }
    }

    /// Draws the coordinating site. A probe (a client that checks whether a site has recovered) uses the site
    /// that it tests. Other clients mostly use a participant.
    pub fn coordinator(&self, probe: Option<usize>, work: &Work, env: &mut Env) -> usize {
        let random = &mut env.random.clients;
        let participants: Vec<usize> = work.keys().copied().collect();
        match probe {
            Some(site) => site,
            None if random.percent(20) => random.below(env.swarm.groups as u64) as usize,
            None => participants[random.below(participants.len() as u64) as usize],
        }
    }

    fn draw_sites(count: u64, env: &mut Env) -> Vec<usize> {
        let mut all: Vec<usize> = (0..env.swarm.groups).collect();
        let random = &mut env.random.clients;
        let pick = |_| all.swap_remove(random.below(all.len() as u64) as usize);
        (0..count.min(env.swarm.groups as u64)).map(pick).collect()
    }

    /// Returns the transaction of a probe, a client that checks for recovery after the faults have ended. The
    /// transaction has one write at `site`, and one at the next site.
    pub fn probe(&self, site: usize, env: &Env) -> Work {
        let put = |site: usize| vec![Op::Put(Bytes::from(format!("r{site}.probe")), 0)];
        let next = (site + 1) % env.swarm.groups;
        [(site, put(site)), (next, put(next))].into()
    }

    pub fn draw(&self, env: &mut Env) -> Work {
        match env.random.clients.below(100) {
            0..20 => Self::transfer(env),
            20..28 => (0..env.swarm.groups).map(|site| (site, vec![Op::Read(account(site))])).collect(),
            _ => self.lists_and_registers(env),
        }
    }

    fn transfer(env: &mut Env) -> Work {
        let sites = Self::draw_sites(2, env);
        let amount = env.random.clients.between(1, 60) as i64;
        let amounts = [-amount, amount];
        sites.into_iter().zip(amounts).map(|(site, by)| (site, vec![Op::Add(account(site), by)])).collect()
    }

    fn lists_and_registers(&self, env: &mut Env) -> Work {
        let most = env.swarm.load.participants as u64;
        // Most transactions use few sites, because locks on many sites at once are rarely granted.
        let count = if env.random.clients.percent(70) { most.min(3) } else { most };
        let count = env.random.clients.between(1, count + 1);
        let window = self.transactions / WINDOW;
        let sites = Self::draw_sites(count, env);
        sites.into_iter().map(|site| (site, Self::draw_ops(site, window, env))).collect()
    }

    /// Draws a transaction's operations at one site. If there is a scan, it comes last.
    fn draw_ops(site: usize, window: u64, env: &mut Env) -> Vec<Op> {
        let (keys, reads) = (env.swarm.load.keys, env.swarm.load.read_percent);
        let random = &mut env.random.clients;
        let mut ops: Vec<Op> = Vec::new();
        for _ in 0..random.between(1, 3) {
            let number = random.below(keys);
            let list = random.percent(65);
            let key = if list { format!("l{site}.{window}.{number}") } else { format!("r{site}.{number}") };
            let key = Bytes::from(key);
            let op = if random.percent(reads) { Op::Read(key) } else { Op::Put(key, 0) };
            if !ops.iter().any(|other| other.key() == op.key()) {
                ops.push(op);
            }
        }
        if random.percent(15) {
            ops.push(Op::Scan(Bytes::from(format!("l{site}.{window}."))));
        }
        ops
    }
}
