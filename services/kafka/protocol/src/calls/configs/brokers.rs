//! Describes and changes the settings of the [`cluster`] and the limits of shards.
//!
//! Any member serves any partition, so a single broker has no settings of its own. Those that Kafka reads
//! from a file at its start can be changed here like all others.

use quorate_kv::levels::SHARD_LOSSES;
use quorate_streams::limits::{Limit, Limits, OFFSET_EXPIRY_MS};
use quorate_streams::settings::cluster::{self, ClusterSettings, OFFSET_RETENTION, SYNONYMS};
use quorate_streams::settings::{Edit, Setting, Values};

use super::{DEFAULT, Edits, SET_FOR_BROKERS, invalid_request, type_of};
use crate::MAX_REQUEST_BYTES;
use crate::calls::Call;
use crate::calls::lookup::Topics;
use crate::calls::topics::refuse_duplicates;
use crate::code::{Code, Refusal};
use crate::messages::describe_configs::{ResponseConfig, ResponseSynonym};

/// Kafka's code for a value from a broker's own configuration.
const SET_BY_FLAG: i8 = 4;

const AUTO_CREATE: &str = "auto.create.topics.enable";

/// Returns the values of these settings in the order of their precedence: those that are set, then defaults.
fn synonyms(settings: &ClusterSettings, names: &[&str]) -> Vec<ResponseSynonym> {
    let set = names.iter().filter(|name| settings.is_set(name));
    let defaults = names.iter().filter_map(|name| cluster::find(name)).filter(|it| !it.default.is_empty());
    set.map(|name| synonym(name, settings.get(name), SET_FOR_BROKERS))
        .chain(defaults.map(|it| synonym(it.name, it.default, DEFAULT)))
        .collect()
}

/// Returns the broker settings behind a topic setting. Like Kafka, it omits a lone default in another unit.
pub(super) fn synonyms_for_topic(settings: &ClusterSettings, name: &str) -> Vec<ResponseSynonym> {
    let Some((_, names)) = SYNONYMS.iter().find(|it| it.0 == name) else { return Vec::new() };
    synonyms(settings, if names.iter().any(|name| settings.is_set(name)) { names } else { &names[..1] })
}

/// Describes a setting by its synonyms. Without any, its value is null.
fn config(name: &str, values: Values, synonyms: Vec<ResponseSynonym>) -> ResponseConfig {
    ResponseConfig {
        name: name.into(),
        value: synonyms.first().and_then(|it| it.value.clone()),
        config_source: synonyms.first().map_or(DEFAULT, |it| it.source),
        config_type: type_of(values),
        synonyms,
        ..ResponseConfig::default()
    }
}

fn synonym(name: &str, value: impl ToString, source: i8) -> ResponseSynonym {
    ResponseSynonym { name: name.into(), value: Some(value.to_string()), source }
}

impl Call<'_> {
    /// Returns true if topics are created on first use. The cluster's setting overrides the member's flag.
    pub(in crate::calls) fn can_create_on_use(&self, settings: &ClusterSettings) -> bool {
        match settings.is_set(AUTO_CREATE) {
            true => settings.get(AUTO_CREATE) == "true",
            false => self.service.options.creates_topics,
        }
    }

    /// Checks a request to a coordinator against the cluster's settings. Clients give up after `refusal`, so
    /// only current settings can cause it.
    pub(in crate::calls) async fn check_bound(
        &self,
        refusal: Code,
        is_allowed: impl Fn(&ClusterSettings) -> bool,
    ) -> Result<(), Code> {
        if self.service.streams.known_catalog().is_some_and(|it| is_allowed(&it.settings)) {
            return Ok(());
        }
        let known = self.recent_topics().await;
        let code = if known.is_confirmed { refusal } else { Code::COORDINATOR_LOAD_IN_PROGRESS };
        if is_allowed(&known.catalog.settings) { Ok(()) } else { Err(code) }
    }

    /// Returns the settings that are reported but cannot be changed, with their values.
    fn fixed_settings(&self) -> [(&'static str, String, Values); 6] {
        let replicas = self.service.streams.volumes().host().directory().default_replicas();
        [
            ("broker.session.timeout.ms", "9000".into(), Values::Int(1)),
            ("default.replication.factor", replicas.to_string(), Values::Int(1)),
            ("log.cleaner.enable", "true".into(), Values::Boolean),
            ("socket.request.max.bytes", MAX_REQUEST_BYTES.to_string(), Values::Int(1)),
            ("transaction.partition.verification.enable", "true".into(), Values::Boolean),
            ("transaction.two.phase.commit.enable", "false".into(), Values::Boolean),
        ]
    }

    /// Returns a broker's settings. An empty `broker` asks for those that have been set for the cluster.
    pub(super) fn broker_configs(
        &self,
        known: &Topics<'_>,
        broker: &str,
        limits: &Limits,
    ) -> Result<Vec<ResponseConfig>, Refusal> {
        // Brokers are numbered from 1 without gaps, so the highest id equals their count. The id 0 is valid
        // too: a member uses it until the catalog has given it a number.
        if !broker.is_empty() && !broker.parse().is_ok_and(|id: usize| id <= known.catalog.brokers.len()) {
            return Err(invalid_request("there is no such broker"));
        }
        let mut all = Vec::new();
        for Setting { name, values, .. } in cluster::all() {
            let alone = [name];
            let family = SYNONYMS.iter().find(|it| it.1.contains(&name)).map_or(&alone[..], |it| it.1);
            let chain = synonyms(&known.catalog.settings, family).into_iter();
            let mut chain = Vec::from_iter(chain.skip_while(|it| it.name != name));
            if name == AUTO_CREATE && !self.service.options.creates_topics {
                chain.insert(chain.len() - 1, synonym(name, false, SET_BY_FLAG));
            }
            if name == OFFSET_RETENTION && self.service.streams.volumes().host().level() < SHARD_LOSSES {
                chain.pop();
                chain.push(synonym(name, OFFSET_EXPIRY_MS / 60_000, DEFAULT));
            }
            all.push(config(name, values, chain));
        }
        for limit in Limit::ALL {
            let set = Some(limits.get(limit)).filter(|value| *value != limit.default_value());
            let mut chain = Vec::from_iter(set.map(|value| synonym(limit.name(), value, SET_FOR_BROKERS)));
            chain.push(synonym(limit.name(), limit.default_value(), DEFAULT));
            all.push(config(limit.name(), Values::Long(1), chain));
        }
        for (name, value, values) in self.fixed_settings() {
            let fixed = config(name, values, vec![synonym(name, value, DEFAULT)]);
            all.push(ResponseConfig { read_only: true, ..fixed });
        }
        if broker.is_empty() {
            all.retain(|it| it.config_source == SET_FOR_BROKERS);
            all.iter_mut().for_each(|it| it.synonyms.retain(|it| it.source == SET_FOR_BROKERS));
        }
        Ok(all)
    }

    /// Changes the cluster's settings and limits. If any edit is invalid, nothing changes.
    pub(super) async fn alter_cluster(
        &self,
        edits: Edits,
        is_replacing: bool,
        is_dry: bool,
    ) -> Result<(), Refusal> {
        if !self.rights.is_root() {
            return Err(Code::CLUSTER_AUTHORIZATION_FAILED.into());
        }
        let invalid = |why: String| Refusal::new(Code::INVALID_CONFIG, why);
        let reset = Limit::ALL.into_iter().filter(|_| is_replacing);
        let mut limits = Vec::from_iter(reset.map(|limit| (limit, limit.default_value())));
        let mut others = Vec::new();
        let edits = edits?;
        let fixed = self.fixed_settings();
        let names = Vec::from_iter(edits.iter().map(|it| it.0.clone()));
        let once = refuse_duplicates(names.into_iter());
        for (name, edit) in edits {
            once(name.clone())?;
            if let Some((_, value, _)) = fixed.iter().find(|it| it.0 == name && edit != Edit::Reset) {
                return Err(invalid(format!("{name} is {value}, and cannot be changed with Kafka's calls")));
            }
            match (Limit::ALL.into_iter().find(|limit| limit.name() == name), edit) {
                (Some(limit), Edit::Reset) => limits.push((limit, limit.default_value())),
                (Some(limit), Edit::Set(text)) => limits.push((limit, limit.parse(&text).map_err(invalid)?)),
                (Some(_), _) => return Err(invalid(format!("{name} is not a list"))),
                (None, edit) => others.push((name, edit)),
            }
        }
        let streams = &self.service.streams;
        streams.edit_settings(&others, is_replacing, is_dry).await?.map_err(invalid)?;
        if is_dry || limits.is_empty() { Ok(()) } else { Ok(streams.set_limits(limits).await?) }
    }
}
