//! Translates between the names and ids of members, for arguments and for output.

use std::convert::Infallible;
use std::str::FromStr;

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::ClientError;

use super::{Context, id};

/// A member as the command line gives it: by its name, or by its id in hexadecimal.
#[derive(Debug, Clone)]
pub struct MemberArgument(String);

impl FromStr for MemberArgument {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(MemberArgument(text.to_owned()))
    }
}

impl MemberArgument {
    pub async fn resolve(&self, context: &Context) -> Result<u64, ClientError> {
        Names::read(context).await?.resolve(self)
    }
}

/// The ids and names of all members. A member that has never started has an empty name.
#[derive(Default)]
pub struct Names(Vec<(u64, String)>);

impl FromIterator<(u64, String)> for Names {
    fn from_iter<I: IntoIterator<Item = (u64, String)>>(members: I) -> Self {
        Names(members.into_iter().collect())
    }
}

impl Names {
    /// Lists the members. The read is not linearizable, so that it works without a quorum.
    pub async fn read(context: &Context) -> Result<Names, ClientError> {
        let answer = context.client.read(&pb::MemberListRequest { linearizable: false }).await?;
        Ok(answer.members.into_iter().map(|member| (member.id, member.name)).collect())
    }

    /// Reads the members' names if the output is a table. For the other formats it returns no names, because
    /// scripts read those formats and expect ids.
    pub async fn for_table(context: &Context) -> Result<Names, ClientError> {
        if context.output.is_table() { Names::read(context).await } else { Ok(Names::default()) }
    }

    /// Returns the id of a member. A text such as `a` can be both an id and a name: it is taken as an id if a
    /// member has that id, or if no member has that name. So an unknown id is left for the server to check.
    pub fn resolve(&self, MemberArgument(text): &MemberArgument) -> Result<u64, ClientError> {
        let named = self.0.iter().filter(|(_, name)| !name.is_empty() && name == text);
        let named: Vec<u64> = named.map(|(id, _)| *id).collect();
        match (id(text), &named[..]) {
            (Ok(id), _) if self.0.iter().any(|(known, _)| *known == id) => Ok(id),
            (Ok(id), []) | (_, &[id]) => Ok(id),
            (Err(_), []) => Err(ClientError::Input(format!(
                "no member has the name or the id {text} (see `quorate member list`)"
            ))),
            (_, several) => Err(ClientError::Input(format!(
                "{} members have the name {text}: use the id (see `quorate member list`)",
                several.len()
            ))),
        }
    }

    pub fn resolve_all(&self, members: &[MemberArgument]) -> Result<Vec<u64>, ClientError> {
        members.iter().map(|member| self.resolve(member)).collect()
    }

    /// Returns a member's name. If it has none, or shares it with another member, returns its id.
    pub fn of(&self, id: u64) -> String {
        let is_unique = |name: &str| self.0.iter().filter(|(_, other)| other == name).count() == 1;
        match self.0.iter().find(|(known, _)| *known == id) {
            Some((_, name)) if !name.is_empty() && is_unique(name) => name.clone(),
            _ => format!("{id:x}"),
        }
    }

    /// Returns the heading for a table column of members as [`of`](Self::of) formats them: `ID` if no names
    /// are known, and `MEMBER` otherwise.
    pub fn heading(&self) -> &'static str {
        if self.0.is_empty() { "ID" } else { "MEMBER" }
    }

    pub fn list(&self, ids: &[u64]) -> String {
        let mut names = Vec::from_iter(ids.iter().map(|id| self.of(*id)));
        // Sort only if names are shown: scripts expect a list of ids in its original order.
        if !self.0.is_empty() {
            names.sort();
        }
        names.join(",")
    }
}

/// Formats the members of a group, with those that join and leave it.
pub fn replicas(names: &Names, replicas: &[u64], joining: &[u64], leaving: &[u64]) -> String {
    let moving = |what, members: &[u64]| match members {
        [] => String::new(),
        members => format!(" ({what} {})", names.list(members)),
    };
    names.list(replicas) + &moving("joining", joining) + &moving("leaving", leaving)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        let members = [(0x1234, "a"), (0xb, "x"), (7, "b"), (8, "twin"), (9, "twin"), (0x10, "")];
        members.into_iter().map(|(id, name)| (id, name.to_owned())).collect()
    }

    #[test]
    fn a_known_id_wins_over_a_name_and_a_name_over_an_unknown_id() {
        let resolve = |text: &str| names().resolve(&MemberArgument(text.into())).map_err(|it| it.to_string());
        assert_eq!(["a", "b", "x", "0x10", "ff"].map(resolve), [0x1234, 0xb, 0xb, 0x10, 0xff].map(Ok));
        for (text, why) in [("twin", "2 members have"), ("nobody", "no member has"), ("", "no member has")] {
            assert!(resolve(text).is_err_and(|error| error.contains(why)), "{text}");
        }
    }

    #[test]
    fn a_member_without_a_name_of_its_own_is_shown_by_its_id() {
        assert_eq!(names().list(&[0x1234, 8, 0x10, 0xff]), "10,8,a,ff");
    }
}
