//! `quorate files key`. A secret is printed once, when its key is created.

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::grant::Access;
use quorate_cli::output::{make_private, with_commas};
use quorate_cli::{Context, incomplete};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::date;

#[derive(Debug, Clone, clap::Subcommand)]
pub(super) enum Action {
    /// Create an access key, and print its id and secret as shell variables
    Create(Create),
    /// List the access keys with their rights, without their secrets
    List,
    /// Delete an access key
    Delete {
        /// The key's id, or its name if the name is unique
        #[arg(value_name = "KEY")]
        which: String,
    },
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct Create {
    /// A name that says what the key is for
    name: String,
    /// Allow listing and reading objects in these buckets: names, or prefixes followed by *
    #[arg(long, value_name = "BUCKET", value_delimiter = ',')]
    read: Vec<String>,
    /// Like --read, and also allow writing and deleting objects
    #[arg(long, value_name = "BUCKET", value_delimiter = ',')]
    write: Vec<String>,
    /// Like --write, and also allow creating, configuring and deleting the buckets
    #[arg(long, value_name = "BUCKET", value_delimiter = ',')]
    admin: Vec<String>,
    /// Use this key id, for example to keep a key that clients already use [default: a random id]
    #[arg(long, requires = "secret")]
    id: Option<String>,
    /// The secret for --id. Prefer the environment variable: other processes can read the command line
    #[arg(long, requires = "id", env = "QUORATE_KEY_SECRET", hide_env_values = true)]
    secret: Option<String>,
}

impl Action {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self {
            Action::Create(create) => create.run(context).await,
            Action::List => {
                let keys = list(context).await?;
                let json = json!({ "keys": keys.iter().map(in_json).collect::<Vec<_>>() });
                let rows: Vec<Vec<String>> = keys.iter().map(row).collect();
                context.output.show_rows(&json, &["ID", "NAME", "CREATED", "RIGHTS"], &rows, with_commas)
            }
            Action::Delete { which } => {
                let id = find(&list(context).await?, &which)?;
                context.client.write(&pb::AccessKeyDeleteRequest { id: id.clone() }).await?;
                context.output.show(&json!({ "id": id }), format!("Key {id} deleted\n"))
            }
        }
    }
}

impl Create {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        let Create { name, read, write, admin, id, secret } = self;
        let grants = |buckets: Vec<String>, access: Access| {
            buckets.into_iter().map(move |bucket| pb::Grant { bucket, access: access.into() })
        };
        let grants = grants(read, Access::Read)
            .chain(grants(write, Access::Write))
            .chain(grants(admin, Access::Admin));
        let (id, secret) = (id.unwrap_or_default(), secret.unwrap_or_default());
        let request = pb::AccessKeyCreateRequest { name, grants: grants.collect(), id, secret };
        let pb::AccessKeyCreateResponse { key, secret } = context.client.write(&request).await?;
        let key = key.ok_or_else(|| incomplete("key"))?;
        if key.grants.is_empty() {
            eprintln!("quorate: this key has no rights; see --read, --write and --admin");
        }
        let text = format!(
            "AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}\n",
            for_shell(&key.id),
            for_shell(&secret)
        );
        let mut json = in_json(&key);
        json["secret"] = secret.into();
        make_private();
        context.output.show(&json, text)
    }
}

/// Quotes a word for the shell, unless it has only safe characters.
fn for_shell(word: &str) -> String {
    match word.chars().all(|c| c.is_ascii_alphanumeric() || "+/=_.-".contains(c)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

async fn list(context: &Context) -> Result<Vec<pb::AccessKey>, ClientError> {
    Ok(context.client.read(&pb::AccessKeyListRequest {}).await?.keys)
}

/// Returns the id of the S3 access key with this id or name.
fn find(keys: &[pb::AccessKey], which: &str) -> Result<String, ClientError> {
    if keys.iter().any(|key| key.id == which) {
        return Ok(which.to_owned());
    }
    let named: Vec<&str> = keys.iter().filter(|key| key.name == which).map(|key| key.id.as_str()).collect();
    match named[..] {
        [id] => Ok(id.to_owned()),
        [] => Err(ClientError::Input(format!("there is no key {which} (see `quorate files key list`)"))),
        _ => Err(ClientError::Input(format!(
            "several keys are called {which}: name one of {}",
            named.join(", ")
        ))),
    }
}

fn access(grant: &pb::Grant) -> &'static str {
    match Access::try_from(grant.access) {
        Ok(Access::Read) => "read",
        Ok(Access::Write) => "write",
        Ok(Access::Admin) => "admin",
        Err(_) => "unknown",
    }
}

fn row(key: &pb::AccessKey) -> Vec<String> {
    let rights: Vec<String> =
        key.grants.iter().map(|grant| format!("{}:{}", access(grant), grant.bucket)).collect();
    vec![key.id.clone(), key.name.clone(), date(key.created_ms), rights.join(" ")]
}

fn in_json(key: &pb::AccessKey) -> Value {
    let grant = |grant: &pb::Grant| json!({ "bucket": grant.bucket, "access": access(grant) });
    let grants: Vec<Value> = key.grants.iter().map(grant).collect();
    json!({ "id": key.id, "name": key.name, "created_ms": key.created_ms, "grants": grants })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_executes_nothing_of_a_secret() {
        assert_eq!(["aB3+/=", "a b", "$(a)'b"].map(for_shell), ["aB3+/=", "'a b'", r"'$(a)'\''b'"]);
    }
}
