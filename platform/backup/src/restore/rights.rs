//! No restore brings a withdrawn right back unannounced.
//!
//! A cluster that knows the present rights keeps them: those of an application that exists or is in the
//! trash, and the `root` of `quorate init`. All others are the run's, and the command says so.

use quorate_api::proto::quorate as pb;
use quorate_cli::timestamp;

use crate::Group;
use crate::session::Session;

/// Says that `subject` are the rights of the run.
pub fn warn(session: &Session, manifest: &pb::BackupManifest, subject: &str) {
    session.warn(format_args!(
        "{subject} come back as they were at {}: withdraw again what you have withdrawn since",
        timestamp(manifest.begun_ms)
    ));
}

/// Names the rights that these groups hold. It comes first, because a restore that fails may have brought
/// some of them back.
pub fn announce(session: &Session, manifest: &pb::BackupManifest, entries: &[(Group<'_>, &pb::BackupEntry)]) {
    let mut subjects = Vec::new();
    for subject in entries.iter().filter_map(|(group, _)| group.kind.credentials(group.name)) {
        if !subjects.contains(&subject) {
            subjects.push(subject);
        }
    }
    if !subjects.is_empty() {
        warn(session, manifest, &subjects.join(", "));
    }
}
