//! Tests the report that a move is complete. However late the report arrives, it must settle only that move,
//! and never a later one. Nor may a member that learns of it late remove a replica that is needed again.

use quorate_group::cluster::{Action, Origin, Replicas, Stored};
use quorate_kv::{
    Command, DirectoryChange, DirectoryEntry, GroupSettings, Member, MemoryStorage, Placement, State,
};
use quorate_protocol::{Index, NodeId};

/// The first group's state in a cluster of four members, with one keyspace on members 1 to 3.
struct Cluster(State<MemoryStorage>);

impl Cluster {
    fn at_level(level: u32) -> Self {
        let members = (1..=4).map(|id| Member { id, ..Member::default() });
        let mut cluster = Cluster(State::found(MemoryStorage::new(), members, bytes::Bytes::new()));
        cluster.apply(Command::Level(level));
        let (name, settings) = ("a".to_owned(), GroupSettings::default());
        cluster.change(DirectoryChange::Create { name, settings, write_quorum: 0, replicas: vec![1, 2, 3] });
        cluster
    }

    fn apply(&mut self, command: Command) {
        let index = self.0.meta().applied_index + 1;
        self.0.apply(index, (1, 1), &command).outcome.expect("a valid command");
    }

    fn keyspace(&self) -> &DirectoryEntry {
        self.0.meta().directory.as_deref().and_then(|directory| directory.get("a")).expect("it was created")
    }

    fn change(&mut self, change: DirectoryChange) {
        self.apply(Command::Keyspace(change));
    }

    /// Begins to move the keyspace to `replicas`. Returns the directory change that member 1 would propose to
    /// settle this move.
    fn place(&mut self, replicas: &[u64]) -> DirectoryChange {
        self.change(DirectoryChange::Place(vec![Placement { id: 2, replicas: replicas.to_vec() }]));
        let (meta, mut node) = (self.0.meta(), Replicas::new(NodeId(1), []));
        node.set_caught_up();
        node.follow(meta.directory.as_deref().expect("it has a keyspace"), Index(meta.applied_index), false);
        node.settled(|_| Some(meta.applied_index)).expect("it moves")
    }
}

#[test]
fn a_late_report_does_not_settle_a_later_move_to_the_same_members() {
    for first_level in [4, 5] {
        let mut cluster = Cluster::at_level(first_level);
        let late = cluster.place(&[1, 2, 4]);
        cluster.change(late.clone());
        assert!(cluster.keyspace().is_settled(), "level {first_level}");
        cluster.apply(Command::Level(5));
        let back = cluster.place(&[1, 2, 3]);
        cluster.change(back);
        let current = cluster.place(&[1, 2, 4]);
        cluster.change(late);
        assert!(cluster.keyspace().is_held_by(3), "member 3 still votes");
        cluster.change(current);
        assert!(cluster.keyspace().is_settled() && !cluster.keyspace().is_held_by(3));
    }
}

#[test]
fn a_repeated_request_is_the_same_move() {
    let mut cluster = Cluster::at_level(5);
    let report = cluster.place(&[1, 2, 4]);
    assert_eq!(cluster.place(&[4, 2, 1]), report);
}

/// Releases below level 5 do not number the moves. So below that level, the report of a completed move must
/// identify the move by its members.
#[test]
fn below_level_5_a_report_names_the_members() {
    let placed = Placement { id: 2, replicas: vec![1, 2, 4] };
    assert_eq!(Cluster::at_level(4).place(&[1, 2, 4]), DirectoryChange::Settle(vec![placed]));
}

#[test]
fn a_stale_directory_removes_no_replica_that_has_become_a_voter_again() {
    let follow = |node: &mut Replicas, cluster: &Cluster| {
        let meta = cluster.0.meta();
        node.follow(meta.directory.as_deref().expect("it has a keyspace"), Index(meta.applied_index), false)
    };
    for (current, action) in [([1, 2, 3], Action::Suspend(false)), ([1, 2, 4], Action::Leave)] {
        let mut cluster = Cluster::at_level(5);
        let mut node = Replicas::new(NodeId(3), [(2, Stored::Replica)]);
        let away = cluster.place(&[1, 2, 4]);
        cluster.change(away);
        assert_eq!(follow(&mut node, &cluster), [(2, Action::Start(Origin::Stored))]);
        node.set_caught_up();
        assert_eq!(follow(&mut node, &cluster), [(2, Action::Suspend(true))]);
        assert!(node.begin_read());
        assert_eq!(follow(&mut node, &cluster), []);

        // The linearizable read shows where the keyspace is by now.
        cluster.change(DirectoryChange::Place(vec![Placement { id: 2, replicas: current.into() }]));
        node.end_read(true);
        assert_eq!(follow(&mut node, &cluster).pop(), Some((2, action)));
    }
}
