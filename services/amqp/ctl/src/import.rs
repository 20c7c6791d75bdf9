//! `quorate vhost import`: declares what a definitions file of RabbitMQ has for one virtual host.

mod definitions;
mod policies;
mod releases;
#[cfg(test)]
mod tests;

use std::io::Read;
use std::path::{Path, PathBuf};

use quorate_api::proto::quorate as pb;
use quorate_cli::{Context, counted, escaped, incomplete};
use quorate_client::ClientError;
use quorate_client::progress::Progress;
use serde_json::json;

use crate::defaults;
use crate::virtual_host::listed_name;
use definitions::Plan;

const MAX_FILE_BYTES: u64 = 256 << 20;

/// A call has at most this many definitions, and ends with the one whose arguments reach this size. With
/// their names, that stays below the default of `--max-request-bytes`.
const BATCH_DEFINITIONS: usize = 500;
const BATCH_ARGUMENT_BYTES: usize = 256 << 10;

/// An import of so few calls shows no progress.
const QUIET_BATCHES: usize = 10;

/// A refusal names this many of the definitions that are not supported.
const MAX_NAMED: usize = 50;

#[derive(Debug, Clone, clap::Args)]
pub struct Import {
    /// The virtual host that gets the definitions; it is created if it does not exist
    name: String,
    /// What `rabbitmqctl export_definitions` has written; - for standard input
    file: PathBuf,
    /// The virtual host in the file [default: its only one, or that with the same name]
    #[arg(long, value_name = "NAME")]
    from: Option<String>,
    /// Leave out what is not supported, instead of refusing the file
    #[arg(long)]
    skip_unsupported: bool,
    /// Also set defaults that could drop messages which the queues have now
    #[arg(long)]
    force: bool,
}

impl Import {
    pub async fn run(self, context: &Context) -> Result<(), ClientError> {
        let name = listed_name(&self.name);
        let plan = Plan::parse(&read(&self.file)?, name, self.from.as_deref());
        let mut plan =
            plan.map_err(|why| ClientError::Input(escaped(&format!("{}: {why}", self.file.display()))))?;
        self.refuse_unsupported(&plan)?;
        plan.definitions.defaults.iter_mut().for_each(|it| it.force = self.force);
        let context = &context.without_end();
        let existing = context.client.read(&pb::VirtualHostListRequest { usage: false }).await?.virtual_hosts;
        let create = pb::VirtualHostCreateRequest { name: name.into(), settings: None };
        let target = match existing.into_iter().find(|it| it.name == name) {
            Some(found) => found,
            None => {
                context.client.write(&create).await?.virtual_host.ok_or_else(|| incomplete("virtual host"))?
            }
        };
        plan.check_replicas(target.replicas.len());
        self.refuse_unsupported(&plan)?;
        define(context, name, plan.definitions.clone()).await?;
        let mut kept = Vec::from_iter(defaults::read(context, name).await?.into_iter().map(|it| it.prefix));
        kept.retain(|prefix| !plan.definitions.defaults.iter().any(|it| it.prefix == *prefix));
        report(context, name, &plan, &kept)
    }

    fn refuse_unsupported(&self, plan: &Plan) -> Result<(), ClientError> {
        if plan.unsupported.is_empty() || self.skip_unsupported {
            return Ok(());
        }
        Err(ClientError::Input(refusal(&plan.unsupported)))
    }
}

/// `kept` has the prefixes whose defaults are not from the file.
fn report(context: &Context, name: &str, plan: &Plan, kept: &[String]) -> Result<(), ClientError> {
    let pb::QueueDefineRequest { defaults, exchanges, queues, bindings, .. } = &plan.definitions;
    let [defaults, exchanges, queues, bindings] =
        [defaults.len(), exchanges.len(), queues.len(), bindings.len()].map(|count| count as u64);
    let mut text = format!(
        "Virtual host {name} has imported {}, {}, {}, and {}\n",
        counted(exchanges, "exchange"),
        counted(queues, "queue"),
        counted(bindings, "binding"),
        counted(defaults, "default"),
    );
    text.extend(plan.unsupported.iter().map(|it| format!("Left out: {}\n", escaped(it))));
    if plan.lacks_policies {
        text += "Queues lack those policies, even their dead letters: see `quorate vhost defaults`\n";
    }
    text.extend(
        kept.iter().map(|it| format!("Kept: the earlier defaults of the prefix \"{}\"\n", escaped(it))),
    );
    if plan.users != 0 {
        text += "Users and their permissions are not imported: see `quorate app create`\n";
    }
    let json = json!({
        "name": name, "exchanges": exchanges, "queues": queues, "bindings": bindings, "defaults": defaults,
        "left_out": plan.unsupported, "kept_defaults": kept,
    });
    context.output.show(&json, text)
}

fn read(path: &Path) -> Result<Vec<u8>, ClientError> {
    let failed = |error| ClientError::Io { what: path.display().to_string(), error };
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(failed)?),
    };
    let mut bytes = Vec::new();
    if source.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(failed)? as u64 > MAX_FILE_BYTES {
        return Err(ClientError::Input(format!("{} exceeds {} MiB", path.display(), MAX_FILE_BYTES >> 20)));
    }
    Ok(bytes)
}

fn refusal(unsupported: &[String]) -> String {
    let mut text = String::from("nothing was imported, because these definitions are not supported:\n");
    text.extend(unsupported.iter().take(MAX_NAMED).map(|it| format!("  {}\n", escaped(it))));
    if let more @ 1.. = unsupported.len().saturating_sub(MAX_NAMED) {
        text += &format!("  and {more} more\n");
    }
    text + "--skip-unsupported imports the others"
}

async fn define(
    context: &Context,
    name: &str,
    definitions: pb::QueueDefineRequest,
) -> Result<(), ClientError> {
    let batches = split(name, definitions);
    let mut progress = Progress::default();
    let mut result = Ok(());
    for (done, batch) in batches.iter().enumerate() {
        if done >= QUIET_BATCHES {
            progress.show(format!("{} % of the definitions", 100 * done / batches.len()));
        }
        result = context.client.write(batch).await.map(drop).map_err(defaults::suggest_force);
        if result.is_err() {
            break;
        }
    }
    progress.clear();
    let hint =
        "the earlier definitions stay, but queues may lack their policies until the import is repeated";
    result.map_err(|error| ClientError::Explained(Box::new(error), hint.into()))
}

/// Splits definitions into calls. A refused queue leaves the rules of the existing ones as they are, and no
/// binding brings messages before the defaults are in force.
fn split(name: &str, all: pb::QueueDefineRequest) -> Vec<pb::QueueDefineRequest> {
    let empty = || pb::QueueDefineRequest { virtual_host: name.into(), ..Default::default() };
    let defaults = batches(all.defaults, |it| &it.arguments);
    let exchanges = batches(all.exchanges, |it| &it.arguments);
    let queues = batches(all.queues, |it| &it.arguments);
    let bindings = batches(all.bindings, |it| &it.arguments);
    (exchanges.map(|exchanges| pb::QueueDefineRequest { exchanges, ..empty() }))
        .chain(queues.map(|queues| pb::QueueDefineRequest { queues, ..empty() }))
        .chain(defaults.map(|defaults| pb::QueueDefineRequest { defaults, ..empty() }))
        .chain(bindings.map(|bindings| pb::QueueDefineRequest { bindings, ..empty() }))
        .collect()
}

fn batches<T>(definitions: Vec<T>, arguments: fn(&T) -> &String) -> impl Iterator<Item = Vec<T>> {
    let mut rest = definitions.into_iter();
    std::iter::from_fn(move || {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_DEFINITIONS
            && bytes < BATCH_ARGUMENT_BYTES
            && let Some(definition) = rest.next()
        {
            bytes += arguments(&definition).len();
            batch.push(definition);
        }
        (!batch.is_empty()).then_some(batch)
    })
}
