//! Tests `quorate snapshot save` on a cluster that has more than one keyspace's data.

use super::machine::cluster;

#[test]
fn a_snapshot_names_every_kind_of_data_that_it_leaves_out() {
    let [machine] = cluster("");
    let save = || {
        let line = format!("snapshot save {}", machine.path("snapshot.db"));
        let output = machine.command(&line).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).expect("text")
    };
    let before = save();
    machine.create_app("shop");
    machine.ok("vhost create shop");
    let after = save();
    for kind in ["buckets", "other keyspaces", "topics", "caches", "virtual hosts"] {
        assert!(!before.contains(kind), "{kind}: {before}");
        assert!(after.contains(kind), "{kind}: {after}");
    }
}
