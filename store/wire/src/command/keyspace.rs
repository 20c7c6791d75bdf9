//! Changes of the keyspaces.

use quorate_kv::{KeyspaceChange, KeyspaceSettings, NodeSettings, Placed};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::{put_count, take_list, take_string};

pub fn put_change(out: &mut Writer, change: &KeyspaceChange) {
    match change {
        KeyspaceChange::Create { name, settings, write_quorum, replicas } => {
            out.u8(1);
            put_settings(out, name, settings);
            out.u32(*write_quorum);
            put_ids(out, replicas);
        }
        KeyspaceChange::Set { name, settings } => {
            out.u8(2);
            put_settings(out, name, settings);
        }
        KeyspaceChange::Delete { name } => {
            out.u8(3);
            out.slice(name.as_bytes());
        }
        KeyspaceChange::Place(placed) | KeyspaceChange::Settle(placed) => {
            out.u8(if matches!(change, KeyspaceChange::Place(_)) { 4 } else { 5 });
            put_count(out, placed.len());
            for Placed { id, replicas } in placed {
                out.u32(*id);
                put_ids(out, replicas);
            }
        }
        KeyspaceChange::Node { member, settings: NodeSettings { zone, is_drained } } => {
            out.u8(6);
            out.u64(*member);
            out.slice(zone.as_bytes());
            out.bool(*is_drained);
        }
    }
}

pub fn take_change(input: &mut Reader) -> Result<KeyspaceChange, Malformed> {
    Ok(match input.u8()? {
        1 => {
            let (name, settings) = take_settings(input)?;
            KeyspaceChange::Create { name, settings, write_quorum: input.u32()?, replicas: take_ids(input)? }
        }
        2 => {
            let (name, settings) = take_settings(input)?;
            KeyspaceChange::Set { name, settings }
        }
        3 => KeyspaceChange::Delete { name: take_string(input)? },
        4 => KeyspaceChange::Place(take_list(input, take_placed)?),
        5 => KeyspaceChange::Settle(take_list(input, take_placed)?),
        6 => {
            let (member, zone) = (input.u64()?, take_string(input)?);
            KeyspaceChange::Node { member, settings: NodeSettings { zone, is_drained: input.bool()? } }
        }
        _ => return Err(Malformed("keyspace: unknown change")),
    })
}

fn put_settings(out: &mut Writer, name: &str, settings: &KeyspaceSettings) {
    out.slice(name.as_bytes());
    out.u32(u32::from(settings.port));
    out.u64(settings.quota_bytes);
    out.u32(settings.replicas);
    out.u32(settings.writes_per_second);
}

fn take_settings(input: &mut Reader) -> Result<(String, KeyspaceSettings), Malformed> {
    let name = take_string(input)?;
    let port = u16::try_from(input.u32()?).map_err(|_| Malformed("keyspace: no such port"))?;
    let (quota_bytes, replicas, writes_per_second) = (input.u64()?, input.u32()?, input.u32()?);
    Ok((name, KeyspaceSettings { port, quota_bytes, replicas, writes_per_second }))
}

fn take_placed(input: &mut Reader) -> Result<Placed, Malformed> {
    Ok(Placed { id: input.u32()?, replicas: take_ids(input)? })
}

fn put_ids(out: &mut Writer, ids: &[u64]) {
    put_count(out, ids.len());
    ids.iter().for_each(|id| out.u64(*id));
}

fn take_ids(input: &mut Reader) -> Result<Vec<u64>, Malformed> {
    take_list(input, |input| input.u64())
}
