//! `quorate member` and `quorate move-leader`: lists and changes the members, and transfers the leadership.
//!
//! A member is given by its name, or by its id in hexadecimal. A change is sent to one endpoint only. If its
//! answer is lost, `member list` shows whether it happened.

use std::fmt::Write;

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::ClientError;

use super::answer::{Plain, Printable};
use super::endpoint::targets;
use super::names::MemberArgument;
use super::output::with_commas;
use super::{Context, Force, fields, json};

/// List and change the members of the cluster
#[derive(Debug, Clone, clap::Args)]
pub struct Members {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the members
    List {
        /// l: linearizable, the latest list; s: serializable, the member's local list, which needs no quorum
        #[arg(long, default_value = "l", value_parser = ["l", "s"])]
        consistency: String,
    },
    /// Add a member, and print how to start it
    Add {
        /// Name of the new member
        name: String,
        /// Peer URLs of the new member, separated by commas
        #[arg(long, value_delimiter = ',', required = true)]
        peer_urls: Vec<String>,
        /// Add the member as a learner, which does not vote until it is promoted
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member permanently
    Remove {
        /// Name or id of the member
        member: MemberArgument,
        #[command(flatten)]
        force: Force,
    },
    /// Change the peer URLs of a member
    Update {
        /// Name or id of the member
        member: MemberArgument,
        /// New peer URLs, separated by commas
        #[arg(long, value_delimiter = ',', required = true)]
        peer_urls: Vec<String>,
    },
    /// Make a learner a voting member, once it has caught up with the leader
    Promote {
        /// Name or id of the member
        member: MemberArgument,
    },
}

/// Transfer the leadership to another voting member
#[derive(Debug, Clone, clap::Args)]
pub struct MoveLeader {
    /// Name or id of the new leader
    member: MemberArgument,
}

impl Members {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client;
        let (member, done, header, members) = match self.action {
            Action::List { consistency } => return list(context, consistency == "l").await,
            Action::Add { name, peer_urls, learner } => return add(context, &name, peer_urls, learner).await,
            Action::Remove { member, force } => {
                let member = member.resolve(context).await?;
                // The asked member may be the one that leaves.
                let has_authority = super::authority::is_own(context).await;
                let answer = force.client(context).write(&pb::MemberRemoveRequest { id: member }).await?;
                warn_of_blocks(&answer);
                explain_rest(has_authority, &answer);
                (member, "removed from", answer.header, answer.members)
            }
            Action::Update { member, peer_urls } => {
                let member = member.resolve(context).await?;
                let request = pb::MemberUpdateRequest { id: member, peer_ur_ls: peer_urls };
                let answer = client.write(&request).await?;
                (member, "updated in", answer.header, answer.members)
            }
            Action::Promote { member } => {
                let member = member.resolve(context).await?;
                let request = pb::MemberPromoteRequest { id: member };
                let answer = client.write(&request).await?;
                (member, "promoted in", answer.header, answer.members)
            }
        };
        let cluster = header.as_ref().ok_or_else(|| super::incomplete("header"))?.cluster_id;
        let text = format!("Member {member:16x} {done} cluster {cluster:16x}\n");
        context.output.show(&answer(header, members), text)
    }
}

/// Says what the disk of a removed member still opens, and how to end that.
fn explain_rest(has_authority: bool, answer: &pb::MemberRemoveResponse) {
    let mut urls = answer.members.iter().flat_map(|member| &member.peer_ur_ls);
    if has_authority {
        eprintln!("Its disk still has the authority's key, and the cluster's other secrets.");
        eprintln!("  Once its data is no longer needed, erase it, and run `quorate authority erased`.");
        eprintln!("  If it is lost or stolen, run `quorate authority rotate`, and then `quorate status`.");
    } else if urls.any(|url| url.starts_with("https:")) {
        eprintln!("Its certificates are still valid: `quorate certificate revoke FILE` ends that.");
    }
}

/// Warns if a member's removal may have left blocks of objects without a copy, which can happen if that
/// member did not answer.
fn warn_of_blocks(answer: &pb::MemberRemoveResponse) {
    let advice = "Keep the member's disk, start all other members, and see `quorate files status`.";
    if answer.blocks_uncounted {
        eprintln!("Warning: blocks of objects may have no other copy; they could not be counted. {advice}");
    } else if answer.blocks_without_copy > 0 {
        let blocks = quorate_cli::counted(answer.blocks_without_copy, "block");
        eprintln!(
            "Warning: this leaves {blocks} of objects without a copy at a member that answers. {advice}"
        );
    }
}

async fn list(context: &Context, linearizable: bool) -> Result<(), ClientError> {
    let request = pb::MemberListRequest { linearizable };
    let answer = context.client.read(&request).await?;
    let rows: Vec<Vec<String>> = answer.members.iter().map(row).collect();
    let columns = ["ID", "STATUS", "NAME", "PEER URLS", "CLIENT URLS", "LEARNER"];
    context.output.show_rows(&self::answer(answer.header, answer.members), &columns, &rows, with_commas)
}

/// Builds the printable answer for any member command except `member add`.
fn answer(header: Option<pb::ResponseHeader>, members: Vec<pb::Member>) -> impl Printable {
    let (json, fields) = (json::members(header.as_ref(), None, &members), fields::members(header, &members));
    (pb::MemberListResponse { header, members }, json, fields)
}

fn row(member: &pb::Member) -> Vec<String> {
    vec![
        format!("{:x}", member.id),
        if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
        member.name.clone(),
        member.peer_ur_ls.join(","),
        member.client_ur_ls.join(","),
        member.is_learner.to_string(),
    ]
}

async fn add(
    context: &Context,
    name: &str,
    peer_ur_ls: Vec<String>,
    is_learner: bool,
) -> Result<(), ClientError> {
    let request = pb::MemberAddRequest { peer_ur_ls, is_learner };
    let answer = context.client.write(&request).await?;
    let cluster = answer.header.as_ref().ok_or_else(|| super::incomplete("header"))?.cluster_id;
    let member = answer.member.as_ref().ok_or_else(|| super::incomplete("member"))?;
    let text = how_to_start(name, member, &answer.members, cluster);
    let json = json::members(answer.header.as_ref(), Some(member), &answer.members);
    let fields = fields::members(answer.header, std::slice::from_ref(member));
    context.output.show(&(answer, json, fields), text)
}

/// Formats the environment variables with which the new member is started, as etcdctl does.
fn how_to_start(name: &str, new: &pb::Member, all: &[pb::Member], cluster: u64) -> String {
    let mut listed = Vec::new();
    for member in all {
        let name = if member.id == new.id { name } else { &member.name };
        listed.extend(member.peer_ur_ls.iter().map(|url| format!("{name}={url}")));
    }
    let mut out = format!("Member {:16x} added to cluster {cluster:16x}\n\n", new.id);
    let _ = writeln!(out, "ETCD_NAME=\"{name}\"");
    let _ = writeln!(out, "ETCD_INITIAL_CLUSTER=\"{}\"", listed.join(","));
    let _ = writeln!(out, "ETCD_INITIAL_ADVERTISE_PEER_URLS=\"{}\"", new.peer_ur_ls.join(","));
    out.push_str("ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n");
    out
}

impl MoveLeader {
    /// Finds the current leader and asks it to transfer the leadership. No other member accepts that request.
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = targets(context, !context.has_endpoints).await?;
        let nobody =
            "none of the endpoints leads; name that of the leader (see `quorate endpoint status --cluster`)";
        let (endpoint, leader) = client.leader().await.ok_or_else(|| ClientError::Input(nobody.into()))?;
        let target_id = self.member.resolve(context).await?;
        let request = pb::MoveLeaderRequest { target_id };
        let answer = client.with_endpoints(vec![endpoint]).write(&request).await?;
        let text = format!("Leadership transferred from {leader:x} to {target_id:x}\n");
        context.output.show(&Plain(answer.header), text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text is the output of etcdctl 3.5.1 for the same answer.
    #[test]
    fn a_new_member_is_told_how_to_start_in_etcdctls_words() {
        let member = |id, name: &str, port: u16| pb::Member {
            id,
            name: name.into(),
            peer_ur_ls: vec![format!("http://127.0.0.1:{port}")],
            client_ur_ls: Vec::new(),
            is_learner: false,
        };
        let all = [member(0x5d8a_666c_28b6_f4d5, "", 31390), member(0x8dda_b735_34be_950c, "a", 31380)];
        assert_eq!(
            how_to_start("b", &all[0], &all, 0x8c2f_f406_32fd_55ca),
            "Member 5d8a666c28b6f4d5 added to cluster 8c2ff40632fd55ca\n\nETCD_NAME=\"b\"\n\
             ETCD_INITIAL_CLUSTER=\"b=http://127.0.0.1:31390,a=http://127.0.0.1:31380\"\n\
             ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://127.0.0.1:31390\"\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
        );
        assert_eq!(
            with_commas(&row(&all[0])),
            "5d8a666c28b6f4d5, unstarted, , http://127.0.0.1:31390, , false"
        );
    }
}
