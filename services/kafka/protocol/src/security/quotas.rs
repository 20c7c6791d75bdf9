//! Describes and changes the quotas of applications as Kafka's client quotas (KIP-546).
//!
//! None of them means the same as one of Kafka's, so they have keys of their own, and Kafka's are refused.

use std::collections::BTreeSet;

use quorate_kv::Auth;
use quorate_kv::application::{Edit, Quota};

use super::{Plan, application, canonical_name, invalid, name_of};
use crate::code::{Code, Refusal};
use crate::messages::alter_client_quotas::{Entity, RequestEntry, RequestOp};
use crate::messages::describe_client_quotas::{Request, RequestComponent, ResponseEntry, ResponseValue};

const USER: &str = "user";

/// The ways in which a filter matches the name of an entity.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

fn values(quota: Quota) -> Vec<ResponseValue> {
    let all = [
        ("request_rate", f64::from(quota.rate)),
        ("connections", f64::from(quota.connections)),
        ("partitions", f64::from(quota.partitions)),
        ("storage_bytes", quota.bytes as f64),
    ];
    all.into_iter()
        .filter(|it| it.1 > 0.0)
        .map(|(key, value)| ResponseValue { key: key.into(), value })
        .collect()
}

fn set(quota: &mut Quota, RequestOp { key, value, remove }: &RequestOp) -> Result<(), Refusal> {
    let number = |max: u64| match *value {
        _ if *remove => Ok(0),
        value if value.fract() == 0.0 && (1.0..=max as f64).contains(&value) => Ok(value as u64),
        _ => Err(invalid(format!("{key} is a whole number from 1 to {max}"))),
    };
    match &**key {
        "request_rate" => quota.rate = number(u32::MAX.into())? as u32,
        "connections" => quota.connections = number(u32::MAX.into())? as u32,
        "partitions" => quota.partitions = number(u32::MAX.into())? as u32,
        "storage_bytes" => quota.bytes = number(u64::MAX)?,
        _ => {
            return Err(invalid(format!(
                "there is no quota {key:.100}: an application has request_rate, connections, partitions and \
                 storage_bytes. See `quorate app set`"
            )));
        }
    }
    Ok(())
}

fn check_filter(components: &[RequestComponent]) -> Result<(), Refusal> {
    let mut types = BTreeSet::new();
    for RequestComponent { entity_type, match_type, name } in components {
        if entity_type.is_empty() || !types.insert(entity_type.as_str()) {
            return Err(invalid("the filter has an empty or repeated type of entity"));
        }
        if !matches!(entity_type.as_str(), USER | "client-id" | "ip") {
            return Err(Refusal::new(Code::UNSUPPORTED_VERSION, "an entity is a user, client-id or ip"));
        }
        if !matches!((*match_type, name), (EXACT, Some(_)) | (DEFAULT | ANY, None)) {
            return Err(invalid(
                "a filter has a name if it matches exactly, and none if it matches any or the default",
            ));
        }
    }
    if types.contains("ip") && types.len() > 1 {
        return Err(invalid("a filter cannot combine ip with user or client-id"));
    }
    Ok(())
}

pub fn describe(
    auth: &Auth,
    Request { components, strict }: &Request,
) -> Result<Vec<ResponseEntry>, Refusal> {
    check_filter(components)?;
    let asked = match &components[..] {
        [] if !strict => None,
        [only] if only.entity_type == USER && only.match_type != DEFAULT => only.name.as_ref(),
        _ => return Ok(Vec::new()),
    };
    let entries = auth.applications().live().filter_map(|application| {
        let name = name_of(auth, application);
        let is_asked = asked.is_none_or(|it| canonical_name(auth, it) == name);
        is_asked.then(|| ResponseEntry {
            entity: vec![Entity { entity_type: USER.into(), name: asked.cloned().or(Some(name)) }],
            values: values(application.quota),
        })
    });
    Ok(entries.filter(|it| !it.values.is_empty()).collect())
}

pub fn alter(auth: &Auth, entries: &[RequestEntry], plan: &mut Plan) -> Vec<Result<(), Refusal>> {
    let mut seen = BTreeSet::new();
    let results = entries.iter().map(|RequestEntry { entity, ops }| {
        let found = match &entity[..] {
            [Entity { entity_type, name: Some(name) }] if entity_type == USER => application(auth, name),
            _ => None,
        };
        let application = found.ok_or_else(|| {
            invalid("only applications have quotas, each as the user app.NAME. See `quorate app set`")
        })?;
        if !seen.insert(application.id) || BTreeSet::from_iter(ops.iter().map(|it| &it.key)).len() < ops.len()
        {
            return Err(invalid("the request names an application or one of its quotas twice"));
        }
        let mut quota = application.quota;
        ops.iter().try_for_each(|op| set(&mut quota, op))?;
        if quota != application.quota {
            let shown =
                ops.iter().map(|it| format!(" {}={}", it.key, if it.remove { 0.0 } else { it.value }));
            plan.events.push(("app set", application.name.clone() + &String::from_iter(shown)));
            plan.edit(application, Edit::Quota(quota));
        }
        Ok(())
    });
    results.collect()
}
