//! Applications, and their groups in the trash.

use quorate_kv::application::*;
use quorate_kv::*;

const DELETION: Deletion = Deletion { deleted_ms: 5, expires_ms: 9, application: 0 };

struct Cluster(State<MemoryStorage>);

fn credential(login: &str) -> Credential {
    Credential { login: login.into(), secret: Secret("secret".into()) }
}

fn refused(refusal: Refusal) -> Result<(), Error> {
    Err(Error::Application(refusal))
}

impl Cluster {
    /// Returns a cluster with authentication, in which the application `shop` has the id 1.
    fn new() -> Cluster {
        let members = [Member { id: 1, ..Member::default() }];
        let mut cluster = Cluster(State::found(MemoryStorage::default(), members, Default::default()));
        cluster.auth(AuthChange::UserAdd { name: ROOT.into(), password: None }).unwrap();
        cluster.auth(AuthChange::UserGrantRole { user: ROOT.into(), role: ROOT.into() }).unwrap();
        cluster.auth(AuthChange::Enable).unwrap();
        assert_eq!(cluster.create(1, "shop"), refused(Refusal::Unprotected));
        cluster.change(DirectoryChange::CloseKeyspaces(true)).unwrap();
        cluster.create(1, "shop").unwrap();
        cluster
    }

    /// Also checks that a refused command changes nothing.
    fn apply(&mut self, command: Command) -> Result<(), Error> {
        let before = self.0.digest();
        let applied = self.0.apply_by(&Principal::Node, self.0.meta().applied_index + 1, (1, 1), &command);
        applied.outcome.map(drop).inspect_err(|_| assert_eq!(self.0.digest(), before))
    }

    fn auth(&mut self, change: AuthChange) -> Result<(), Error> {
        self.apply(Command::Auth(Box::new(change)))
    }

    fn change(&mut self, change: DirectoryChange) -> Result<(), Error> {
        self.apply(Command::Keyspace(change))
    }

    fn trash(&mut self, change: TrashChange) -> Result<(), Error> {
        self.change(DirectoryChange::Trash(change))
    }

    fn create(&mut self, id: u64, name: &str) -> Result<(), Error> {
        let credentials = vec![credential(&format!("app.{name}.{id}"))];
        let new = Application { id, name: name.into(), credentials, ..Application::default() };
        self.auth(AuthChange::Application(ApplicationChange::Create(new)))
    }

    fn edit(&mut self, edit: Edit) -> Result<(), Error> {
        self.auth(AuthChange::Application(ApplicationChange::Edit { id: 1, edit }))
    }

    fn settle(&mut self) {
        self.edit(Edit::Settle {
            expires_ms: 20,
            generation: self.0.auth().applications().get(1).unwrap().generation,
        })
        .unwrap();
    }

    fn group(&mut self, kind: GroupKind, name: &str, port: u16) -> Result<(), Error> {
        let settings = GroupSettings { port, ..GroupSettings::default() };
        self.change(DirectoryChange::CreateGroup {
            kind,
            name: name.into(),
            settings,
            write_quorum: 0,
            replicas: vec![1],
        })
    }

    fn groups(&self) -> Vec<(&str, u16)> {
        self.0
            .meta()
            .directory
            .iter()
            .flat_map(|it| it.iter())
            .map(|(name, it)| (name, it.settings.port))
            .collect()
    }

    fn in_keyspace(&self, login: &'static str, keyspace: &str) -> Result<Principal, Error> {
        let auth = self.0.auth();
        auth.in_keyspace(Principal::User { name: login.into(), revision: auth.revision() }, keyspace)
    }
}

#[test]
fn no_name_has_two_owners() {
    let mut cluster = Cluster::new();
    cluster.create(2, "shopping-cart").unwrap();
    for name in ["shop-eu", "shopping"] {
        assert_eq!(cluster.create(3, name), refused(Refusal::Overlaps));
    }
    for name in ["", "ab", "default", "Shop", "1st", "a--b", "ab-", "a.b"] {
        assert_eq!(cluster.create(3, name), refused(Refusal::BadName));
    }
    let owner = |resource, name| cluster.0.auth().applications().owner(resource, name).map(|it| it.id);
    let names = ["shop", "shop.a", "shop_a", "shopping", "shopping-cart-1"];
    assert_eq!(names.map(|name| owner(Resource::Topic, name)), [Some(1), Some(1), Some(1), None, Some(2)]);
    assert_eq!(owner(Resource::Keyspace, "shop-1"), None);
}

#[test]
fn a_grant_reaches_one_kind_and_a_rotation_overlaps() {
    let mut cluster = Cluster::new();
    let grant = |resource| Edit::Grant(Grant { resource, pattern: "bl*".into(), privilege: Privilege::Read });
    cluster.edit(grant(Resource::Topic)).unwrap();
    assert_eq!(cluster.in_keyspace("app.shop.1", "blog"), Err(Error::PermissionDenied));
    cluster.edit(grant(Resource::Keyspace)).unwrap();
    let reader = cluster.in_keyspace("app.shop.1", "blog").unwrap();
    for command in [
        Command::Put(Put::default()),
        Command::LeaseGrant { id: 1, ttl: 5 },
        Command::Compact { revision: 1 },
    ] {
        assert_eq!(cluster.0.auth().check_command(&reader, &command), Err(Error::PermissionDenied));
    }
    let logins = ["app.shop.1", "app.shop.2", "app.shop.3"];
    logins[1..].iter().for_each(|login| cluster.edit(Edit::BeginRotation(credential(login))).unwrap());
    assert_eq!(logins.map(|login| cluster.in_keyspace(login, "shop").is_ok()), [true, true, false]);
    cluster.edit(Edit::FinishRotation).unwrap();
    assert_eq!(logins.map(|login| cluster.in_keyspace(login, "shop").is_ok()), [false, true, false]);
    assert_eq!(cluster.auth(AuthChange::Disable), refused(Refusal::Unprotected));
    assert_eq!(cluster.change(DirectoryChange::CloseKeyspaces(false)), refused(Refusal::Unprotected));
}

#[test]
fn an_application_goes_to_the_trash_and_comes_back_whole_or_not_at_all() {
    let mut cluster = Cluster::new();
    cluster.edit(Edit::Quota(Quota { buckets: 1, ..Quota::default() })).unwrap();
    cluster.group(GroupKind::Keyspace, "shop", 7).unwrap();
    cluster.group(GroupKind::Bucket, "shop-a", 0).unwrap();
    assert_eq!(cluster.group(GroupKind::Bucket, "shop-b", 0), Err(Error::TooManyKeyspaces));
    cluster.group(GroupKind::Bucket, "shops", 0).unwrap();
    cluster.edit(Edit::Delete(DELETION)).unwrap();
    assert_eq!(cluster.groups(), [("bucket/shop-a~3", 0), ("bucket/shops", 0), ("shop~2", 0)]);
    assert!(cluster.in_keyspace("app.shop.1", "shop").is_err());
    assert_eq!(cluster.edit(Edit::Restore), refused(Refusal::InProgress));
    cluster.settle();
    assert_eq!(cluster.0.auth().applications().get(1).unwrap().deletion().unwrap().expires_ms, 20);
    cluster.group(GroupKind::Bucket, "shop-a", 0).unwrap();
    assert_eq!(cluster.edit(Edit::Restore), Err(Error::KeyspaceExists));
    cluster.change(DirectoryChange::Remove { id: 5 }).unwrap();
    cluster.edit(Edit::Restore).unwrap();
    cluster.settle();
    assert_eq!(cluster.groups(), [("bucket/shop-a", 0), ("bucket/shops", 0), ("shop", 7)]);
    assert!(cluster.in_keyspace("app.shop.1", "shop").is_ok());
    assert_eq!(cluster.edit(Edit::Expire { deleted_ms: 5 }), refused(Refusal::NotFound));
    assert_eq!(
        cluster.auth(AuthChange::Application(ApplicationChange::Remove { id: 1 })),
        refused(Refusal::NotFound)
    );
}

#[test]
fn a_group_whose_port_is_taken_comes_back_together_with_its_application() {
    let mut cluster = Cluster::new();
    cluster.group(GroupKind::Keyspace, "shop", 7).unwrap();
    cluster.edit(Edit::Delete(DELETION)).unwrap();
    cluster.settle();
    cluster.group(GroupKind::Keyspace, "other", 7).unwrap();
    assert!(cluster.edit(Edit::Restore).is_err());
    cluster.edit(Edit::RestoreWithPorts([(2, 8)].into())).unwrap();
    assert_eq!(cluster.groups(), [("other", 7), ("shop", 8)]);
    assert!(cluster.0.auth().applications().named("shop").is_some());
}

#[test]
fn an_application_without_logins_needs_level_8() {
    let mut cluster = Cluster::new();
    let reserved = Application { id: 2, name: "billing".into(), ..Application::default() };
    let create = AuthChange::Application(ApplicationChange::Create(reserved));
    assert_eq!(cluster.auth(create.clone()), refused(Refusal::BadCredential));
    let identify = LineageChange::Identify { cluster: 1, trash_retention_ms: 0 };
    cluster.change(DirectoryChange::Lineage(identify)).unwrap();
    cluster.auth(create).unwrap();
}

#[test]
fn a_group_is_either_restored_or_expired() {
    let mut cluster = Cluster::new();
    cluster.group(GroupKind::Keyspace, "a", 7).unwrap();
    cluster.trash(TrashChange::Delete { id: 2, deletion: DELETION }).unwrap();
    assert_eq!(cluster.change(DirectoryChange::Delete { name: "a~2".into() }), Err(Error::KeyspaceNotFound));
    cluster.group(GroupKind::Keyspace, "a", 7).unwrap();
    let restore = |id, replaced| TrashChange::Restore { id, port: 7, replaced };
    assert_eq!(cluster.trash(restore(2, None)), Err(Error::KeyspaceExists));
    cluster.trash(restore(2, Some(DELETION))).unwrap();
    assert_eq!(cluster.groups(), [("a", 7), ("a~3", 0)]);
    for (id, deleted_ms) in [(2, 5), (3, 4)] {
        assert_eq!(cluster.trash(TrashChange::Expire { id, deleted_ms }), Err(Error::KeyspaceNotFound));
    }
    cluster.trash(TrashChange::Expire { id: 3, deleted_ms: 5 }).unwrap();
    assert_eq!(cluster.trash(restore(3, Some(DELETION))), Err(Error::KeyspaceNotFound));
}

#[test]
fn a_batch_of_edits_overwrites_no_other_change() {
    let mut cluster = Cluster::new();
    let grant = |privilege| Edit::Grant(Grant { resource: Resource::Topic, pattern: "t".into(), privilege });
    let plan = |cluster: &Cluster| {
        let shop = cluster.0.auth().applications().get(1).unwrap();
        let edits = vec![grant(Privilege::Read), Edit::Quota(Quota { rate: 1, ..shop.quota })];
        AuthChange::Application(ApplicationChange::Batch {
            id: 1,
            generation: shop.generation,
            quota: shop.quota,
            edits,
        })
    };
    for other in [grant(Privilege::Write), Edit::Quota(Quota { bytes: 9, ..Quota::default() })] {
        let stale = plan(&cluster);
        cluster.edit(other).unwrap();
        assert_eq!(cluster.auth(stale), Err(Error::AuthRevisionOld));
    }
    let current = plan(&cluster);
    cluster.settle();
    cluster.auth(current).unwrap();
    let shop = cluster.0.auth().applications().get(1).unwrap();
    assert_eq!((shop.quota.bytes, shop.quota.rate, shop.grants[0].privilege), (9, 1, Privilege::Read));
}
