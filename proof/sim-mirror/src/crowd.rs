//! Measures how long the nodes of a ring need for a file that all of them want within one second.

use std::fmt;

use quorate_mirror::{Config, Mirror};
use quorate_sim_base::base::Base;
use quorate_sim_base::base::event::{ClientEvent, Event};
use quorate_sim_base::base::simulation::{World, simulate};
use quorate_sim_base::faults::Faults;
use quorate_sim_base::panics;
use quorate_sim_base::protocol::Protocol;
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::settings::swarm::{Swarm, Timing};

use crate::SECOND_US;
use crate::fleet::Fleet;
use crate::node::{Node, address};
use crate::request::Client;

const STEP_US: u64 = 5_000;

/// Every link carries 1 Gbit/s in each direction, and so does that of the origin.
const LINK_BYTES_PER_US: u64 = 125;

#[derive(Clone, Copy, Debug)]
pub struct Crowd {
    pub nodes: usize,
    pub file_bytes: u64,
    /// The percentage of the nodes that upload at a twentieth of the link's rate.
    pub slow_percent: usize,
    pub seed: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// The time until the last client has the file.
    pub seconds: f64,
    /// The same time, as a multiple of the time that the file needs on one link.
    pub link_times: f64,
    /// The bytes that the origin has sent, divided by the file's size.
    pub from_origin: f64,
    /// The bytes that the busiest node has sent, divided by the file's size.
    pub from_busiest_node: f64,
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = [
            ("seconds until the last has it", self.seconds),
            ("  in link times", self.link_times),
            ("files from the origin", self.from_origin),
            ("files from the busiest node", self.from_busiest_node),
        ];
        rows.iter().try_for_each(|(name, value)| writeln!(f, "{name:<30} {value:>8.2}"))
    }
}

impl Crowd {
    /// Runs the download. The error describes a violated property.
    pub fn download(&self) -> Result<Figures, String> {
        let options = Options {
            protocol: Protocol::Mirror,
            seed: self.seed,
            nodes: Some(self.nodes),
            ..Options::default()
        };
        // This run has no faults, so the length of the fault phase only sets the limit on events.
        let chaos_us = 600 * SECOND_US;
        let swarm = Swarm { chaos_us, faults: Faults::default(), timing: Timing::quick(), ..options.swarm() };
        let mut fleet = Fleet::new(&options, swarm, false);
        fleet.origin.publish(self.file_bytes, true);
        self.start(&mut fleet.base);
        let report = panics::keeping(|| simulate(CrowdWorld(&mut fleet), &options, None));
        if let Some(failure) = report.failure {
            return Err(format!("{} violated: {}", failure.property, failure.detail));
        }
        let files = |bytes: u64| bytes as f64 / self.file_bytes as f64;
        Ok(Figures {
            seconds: report.stats.virtual_us as f64 / SECOND_US as f64,
            link_times: files(report.stats.virtual_us * LINK_BYTES_PER_US),
            from_origin: files(fleet.uploaded[self.nodes]),
            from_busiest_node: files(fleet.uploaded[..self.nodes].iter().copied().max().unwrap_or(0)),
        })
    }

    /// Starts the nodes as members of one ring, and schedules their clients.
    fn start(&self, Base { env, nodes }: &mut Base<Node>) {
        let configs: Vec<Config> = nodes.iter().map(|node| node.draw_config(env)).collect();
        let mut ring: Vec<_> = configs.iter().map(|config| config.own).collect();
        ring.sort_by_key(|peer| peer.id);
        for (node, config) in nodes.iter_mut().zip(configs) {
            node.seeds = vec![address(0)];
            node.start(Mirror::among(config, &ring, env.random.host.next_u64()), env);
            if node.place < self.nodes * self.slow_percent / 100 {
                node.uploads_slowly_until = u64::MAX;
            }
            let delay = env.random.clients.below(SECOND_US);
            env.schedule(delay, Event::Client(ClientEvent::NextRequest { client: node.place }));
        }
        env.schedule(0, Event::Timer);
    }
}

struct CrowdWorld<'a>(&'a mut Fleet);

impl World for CrowdWorld<'_> {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.0.base
    }

    fn handle(&mut self, event: Event) {
        let fleet = &mut *self.0;
        match event {
            Event::Node { node, life, event } => {
                fleet.base.deliver(node, life, event);
                fleet.host(node).settle();
            }
            Event::Client(ClientEvent::NextRequest { client }) => {
                let pieces = 0..fleet.origin.current(0).piece_count();
                fleet.host(client).begin_read(Client::default(), 0, pieces);
            }
            Event::Timer => {
                fleet.step(STEP_US * LINK_BYTES_PER_US);
                fleet.base.env.schedule(STEP_US, Event::Timer);
            }
            _ => {}
        }
    }

    fn has_recovered(&self) -> bool {
        self.0.base.env.stats.answered == self.0.base.nodes.len() as u64
    }
}
