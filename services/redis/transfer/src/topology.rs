//! The primaries of a Redis Cluster, from its reply to `CLUSTER NODES`.

use std::collections::BTreeMap;

use quorate_api::proto::quorate as pb;
use quorate_table::SlotSet;

use crate::replies::{Result, failure, quoted, text};
use crate::slots::slot_set;
use crate::source::Link;

pub(crate) struct Primary {
    /// The host and the port; `None` for the node that has answered.
    pub address: Option<(String, u16)>,
    pub slots: SlotSet,
}

/// The nodes that have slots, by their ids.
pub(crate) struct Topology(pub BTreeMap<String, Primary>);

impl Topology {
    /// Fails unless every slot has exactly one primary, and none is being migrated.
    pub fn parse(nodes: &str) -> Result<Topology> {
        let mut primaries = BTreeMap::new();
        let mut missing = SlotSet::all();
        for line in nodes.lines() {
            let malformed =
                || failure(format!("the source's CLUSTER NODES is malformed: {}", quoted(line.as_bytes())));
            let words = Vec::from_iter(line.split_whitespace());
            let [id, address, flags, _, _, _, _, _, ref ranges @ ..] = words[..] else {
                return Err(malformed());
            };
            if ranges.iter().any(|range| range.starts_with('[')) {
                return Err(failure("the source is migrating slots: wait until its resharding has ended"));
            }
            let ranges: Option<Vec<_>> = ranges.iter().map(|range| parse_range(range)).collect();
            let slots = slot_set(&ranges.ok_or_else(malformed)?);
            if slots.is_empty() {
                continue;
            }
            let address = match flags.split(',').any(|flag| flag == "myself") {
                true => None,
                false => Some(parse_address(address).ok_or_else(malformed)?),
            };
            let is_taken = !slots.is_subset(&missing);
            missing = missing.difference(&slots);
            if is_taken || primaries.insert(id.to_owned(), Primary { address, slots }).is_some() {
                return Err(malformed());
            }
        }
        match missing.count() {
            0 => Ok(Topology(primaries)),
            count => Err(failure(format!(
                "the source is in cluster mode, but {count} of its slots have no primary"
            ))),
        }
    }

    pub(crate) fn read(link: &mut Link) -> Result<Topology> {
        Topology::parse(&text(&link.call(&["CLUSTER", "NODES"])?))
    }

    /// Checks that `link` leads to the primary `id`, and that it sees the same owners of all slots.
    pub(crate) fn check(&self, id: &str, link: &mut Link) -> Result {
        let now = Topology::read(link)?;
        if !now.0.keys().eq(self.0.keys()) {
            return Err(failure("the source has other primaries now, after a failover or a resharding"));
        }
        if now.0.values().zip(self.0.values()).any(|(now, before)| now.slots != before.slots) {
            return Err(failure("the source is migrating slots, or has done so"));
        }
        match now.0.get(id).is_some_and(|it| it.address.is_none()) {
            true => Ok(()),
            false => Err(failure("another node answers at the address of this primary")),
        }
    }
}

fn parse_range(text: &str) -> Option<pb::SlotRange> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(pb::SlotRange { first: first.parse().ok()?, last: last.parse().ok()? })
}

/// Parses `ip:port@bus[,hostname[,…]]`. A host name is preferred, since certificates usually have that.
fn parse_address(text: &str) -> Option<(String, u16)> {
    let mut fields = text.split(',');
    let (ip, port) = fields.next()?.split('@').next()?.rsplit_once(':')?;
    let host = fields.next().filter(|name| !name.is_empty()).unwrap_or(ip);
    let is_printable = !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_graphic());
    is_printable.then_some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}
