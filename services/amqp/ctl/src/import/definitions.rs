//! Reads RabbitMQ's definitions file: that of a whole broker, or of one virtual host.

use std::collections::BTreeSet;

use quorate_api::proto::quorate as pb;
use serde_json::{Map, Value};

use super::policies::{self, Policy, QuorumQueue};
use super::releases::Release;
use crate::virtual_host::listed_name;

const SECTIONS: [&str; 5] = ["exchanges", "queues", "bindings", "policies", "parameters"];
const EXCHANGE_TYPES: [&str; 5] = ["direct", "fanout", "topic", "headers", "x-delayed-message"];
const STANDARD_EXCHANGES: [&str; 5] = ["amq.direct", "amq.fanout", "amq.topic", "amq.headers", "amq.match"];

/// What a file means for one virtual host.
#[derive(Debug, Default)]
pub struct Plan {
    pub definitions: pb::QueueDefineRequest,
    /// Each names a definition that is left out, and says why.
    pub unsupported: Vec<String>,
    pub lacks_policies: bool,
    /// The highest number of replicas that a policy asks for, and the name of that policy.
    pub replicas: Option<(u64, String)>,
    pub users: usize,
}

/// An item of a section.
#[derive(Clone, Copy)]
struct Item<'a> {
    section: &'static str,
    index: usize,
    fields: &'a Value,
}

impl<'a> Item<'a> {
    /// Returns `default` if the field is absent or null.
    fn get<T>(
        self,
        name: &str,
        expected: &str,
        default: Option<T>,
        convert: fn(&'a Value) -> Option<T>,
    ) -> Result<T, String> {
        let value = self.fields.get(name).filter(|value| !value.is_null());
        let why = || format!("{}[{}].{name} must be {expected}", self.section, self.index);
        value.map_or(default, convert).ok_or_else(why)
    }

    fn text(self, name: &str) -> Result<&'a str, String> {
        self.get(name, "a string", None, Value::as_str)
    }

    fn text_or(self, name: &str, default: &'a str) -> Result<&'a str, String> {
        self.get(name, "a string", Some(default), Value::as_str)
    }

    fn flag_or(self, name: &str, default: bool) -> Result<bool, String> {
        self.get(name, "true or false", Some(default), Value::as_bool)
    }

    /// Some releases of RabbitMQ write an empty object as an empty array.
    fn object(self, name: &str) -> Result<Map<String, Value>, String> {
        self.get(name, "an object", Some(Map::new()), |value| match value {
            Value::Array(items) => items.is_empty().then(Map::new),
            value => value.as_object().cloned(),
        })
    }

    fn queue_type(self) -> &'a str {
        self.fields["arguments"]["x-queue-type"]
            .as_str()
            .or(self.fields["type"].as_str())
            .unwrap_or("classic")
    }

    fn arguments(self) -> Result<String, String> {
        self.object("arguments").map(|fields| Value::Object(fields).to_string())
    }
}

fn items<'a>(file: &'a Value, section: &'static str) -> Result<Vec<Item<'a>>, String> {
    match &file[section] {
        Value::Null => Ok(Vec::new()),
        Value::Array(all) => {
            Ok(all.iter().enumerate().map(|(index, fields)| Item { section, index, fields }).collect())
        }
        _ => Err(format!("{section} must be an array")),
    }
}

/// RabbitMQ, too, does not import the exchanges that it declares itself.
fn is_built_in(exchange: &str) -> bool {
    exchange.is_empty() || exchange.starts_with("amq.")
}

/// Returns the virtual host to import, or `None` if the file names none.
fn choose<'a>(file: &'a Value, target: &str, from: Option<&str>) -> Result<Option<&'a str>, String> {
    let mut declared = BTreeSet::new();
    for item in items(file, "vhosts")? {
        declared.insert(item.text("name")?);
    }
    let mut used = BTreeSet::new();
    for section in SECTIONS {
        let is_own = |item: &&Item| section != "exchanges" || !item.text("name").is_ok_and(is_built_in);
        used.extend(
            items(file, section)?.iter().filter(is_own).filter_map(|item| item.fields["vhost"].as_str()),
        );
    }
    let all = &declared | &used;
    // Nearly every broker has an unused `/`, so those with definitions go first.
    let candidates = if used.is_empty() { &all } else { &used };
    let chosen = match from {
        Some(from) => all.get(from),
        None if candidates.len() <= 1 => return Ok(candidates.first().copied()),
        None => candidates.iter().find(|name| listed_name(name) == target),
    };
    chosen.copied().map(Some).ok_or_else(|| match all.is_empty() {
        true => "the file has the definitions of one virtual host, so leave out --from".into(),
        false => {
            format!("choose one of its virtual hosts with --from: {:.500}", Vec::from_iter(all).join(", "))
        }
    })
}

impl Plan {
    /// `target` is the name of the virtual host that gets the definitions, and `from` that in the file.
    pub fn parse(bytes: &[u8], target: &str, from: Option<&str>) -> Result<Plan, String> {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        let file: Value =
            serde_json::from_slice(bytes).map_err(|error| format!("it is not JSON: {error}"))?;
        if SECTIONS.iter().chain(&["vhosts"]).all(|section| file.get(section).is_none()) {
            return Err(
                "it is not a definitions file of RabbitMQ: it has no queues, exchanges or policies".into()
            );
        }
        let chosen = choose(&file, target, from)?;
        let section = |name| {
            let is_chosen = |item: &Item| item.fields["vhost"].as_str().is_none_or(|it| Some(it) == chosen);
            items(&file, name).map(|all| all.into_iter().filter(is_chosen))
        };
        let mut plan = Plan { users: items(&file, "users")?.len(), ..Plan::default() };
        let described = items(&file, "vhosts")?.into_iter().find(|it| it.fields["name"].as_str() == chosen);
        plan.check_virtual_host(described.map_or(&file, |it| it.fields));
        let mut left_out = LeftOut::default();
        section("exchanges")?.try_for_each(|item| plan.add_exchange(item, &mut left_out))?;
        section("queues")?.try_for_each(|item| plan.add_queue(item, Release::of(&file), &mut left_out))?;
        section("bindings")?.try_for_each(|item| plan.add_binding(item, &left_out))?;
        let policies = section("policies")?.map(policy).collect::<Result<Vec<_>, _>>()?;
        let quorum =
            section("queues")?.filter(|item| item.queue_type() == "quorum").map(|item| QuorumQueue {
                name: item.fields["name"].as_str().unwrap_or_default(),
                overflow: &item.fields["arguments"]["x-overflow"],
            });
        let (defaults, refused) = policies::translate(&policies, &Vec::from_iter(quorum));
        plan.definitions.defaults = defaults;
        plan.replicas = policies.iter().filter_map(|it| Some((it.replicas()?, it.name.into()))).max();
        plan.lacks_policies = !refused.is_empty();
        plan.unsupported.extend(refused);
        for item in section("queues")? {
            plan.check_dead_letters(
                "queue",
                item,
                &item.fields["arguments"]["x-dead-letter-exchange"],
                &left_out,
            )?;
        }
        for item in section("policies")? {
            plan.check_dead_letters(
                "policy",
                item,
                &item.fields["definition"]["dead-letter-exchange"],
                &left_out,
            )?;
        }
        for item in section("parameters")? {
            let [component, name] = [item.text("component")?, item.text("name")?];
            plan.unsupported.push(format!("parameter '{name}': '{component}' is not supported"));
        }
        Ok(plan)
    }

    /// Names the queues and the policy that ask for more than the virtual host's `replicas`. Such a queue
    /// loses that argument.
    pub fn check_replicas(&mut self, replicas: usize) {
        for queue in &mut self.definitions.queues {
            let Ok(Value::Object(mut arguments)) = serde_json::from_str(&queue.arguments) else { continue };
            for name in ["x-quorum-initial-group-size", "x-quorum-target-group-size"] {
                if arguments.get(name).and_then(Value::as_u64) > Some(replicas as u64) {
                    arguments.remove(name);
                    queue.arguments = Value::Object(arguments.clone()).to_string();
                    self.unsupported.push(format!(
                        "queue '{}': its {name}, since the virtual host has fewer replicas ({replicas})",
                        queue.name
                    ));
                }
            }
        }
        if let Some((wanted, name)) = self.replicas.take_if(|(wanted, _)| *wanted > replicas as u64) {
            self.unsupported.push(format!(
                "policy '{name}': its {wanted} replicas, since the virtual host has {replicas}"
            ));
        }
    }

    fn check_virtual_host(&mut self, fields: &Value) {
        let kind =
            fields["default_queue_type"].as_str().or(fields["metadata"]["default_queue_type"].as_str());
        if let Some(kind) = kind.filter(|kind| !matches!(*kind, "classic" | "undefined")) {
            self.unsupported.push(format!(
                "the default queue type '{kind}': clients that declare such queues must name x-queue-type"
            ));
        }
    }

    fn check_dead_letters(
        &mut self,
        kind: &str,
        item: Item,
        exchange: &Value,
        left_out: &LeftOut,
    ) -> Result<(), String> {
        if let Some(exchange) = exchange.as_str().filter(|name| left_out.has_exchange(name)) {
            let name = item.text("name")?;
            self.unsupported
                .push(format!("dead letters of {kind} '{name}': without '{exchange}' they reach no queue"));
        }
        Ok(())
    }

    fn add_exchange<'a>(&mut self, item: Item<'a>, left_out: &mut LeftOut<'a>) -> Result<(), String> {
        let name = item.text("name")?;
        let kind = item.text("type")?;
        if is_built_in(name) {
            return Ok(());
        }
        if !EXCHANGE_TYPES.contains(&kind) {
            left_out.exchanges.insert(name);
            self.unsupported.push(format!("exchange '{name}': the type '{kind}' is not supported"));
            return Ok(());
        }
        self.definitions.exchanges.push(pb::ExchangeDefinition {
            name: name.into(),
            kind: kind.into(),
            durable: item.flag_or("durable", true)?,
            auto_delete: item.flag_or("auto_delete", false)?,
            internal: item.flag_or("internal", false)?,
            arguments: item.arguments()?,
        });
        Ok(())
    }

    fn add_queue<'a>(
        &mut self,
        item: Item<'a>,
        release: Release,
        left_out: &mut LeftOut<'a>,
    ) -> Result<(), String> {
        let name = item.text("name")?;
        let kind = item.queue_type();
        let why = match kind {
            _ if name.starts_with("amq.") => "names that begin with 'amq.' are reserved".into(),
            "classic" | "quorum" => {
                let mut arguments = item.object("arguments")?;
                let lacking = release.adapt(&mut arguments, kind == "quorum");
                self.unsupported.extend(lacking.iter().map(|what| format!("queue '{name}': {what}")));
                self.definitions.queues.push(pb::QueueDefinition {
                    name: name.into(),
                    durable: item.flag_or("durable", true)?,
                    auto_delete: item.flag_or("auto_delete", false)?,
                    arguments: Value::Object(arguments).to_string(),
                });
                return Ok(());
            }
            _ => format!("the type '{kind}' is not supported"),
        };
        left_out.queues.insert(name);
        self.unsupported.push(format!("queue '{name}': {why}"));
        Ok(())
    }

    fn add_binding(&mut self, item: Item, left_out: &LeftOut) -> Result<(), String> {
        let source = item.text("source")?;
        let destination = item.text("destination")?;
        let to_exchange =
            item.get("destination_type", "\"queue\" or \"exchange\"", Some(false), |value| {
                [("queue", false), ("exchange", true)].iter().find(|(name, _)| value == name).map(|it| it.1)
            })?;
        let lacks_destination = if to_exchange {
            left_out.has_exchange(destination)
        } else {
            left_out.queues.contains(destination)
        };
        if left_out.has_exchange(source) || lacks_destination {
            let missing = if lacks_destination { destination } else { source };
            self.unsupported
                .push(format!("binding from '{source}' to '{destination}': it needs '{missing}'"));
        } else if !source.is_empty() {
            self.definitions.bindings.push(pb::BindingDefinition {
                source: source.into(),
                destination: destination.into(),
                to_exchange,
                routing_key: item.text_or("routing_key", "")?.into(),
                arguments: item.arguments()?,
            });
        }
        Ok(())
    }
}

/// The names of what bindings cannot refer to.
#[derive(Default)]
struct LeftOut<'a> {
    exchanges: BTreeSet<&'a str>,
    queues: BTreeSet<&'a str>,
}

impl LeftOut<'_> {
    fn has_exchange(&self, name: &str) -> bool {
        self.exchanges.contains(name) || name.starts_with("amq.") && !STANDARD_EXCHANGES.contains(&name)
    }
}

fn policy(item: Item<'_>) -> Result<Policy<'_>, String> {
    Ok(Policy {
        name: item.text("name")?,
        pattern: item.text("pattern")?,
        applies_to: item.text_or("apply-to", "all")?,
        priority: item.get("priority", "an integer", Some(0), Value::as_i64)?,
        definition: item.object("definition")?,
    })
}
