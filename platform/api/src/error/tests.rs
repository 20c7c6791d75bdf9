//! Checks each error's numeric code and text against an independent table, which was copied by hand from
//! etcd's documentation.

use std::collections::BTreeMap;

use super::*;

#[rustfmt::skip]
const DOCUMENTED: &[(i32, &str)] = &[
    (3, "etcdserver: key is not provided"),
    (3, "etcdserver: key not found"),
    (3, "etcdserver: value is provided"),
    (3, "etcdserver: lease is provided"),
    (3, "etcdserver: too many operations in txn request"),
    (3, "etcdserver: duplicate key given in txn request"),
    (3, "etcdserver: invalid client api version"),
    (3, "etcdserver: invalid sort option"),
    (3, "etcdserver: request is too large"),
    (11, "etcdserver: mvcc: required revision has been compacted"),
    (11, "etcdserver: mvcc: required revision is a future revision"),
    (8, "etcdserver: mvcc: database space exceeded"),
    (2, "etcdserver: too many requests"),
    (5, "etcdserver: requested lease not found"),
    (9, "etcdserver: lease already exists"),
    (11, "etcdserver: too large lease TTL"),
    (1, "etcdserver: watch canceled"),
    (9, "etcdserver: member ID already exist"),
    (9, "etcdserver: Peer URLs already exists"),
    (2, "etcdserver: re-configuration failed due to not enough started members"),
    (3, "etcdserver: given member URLs are invalid"),
    (5, "etcdserver: member not found"),
    (9, "etcdserver: can only promote a learner member"),
    (9, "etcdserver: can only promote a learner member which is in sync with leader"),
    (9, "etcdserver: too many learner members in cluster"),
    (9, "etcdserver: cluster ID mismatch"),
    (9, "etcdserver: root user does not exist"),
    (9, "etcdserver: root user does not have root role"),
    (9, "etcdserver: user name already exists"),
    (3, "etcdserver: user name is empty"),
    (9, "etcdserver: user name not found"),
    (9, "etcdserver: role name already exists"),
    (3, "etcdserver: role name is empty"),
    (9, "etcdserver: role name not found"),
    (9, "etcdserver: role is not granted to the user"),
    (3, "etcdserver: permission not given"),
    (9, "etcdserver: permission is not granted to the role"),
    (7, "etcdserver: permission denied"),
    (3, "etcdserver: invalid auth management"),
    (9, "etcdserver: authentication is not enabled"),
    (3, "etcdserver: authentication failed, invalid user ID or password"),
    (3, "etcdserver: revision of auth store is old"),
    (16, "etcdserver: invalid auth token"),
    (2, "auth: authentication failed, password was given for no password user"),
    (2, "bcrypt: password length exceeds 72 bytes"),
    (2, "auth: token signing attempted with verify-only key"),
    (14, "etcdserver: no leader"),
    (14, "there is no connection available"),
    (9, "etcdserver: not leader"),
    (14, "etcdserver: leader changed"),
    (9, "etcdserver: not capable"),
    (14, "etcdserver: server stopped"),
    (14, "etcdserver: request timed out"),
    (14, "etcdserver: request timed out, possibly due to previous leader failure"),
    (14, "etcdserver: request timed out, possibly due to connection lost"),
    (14, "etcdserver: request timed out, waiting for the applied index took too long"),
    (14, "etcdserver: unhealthy cluster"),
    (15, "etcdserver: corrupt cluster"),
    (9, "etcdserver: rpc not supported for learner"),
    (9, "etcdserver: bad leader transferee"),
    (3, "etcdserver: wrong downgrade target version format"),
    (3, "etcdserver: invalid downgrade target version"),
    (9, "etcdserver: cluster has a downgrade job in progress"),
    (9, "etcdserver: no inflight downgrade job"),
    // Errors that etcd does not have.
    (9, "quorate: available once all members run release 0.2 or a later one"),
    (9, "quorate: available once all members run release 0.3 or a later one"),
    (9, "quorate: available once all members run release 0.4 or a later one"),
    (9, "quorate: available once all members run release 0.5 or a later one"),
    (9, "quorate: available once all members run release 0.6 or a later one"),
    (3, "quorate: a keyspace's name has lower-case letters, digits, and hyphens inside"),
    (6, "quorate: keyspace already exists"),
    (5, "quorate: keyspace not found"),
    (9, "quorate: the keyspace is closed until its restore or load has finished"),
    (14, "quorate: no majority of the members answers with the same time: start them, and synchronize their clocks"),
    (9, "quorate: the cluster's time is behind the keyspace's revision, so revisions could be used twice: correct the clocks, or use `quorate restore --bump-revision`"),
    (9, "quorate: the port belongs to another keyspace"),
    (9, "quorate: too many keyspaces"),
    (9, "quorate: the member has the only replica of a keyspace"),
    (9, "quorate: a snapshot is loaded into a keyspace that has never been written, and this one has been"),
    (10, "quorate: another load has begun, or the snapshot is damaged: load it again"),
    (14, "quorate: no member that has the keyspace can be reached"),
    (14, "quorate: a right was withdrawn, or the keyspace now requires other users: watch again"),
    (3, "quorate: this port serves another keyspace than the request names: use the cluster's client port, usually 2379"),
    (7, "quorate: this can reach data that has a login, so it needs the admin token: load admin.env from the member's data directory"),
    (9, "quorate: a signed token is valid until it expires"),
    (8, "quorate: a member lacks the memory for the cache"),
    (9, "quorate: only the default keyspace serves this"),
    (8, "quorate: the application is above its quota of bytes"),
    (8, "quorate: the application is at its quota of connections"),
    (9, "quorate: applications need authentication in all keyspaces: delete them, and empty the trash"),
    (9, "quorate: the saved user root has no password: restore into a cluster of `quorate init`"),
    (8, "quorate: too many or too large calls are in progress for the member's --memory-limit: try again"),
    (8, "quorate: the index is full: delete and compact keys, revoke leases, or raise --index-memory"),
    (8, "quorate: the response is too large for the member's --memory-limit: ask for fewer keys at a time"),
    (14, "quorate: the watch stream was not read while the member was near its --memory-limit"),
    (13, "quorate: the request has failed because of a bug: see the member's log"),
    (3, "quorate: a comparison has an unknown result or target, or the operand of another target"),
    (1, "context canceled"),
    (4, "context deadline exceeded"),
];

#[test]
fn codes_and_texts_are_etcds() {
    let documented: BTreeMap<&str, i32> = DOCUMENTED.iter().map(|(code, text)| (*text, *code)).collect();
    assert_eq!(documented.len(), DOCUMENTED.len(), "a text is documented twice");
    let ours: BTreeMap<&str, i32> = ApiError::ALL.iter().map(|e| (e.text(), e.code() as i32)).collect();
    assert_eq!(ours.len(), ApiError::ALL.len(), "two errors share a text");
    assert_eq!(ours, documented);
}

#[test]
fn the_status_carries_both_unchanged() {
    for &error in ApiError::ALL {
        let status = Status::from(error);
        assert_eq!((status.code(), status.message()), (error.code(), error.text()));
        assert_eq!(error.to_string(), error.text());
    }
}

#[test]
fn refusals_of_the_state_machine() {
    use quorate_kv::Error;
    for (error, code, text) in [
        (Error::EmptyKey, 3, "etcdserver: key is not provided"),
        (Error::KeyNotFound, 3, "etcdserver: key not found"),
        (Error::ValueProvided, 3, "etcdserver: value is provided"),
        (Error::LeaseProvided, 3, "etcdserver: lease is provided"),
        (Error::TooManyOps, 3, "etcdserver: too many operations in txn request"),
        (Error::DuplicateKey, 3, "etcdserver: duplicate key given in txn request"),
        (Error::Compacted, 11, "etcdserver: mvcc: required revision has been compacted"),
        (Error::FutureRevision, 11, "etcdserver: mvcc: required revision is a future revision"),
        (Error::LeaseNotFound, 5, "etcdserver: requested lease not found"),
        (Error::LeaseExists, 9, "etcdserver: lease already exists"),
        (Error::LeaseTtlTooLarge, 11, "etcdserver: too large lease TTL"),
        (Error::InvalidSort, 3, "etcdserver: invalid sort option"),
        (Error::MemberNotFound, 5, "etcdserver: member not found"),
        (Error::MemberExists, 9, "etcdserver: member ID already exist"),
        (Error::BadMemberUrls, 3, "etcdserver: given member URLs are invalid"),
        (Error::PeerUrlExists, 9, "etcdserver: Peer URLs already exists"),
        (Error::TooManyLearners, 9, "etcdserver: too many learner members in cluster"),
        (Error::MemberNotLearner, 9, "etcdserver: can only promote a learner member"),
        (Error::NotEnoughStarted, 2, "etcdserver: re-configuration failed due to not enough started members"),
        (Error::RootUserMissing, 9, "etcdserver: root user does not exist"),
        (Error::RootRoleMissing, 9, "etcdserver: root user does not have root role"),
        (Error::UserExists, 9, "etcdserver: user name already exists"),
        (Error::UserNameEmpty, 3, "etcdserver: user name is empty"),
        (Error::UserNotFound, 9, "etcdserver: user name not found"),
        (Error::RoleExists, 9, "etcdserver: role name already exists"),
        (Error::RoleNameEmpty, 3, "etcdserver: role name is empty"),
        (Error::RoleNotFound, 9, "etcdserver: role name not found"),
        (Error::RoleNotGranted, 9, "etcdserver: role is not granted to the user"),
        (Error::PermissionNotGranted, 9, "etcdserver: permission is not granted to the role"),
        (Error::PermissionDenied, 7, "etcdserver: permission denied"),
        (Error::InvalidAuthManagement, 3, "etcdserver: invalid auth management"),
        (Error::AuthNotEnabled, 9, "etcdserver: authentication is not enabled"),
        (Error::AuthFailed, 3, "etcdserver: authentication failed, invalid user ID or password"),
        (Error::AuthRevisionOld, 3, "etcdserver: revision of auth store is old"),
    ] {
        is_refused(error, code, text);
    }
}

fn is_refused(error: quorate_kv::Error, code: i32, text: &str) {
    let refused = ApiError::from(error);
    assert_eq!((refused.code() as i32, refused.text()), (code, text), "{error:?}");
    assert!(!refused.is_ambiguous(), "{error:?} leaves no trace");
}

#[test]
fn refusals_that_etcd_does_not_have() {
    use quorate_kv::Error;
    for (error, code, text) in [
        (
            Error::BadKeyspaceName,
            3,
            "quorate: a keyspace's name has lower-case letters, digits, and hyphens inside",
        ),
        (Error::KeyspaceExists, 6, "quorate: keyspace already exists"),
        (Error::KeyspaceNotFound, 5, "quorate: keyspace not found"),
        (Error::KeyspacePortTaken, 9, "quorate: the port belongs to another keyspace"),
        (Error::TooManyKeyspaces, 9, "quorate: too many keyspaces"),
        (Error::LastReplica, 9, "quorate: the member has the only replica of a keyspace"),
        (
            Error::NotEmpty,
            9,
            "quorate: a snapshot is loaded into a keyspace that has never been written, and this one has been",
        ),
        (
            Error::LoadInterrupted,
            10,
            "quorate: another load has begun, or the snapshot is damaged: load it again",
        ),
    ] {
        is_refused(error, code, text);
    }
}

/// An error is ambiguous (the request may still have taken effect) if and only if its text reports a timeout,
/// a bug, or a caller that gave up.
#[test]
fn ambiguous_refusals() {
    for &error in ApiError::ALL {
        let text = error.text();
        let says_so =
            text.contains("request timed out") || text.contains("a bug") || text.starts_with("context ");
        assert_eq!(error.is_ambiguous(), says_so, "{text}");
    }
}

#[test]
fn the_documented_errors_exist() {
    let page = include_str!("../../../../docs/etcd/reference.md");
    let (_, section) = page.split_once("\n## Errors\n").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let rows: Vec<(&str, &str)> = section
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once("` | `"))
        .filter_map(|(code, rest)| Some((code, rest.split_once('`')?.0)))
        .collect();
    assert!(rows.len() > 30, "{rows:?}");
    for (code, text) in rows {
        let error = ApiError::ALL.iter().find(|error| error.text() == format!("etcdserver: {text}"));
        assert_eq!(error.map(|error| format!("{:?}", error.code())).as_deref(), Some(code), "{text}");
    }
}
