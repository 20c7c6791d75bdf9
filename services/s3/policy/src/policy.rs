//! A bucket's policy as a whole.

use crate::action::{Access, Action, Resource};
use crate::condition::Condition;
use crate::json::{check_unique_names, fields, one_or_more};
use crate::principal::{Principal, is_account_number};
use crate::question::{Effect, Question};
use crate::statement::Statement;

/// The maximum size of a policy, as in S3.
const MAX_BYTES: usize = 20 << 10;

const VERSION: &str = "2012-10-17";

const FIELDS_OF_LEVEL_5: [&str; 5] = ["Sid", "Effect", "Principal", "Action", "Resource"];

#[derive(Debug)]
pub struct Policy {
    bucket: String,
    statements: Vec<Statement>,
    needs_level_6: bool,
}

impl Policy {
    /// Parses and validates a new policy. A stored policy is only [parsed](Self::parse): an earlier release
    /// may have accepted a policy that fails these stricter checks, and its bucket must stay in service.
    ///
    /// # Errors
    /// Fails if the policy is invalid. The error says what is wrong with it.
    pub fn validate(bucket: &str, text: &[u8]) -> Result<Policy, String> {
        let policy = Policy::parse(bucket, text)?;
        check_unique_names(text).map_err(|error| format!("in the policy, {error}"))?;
        policy.statements.iter().try_for_each(|statement| statement.check_applicable(bucket))?;
        Ok(policy)
    }

    /// Parses a bucket's policy.
    ///
    /// # Errors
    /// Fails if the policy is invalid. The error says what is wrong with it.
    pub fn parse(bucket: &str, text: &[u8]) -> Result<Policy, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("a policy has at most {MAX_BYTES} bytes"));
        }
        let json =
            serde_json::from_slice(text).map_err(|error| format!("the policy is not JSON: {error}"))?;
        let json = fields(&json, "a policy", &["Version", "Id", "Statement"])?;
        let version = json.get("Version");
        if version.is_some_and(|version| version != VERSION && version != "2008-10-17") {
            return Err(format!("the Version of a policy is {VERSION:?}"));
        }
        let mut policy = Policy { bucket: bucket.into(), statements: Vec::new(), needs_level_6: false };
        for written in one_or_more(json, "Statement")? {
            let statement = Statement::parse(bucket, written)?;
            // Without this `Version`, IAM treats `${...}` as literal text, which no author intends.
            if statement.has_variables && version.is_none_or(|version| version != VERSION) {
                return Err(format!("a policy with variables needs the Version {VERSION:?}"));
            }
            policy.needs_level_6 |=
                !statement.is_of_level_5() || fields(written, "", &FIELDS_OF_LEVEL_5).is_err();
            policy.statements.push(statement);
        }
        Ok(policy)
    }

    /// Returns true if members of an earlier cluster level could not read the policy.
    pub fn needs_level_6(&self) -> bool {
        self.needs_level_6
    }

    pub fn has_conditions(&self) -> bool {
        self.statements.iter().any(|statement| !statement.conditions.is_empty())
    }

    /// Returns the ids of the access keys that must exist: principals that are named by an ARN, and
    /// principals whose id looks like an account number, which IAM would read as a whole account.
    pub fn users(&self) -> std::collections::BTreeSet<&str> {
        let principals = self.statements.iter().flat_map(|statement| &statement.principals.entries);
        principals
            .filter_map(|principal| match principal {
                Principal::Key { id, is_arn } if *is_arn || is_account_number(id) => Some(id.as_str()),
                _ => None,
            })
            .collect()
    }

    fn with_effect(&self, effect: Effect) -> impl Iterator<Item = &Statement> {
        self.statements.iter().filter(move |statement| statement.effect == effect)
    }

    /// Returns true if a statement with this effect applies.
    pub fn says(&self, effect: Effect, question: &Question) -> bool {
        let name = match question.on {
            Resource::Bucket => self.bucket.clone(),
            Resource::Object(key) | Resource::Folder(key) => [&self.bucket, "/", key].concat(),
        };
        self.with_effect(effect).any(|statement| statement.applies(question, &name))
    }

    /// Returns true if some statement allows the principal an action that needs at least the access level
    /// `least`. The statement's resources and conditions do not matter.
    pub fn has_allowance(&self, principal: Option<&str>, least: Access) -> bool {
        let needed =
            || Action::ALL.iter().filter(|action| action.access() >= least && !action.is_on_policy());
        self.with_effect(Effect::Allow)
            .any(|it| it.has_principal(principal) && needed().any(|action| it.has_action(*action)))
    }

    /// Returns true if the policy is public in S3's sense: it allows something to `*`, without a condition
    /// that names specific access keys or networks.
    pub fn is_public(&self) -> bool {
        self.with_effect(Effect::Allow)
            .any(|it| it.has_principal(None) && !it.conditions.iter().any(Condition::excludes_the_public))
    }
}
