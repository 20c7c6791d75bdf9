//! `DescribeConfigs`, `AlterConfigs` and `IncrementalAlterConfigs`. Topics have settings that can be changed.
//! So has the cluster, at the broker with the empty name: see [`brokers`].

mod brokers;
mod diagnostics;
mod groups;

use quorate_streams::limits::Limits;
use quorate_streams::settings::{self, Edit, Settings, Values};
use quorate_streams::{CatalogChange, check_topic_name};

use super::Call;
use super::lookup::{Key, Topics};
use super::topics::refuse_duplicates;
use crate::code::{Code, Refusal, report};
use crate::messages::describe_configs::{ResponseConfig, ResponseResult, ResponseSynonym};
use crate::messages::{alter_configs, describe_configs, incremental_alter_configs};
use crate::rights::Right;
use crate::service::FOLLOWED_SETTING;
use diagnostics::{BROKER_LOGGER, CLIENT_METRICS};
use groups::GROUP;

/// Kafka's codes for the type of resource whose settings a request reads or changes.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Kafka's codes for the source of a setting's value: set for this topic or for all brokers, or the default.
const SET_FOR_TOPIC: i8 = 1;
const SET_FOR_BROKERS: i8 = 3;
const DEFAULT: i8 = 5;

/// The memory that the description of one topic takes until it is encoded.
const DESCRIPTION_BYTES: usize = 16 << 10;

/// Below this level some members may not tag transactions with keys, so [`FOLLOWED_SETTING`] is missing.
const FOLLOWED_SETTING_LEVEL: u32 = 8;

const UNCHANGEABLE: &str = "this resource has no settings to change: those of brokers need --entity-default";

/// The type and the name of a resource.
type Resource<'a> = (i8, &'a str);

type Edits = Result<Vec<(String, Edit)>, Refusal>;

const ALL_BROKERS: Resource<'static> = (BROKER, "");

pub(super) fn source_of(settings: &Settings, name: &str) -> i8 {
    if settings.is_set(name) {
        SET_FOR_TOPIC
    } else if settings.inherited().any(|it| it.0 == name) {
        SET_FOR_BROKERS
    } else {
        DEFAULT
    }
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
        let replicas = self.service.streams.replication_factor();
        let bytes = request.resources.len() * DESCRIPTION_BYTES;
        let lease = self.service.budgets.bulk.acquire(&self.peer.client, bytes).await;
        let mut results = Vec::new();
        for asked in &request.resources {
            let mut configs = match (&lease, asked.resource_type) {
                (Err(exhausted), _) => Err(Refusal::new(Code::REQUEST_TIMED_OUT, exhausted.to_string())),
                (_, TOPIC) if self.has_followed_setting(asked) => {
                    with_followed(&known, &asked.resource_name, replicas)
                }
                (_, TOPIC) => topic_configs(&known, &asked.resource_name, replicas),
                (_, GROUP) => self.group_configs(&known.catalog.settings, &asked.resource_name).await,
                (_, BROKER) if self.rights.is_known() => match &limits {
                    Ok(limits) => self.broker_configs(&known, &asked.resource_name, limits),
                    Err(error) => Err(Refusal::new(Code::REQUEST_TIMED_OUT, error.to_string())),
                },
                (_, BROKER) => Err(Code::CLUSTER_AUTHORIZATION_FAILED.into()),
                (_, BROKER_LOGGER | CLIENT_METRICS) => {
                    self.diagnostic_configs(asked.resource_type, &asked.resource_name)
                }
                _ => Err(invalid_request("only topics, groups and brokers have settings")),
            };
            let keys = asked.configuration_keys.as_ref().filter(|keys| !keys.is_empty());
            let mut listed = configs.as_mut().map(std::mem::take).unwrap_or_default();
            listed.retain(|config| keys.is_none_or(|keys| keys.contains(&config.name)));
            listed.iter_mut().filter(|_| !request.include_synonyms).for_each(|it| it.synonyms = Vec::new());
            let (error, message) = report(configs);
            let resource_name = asked.resource_name.clone();
            results.push(ResponseResult {
                error,
                message,
                resource_type: asked.resource_type,
                resource_name,
                configs: listed,
            });
        }
        describe_configs::Response { results, throttle_ms: 0 }
    }

    fn has_followed_setting(&self, asked: &describe_configs::RequestResource) -> bool {
        asked.configuration_keys.iter().flatten().any(|key| key == FOLLOWED_SETTING)
            && self.service.streams.volumes().host().level() >= FOLLOWED_SETTING_LEVEL
    }

    /// Applies the edits of each resource, unless `is_dry`. If `is_replacing`, all other settings are reset.
    async fn alter(
        &self,
        asked: Vec<(Resource<'_>, Edits)>,
        is_replacing: bool,
        is_dry: bool,
    ) -> Vec<Result<(), Refusal>> {
        let known = self.recent_topics().await;
        let replicas = self.service.streams.replication_factor();
        let changes =
            asked.iter().map(|(it, edits)| configure(&known, *it, edits.clone(), is_replacing, replicas));
        let mut results = self.change_catalog(changes.collect(), is_dry).await;
        for (result, (resource, edits)) in results.iter_mut().zip(asked) {
            let names = String::from_iter(edits.iter().flatten().map(|(name, edit)| match edit {
                Edit::Set(value) => format!(" {name}={value}"),
                _ => format!(" {name}"),
            }));
            // A single broker has no settings, so resetting them succeeds. Kafka's tools reset throttles.
            let only_resets = edits.as_ref().is_ok_and(|all| all.iter().all(|it| it.1 == Edit::Reset));
            if resource.0 == BROKER && resource != ALL_BROKERS && only_resets {
                *result =
                    self.rights.is_root().then_some(()).ok_or(Code::CLUSTER_AUTHORIZATION_FAILED.into());
                continue;
            }
            if resource.0 == GROUP {
                *result =
                    self.alter_group(&known.catalog.settings, resource.1, edits, is_replacing, is_dry).await;
                if !is_dry {
                    self.record("group set", &format!("{}{names}", resource.1), report(result.clone()).0);
                }
                continue;
            }
            if resource == ALL_BROKERS {
                *result = self.alter_cluster(edits, is_replacing, is_dry).await;
                if !is_dry {
                    let scope = if is_replacing { "replace" } else { "edit" };
                    self.record("broker set", &format!("{scope}{names}"), report(result.clone()).0);
                }
                continue;
            }
            if !is_dry {
                self.record("topic set", &format!("{}{names}", resource.1), report(result.clone()).0);
            }
        }
        results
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

fn topic_configs(known: &Topics<'_>, name: &str, replicas: u32) -> Result<Vec<ResponseConfig>, Refusal> {
    check_topic_name(name).map_err(|why| Refusal::new(Code::INVALID_TOPIC_EXCEPTION, why))?;
    let own = &known.topic(Key::Name(name), Right::Describe)?.settings;
    let config = |setting: &settings::Setting| {
        let value = Some(own.reported(setting.name, replicas));
        let config_source = source_of(own, setting.name);
        let synonym =
            || ResponseSynonym { name: setting.name.into(), value: value.clone(), source: config_source };
        let inherited = brokers::synonyms_for_topic(&known.catalog.settings, setting.name);
        ResponseConfig {
            name: setting.name.into(),
            synonyms: own.is_set(setting.name).then(synonym).into_iter().chain(inherited).collect(),
            value,
            config_source,
            config_type: type_of(setting.values),
            ..ResponseConfig::default()
        }
    };
    Ok(settings::ALL.iter().map(config).collect())
}

/// Returns a topic's settings and [`FOLLOWED_SETTING`].
fn with_followed(known: &Topics<'_>, name: &str, replicas: u32) -> Result<Vec<ResponseConfig>, Refusal> {
    let mut configs = topic_configs(known, name, replicas)?;
    // An old catalog could have an earlier topic of this name.
    if !known.is_confirmed {
        return Err(Code::NOT_LEADER_OR_FOLLOWER.into());
    }
    let topic = known.topic(Key::Name(name), Right::Describe)?;
    configs.push(ResponseConfig {
        name: FOLLOWED_SETTING.into(),
        value: Some(known.catalog.is_followed(topic.id).to_string()),
        read_only: true,
        config_source: DEFAULT,
        config_type: type_of(Values::Boolean),
        ..ResponseConfig::default()
    });
    Ok(configs)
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
    replicas: u32,
) -> Result<CatalogChange, Refusal> {
    if resource_type != TOPIC {
        return Err(invalid_request(match resource_type {
            BROKER_LOGGER => diagnostics::FIXED_LEVEL,
            CLIENT_METRICS => diagnostics::NO_METRICS,
            _ => UNCHANGEABLE,
        }));
    }
    let topic = match known.topic(Key::Name(name), Right::Manage) {
        Err(code @ Code::TOPIC_AUTHORIZATION_FAILED) => return Err(code.into()),
        // As in Kafka, a wrong setting is reported before a missing topic.
        topic => topic,
    };
    let mut edits = edits?;
    // Ignore resets of unknown settings: tools also reset the settings of other Kafka releases.
    edits.retain(|(name, edit)| *edit != Edit::Reset || settings::find(name).is_some());
    let once = refuse_duplicates(edits.iter().map(|(name, _)| &**name));
    for (name, edit) in &edits {
        once(name)?;
        edit.check(name).map_err(|why| Refusal::new(Code::INVALID_CONFIG, why))?;
    }
    drop(once);
    let topic = topic?;
    topic
        .settings
        .check_edits(&edits, is_replacing, replicas)
        .map_err(|why| Refusal::new(Code::INVALID_CONFIG, why))?;
    let topic = topic.id;
    known.catalog.check_not_followed(topic)?;
    Ok(CatalogChange::Configure { topic, edits, is_replacing })
}
