//! Describes, creates and deletes ACLs (KIP-140, KIP-290).
//!
//! The cluster's rights are coarser than Kafka's operations. So all operations that a request names for one
//! principal and pattern are judged together, and are refused together if no set of rights matches them.

mod rules;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use quorate_kv::Auth;

use self::rules::{
    ALL, IDEMPOTENT_WRITE, Kind, Operations, allowed, codes, explain, names, operation, with_implied,
};
use self::view::{Binding, Held, Pattern, WILDCARD};
use super::{MAX_NAME_BYTES, Plan, application, canonical_name, invalid};
use crate::code::{Refusal, report};
use crate::messages::create_acls::RequestCreation;
use crate::messages::delete_acls::ResponseAcl as Deleted;
use crate::messages::describe_acls::{Request as Filter, ResponseAcl, ResponseResource};

/// In each field of a filter, this code matches everything.
const ANY: i8 = 1;
const CLUSTER_RESOURCE: i8 = 4;
const LAST_RESOURCE: i8 = 7;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALLOW: i8 = 3;
const USER: &str = "User:";

/// The maximum number of bindings that the filters of one deletion match.
const MAX_MATCHES: usize = 10_000;

fn pattern_type(pattern: &Pattern) -> i8 {
    if pattern.is_prefixed { PREFIXED } else { LITERAL }
}

fn expand(kind: Kind, operations: Operations) -> Operations {
    if operations == ALL { kind.operations() } else { operations }
}

fn detail(Binding { kind, pattern, user }: &Binding, operations: Operations) -> String {
    format!("{user} {} {}/{pattern}", names(operations), kind.resource().noun())
}

/// Checks a filter, and returns the user to which it is limited, if any. No user has the empty name.
fn user_of(auth: &Auth, filter: &Filter) -> Result<Option<String>, Refusal> {
    let is_known = (ANY..=LAST_RESOURCE).contains(&filter.resource_type_filter)
        && (ANY..=PREFIXED).contains(&filter.pattern_type_filter)
        && (ANY..=ALLOW).contains(&filter.permission_type)
        && (filter.operation == ANY || operation(filter.operation).is_some());
    if !is_known {
        return Err(invalid("the filter has an unknown type of resource, pattern, operation or permission"));
    }
    Ok(filter
        .principal_filter
        .as_ref()
        .map(|it| canonical_name(auth, it.strip_prefix(USER).unwrap_or_default())))
}

/// Returns the operations that a filter matches, whatever its principal. `All` matches only if it is named.
///
/// A deletion of `All` for one principal and pattern matches all that is held: it may be left from `All`.
fn matched(filter: &Filter, binding: &Binding, held: &Held<'_>, is_deletion: bool) -> Operations {
    let Binding { kind, pattern, .. } = binding;
    let is_exact = filter.principal_filter.is_some()
        && filter.resource_name_filter.is_some()
        && matches!(filter.pattern_type_filter, LITERAL | PREFIXED);
    let has_name = |name: &str| {
        if filter.pattern_type_filter == MATCH { pattern.covers(name) } else { pattern.name == name }
    };
    let is_match = [ANY, *kind as i8].contains(&filter.resource_type_filter)
        && [ANY, MATCH, pattern_type(pattern)].contains(&filter.pattern_type_filter)
        && [ANY, ALLOW].contains(&filter.permission_type)
        && filter.resource_name_filter.as_deref().is_none_or(has_name)
        && filter.host_filter.as_ref().is_none_or(|host| host == WILDCARD);
    let operations = held.removable | held.fixed;
    match operation(filter.operation) {
        _ if !is_match => 0,
        Some(ALL) if operations == kind.operations() => ALL,
        Some(ALL) if is_deletion && is_exact => operations,
        asked => operations & asked.unwrap_or(Operations::MAX),
    }
}

pub fn describe(auth: &Auth, filter: &Filter) -> Result<Vec<ResponseResource>, Refusal> {
    let user = user_of(auth, filter)?;
    let view = view::read(auth, |name| user.as_ref().is_none_or(|it| it == name));
    let mut resources: BTreeMap<(Kind, &Pattern), Vec<ResponseAcl>> = BTreeMap::new();
    for (binding, held) in &view {
        for operation in codes(matched(filter, binding, held, false)) {
            let principal = format!("{USER}{}", binding.user);
            let acl = ResponseAcl { principal, host: WILDCARD.into(), operation, permission_type: ALLOW };
            resources.entry((binding.kind, &binding.pattern)).or_default().push(acl);
        }
    }
    let resources = resources.into_iter().map(|((kind, pattern), acls)| ResponseResource {
        resource_type: kind as i8,
        resource_name: pattern.name.clone(),
        pattern_type: pattern_type(pattern),
        acls,
    });
    Ok(resources.collect())
}

/// Checks a new ACL. Returns `None` for one that every user has.
fn parse(auth: &Auth, acl: &RequestCreation) -> Result<Option<(Binding, Operations)>, Refusal> {
    let require = |holds: bool, why: &str| if holds { Ok(()) } else { Err(invalid(why)) };
    require(acl.permission_type == ALLOW, "rights can only allow, so there is no DENY")?;
    require(acl.host == WILDCARD, "rights do not depend on the client's address, so the host must be *")?;
    require(matches!(acl.pattern_type, LITERAL | PREFIXED), "a pattern is literal or prefixed")?;
    let name = &acl.resource_name;
    let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    require(is_valid, "the name of a resource has 1 to 249 bytes, and no control characters")?;
    let user = acl.principal.strip_prefix(USER).filter(|it| *it != WILDCARD);
    let user =
        user.ok_or_else(|| invalid("a principal is one user, User:NAME, or an application, User:app.NAME"))?;
    if auth.user(user).is_none() && application(auth, user).is_none() {
        return Err(invalid(format!("there is no user or application {user:.250}: create it first")));
    }
    let asked = operation(acl.operation).ok_or_else(|| invalid("the operation is unknown"))?;
    let Some(kind) = Kind::ALL.into_iter().find(|it| *it as i8 == acl.resource_type) else {
        let why =
            "only topics, groups and transactional ids have ACLs. The role root administers the cluster";
        return require((acl.resource_type, asked) == (CLUSTER_RESOURCE, IDEMPOTENT_WRITE), why)
            .map(|()| None);
    };
    let pattern = Pattern { name: name.clone(), is_prefixed: acl.pattern_type == PREFIXED };
    Ok(Some((Binding { kind, pattern, user: canonical_name(auth, user) }, expand(kind, asked))))
}

/// Returns a result for each ACL. If one is invalid, none is created: it may be a DENY that limits another.
pub fn create(auth: &Auth, acls: &[RequestCreation], plan: &mut Plan) -> Vec<Result<(), Refusal>> {
    let parsed = match acls.iter().map(|acl| parse(auth, acl)).collect::<Result<Vec<_>, _>>() {
        Ok(parsed) => parsed,
        Err(refusal) => return vec![Err(refusal); acls.len()],
    };
    let mut asked: BTreeMap<&Binding, Operations> = BTreeMap::new();
    for (binding, operations) in parsed.iter().flatten() {
        *asked.entry(binding).or_default() |= operations;
    }
    let users = BTreeSet::from_iter(asked.keys().map(|it| it.user.as_str()));
    let view = view::read(auth, |name| users.contains(name));
    let results = BTreeMap::from_iter(asked.into_iter().map(|(binding, operations)| {
        (binding, add(auth, binding, view.get(binding).copied().unwrap_or_default(), operations, plan))
    }));
    parsed.iter().map(|it| it.as_ref().map_or(Ok(()), |(binding, _)| results[binding].clone())).collect()
}

fn add(
    auth: &Auth,
    binding: &Binding,
    held: Held<'_>,
    asked: Operations,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    if binding.is_owned(auth) && asked & !binding.kind.operations() == 0 {
        return Ok(());
    }
    let rules = binding.kind.rules(application(auth, &binding.user).is_some());
    let after = allowed(rules, with_implied(held.removable | asked));
    let missing = asked & !(after | held.fixed);
    if missing != 0 {
        let what = detail(binding, missing);
        return Err(invalid(format!("{what} cannot be granted alone. The rights are: {}", explain(rules))));
    }
    if after != held.removable {
        view::write(auth, binding, after, plan)?;
        plan.events.push(("acl add", detail(binding, after & !held.removable)));
    }
    Ok(())
}

/// Returns the ACLs that each filter has matched, each with the result of its deletion.
pub fn delete(auth: &Auth, filters: &[Filter], plan: &mut Plan) -> Vec<Result<Vec<Deleted>, Refusal>> {
    let view = view::read(auth, |_| true);
    let mut asked: BTreeMap<&Binding, Operations> = BTreeMap::new();
    let mut room = MAX_MATCHES;
    let matches = Vec::from_iter(filters.iter().map(|filter| {
        let user = user_of(auth, filter)?;
        let own = view.iter().filter(|(binding, _)| user.as_ref().is_none_or(|it| *it == binding.user));
        let found = Vec::from_iter(
            own.map(|(it, held)| (it, matched(filter, it, held, true))).filter(|it| it.1 != 0),
        );
        room = room.checked_sub(found.len()).ok_or_else(|| invalid("the filters match over 10,000 ACLs"))?;
        for &(binding, operations) in &found {
            *asked.entry(binding).or_default() |= expand(binding.kind, operations);
        }
        Ok::<_, Refusal>(found)
    }));
    let results = BTreeMap::from_iter(
        asked
            .into_iter()
            .map(|(binding, operations)| (binding, remove(auth, binding, view[binding], operations, plan))),
    );
    let answer = |(binding, operations): (&Binding, Operations)| {
        Vec::from_iter(codes(operations).map(|operation| {
            let checked = check_removable(binding, view[binding], expand(binding.kind, 1_u32 << operation));
            let (error, message) = report(checked.and(results[binding].clone()));
            Deleted {
                error,
                message,
                resource_type: binding.kind as i8,
                resource_name: binding.pattern.name.clone(),
                pattern_type: pattern_type(&binding.pattern),
                principal: format!("{USER}{}", binding.user),
                host: WILDCARD.into(),
                operation,
                permission_type: ALLOW,
            }
        }))
    };
    matches.into_iter().map(|found| found.map(|it| it.into_iter().flat_map(answer).collect())).collect()
}

/// Refuses the operations that the principal keeps after a removal.
fn check_removable(binding: &Binding, held: Held<'_>, asked: Operations) -> Result<(), Refusal> {
    let kept = asked & held.fixed;
    if kept == 0 {
        return Ok(());
    }
    let what = detail(binding, kept);
    Err(invalid(match held.role {
        Some(role) => format!("{what} comes from the role {role}: change that with `quorate role`"),
        None => format!("{what} cannot be removed, because the application owns these names"),
    }))
}

/// Removes operations from the user's own role or from the application's grant.
fn remove(
    auth: &Auth,
    binding: &Binding,
    held: Held<'_>,
    asked: Operations,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    let asked = with_implied(asked) & held.removable;
    if asked == 0 {
        return Ok(());
    }
    let what = detail(binding, asked);
    let rules = binding.kind.rules(application(auth, &binding.user).is_some());
    let after = allowed(rules, held.removable & !asked);
    let lost = held.removable & !after;
    if after & asked != 0 || rules.iter().any(|it| it.needs & lost & !asked != 0) {
        return Err(invalid(format!("{what} cannot be removed alone. The rights are: {}", explain(rules))));
    }
    view::write(auth, binding, after, plan)?;
    plan.events.push(("acl remove", detail(binding, lost)));
    Ok(())
}
