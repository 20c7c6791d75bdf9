//! The cluster's settings in backups. A restore applies those that fit, and names the others. It overrides
//! nothing that an operator has chosen in the target, and never makes existing data less safe.

use quorate_admin::trash::DEFAULT_RETENTION_MS;
use quorate_admin::{confirm_read, propose};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::{
    BalancingChange, Code, Command, Directory, DirectoryChange, DirectoryEntry, ErasureChange, GroupKind,
    MemberChange, Members, Meta, TrashChange, VoterPolicy,
};
use quorate_node::Cluster;
use tonic::Status;

const CHOSEN: &str = "an operator has chosen another value in this cluster";

/// A saved setting in which the cluster differs.
struct Difference {
    /// The words of the command that sets it, after `quorate`.
    words: String,
    /// The command, or why the setting does not fit.
    change: Result<Command, String>,
}

fn difference(words: String, change: DirectoryChange, obstacle: Option<&str>) -> Difference {
    Difference { words, change: obstacle.map_or(Ok(Command::Keyspace(change)), |why| Err(why.into())) }
}

fn chosen_replicas(directory: &Directory) -> Option<u32> {
    directory.chosen_replicas().filter(|_| !directory.has_automatic_replicas())
}

pub fn save(directory: &Directory, meta: &Meta) -> pb::SavedSettings {
    let erasure = directory.erasure();
    let policy = meta.members.voting().policy;
    pb::SavedSettings {
        cluster: directory.lineage().cluster,
        store_id: directory.store_id().unwrap_or(0),
        replicas: chosen_replicas(directory).unwrap_or(0),
        closed_keyspaces: directory.has_closed_keyspaces()
            || meta.auth.is_enabled() && !directory.has_open_keyspaces(),
        authentication: meta.auth.is_enabled(),
        trash_retention_ms: directory.administration().trash_retention_ms,
        erasure_data: erasure.code.map_or(0, |code| code.data().into()),
        erasure_parity: erasure.code.map_or(0, |code| code.parity().into()),
        erasure_rate_bytes: erasure.chosen_rate_bytes,
        balancing_rate_bytes: directory.balancing().chosen_rate_bytes,
        balancing_off: directory.balancing().is_off,
        five_voters: policy == VoterPolicy::Five,
        all_voters: policy == VoterPolicy::All,
    }
}

pub fn pins(directory: &Directory, members: &Members) -> Vec<pb::SavedPin> {
    let pin = |(name, entry): (&str, &DirectoryEntry)| pb::SavedPin {
        keyspace: name.into(),
        members: entry.replicas.iter().map(|id| members.name_of(*id)).collect(),
    };
    directory.live(GroupKind::Keyspace).filter(|(_, entry)| directory.is_pinned(entry.id)).map(pin).collect()
}

fn code_of(saved: &pb::SavedSettings) -> Option<Code> {
    Code::new(saved.erasure_data.try_into().ok()?, saved.erasure_parity.try_into().ok()?)
}

/// A saved code has kept its cluster at the built-in number, so that number counts as chosen, too.
fn replicas(saved: &pb::SavedSettings, directory: &Directory, _: &Cluster) -> Option<Difference> {
    let built_in = code_of(saved).map(|_| Directory::default().default_replicas());
    let wanted = Some(saved.replicas).filter(|count| *count > 0).or(built_in)?;
    let is_beyond_code = directory.erasure().code.is_some_and(|code| u32::from(code.parity()) + 1 < wanted);
    let obstacle = match chosen_replicas(directory) {
        Some(own) if own == wanted => return None,
        Some(_) => Some(CHOSEN),
        // Only `quorate replicas` checks that it is safe to shrink groups.
        None if wanted < directory.default_replicas() && !directory.is_empty() => {
            Some("the cluster has data with more replicas")
        }
        None => is_beyond_code.then_some("the cluster's erasure code survives fewer lost disks"),
    };
    Some(difference(format!("replicas {wanted}"), DirectoryChange::DefaultReplicas(wanted), obstacle))
}

fn erasure_code(saved: &pb::SavedSettings, directory: &Directory, cluster: &Cluster) -> Option<Difference> {
    let own = directory.erasure().code;
    let code = code_of(saved).filter(|code| Some(*code) != own)?;
    let misfit = directory.check_code(code, &Vec::from_iter(cluster.members().full_members())).err();
    let misfit = misfit.map(|misfit| misfit.explain(code).to_string());
    let change = DirectoryChange::Erasure(ErasureChange::Code(Some(code)));
    Some(difference(format!("files erasure {code}"), change, own.map(|_| CHOSEN).or(misfit.as_deref())))
}

fn rate(command: &str, wanted: u64, own: u64, change: DirectoryChange) -> Option<Difference> {
    (wanted != 0 && wanted != own)
        .then(|| difference(format!("{command} --rate {wanted}"), change, (own != 0).then_some(CHOSEN)))
}

fn erasure_rate(saved: &pb::SavedSettings, directory: &Directory, _: &Cluster) -> Option<Difference> {
    let change = DirectoryChange::Erasure(ErasureChange::Rate(saved.erasure_rate_bytes));
    rate("files erasure", saved.erasure_rate_bytes, directory.erasure().chosen_rate_bytes, change)
}

fn balancing_rate(saved: &pb::SavedSettings, directory: &Directory, _: &Cluster) -> Option<Difference> {
    let change = DirectoryChange::Balancing(BalancingChange::Rate(saved.balancing_rate_bytes));
    rate("balance", saved.balancing_rate_bytes, directory.balancing().chosen_rate_bytes, change)
}

fn balancing(saved: &pb::SavedSettings, directory: &Directory, _: &Cluster) -> Option<Difference> {
    let change = DirectoryChange::Balancing(BalancingChange::Switch { is_off: true });
    (saved.balancing_off && !directory.balancing().is_off)
        .then(|| difference("balance off".into(), change, None))
}

/// A run without an identity does not tell a trash that was turned off from one that was never on.
fn trash(saved: &pb::SavedSettings, directory: &Directory, _: &Cluster) -> Option<Difference> {
    let wanted = saved.trash_retention_ms;
    let own = directory.administration().trash_retention_ms;
    if wanted == own || wanted == 0 && saved.cluster == 0 {
        return None;
    }
    let default = if directory.lineage().cluster == 0 { 0 } else { DEFAULT_RETENTION_MS };
    let value = if wanted == 0 { "off".into() } else { format!("{}s", wanted.div_ceil(1000)) };
    let change = DirectoryChange::Trash(TrashChange::Retention(wanted));
    Some(difference(format!("trash retention {value}"), change, (own != default).then_some(CHOSEN)))
}

fn voters(saved: &pb::SavedSettings, _: &Directory, cluster: &Cluster) -> Option<Difference> {
    let (wanted, word) = match (saved.five_voters, saved.all_voters) {
        (true, _) => (VoterPolicy::Five, "5"),
        (_, true) => (VoterPolicy::All, "all"),
        _ => return None,
    };
    let change = match cluster.members().voting().policy {
        own if own == wanted => return None,
        VoterPolicy::Five | VoterPolicy::All => Err(CHOSEN.into()),
        _ if wanted == VoterPolicy::Five && cluster.first.view.write_quorum() != 0 => {
            Err("the cluster was founded with --write-quorum".into())
        }
        _ => Ok(Command::Member(MemberChange::Policy(wanted))),
    };
    Some(Difference { words: format!("voters {word}"), change })
}

type Comparison = fn(&pb::SavedSettings, &Directory, &Cluster) -> Option<Difference>;

/// Whether the code fits depends on the replicas, so they come first.
const COMPARISONS: [Comparison; 7] =
    [replicas, erasure_code, erasure_rate, balancing_rate, balancing, trash, voters];

/// Returns a sentence for each setting that is left out.
pub async fn restore(cluster: &Cluster, saved: &pb::SavedSettings) -> Result<Vec<String>, Status> {
    confirm_read(cluster).await?;
    let mut left_out = Vec::new();
    for compare in COMPARISONS {
        let Some(Difference { words, change }) = compare(saved, &cluster.directory(), cluster) else {
            continue;
        };
        let why = match change {
            Ok(command) if command.level() <= cluster.node.level.get() => {
                propose(cluster, command).await?;
                continue;
            }
            Ok(_) => ApiError::NeedsLevel7.text().to_owned(),
            Err(why) => why,
        };
        left_out.push(format!("the setting `quorate {words}` is not restored: {why}"));
    }
    Ok(left_out)
}
