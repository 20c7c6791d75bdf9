//! `DescribeConfigs`, `AlterConfigs` and `IncrementalAlterConfigs`. Topics have settings that can be changed.
//! Brokers report the few settings that tools ask for, and the limits of shards. Those are changed like
//! Kafka's cluster-wide defaults, at the broker with the empty name.

use quorate_streams::limits::{Limit, Limits};
use quorate_streams::settings::{self, Edit, Settings, Values};
use quorate_streams::{CatalogChange, check_topic_name};

use super::Call;
use super::lookup::{Key, Topics};
use super::topics::refuse_duplicates;
use crate::code::{Code, Refusal, report};
use crate::messages::describe_configs::{ResponseConfig, ResponseResult, ResponseSynonym};
use crate::messages::{alter_configs, describe_configs, incremental_alter_configs};
use crate::rights::Right;

/// Kafka's codes for the type of resource whose settings a request reads or changes.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Kafka's codes for the source of a setting's value: set for this topic or for all brokers, or the default.
const SET_FOR_TOPIC: i8 = 1;
const SET_FOR_BROKERS: i8 = 3;
const DEFAULT: i8 = 5;

/// The memory that the description of one topic takes until it is encoded.
const DESCRIPTION_BYTES: usize = 8 << 10;

const UNCHANGEABLE: &str =
    "only the settings of topics, and shard.max.* as a default of all brokers, can be changed";

/// The type and the name of a resource.
type Resource<'a> = (i8, &'a str);

type Edits = Result<Vec<(String, Edit)>, Refusal>;

const ALL_BROKERS: Resource<'static> = (BROKER, "");

pub(super) fn source_of(settings: &Settings, name: &str) -> i8 {
    if settings.is_set(name) { SET_FOR_TOPIC } else { DEFAULT }
}

fn type_of(values: Values) -> i8 {
    match values {
        Values::Boolean => 1,
        Values::OneOf(_) => 2,
        Values::Int(_) => 3,
        Values::Long(_) => 5,
        Values::Ratio => 6,
        Values::ListOf(_) => 7,
    }
}

fn invalid_request(why: &str) -> Refusal {
    Refusal::new(Code::INVALID_REQUEST, why)
}

impl Call<'_> {
    pub(super) async fn describe_configs(
        &self,
        request: describe_configs::Request,
    ) -> describe_configs::Response {
        let known = self.recent_topics().await;
        let limits =
            match self.rights.is_known() && request.resources.iter().any(|it| it.resource_type == BROKER) {
                true => self.service.streams.limits().await,
                false => Ok(Limits::default()),
            };
        let bytes = request.resources.len() * DESCRIPTION_BYTES;
        let lease = self.service.budgets.bulk.acquire(&self.peer.client, bytes).await;
        let results = request.resources.iter().map(|asked| {
            let mut configs = match (&lease, asked.resource_type) {
                (Err(exhausted), _) => Err(Refusal::new(Code::REQUEST_TIMED_OUT, exhausted.to_string())),
                (_, TOPIC) => topic_configs(&known, &asked.resource_name, request.include_synonyms),
                (_, BROKER) if self.rights.is_known() => match &limits {
                    Ok(limits) => self.broker_configs(&known, &asked.resource_name, limits),
                    Err(error) => Err(Refusal::new(Code::REQUEST_TIMED_OUT, error.to_string())),
                },
                (_, BROKER) => Err(Code::CLUSTER_AUTHORIZATION_FAILED.into()),
                _ => Err(invalid_request("only topics and brokers have settings")),
            };
            let keys = asked.configuration_keys.as_ref().filter(|keys| !keys.is_empty());
            let mut listed = configs.as_mut().map(std::mem::take).unwrap_or_default();
            listed.retain(|config| keys.is_none_or(|keys| keys.contains(&config.name)));
            let (error, message) = report(configs);
            let resource_name = asked.resource_name.clone();
            ResponseResult {
                error,
                message,
                resource_type: asked.resource_type,
                resource_name,
                configs: listed,
            }
        });
        describe_configs::Response { results: results.collect(), throttle_ms: 0 }
    }

    /// Returns a broker's settings. An empty `name` asks for the cluster-wide overrides.
    fn broker_configs(
        &self,
        known: &Topics<'_>,
        name: &str,
        limits: &Limits,
    ) -> Result<Vec<ResponseConfig>, Refusal> {
        // Brokers are numbered from 1 without gaps, so the highest id equals their count. The id 0 is valid
        // too: a member uses it until the catalog has given it a number.
        if !name.is_empty() && !name.parse().is_ok_and(|id: usize| id <= known.catalog.brokers.len()) {
            return Err(invalid_request("there is no such broker"));
        }
        let replicas = self.service.streams.volumes().host().directory().default_replicas().to_string();
        let creates_topics = self.service.options.creates_topics.to_string();
        let all = [
            ("auto.create.topics.enable", &*creates_topics, Values::Boolean),
            ("default.replication.factor", &replicas, Values::Int(1)),
            ("delete.topic.enable", "true", Values::Boolean),
            ("log.cleanup.policy", "delete", Values::ListOf(&[])),
            ("log.retention.hours", "168", Values::Int(1)),
            ("message.max.bytes", "1048588", Values::Int(0)),
            ("min.insync.replicas", "1", Values::Int(1)),
            ("num.partitions", "1", Values::Int(1)),
            ("offsets.retention.minutes", "10080", Values::Int(1)),
        ];
        let config = |(name, value, values): (&str, &str, Values)| ResponseConfig {
            name: name.into(),
            value: Some(value.into()),
            read_only: true,
            config_source: DEFAULT,
            config_type: type_of(values),
            ..ResponseConfig::default()
        };
        let of_limit = |limit: Limit| ResponseConfig {
            read_only: false,
            config_source: if limits.get(limit) == limit.default_value() { DEFAULT } else { SET_FOR_BROKERS },
            ..config((limit.name(), &limits.get(limit).to_string(), Values::Long(1)))
        };
        let all = all.into_iter().map(config).chain(Limit::ALL.map(of_limit));
        Ok(all.filter(|it| !name.is_empty() || it.config_source != DEFAULT).collect())
    }

    /// Applies the edits of each resource, unless `is_dry`. If `is_replacing`, all other settings are reset.
    async fn alter(
        &self,
        asked: Vec<(Resource<'_>, Edits)>,
        is_replacing: bool,
        is_dry: bool,
    ) -> Vec<Result<(), Refusal>> {
        let known = self.recent_topics().await;
        let changes = asked.iter().map(|(it, edits)| configure(&known, *it, edits.clone(), is_replacing));
        let mut results = self.change_catalog(changes.collect(), is_dry).await;
        for (result, (resource, edits)) in results.iter_mut().zip(asked) {
            let names = String::from_iter(edits.iter().flatten().map(|(name, edit)| match edit {
                Edit::Set(value) => format!(" {name}={value}"),
                _ => format!(" {name}"),
            }));
            if resource == ALL_BROKERS {
                *result = self.alter_limits(edits, is_replacing, is_dry).await;
            }
            if !is_dry {
                self.record("topic set", &format!("{}{names}", resource.1), report(result.clone()).0);
            }
        }
        results
    }

    async fn alter_limits(&self, edits: Edits, is_replacing: bool, is_dry: bool) -> Result<(), Refusal> {
        if !self.rights.is_root() {
            return Err(Code::CLUSTER_AUTHORIZATION_FAILED.into());
        }
        let reset = Limit::ALL.into_iter().filter(|_| is_replacing);
        let mut values = Vec::from_iter(reset.map(|limit| (limit, limit.default_value())));
        for (name, edit) in edits? {
            let limit = Limit::ALL.into_iter().find(|limit| limit.name() == name);
            let limit = limit.ok_or_else(|| invalid_request(UNCHANGEABLE))?;
            let value = match edit {
                Edit::Reset => Some(limit.default_value()),
                Edit::Set(text) => text.trim().parse().ok().filter(|it| (1..=i64::MAX as u64).contains(it)),
                Edit::Append(_) | Edit::Subtract(_) => None,
            };
            let invalid = || Refusal::new(Code::INVALID_CONFIG, format!("{name} must be a positive number"));
            values.push((limit, value.ok_or_else(invalid)?));
        }
        let streams = &self.service.streams;
        if !streams.can_set_limits() {
            return Err(invalid_request(
                "changing a limit needs release 0.5 on all members: see `quorate upgrade`",
            ));
        }
        if is_dry { Ok(()) } else { Ok(streams.set_limits(values).await?) }
    }

    pub(super) async fn alter_configs(&self, request: alter_configs::Request) -> alter_configs::Response {
        use alter_configs::{RequestConfig, RequestResource, Response, ResponseResult};
        let changes = request.resources.iter().map(|asked| {
            let edit =
                |config: &RequestConfig| Ok((config.name.clone(), edit_of(0, config.value.as_deref())?));
            let edits = asked.configs.iter().map(edit).collect();
            ((asked.resource_type, &*asked.resource_name), edits)
        });
        let results = self.alter(changes.collect(), true, request.validate_only).await;
        let answer = |(RequestResource { resource_type, resource_name, .. }, result)| {
            let (error, message) = report(result);
            ResponseResult { error, message, resource_type, resource_name }
        };
        Response { results: request.resources.into_iter().zip(results).map(answer).collect(), throttle_ms: 0 }
    }

    pub(super) async fn incremental_alter_configs(
        &self,
        request: incremental_alter_configs::Request,
    ) -> incremental_alter_configs::Response {
        use incremental_alter_configs::{RequestConfig, RequestResource, Response, ResponseResult};
        let changes = request.resources.iter().map(|asked| {
            let edit = |it: &RequestConfig| {
                Ok((it.name.clone(), edit_of(it.config_operation, it.value.as_deref())?))
            };
            let edits = asked.configs.iter().map(edit).collect();
            ((asked.resource_type, &*asked.resource_name), edits)
        });
        let results = self.alter(changes.collect(), false, request.validate_only).await;
        let answer = |(RequestResource { resource_type, resource_name, .. }, result)| {
            let (error, message) = report(result);
            ResponseResult { error, message, resource_type, resource_name }
        };
        Response { results: request.resources.into_iter().zip(results).map(answer).collect(), throttle_ms: 0 }
    }
}

fn topic_configs(known: &Topics<'_>, name: &str, has_synonyms: bool) -> Result<Vec<ResponseConfig>, Refusal> {
    check_topic_name(name).map_err(|why| Refusal::new(Code::INVALID_TOPIC_EXCEPTION, why))?;
    let own = &known.topic(Key::Name(name), Right::Describe)?.settings;
    let config = |setting: &settings::Setting| {
        let value = Some(own.get(setting.name).to_owned());
        let config_source = source_of(own, setting.name);
        let synonym =
            || ResponseSynonym { name: setting.name.into(), value: value.clone(), source: config_source };
        ResponseConfig {
            name: setting.name.into(),
            synonyms: (has_synonyms && own.is_set(setting.name)).then(synonym).into_iter().collect(),
            value,
            config_source,
            config_type: type_of(setting.values),
            ..ResponseConfig::default()
        }
    };
    Ok(settings::ALL.iter().map(config).collect())
}

fn edit_of(operation: i8, value: Option<&str>) -> Result<Edit, Refusal> {
    match (operation, value.map(String::from)) {
        (1, _) => Ok(Edit::Reset),
        (0, Some(value)) => Ok(Edit::Set(value)),
        (2, Some(value)) => Ok(Edit::Append(value)),
        (3, Some(value)) => Ok(Edit::Subtract(value)),
        (0..=3, None) => Err(invalid_request("a setting has no value")),
        _ => Err(invalid_request("a setting has an unknown operation")),
    }
}

/// Validates `edits` to the settings of the resource `name`, which must be a topic. Returns the catalog
/// change that applies them.
fn configure(
    known: &Topics<'_>,
    (resource_type, name): Resource<'_>,
    edits: Edits,
    is_replacing: bool,
) -> Result<CatalogChange, Refusal> {
    if resource_type != TOPIC {
        return Err(invalid_request(UNCHANGEABLE));
    }
    let topic = known.topic(Key::Name(name), Right::Manage)?.id;
    let mut edits = edits?;
    // Ignore resets of unknown settings: tools also reset the settings of other Kafka releases.
    edits.retain(|(name, edit)| *edit != Edit::Reset || settings::find(name).is_some());
    let once = refuse_duplicates(edits.iter().map(|(name, _)| &**name));
    for (name, edit) in &edits {
        once(name)?;
        edit.check(name).map_err(|why| Refusal::new(Code::INVALID_CONFIG, why))?;
    }
    drop(once);
    Ok(CatalogChange::Configure { topic, edits, is_replacing })
}
