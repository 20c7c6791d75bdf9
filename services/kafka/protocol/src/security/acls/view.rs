//! Reads roles and grants as ACLs, and writes ACLs back to them.

use std::collections::BTreeMap;
use std::fmt;

use quorate_kv::application::{Application, Edit, Grant, SEPARATORS};
use quorate_kv::{Auth, AuthChange, KeyRange, Permission, PermissionKind, ROOT};

use super::rules::{Kind, Operations, Source, granted};
use crate::code::Refusal;
use crate::security::{Plan, application, invalid, name_of};

pub const WILDCARD: &str = "*";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    pub name: String,
    pub is_prefixed: bool,
}

impl Pattern {
    fn literal(name: &str) -> Self {
        Pattern { name: name.into(), is_prefixed: false }
    }

    fn prefixed(prefix: &str) -> Self {
        if prefix.is_empty() {
            Pattern::literal(WILDCARD)
        } else {
            Pattern { name: prefix.into(), is_prefixed: true }
        }
    }

    fn prefix(&self) -> Option<&str> {
        if self.is_prefixed { Some(&self.name) } else { (self.name == WILDCARD).then_some("") }
    }

    pub fn covers(&self, name: &str) -> bool {
        self.prefix().map_or(self.name == name, |prefix| name.starts_with(prefix))
    }

    fn acl(&self, folder: &str) -> KeyRange {
        let key = format!("kafka/{folder}/{}", self.prefix().unwrap_or(&self.name));
        KeyRange::acl(key.into(), self.prefix().is_some())
    }

    /// Returns the names that an ACL covers in a folder.
    fn of_range(range: &KeyRange, folder: &str) -> Option<Pattern> {
        let name = String::from_utf8_lossy(range.key.strip_prefix(format!("kafka/{folder}/").as_bytes())?);
        [Pattern::literal(&name), Pattern::prefixed(&name)].into_iter().find(|it| it.acl(folder) == *range)
    }
}

/// Writes the pattern as a grant has it.
impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, if self.is_prefixed { WILDCARD } else { "" })
    }
}

/// A principal with a pattern of resources.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Binding {
    pub kind: Kind,
    pub pattern: Pattern,
    pub user: String,
}

impl Binding {
    /// Returns true if the principal is an application that owns all names of the pattern.
    pub fn is_owned(&self, auth: &Auth) -> bool {
        let Pattern { name, is_prefixed } = &self.pattern;
        application(auth, &self.user)
            .is_some_and(|it| it.owns(self.kind.resource(), name) && (!is_prefixed || *name != it.name))
    }
}

#[derive(Clone, Copy, Default)]
pub struct Held<'a> {
    /// What the user's own role or the application's grant allows.
    pub removable: Operations,
    /// What other permissions or the application's ownership allow.
    pub fixed: Operations,
    /// A role that contributes to `fixed`.
    pub role: Option<&'a str>,
}

pub type View<'a> = BTreeMap<Binding, Held<'a>>;

/// Returns the name of the role that holds a user's ACLs.
fn own_role(user: &str) -> String {
    format!("kafka-acls.{user}")
}

/// Returns the ACLs of the wanted users. Like Kafka's `super.users`, the role `root` is not listed.
pub fn read(auth: &Auth, is_wanted: impl Fn(&str) -> bool) -> View<'_> {
    let mut view = View::new();
    for (name, user) in auth.users().filter(|(name, _)| is_wanted(name)) {
        for role in user.roles.iter().map(|it| &**it).filter(|it| *it != ROOT) {
            for permission in auth.role(role).unwrap_or_default() {
                add_permission(&mut view, name, role, permission, role == own_role(name));
            }
            for permission in &auth.implied_acls(role) {
                add_permission(&mut view, name, role, permission, false);
            }
        }
    }
    for application in auth.applications().live() {
        let name = name_of(auth, application);
        if is_wanted(&name) {
            add_application(&mut view, &name, application);
        }
    }
    view
}

fn add_permission<'a>(
    view: &mut View<'a>,
    user: &str,
    role: &'a str,
    permission: &Permission,
    is_removable: bool,
) {
    for kind in Kind::ALL {
        for rule in kind.rules(false) {
            let folder = match rule.source {
                Source::Read(folder) if permission.kind != PermissionKind::Write => folder,
                Source::Write(folder) if permission.kind != PermissionKind::Read => folder,
                _ => continue,
            };
            let Some(pattern) = Pattern::of_range(&permission.range, folder) else { continue };
            let held = view.entry(Binding { kind, pattern, user: user.into() }).or_default();
            if is_removable {
                held.removable |= rule.allows;
            } else {
                held.fixed |= rule.allows;
                held.role = Some(role);
            }
        }
    }
}

fn add_application(view: &mut View<'_>, user: &str, application: &Application) {
    let Application { name, grants, .. } = application;
    for kind in Kind::ALL {
        let binding = |pattern| Binding { kind, pattern, user: user.into() };
        let prefixes = SEPARATORS.map(|separator| Pattern::prefixed(&format!("{name}{separator}")));
        for pattern in prefixes.into_iter().chain([Pattern::literal(name)]) {
            view.entry(binding(pattern)).or_default().fixed = kind.operations();
        }
        for Grant { pattern, privilege, .. } in grants.iter().filter(|it| it.resource == kind.resource()) {
            let pattern = pattern.strip_suffix(WILDCARD).map_or(Pattern::literal(pattern), Pattern::prefixed);
            let rules = kind
                .rules(true)
                .iter()
                .filter(|it| matches!(it.source, Source::Grant(least) if least <= *privilege));
            view.entry(binding(pattern)).or_default().removable = rules.fold(0, |all, it| all | it.allows);
        }
    }
}

/// Plans that the removable operations of a binding become `after`. After an error, the plan is unchanged.
pub fn write(auth: &Auth, binding: &Binding, after: Operations, plan: &mut Plan) -> Result<(), Refusal> {
    let Binding { kind, pattern, user } = binding;
    if let Some(application) = application(auth, user) {
        if pattern.prefix().unwrap_or(&pattern.name).contains(WILDCARD) {
            return Err(invalid("the name in an application's grant cannot contain *"));
        }
        let resource = kind.resource();
        let pattern = pattern.to_string();
        let edit = match granted(kind.rules(true), after).next_back().map(|it| it.source) {
            Some(Source::Grant(privilege)) => Edit::Grant(Grant { resource, pattern, privilege }),
            _ => Edit::Revoke { resource, pattern },
        };
        plan.edit(application, edit);
        return Ok(());
    }
    let role = prepare_role(auth, user, plan)?;
    let rules = kind.rules(false);
    let has = |source| granted(rules, after).any(|it| it.source == source);
    for rule in rules {
        let Source::Read(folder) = rule.source else { continue };
        let range = pattern.acl(folder);
        let before =
            auth.role(&role).unwrap_or_default().iter().find(|it| it.range == range).map(|it| it.kind);
        let wanted = match (has(Source::Read(folder)), has(Source::Write(folder))) {
            (true, true) => Some(PermissionKind::ReadWrite),
            (true, false) => Some(PermissionKind::Read),
            (false, true) => Some(PermissionKind::Write),
            (false, false) => None,
        };
        let role = role.clone();
        plan.users.push(match wanted {
            _ if wanted == before => continue,
            Some(kind) => AuthChange::RoleGrantPermission { role, permission: Permission { kind, range } },
            None => AuthChange::RoleRevokePermission { role, range },
        });
    }
    Ok(())
}

/// Returns a user's own role, and plans its creation if necessary.
fn prepare_role(auth: &Auth, user: &str, plan: &mut Plan) -> Result<String, Refusal> {
    let role = own_role(user);
    if auth.role(&role).is_none() {
        let creation = AuthChange::RoleAdd { name: role.clone() };
        if !plan.users.contains(&creation) {
            plan.users
                .extend([creation, AuthChange::UserGrantRole { user: user.into(), role: role.clone() }]);
        }
    } else if auth.users().any(|(name, it)| it.roles.contains(role.as_str()) != (name == user)) {
        // A change would reach other users, or give this one the rights of a deleted user of the same name.
        return Err(invalid(format!(
            "the role {role} exists, but {user} is not its only user: grant it to this user alone, or delete it"
        )));
    }
    Ok(role)
}
