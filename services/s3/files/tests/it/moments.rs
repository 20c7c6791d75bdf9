//! Listings whose revision has been compacted.

use quorate_files::{
    Answer, Attributes, Command, Condition, Content, Delete, Error, List, MAX_OPERATIONS, NewObject,
    Operation, Outcome, Query,
};
use quorate_protocol::codec::Writer;

use crate::cluster::Cluster;

fn put(key: &str) -> Operation {
    let content = Content::Inline("d".into());
    let object = NewObject { etag: "e".into(), attributes: Attributes::default(), content };
    Operation::Put { key: key.into(), object, condition: Condition::Always }
}

fn rename(from: &str, to: &str) -> Operation {
    Operation::RenameFolder { from: from.into(), to: to.into(), must_be_new: true }
}

/// Reads a page, executes a command, and compacts. Returns the error of the next page, if any.
fn interrupt(level: u32, command: Command) -> Option<Error> {
    let cluster = Cluster::new(&[0]);
    cluster.world().level = level;
    for earlier in [vec![put("m"), put("y/1")], vec![rename("y/", "z/")]] {
        cluster.execute(1, Command::Change(earlier)).unwrap();
    }
    let page = |revision| cluster.query(Query::Objects(List { limit: 1, revision, ..List::default() }));
    let Ok(Answer::Objects(first)) = page(0) else { panic!("no page") };
    cluster.execute(1, command).unwrap();
    for _ in 0..3 {
        assert_eq!(page(first.revision), Ok(Answer::Objects(first.clone())));
        cluster.execute(1, Command::Sweep).unwrap();
    }
    assert!(page(0).is_ok());
    page(first.revision).err()
}

#[test]
fn a_listing_goes_on_in_the_present_unless_it_could_show_a_part_of_a_change() {
    let delete = |key: &str| Delete { key: key.into(), version: None, condition: Condition::Always };
    let check = Operation::Check { key: "m".into(), condition: Condition::Exists };
    for ordinary in
        [Command::Change(vec![check, put("a")]), Command::DeleteEach(vec![delete("m"), delete("z/1")])]
    {
        assert_eq!(interrupt(8, ordinary), None);
    }
    let one = Operation::Rename {
        from: "z/1".into(),
        to: "a".into(),
        source: Condition::Always,
        condition: Condition::Always,
    };
    for compound in [vec![rename("z/", "a/")], vec![one], vec![put("a"), Operation::Delete(delete("z/1"))]] {
        assert_eq!(interrupt(8, Command::Change(compound.clone())), Some(Error::ListingExpired));
        assert_eq!(interrupt(7, Command::Change(compound)), None, "release 0.5 cannot apply the mark");
    }
}

#[test]
fn the_mark_has_no_result_and_does_not_count_as_an_operation() {
    let cluster = Cluster::new(&[0]);
    cluster.world().level = 8;
    let outcome = cluster.execute(1, Command::Change(vec![put("a"); MAX_OPERATIONS]));
    assert!(matches!(outcome, Ok(Outcome::Changed(results)) if results.len() == MAX_OPERATIONS));
}

#[test]
fn the_encodings_do_not_change() {
    assert_eq!(Writer::whole(&Operation::MarkCompound)[..], [14]);
    assert_eq!(Writer::whole(&Error::ListingExpired)[..], [47]);
}
