//! `quorate status` and `quorate endpoint`: one row for each endpoint.

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::quorate::ClusterStatusResponse;
use quorate_client::{Client, ClientError, Reply};
use serde_json::{Value, json};

use super::names::Names;
use super::output::{Format, size, with_commas};
use super::{Context, cluster, fields, json};

/// Show the status of all members (or of --endpoints) and the cluster's health; exit code 1 if something is
/// down
#[derive(Debug, Clone, clap::Args)]
pub struct Status {
    /// List the state of every keyspace, bucket, cache, virtual host, shard of topics and volume instead of
    /// the members
    #[arg(long)]
    groups: bool,
}

/// Show the state, the health or the hash of every endpoint
#[derive(Debug, Clone, clap::Args)]
pub struct Endpoints {
    #[command(subcommand)]
    question: Question,
    /// Query all members of the cluster, not just --endpoints
    #[arg(long, global = true)]
    cluster: bool,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Question {
    /// Show each endpoint's version, database size, role and position in the log
    Status,
    /// Check each endpoint with a read that needs a quorum; exit code 1 if any endpoint is unhealthy
    Health,
    /// Show a hash of the key-value history; members with the same history have the same hash
    Hashkv {
        /// Newest revision to hash [default: the latest]
        #[arg(long, value_parser = clap::value_parser!(i64).range(0..), default_value_t = 0, hide_default_value = true)]
        rev: i64,
    },
}

impl Status {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        if self.groups {
            return cluster::show_groups(context).await;
        }
        // Assess the cluster while the endpoints are being asked. If the assessment came afterwards, a
        // hanging endpoint would already have used up the command's timeout.
        let client = targets(context, !context.has_endpoints).await?;
        let ask = statuses_and_names(context, &client);
        let assess = cluster::lasting_status(context);
        // Only JSON includes a part of the assessment, so the other formats do not wait for it.
        let (shown, assessed) = if context.output.write_out == Some(Format::Json) {
            let ((replies, names), assessed) = tokio::join!(ask, assess);
            let whole = assessed.as_ref().ok().and_then(Option::as_ref).map(|view| &view.status);
            (show_status(context, replies, &names, whole), assessed)
        } else {
            let show = async {
                let (replies, names) = ask.await;
                show_status(context, replies, &names, None)
            };
            tokio::join!(show, assess)
        };
        match assessed {
            Ok(Some(assessed)) => cluster::conclude(&assessed).and(shown),
            Ok(None) => shown,
            Err(error) => shown.and(Err(error)),
        }
    }
}

impl Endpoints {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = targets(context, self.cluster).await?;
        match self.question {
            Question::Status => {
                show_status(context, client.each(&pb::StatusRequest {}).await, &Names::default(), None)
            }
            Question::Health => health(context, &client).await,
            Question::Hashkv { rev } => hash(context, &client, rev).await,
        }
    }
}

/// Returns a client for all members if `all_members` is true, and otherwise for the configured endpoints.
pub(super) async fn targets(context: &Context, all_members: bool) -> Result<Client, ClientError> {
    if !all_members {
        return Ok(context.client.clone());
    }
    // The request is not linearizable, so that it works without a quorum.
    let request = pb::MemberListRequest { linearizable: false };
    let answer = context.client.read(&request).await?;
    let urls = answer.members.iter().flat_map(|member| &member.client_ur_ls);
    let endpoints = urls.map(|url| url.parse().map_err(ClientError::Input)).collect::<Result<Vec<_>, _>>()?;
    Ok(context.client.with_endpoints(endpoints))
}

/// The answers with their endpoints, and a result that is an error if any endpoint has failed.
pub(super) type Answers<A> = (Vec<(String, A)>, Result<(), ClientError>);

/// Returns the successful answers, and prints the errors. Fails if no endpoint could be reached.
pub(super) fn answers<A>(replies: Vec<Reply<A>>) -> Result<Answers<A>, ClientError> {
    let (mut answers, mut failed) = (Vec::new(), Vec::new());
    for reply in replies {
        match reply.answer {
            Ok(answer) => answers.push((reply.endpoint.to_string(), answer)),
            Err(error) => failed.push(error),
        }
    }
    let missing = failed.len();
    if answers.is_empty() && failed.iter().all(|error| matches!(error, ClientError::Unreachable(_))) {
        let refusals = failed.into_iter().filter_map(|error| match error {
            ClientError::Unreachable(refusals) => Some(refusals),
            _ => None,
        });
        return Err(ClientError::Unreachable(refusals.flatten().collect()));
    }
    for error in failed {
        match error {
            ClientError::Unreachable(refusals) => {
                refusals.iter().for_each(|refusal| eprintln!("quorate: {refusal}"))
            }
            error => eprintln!("quorate: {error}"),
        }
    }
    let result = match missing {
        0 => Ok(()),
        _ => Err(ClientError::Input(format!(
            "{missing} of {} endpoints do not answer",
            answers.len() + missing
        ))),
    };
    Ok((answers, result))
}

const STATUS: [&str; 11] = [
    "ENDPOINT", "ID", "VERSION", "DB SIZE", "ROLE", "TERM", "INDEX", "APPLIED", "RELEASE", "LEVEL", "ERRORS",
];

/// Asks each endpoint for its status. If the output is a table, also fetches the members' names; if that
/// fails, the table shows ids.
pub(super) async fn statuses_and_names(
    context: &Context,
    client: &Client,
) -> (Vec<Reply<pb::StatusResponse>>, Names) {
    let (replies, names) = tokio::join!(client.each(&pb::StatusRequest {}), Names::for_table(context));
    (replies, names.unwrap_or_default())
}

fn show_status(
    context: &Context,
    replies: Vec<Reply<pb::StatusResponse>>,
    names: &Names,
    whole: Option<&ClusterStatusResponse>,
) -> Result<(), ClientError> {
    let (answers, result) = answers(replies)?;
    let one = |(endpoint, status): &(String, _)| {
        let mut one = json!({ "Endpoint": endpoint, "Status": json::status(status) });
        if let Some(whole) = whole {
            one["warnings"] = whole.warnings.clone().into();
            one["last_backup_ms"] = (whole.last_backup_ms > 0).then_some(whole.last_backup_ms).into();
            one["last_backup_age_seconds"] = cluster::backup_age_seconds(whole).into();
        }
        one
    };
    let mut rows: Vec<Vec<String>> =
        answers.iter().map(|(endpoint, status)| row(endpoint, status, names)).collect();
    for (row, (_, status)) in rows.iter_mut().zip(&answers).filter(|(row, _)| row[4] == "follower") {
        let id = status.header.as_ref().map_or(0, |header| header.member_id);
        if whole.is_some_and(|whole| whole.members.iter().any(|it| it.id == id && it.is_observer)) {
            row[4] = "observer".into();
        }
    }
    let fields: String = answers.iter().map(|(endpoint, answer)| fields::status(endpoint, answer)).collect();
    let answer = (answers.iter().map(one).collect::<Value>(), fields);
    let mut columns = STATUS;
    columns[1] = names.heading();
    context.output.show_rows(&answer, &columns, &rows, etcdctls_line)?;
    result
}

fn row(endpoint: &str, status: &pb::StatusResponse, names: &Names) -> Vec<String> {
    let id = status.header.as_ref().map_or(0, |header| header.member_id);
    let role = match (status.leader == id, status.is_learner) {
        (true, _) => "leader",
        (false, true) => "learner",
        (false, false) => "follower",
    };
    vec![
        endpoint.to_owned(),
        names.of(id),
        status.version.clone(),
        size(status.db_size),
        role.to_owned(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.release.clone(),
        status.level.to_string(),
        status.errors.join(", "),
    ]
}

/// Formats a row as etcdctl prints it: the role becomes two columns (is leader, is learner), and Quorate's
/// own fields are left out.
fn etcdctls_line(row: &[String]) -> String {
    let mut row = row.to_vec();
    row.drain(8..10);
    row[4] = format!("{}, {}", row[4] == "leader", row[4] == "learner");
    with_commas(&row)
}

async fn health(context: &Context, client: &Client) -> Result<(), ClientError> {
    let range = pb::RangeRequest { key: "health".into(), ..pb::RangeRequest::default() };
    // Ask for the alarms at the same time: an endpoint that hangs leaves no time for that afterwards.
    let list = pb::AlarmRequest::default();
    let (reads, alarms) = tokio::join!(client.each(&range), client.each(&list));
    let error_of = |read: &Reply<pb::RangeResponse>| match &read.answer {
        Err(error) if !error.says("permission denied") => error.to_string(),
        _ => String::new(),
    };
    let mut rows = Vec::new();
    for (read, alarms) in reads.iter().zip(alarms) {
        let mut error = error_of(read);
        let answer = error.is_empty().then_some(alarms);
        let raised = answer.and_then(|reply| reply.answer.ok()).map_or(Vec::new(), |answer| answer.alarms);
        if !raised.is_empty() {
            let names: Vec<&str> = raised.iter().map(|alarm| alarm.alarm().as_str_name()).collect();
            error = format!("Active Alarm(s): {}", names.join(", "));
        }
        let took = format!("{:?}", read.took);
        rows.push(vec![read.endpoint.to_string(), error.is_empty().to_string(), took, error]);
    }
    let is_healthy = |row: &Vec<String>| row[3].is_empty();
    let one = |row: &Vec<String>| {
        let mut one = json!({ "endpoint": row[0], "health": is_healthy(row), "took": row[2] });
        if !is_healthy(row) {
            one["error"] = row[3].as_str().into();
        }
        one
    };
    let json: Value = rows.iter().map(one).collect();
    let fields: String = rows.iter().map(|row| fields::health(&row[0], &row[2], &row[3])).collect();
    context.output.show_rows(&(json, fields), &["ENDPOINT", "HEALTH", "TOOK", "ERROR"], &rows, |row| {
        if row[3].is_empty() {
            return format!("{} is healthy: successfully committed proposal: took = {}", row[0], row[2]);
        }
        format!("{} is unhealthy: failed to commit proposal: {}", row[0], row[3])
    })?;
    if rows.iter().all(is_healthy) { Ok(()) } else { Err(ClientError::Input("unhealthy cluster".into())) }
}

async fn hash(context: &Context, client: &Client, revision: i64) -> Result<(), ClientError> {
    let (answers, result) = answers(client.each(&pb::HashKvRequest { revision }).await)?;
    let one = |(endpoint, hash): &(String, _)| json!({ "Endpoint": endpoint, "HashKV": json::hash(hash) });
    let row =
        |(endpoint, answer): &(String, pb::HashKvResponse)| vec![endpoint.clone(), answer.hash.to_string()];
    let rows: Vec<Vec<String>> = answers.iter().map(row).collect();
    let fields: String = answers.iter().map(|(endpoint, answer)| fields::hash(endpoint, answer)).collect();
    let answer = (answers.iter().map(one).collect::<Value>(), fields);
    context.output.show_rows(&answer, &["ENDPOINT", "HASH"], &rows, with_commas)?;
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text is the output of etcdctl 3.5.1 for the same answer.
    #[test]
    fn a_status_has_etcdctls_line() {
        let header = pb::ResponseHeader { member_id: 0x5e1, ..pb::ResponseHeader::default() };
        let mut status = pb::StatusResponse {
            header: Some(header),
            version: "3.5.1".into(),
            db_size: 20480,
            leader: 0x5e1,
            raft_index: 14,
            raft_term: 2,
            raft_applied_index: 14,
            ..pb::StatusResponse::default()
        };
        let line = |status: &pb::StatusResponse| etcdctls_line(&row("a:1", status, &Names::default()));
        assert_eq!(line(&status), "a:1, 5e1, 3.5.1, 20 kB, true, false, 2, 14, 14, ");
        (status.leader, status.is_learner) = (7, true);
        assert_eq!(line(&status), "a:1, 5e1, 3.5.1, 20 kB, false, true, 2, 14, 14, ");
    }
}
