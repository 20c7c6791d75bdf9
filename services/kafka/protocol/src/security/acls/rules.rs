//! Kafka's operations, and the rights of the cluster that correspond to them.

use quorate_kv::application::{Privilege, Resource};

/// A set of operations. Each is the bit at the position of its code.
pub type Operations = u32;

pub const ALL: Operations = 1 << 2;
const READ: Operations = 1 << 3;
const WRITE: Operations = 1 << 4;
const CREATE: Operations = 1 << 5;
const DELETE: Operations = 1 << 6;
const ALTER: Operations = 1 << 7;
const DESCRIBE: Operations = 1 << 8;
const DESCRIBE_CONFIGS: Operations = 1 << 10;
const ALTER_CONFIGS: Operations = 1 << 11;
pub const IDEMPOTENT_WRITE: Operations = 1 << 12;
const MANAGE: Operations = DELETE | ALTER | ALTER_CONFIGS;

/// The names of the operations, from code 2 on.
const NAMES: &str = "All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs \
                     IdempotentWrite CreateTokens DescribeTokens TwoPhaseCommit";

pub fn operation(code: i8) -> Option<Operations> {
    (2..16).contains(&code).then(|| 1 << code)
}

pub fn codes(operations: Operations) -> impl Iterator<Item = i8> {
    (2..16_i8).filter(move |code| operations & (1_u32 << *code) != 0)
}

pub fn names(operations: Operations) -> String {
    Vec::from_iter(codes(operations).filter_map(|code| NAMES.split(' ').nth(code as usize - 2))).join("+")
}

/// The kinds of resources that have ACLs, with Kafka's codes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Topic = 2,
    Group = 3,
    Transaction = 5,
}

/// Where a right is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// A role's ACL to read `FOLDER/NAME`.
    Read(&'static str),
    Write(&'static str),
    Grant(Privilege),
}

pub struct Rule {
    pub source: Source,
    /// The right is granted only if all these operations are asked for.
    pub needs: Operations,
    /// All that the right allows.
    pub allows: Operations,
}

const fn rule(source: Source, needs: Operations, includes: Operations) -> Rule {
    Rule { source, needs, allows: needs | includes }
}

const TOPICS_OF_USERS: &[Rule] = &[
    rule(Source::Read("admin"), DESCRIBE, DESCRIBE_CONFIGS),
    rule(Source::Read("topic"), READ, 0),
    rule(Source::Write("topic"), WRITE, CREATE),
    rule(Source::Write("admin"), MANAGE, CREATE),
];
const GROUPS_OF_USERS: &[Rule] = &[
    rule(Source::Read("group"), DESCRIBE, DESCRIBE_CONFIGS),
    rule(Source::Write("group"), READ, DELETE | ALTER_CONFIGS),
];
const TRANSACTIONS_OF_USERS: &[Rule] =
    &[rule(Source::Read("transaction"), DESCRIBE, 0), rule(Source::Write("transaction"), WRITE, 0)];

// A privilege includes those before it, so the rules of applications ascend.
const TOPICS_OF_APPLICATIONS: &[Rule] = &[
    rule(Source::Grant(Privilege::Read), READ, DESCRIBE | DESCRIBE_CONFIGS),
    rule(Source::Grant(Privilege::Write), READ | WRITE, 0),
    rule(Source::Grant(Privilege::Admin), READ | WRITE | MANAGE, CREATE),
];
const GROUPS_OF_APPLICATIONS: &[Rule] = &[
    rule(Source::Grant(Privilege::Read), DESCRIBE, DESCRIBE_CONFIGS),
    rule(Source::Grant(Privilege::Write), READ, DESCRIBE | DESCRIBE_CONFIGS | DELETE | ALTER_CONFIGS),
];
const TRANSACTIONS_OF_APPLICATIONS: &[Rule] = &[
    rule(Source::Grant(Privilege::Read), DESCRIBE, 0),
    rule(Source::Grant(Privilege::Write), WRITE, DESCRIBE),
];

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::Topic, Kind::Group, Kind::Transaction];

    pub fn resource(self) -> Resource {
        match self {
            Kind::Topic => Resource::Topic,
            Kind::Group => Resource::Group,
            Kind::Transaction => Resource::Transaction,
        }
    }

    pub fn rules(self, is_application: bool) -> &'static [Rule] {
        match (self, is_application) {
            (Kind::Topic, false) => TOPICS_OF_USERS,
            (Kind::Group, false) => GROUPS_OF_USERS,
            (Kind::Transaction, false) => TRANSACTIONS_OF_USERS,
            (Kind::Topic, true) => TOPICS_OF_APPLICATIONS,
            (Kind::Group, true) => GROUPS_OF_APPLICATIONS,
            (Kind::Transaction, true) => TRANSACTIONS_OF_APPLICATIONS,
        }
    }

    /// Returns the operations that `All` stands for.
    pub fn operations(self) -> Operations {
        allowed(self.rules(false), Operations::MAX)
    }
}

/// Adds the `Describe` that Kafka derives from other operations, where `DescribeConfigs` needs it.
pub fn with_implied(asked: Operations) -> Operations {
    let is_implied = asked & (READ | WRITE | DELETE | ALTER) != 0;
    if is_implied && asked & DESCRIBE_CONFIGS != 0 { asked | DESCRIBE } else { asked }
}

/// Returns the rights that are granted when these operations are asked for.
pub fn granted(rules: &[Rule], wanted: Operations) -> impl DoubleEndedIterator<Item = &Rule> {
    rules.iter().filter(move |it| it.needs & !wanted == 0)
}

/// Returns all that those rights allow.
pub fn allowed(rules: &[Rule], wanted: Operations) -> Operations {
    granted(rules, wanted).fold(0, |all, it| all | it.allows)
}

/// Lists the rights for an error message.
pub fn explain(rules: &[Rule]) -> String {
    let each = rules.iter().map(|it| match it.allows & !it.needs {
        0 => names(it.needs),
        included => format!("{} (includes {})", names(it.needs), names(included)),
    });
    Vec::from_iter(each).join(", ")
}
