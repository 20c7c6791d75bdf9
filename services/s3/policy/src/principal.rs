//! The principals of a statement. An access key acts as an IAM user, and the key's id is the user's name. The
//! key's human-readable name is not used, since it need not be unique.

use serde_json::{Map, Value};

use crate::json::{fields, strings};

/// The only account, which has all keys and buckets.
pub const ACCOUNT: &str = "quorate";

pub const MAX_ID_BYTES: usize = 128;

/// Returns true if an access key can have this id.
pub fn is_valid_id(id: &str) -> bool {
    (1..=MAX_ID_BYTES).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Returns true if the text looks like the number of an account at Amazon.
pub fn is_account_number(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the `REST` of `arn:aws:iam::ID:REST`. The account `ID` is ignored: any is taken to mean `ACCOUNT`.
pub fn after_account(arn: &str) -> Option<&str> {
    let rest = arn.strip_prefix("arn:aws:iam::")?;
    // The account may be a variable such as `${aws:PrincipalAccount}`, which itself contains a colon.
    let end = if rest.starts_with("${") { "}:" } else { ":" };
    Some(rest.split_once(end)?.1)
}

#[derive(Debug, PartialEq, Eq)]
pub enum Principal {
    Everybody,
    /// The account's root. As in IAM, a `Deny` applies to all of the account's access keys, while an `Allow`
    /// leaves the decision to each key's own grants.
    Account,
    Key {
        id: String,
        is_arn: bool,
    },
}

impl Principal {
    pub fn parse_all(statement: &Map<String, Value>, field: &str) -> Result<Vec<Principal>, String> {
        let names = match statement.get(field) {
            Some(kinds @ Value::Object(_)) => strings(fields(kinds, "a Principal", &["AWS"])?, "AWS")?,
            _ => strings(statement, field)?,
        };
        let wrong = |name| {
            format!(
                "the {field} {name:?} is not \"*\", the id of an access key, or arn:aws:iam::{ACCOUNT}:user/ID"
            )
        };
        names.into_iter().map(|name| Principal::parse(name).ok_or_else(|| wrong(name))).collect()
    }

    fn parse(name: &str) -> Option<Principal> {
        let key = |id: &str, is_arn| is_valid_id(id).then(|| Principal::Key { id: id.into(), is_arn });
        match after_account(name) {
            Some("root") => Some(Principal::Account),
            Some(user) => key(user.strip_prefix("user/")?, true),
            None if name == "*" => Some(Principal::Everybody),
            None => key(name, false),
        }
    }
}
