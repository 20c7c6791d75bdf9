//! The messages in which the cluster's status describes zones, moves, and what each member holds.

use quorate_api::proto::quorate as pb;
use quorate_group::cluster::assessment::Survey;
use quorate_group::cluster::placement::Obstacle;
use quorate_group::cluster::placement_status::ZoneHealth;
use quorate_group::cluster::progress::MoveProgress;
use quorate_kv::GroupKind;

pub fn zone_message(zone: ZoneHealth) -> pb::ZoneHealth {
    pb::ZoneHealth { name: zone.name, members: zone.members, at_risk: zone.at_risk.len() as u32 }
}

pub fn stalled_message((obstacle, count): (Obstacle, usize)) -> pb::StalledMoves {
    let (cause, member) = match obstacle {
        Obstacle::Down(member) => ("member-down", member),
        Obstacle::Full(member) => ("disk-full", member),
        Obstacle::NoSource => ("no-source", 0),
        Obstacle::NoRoom => ("no-room", 0),
    };
    pb::StalledMoves { cause: cause.into(), member, count: count as u32 }
}

pub fn move_message(progress: MoveProgress) -> pb::MoveProgress {
    let MoveProgress { kind, name, leaving, joining, done_bytes, total_bytes } = progress;
    pb::MoveProgress { kind: kind.noun().into(), name, leaving, joining, done_bytes, total_bytes }
}

pub fn usage_message(survey: &Survey, member: u64) -> pb::MemberUsage {
    let mut usage = pb::MemberUsage { bytes_to_drain: survey.bytes_to_drain(member), ..Default::default() };
    for (name, _) in survey.directory.iter().filter(|(_, entry)| entry.replicas.contains(&member)) {
        if GroupKind::of(name).has_consensus() {
            usage.replicas += 1;
        } else {
            usage.volumes += 1;
        }
    }
    if let Some(report) = survey.report(member) {
        usage.leaders = report.replicas.values().filter(|replica| replica.is_leader).count() as u32;
        usage.is_measured = !report.usage.bytes.is_empty();
        usage.stored_bytes = report.usage.bytes.values().copied().fold(0, u64::saturating_add);
        usage.cpu_millicores = report.usage.process_load / 1000;
    }
    usage
}
