//! The settings of a group, which override the cluster's `group.consumer.*`. The group need not exist.

use quorate_streams::Error;
use quorate_streams::consumer::{self, GroupSetting, GroupSettings};
use quorate_streams::group::{GroupAnswer, GroupCall};
use quorate_streams::settings::cluster::ClusterSettings;
use quorate_streams::settings::{Edit, Values};

use super::{DEFAULT, Edits, SET_FOR_BROKERS, invalid_request, type_of};
use crate::calls::Call;
use crate::calls::consumers::NOT_UPGRADED;
use crate::code::{Code, Refusal};
use crate::messages::describe_configs::{ResponseConfig, ResponseSynonym};
use crate::rights::Right;

/// Kafka's code for a group as a resource, and for a value that is set for it.
pub(super) const GROUP: i8 = 32;
const SET_FOR_GROUP: i8 = 8;

fn invalid(why: String) -> Refusal {
    Refusal::new(Code::INVALID_CONFIG, why)
}

fn parse(setting: GroupSetting, text: &str, cluster: &ClusterSettings) -> Result<u32, Refusal> {
    let name = setting.name();
    let bounds = ["min", "max"].map(|end| name.replace("consumer.", &format!("group.consumer.{end}.")));
    let [least, most] = bounds.each_ref().map(|bound| cluster.number(bound));
    let value = text.trim().parse().ok().filter(|value: &u32| (least..=most).contains(&u64::from(*value)));
    value.ok_or_else(|| {
        invalid(format!("{name} must be from {least} to {most}: see {}", bounds.join(" and ")))
    })
}

impl Call<'_> {
    async fn settings_of_group(&self, right: Right, group: &str) -> Result<GroupSettings, Refusal> {
        self.check_group_for(right, group)?;
        let streams = &self.service.streams;
        if group.is_empty() {
            return Err(invalid_request("the name of the group is empty"));
        }
        if !streams.has_consumer_protocol() {
            return Ok(GroupSettings::new());
        }
        match streams.coordinate(group, GroupCall::Settings).await? {
            GroupAnswer::Settings(settings) => Ok(settings),
            _ => Err(Error::Internal.into()),
        }
    }

    pub(super) async fn group_configs(
        &self,
        cluster: &ClusterSettings,
        group: &str,
    ) -> Result<Vec<ResponseConfig>, Refusal> {
        let own = self.settings_of_group(Right::DescribeGroup, group).await?;
        let config = |setting: GroupSetting| {
            let name = format!("group.{}", setting.name());
            let source = if cluster.is_set(&name) { SET_FOR_BROKERS } else { DEFAULT };
            let inherited = ResponseSynonym { value: Some(cluster.get(&name).into()), name, source };
            let set = own.get(&setting).map(|value| ResponseSynonym {
                name: setting.name().into(),
                value: Some(value.to_string()),
                source: SET_FOR_GROUP,
            });
            let synonyms = Vec::from_iter(set.into_iter().chain([inherited]));
            ResponseConfig {
                name: setting.name().into(),
                value: synonyms[0].value.clone(),
                config_source: synonyms[0].source,
                config_type: type_of(Values::Int(0)),
                synonyms,
                ..ResponseConfig::default()
            }
        };
        Ok(GroupSetting::ALL.map(config).into())
    }

    pub(super) async fn alter_group(
        &self,
        cluster: &ClusterSettings,
        group: &str,
        edits: Edits,
        is_replacing: bool,
        is_dry: bool,
    ) -> Result<(), Refusal> {
        let old = self.settings_of_group(Right::Group, group).await?;
        let mut new = if is_replacing { GroupSettings::new() } else { old.clone() };
        for (name, edit) in edits? {
            match (GroupSetting::named(&name), edit) {
                (Some(setting), Edit::Set(text)) => _ = new.insert(setting, parse(setting, &text, cluster)?),
                (Some(setting), Edit::Reset) => _ = new.remove(&setting),
                (Some(_), _) => return Err(invalid(format!("{name} is not a list"))),
                (None, Edit::Reset) => {}
                (None, _) => {
                    let all = GroupSetting::ALL.map(GroupSetting::name).join(", ");
                    return Err(invalid(format!("a group has no setting `{name:.100}`, only {all}")));
                }
            }
        }
        let policy = consumer::policy(cluster).with(&new);
        if policy.heartbeat_interval_ms >= policy.session_timeout_ms {
            return Err(invalid("the heartbeat interval must be less than the session timeout".into()));
        }
        if !self.service.streams.has_consumer_protocol() {
            return Err(invalid_request(NOT_UPGRADED));
        }
        let mut changes = Vec::from(GroupSetting::ALL.map(|setting| (setting, new.get(&setting).copied())));
        changes.retain(|(setting, value)| old.get(setting) != value.as_ref());
        if !is_dry && !changes.is_empty() {
            self.service.streams.coordinate(group, GroupCall::Configure(changes)).await?;
        }
        Ok(())
    }
}
