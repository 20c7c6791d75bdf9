//! Checks ACLs, which are written as `USER OPERATION+OPERATION KIND NAME`. A prefix ends with `*`.

use super::*;

/// The position of each name is its code.
const OPERATIONS: &str = "- Any All Read Write Create Delete Alter Describe - DescribeConfigs AlterConfigs";
const KINDS: &str = "- - topic group cluster transaction";
const ANY: i8 = 1;
const PREFIXED: i8 = 4;

type Acl = m::create_acls::RequestCreation;
type Filter = m::describe_acls::Request;

fn parse(line: &str) -> Vec<Acl> {
    let words = Vec::from_iter(line.split(' '));
    let code = |names: &str, name: &str| names.split(' ').position(|it| it == name).expect(name) as i8;
    let prefix = words[3].strip_suffix('*').filter(|it| !it.is_empty());
    Vec::from_iter(words[1].split('+').map(|operation| Acl {
        resource_type: code(KINDS, words[2]),
        resource_name: prefix.unwrap_or(words[3]).into(),
        pattern_type: if prefix.is_some() { PREFIXED } else { 3 },
        principal: format!("User:{}", words[0]),
        host: "*".into(),
        operation: code(OPERATIONS, operation),
        permission_type: 3,
    }))
}

fn create(root: &mut Connection, creations: Vec<Acl>) -> Result<()> {
    let answer = root.call(3, &m::create_acls::Request { creations }).expect("an answer");
    answer.results.iter().try_for_each(|it| outcome(it.error, &it.message))
}

pub fn add(root: &mut Connection, line: &str) -> Result<()> {
    create(root, parse(line))
}

fn remove(root: &mut Connection, line: &str) -> Result<()> {
    let filters = Vec::from_iter(parse(line).into_iter().map(|it| Filter {
        resource_type_filter: it.resource_type,
        resource_name_filter: Some(it.resource_name),
        pattern_type_filter: it.pattern_type,
        principal_filter: Some(it.principal),
        host_filter: Some(it.host),
        operation: it.operation,
        permission_type: it.permission_type,
    }));
    let answer = root.call(3, &m::delete_acls::Request { filters }).expect("an answer");
    let most = if line.contains(" All ") || line.contains(" Any ") { usize::MAX } else { 1 };
    assert!(answer.results.iter().all(|it| (1..=most).contains(&it.acls.len())), "{line}: {answer:?}");
    let result =
        answer.results.iter().flat_map(|it| &it.acls).try_for_each(|it| outcome(it.error, &it.message));
    assert_eq!(answer.results.iter().try_for_each(|it| outcome(it.error, &it.message)), result);
    result
}

/// Lists a user's ACLs: all, or those that apply to a name.
fn list(root: &mut Connection, user: &str, name: Option<&str>) -> Vec<String> {
    let filter = Filter {
        resource_type_filter: ANY,
        resource_name_filter: name.map(String::from),
        pattern_type_filter: 2,
        principal_filter: Some(format!("User:{user}")),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let word = |names: &'static str, code: i8| names.split(' ').nth(code as usize).expect("a known code");
    let answer = root.call(3, &filter).expect("an answer");
    assert_eq!(answer.error, Code::NONE);
    Vec::from_iter(answer.resources.iter().map(|it| {
        let operations = Vec::from_iter(it.acls.iter().map(|acl| word(OPERATIONS, acl.operation))).join("+");
        let star = if it.pattern_type == PREFIXED { "*" } else { "" };
        format!("{operations} {} {}{star}", word(KINDS, it.resource_type), it.resource_name)
    }))
}

pub fn check_users(machine: &Machine, alice: &App, root: &mut Connection) {
    const PRODUCER: &str = "alice Write+Describe+Create topic shop.*";
    assert_eq!(add(root, PRODUCER), Ok(()));
    retry(|| alice.write(Kind::Topic, "record"));
    assert_fails(alice.read(Kind::Topic), &Kind::Topic.denial());
    assert_eq!(machine.await_event("acl add", "topic/shop.*")["user"], "operator");
    assert_eq!(add(root, "alice Read topic shop.*").and(add(root, "alice Describe group *")), Ok(()));
    assert_fails(alice.commit("readers"), &describe(Code::GROUP_AUTHORIZATION_FAILED));
    assert_eq!(remove(root, PRODUCER), Ok(()));
    assert_eq!(list(root, "alice", None), ["Read topic shop.*", "Describe+DescribeConfigs group *"]);
    assert_fails(alice.write(Kind::Topic, "another"), &Kind::Topic.denial());
    alice.assert_has(&[Kind::Topic], &["record"]);
    assert_eq!(add(root, "alice All topic shop.*"), Ok(()));
    for operation in ["Delete", "Create"] {
        assert_fails(remove(root, &format!("alice {operation} topic shop.*")), "cannot be removed alone");
    }
    assert_eq!(remove(root, "alice All topic shop.*").and(remove(root, "alice Describe group *")), Ok(()));
    machine.await_event("acl remove", "group/*");
    assert_eq!(add(root, "alice All topic t").and(remove(root, "alice Write topic t")), Ok(()));
    assert_eq!(remove(root, "alice All topic t"), Ok(()));
    let reader = "alice Read+DescribeConfigs topic t";
    assert_eq!(add(root, reader).and(remove(root, reader)), Ok(()));
    assert!(list(root, "alice", None).is_empty());
}

pub fn check_refusals(root: &mut Connection) {
    for (line, cause) in [
        ("alice Read+Delete topic t", "cannot be granted alone"),
        ("alice Create topic t", "cannot be granted alone"),
        ("alice Alter cluster kafka-cluster", "role root"),
        ("* Read topic t", "one user"),
        ("nobody Read topic t", "no user or application nobody"),
    ] {
        assert_fails(add(root, line), cause);
    }
    let valid = || parse("alice Read topic t").remove(0);
    assert_fails(create(root, vec![valid(), Acl { permission_type: 2, ..valid() }]), "no DENY");
    assert_fails(create(root, vec![Acl { host: "127.0.0.1".into(), ..valid() }]), "host");
    assert_fails(create(root, vec![valid(); 1001]), "1,000");
    assert!(list(root, "alice", None).is_empty());
}

pub fn check_other_roles(machine: &Machine, root: &mut Connection) {
    for line in [
        "role add shared",
        "role grant-acl shared read topic/*",
        "role grant-acl shared write transaction/a*",
        "role grant-permission shared readwrite kafka/ --prefix",
        "user grant-role alice shared",
    ] {
        machine.ok(line);
    }
    let other = "Write transaction a*";
    assert_eq!(list(root, "alice", None), ["Read topic *", other]);
    assert_fails(remove(root, "alice Read topic *"), "the role shared");
    assert_eq!(add(root, "alice Write topic *"), Ok(()));
    assert_fails(remove(root, "alice Any topic *"), "the role shared");
    assert_eq!(list(root, "alice", None), ["Read topic *", other]);
    machine.ok("user delete alice");
    machine.ok("user add alice:another");
    assert_fails(add(root, "alice Read topic t"), "the role kafka-acls.alice exists");
}

pub fn check_applications(root: &mut Connection) {
    assert_eq!(add(root, "app.shop Write topic shop.orders"), Ok(()));
    assert_fails(remove(root, "app.shop Read topic shop.*"), "owns");
    assert_fails(add(root, "app.shop Write topic shop*"), "cannot be granted alone");
    assert_eq!(add(root, "app.shop Read+Write topic log*"), Ok(()));
    assert_fails(remove(root, "app.shop Read topic log*"), "cannot be removed alone");
    assert_eq!(remove(root, "app.shop Write topic log*"), Ok(()));
    assert_eq!(list(root, "app.shop", Some("logs")), ["Read+Describe+DescribeConfigs topic log*"]);
    assert_eq!(remove(root, "app.shop Read+Describe topic log*"), Ok(()));
    assert!(list(root, "app.shop", Some("logs")).is_empty());
}
