//! `quorate vhost defaults`: lists, sets and removes the default arguments of queues.

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, escaped, pair};
use quorate_client::ClientError;
use serde_json::{Map, Value, json};

use crate::fields::{as_json, as_text};

/// These are names, even if they look like numbers.
const NAMES: [&str; 2] = ["x-dead-letter-exchange", "x-dead-letter-routing-key"];

#[derive(Debug, Clone, clap::Args)]
pub struct Defaults {
    /// The virtual host
    name: String,
    /// Replace the defaults of the queues whose names begin with this; "" means all. Only the longest
    /// matching prefix counts
    #[arg(long, value_name = "TEXT", requires = "change")]
    prefix: Option<String>,
    /// Such as max-length=1000 or message-ttl=60000
    #[arg(value_name = "ARGUMENT=VALUE", value_parser = pair, requires = "prefix", group = "change")]
    arguments: Vec<(String, String)>,
    /// Give these queues no defaults, not even those of a shorter prefix
    #[arg(long, requires = "prefix", group = "change")]
    none: bool,
    /// Remove the prefix, so that a shorter one applies
    #[arg(long, requires = "prefix", group = "change")]
    remove: bool,
    /// Also if that could drop messages that the queues have now
    #[arg(long, requires = "prefix")]
    force: bool,
}

impl Defaults {
    pub async fn run(self, context: &Context) -> Result<(), ClientError> {
        let Defaults { name: virtual_host, prefix, arguments, remove, force, .. } = self;
        if let Some(prefix) = prefix {
            if remove && !read(context, &virtual_host).await?.iter().any(|it| it.prefix == prefix) {
                return Err(ClientError::Input(format!(
                    "the prefix \"{}\" has no defaults",
                    escaped(&prefix)
                )));
            }
            let defaults =
                vec![pb::QueueDefaultsDefinition { prefix, arguments: in_json(arguments)?, remove, force }];
            let request =
                pb::QueueDefineRequest { virtual_host: virtual_host.clone(), defaults, ..Default::default() };
            context.client.write(&request).await.map_err(suggest_force)?;
        }
        show(context, &read(context, &virtual_host).await?)
    }
}

pub fn suggest_force(error: ClientError) -> ClientError {
    match error.says("could drop messages") {
        true => ClientError::Explained(Box::new(error), "--force sets them anyway".into()),
        false => error,
    }
}

fn in_json(arguments: Vec<(String, String)>) -> Result<String, ClientError> {
    let mut object = Map::new();
    for (name, value) in arguments.into_iter().map(typed) {
        if object.insert(name.clone(), value).is_some() {
            return Err(ClientError::Input(format!("the argument {} is given twice", escaped(&name))));
        }
    }
    Ok(Value::Object(object).to_string())
}

/// Takes an argument with or without its `x-`.
fn typed((name, value): (String, String)) -> (String, Value) {
    let name = format!("x-{}", name.strip_prefix("x-").unwrap_or(&name));
    let number = value.parse::<i64>().ok().filter(|_| !NAMES.contains(&name.as_str()));
    (name, number.map_or(value.into(), Value::from))
}

pub async fn read(context: &Context, virtual_host: &str) -> Result<Vec<pb::QueueDefaults>, ClientError> {
    Ok(context
        .client
        .read(&pb::QueueDefaultsListRequest { virtual_host: virtual_host.into() })
        .await?
        .defaults)
}

fn show(context: &Context, all: &[pb::QueueDefaults]) -> Result<(), ClientError> {
    let describe =
        |it: &pb::QueueDefaults| json!({ "prefix": it.prefix, "arguments": as_json(&it.arguments) });
    let row = |it: &pb::QueueDefaults| {
        vec![format!("\"{}\"", escaped(&it.prefix)), Vec::from_iter(as_text(&it.arguments)).join(" ")]
    };
    let json = json!({ "defaults": Vec::from_iter(all.iter().map(describe)) });
    context.output.show_rows(
        &json,
        &["PREFIX", "ARGUMENTS"],
        &Vec::from_iter(all.iter().map(row)),
        with_commas,
    )
}
