//! What the status says about zones and moves.

use quorate_api::proto::quorate as pb;
use quorate_cli::{bytes, counted};
use serde_json::{Value, json};

use crate::commands::names::Names;

pub(super) fn zone_in_json(zone: &pb::ZoneHealth) -> Value {
    json!({ "name": zone.name, "members": zone.members, "at_risk": zone.at_risk })
}

pub(super) fn stalled_in_json(moves: &pb::StalledMoves) -> Value {
    json!({ "cause": moves.cause, "member": moves.member, "count": moves.count })
}

pub(super) fn move_in_json(progress: &pb::MoveProgress) -> Value {
    let pb::MoveProgress { kind, name, leaving, joining, done_bytes, total_bytes } = progress;
    json!({
        "kind": kind, "name": name, "leaving": leaving, "joining": joining,
        "done_bytes": done_bytes, "total_bytes": total_bytes,
    })
}

pub(super) fn of_moves(moves: &[pb::MoveProgress]) -> Option<String> {
    let sum = |read: fn(&pb::MoveProgress) -> u64| moves.iter().map(read).fold(0, u64::saturating_add);
    let count = counted(moves.len() as u64, "move");
    (!moves.is_empty()).then(|| match sum(|it| it.total_bytes) {
        0 => format!("{count} in progress."),
        total => {
            format!("{count} in progress: {} of {} copied.", bytes(sum(|it| it.done_bytes)), bytes(total))
        }
    })
}

pub(super) fn of_stalled(moves: &pb::StalledMoves, names: &Names) -> String {
    let cause = match moves.cause.as_str() {
        "member-down" => format!("{} is down", names.of(moves.member)),
        "disk-full" => format!("a disk of {} is full or has failed", names.of(moves.member)),
        "no-source" => "too few of the members with the data are up".into(),
        "no-room" => "no member has room".into(),
        unknown => unknown.into(),
    };
    format!("{} cannot finish: {cause}.", counted(moves.count.into(), "move"))
}

pub(super) fn of_observers(status: &pb::ClusterStatusResponse) -> Option<String> {
    let count = status.members.iter().filter(|member| member.is_observer).count();
    let advice = "Every member stores the default keyspace, so put heavy loads into named keyspaces.";
    (count > 0).then(|| {
        format!("The cluster has {}: see `quorate voters`. {advice}", counted(count as u64, "observer"))
    })
}

pub(super) fn of_zones(status: &pb::ClusterStatusResponse, names: &Names) -> Option<String> {
    let zones = &status.zones;
    let mut without = Vec::from_iter(status.members.iter().map(|member| member.id));
    without.retain(|member| !zones.iter().any(|zone| zone.members.contains(member)));
    let needed = Vec::from_iter(zones.iter().filter(|zone| zone.at_risk > 0).map(|zone| zone.name.as_str()));
    (!zones.is_empty()).then(|| match needed.is_empty() {
        true if !without.is_empty() => format!("Without a zone: {}.", names.list(&without)),
        true => "The cluster survives the loss of any one zone.".into(),
        false => format!("The cluster does not survive the loss of zone {}.", needed.join(" or ")),
    })
}
