//! The encoding of the keyspaces.

use std::collections::BTreeMap;

use quorate_kv::{Directory, Keyspace, KeyspaceSettings, NodeSettings};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::{put_count, take_text};

pub(super) fn put_directory(out: &mut Writer, directory: &Directory) {
    out.u32(directory.last_id());
    put_count(out, directory.len());
    for (name, keyspace) in directory.iter() {
        out.slice(name.as_bytes());
        let Keyspace { id, founders, write_quorum, settings, replicas, joining, leaving } = keyspace;
        out.u32(*id);
        put_members(out, founders);
        out.u32(*write_quorum);
        out.u32(u32::from(settings.port));
        out.u64(settings.quota_bytes);
        out.u32(settings.replicas);
        out.u32(settings.writes_per_second);
        [replicas, joining, leaving].into_iter().for_each(|members| put_members(out, members));
    }
    put_count(out, directory.nodes().len());
    for (member, NodeSettings { zone, is_drained }) in directory.nodes() {
        out.u64(*member);
        out.slice(zone.as_bytes());
        out.bool(*is_drained);
    }
}

fn put_members(out: &mut Writer, members: &[u64]) {
    put_count(out, members.len());
    members.iter().for_each(|member| out.u64(*member));
}

pub(super) fn take_directory(input: &mut Reader) -> Result<Directory, Malformed> {
    let (last_id, mut keyspaces, mut nodes) = (input.u32()?, BTreeMap::new(), BTreeMap::new());
    for _ in 0..input.u32()? {
        let name = take_text(input)?;
        keyspaces.insert(name, take_keyspace(input)?);
    }
    for _ in 0..input.u32()? {
        let (member, zone) = (input.u64()?, take_text(input)?);
        nodes.insert(member, NodeSettings { zone, is_drained: input.bool()? });
    }
    Directory::from_parts(last_id, keyspaces, nodes).ok_or(Malformed("keyspaces: an id is there twice"))
}

fn take_keyspace(input: &mut Reader) -> Result<Keyspace, Malformed> {
    let (id, founders, write_quorum) = (input.u32()?, take_members(input)?, input.u32()?);
    let port = u16::try_from(input.u32()?).map_err(|_| Malformed("keyspaces: no such port"))?;
    let (quota_bytes, replicas, writes_per_second) = (input.u64()?, input.u32()?, input.u32()?);
    let settings = KeyspaceSettings { port, quota_bytes, replicas, writes_per_second };
    let [replicas, joining, leaving] = [take_members(input)?, take_members(input)?, take_members(input)?];
    Ok(Keyspace { id, founders, write_quorum, settings, replicas, joining, leaving })
}

fn take_members(input: &mut Reader) -> Result<Vec<u64>, Malformed> {
    (0..input.u32()?).map(|_| input.u64()).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use quorate_kv::Meta;

    use super::super::{decode_meta, encode_meta};
    use super::*;

    #[test]
    fn keyspaces_are_read_back() {
        let settings =
            KeyspaceSettings { port: 4000, quota_bytes: 1 << 40, replicas: 5, writes_per_second: 6 };
        let keyspace = |id, founders: &[u64]| Keyspace {
            id,
            founders: founders.to_vec(),
            write_quorum: 2,
            settings,
            replicas: vec![8, 9],
            joining: vec![9],
            leaving: founders.to_vec(),
        };
        let keyspaces =
            BTreeMap::from([("a".to_owned(), keyspace(3, &[7, 8])), ("b".to_owned(), keyspace(2, &[]))]);
        let nodes = BTreeMap::from([(8, NodeSettings { zone: "z".to_owned(), is_drained: true })]);
        let directory = Directory::from_parts(5, keyspaces, nodes).expect("two ids");
        let transactions = Bytes::from_static(b"t");
        let meta = Meta { directory: Some(Arc::new(directory)), transactions, ..Meta::default() };
        let data = encode_meta(&meta);
        assert_eq!(decode_meta(data.clone()), Ok(meta));
        // The last part is a tag, a length and a letter.
        let whole = [encode_meta(&Meta::default()).len(), data.len() - 6];
        for len in (0..data.len()).filter(|len| !whole.contains(len)) {
            assert!(decode_meta(data.slice(..len)).is_err(), "{len} bytes");
        }
    }
}
