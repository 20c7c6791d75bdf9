//! What a policy is asked.

use crate::action::{Action, Resource};
use crate::key::Key;
use crate::principal::ACCOUNT;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Allow,
    Deny,
}

/// What is known about a condition key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// The key's values. There are none if the request lacks the key.
    Values(Vec<String>),
    /// The key may have any value, like the tags of the objects in a folder. A condition on it holds in a
    /// `Deny`, and fails in an `Allow`.
    Unknown,
    /// Another check decides on the key. A condition on it fails in a `Deny`, and holds in an `Allow`.
    CheckedElsewhere,
}

impl Fact {
    pub const ABSENT: Fact = Fact::Values(Vec::new());

    pub fn one(value: impl ToString) -> Fact {
        Fact::Values(vec![value.to_string()])
    }

    pub fn optional(value: Option<impl ToString>) -> Fact {
        value.map_or(Fact::ABSENT, Fact::one)
    }

    /// Returns the value of a tag. Condition keys ignore case and tags do not, so several tags may have the
    /// name. If their values differ, the caller must not get to choose among them.
    pub fn of_tag(tags: &[(String, String)], lower_name: &str) -> Fact {
        let mut values = tags.iter().filter(|(name, _)| name.to_lowercase() == lower_name).map(|tag| &tag.1);
        let first = values.next();
        if values.all(|value| Some(value) == first) { Fact::optional(first) } else { Fact::Unknown }
    }
}

#[derive(Clone, Copy)]
pub struct Question<'a> {
    /// The id of the access key; `None` for a request without a signature.
    pub principal: Option<&'a str>,
    pub action: Action,
    /// Whether the action is only another name for the effect of the requested one. Statements with
    /// `NotAction` are then left out: each has either judged the requested action, or exempted it on purpose.
    pub is_alias: bool,
    pub on: Resource<'a>,
    /// Looks up the condition keys that do not follow from the principal.
    pub facts: &'a dyn Fn(&Key) -> Fact,
}

impl Question<'_> {
    pub(crate) fn fact(&self, key: &Key) -> Fact {
        let id = self.principal;
        match key {
            Key::Username => Fact::optional(id),
            Key::UserId => Fact::one(id.unwrap_or("anonymous")),
            Key::PrincipalArn => Fact::optional(id.map(|id| format!("arn:aws:iam::{ACCOUNT}:user/{id}"))),
            Key::PrincipalType => Fact::one(id.map_or("Anonymous", |_| "User")),
            Key::PrincipalAccount => Fact::one(id.map_or("anonymous", |_| ACCOUNT)),
            Key::PrincipalIsService => Fact::optional(id.map(|_| false)),
            Key::ViaService => Fact::one(false),
            Key::ResourceAccount => Fact::one(ACCOUNT),
            key => (self.facts)(key),
        }
    }
}
