//! Decides whether a folder of blocks is a member's own.
//!
//! A member removes a block if no owner lists it. So a member must never mistake a folder of another object
//! store for its own. The cluster id cannot tell two stores apart: it is derived from the command-line flags,
//! so a cluster that is restored or founded anew with the same flags has the same cluster id, and the same
//! group ids.
//!
//! So the folder has a [`Label`], and the member's data directory keeps a copy of the label.
//!
//! | field | what it detects |
//! |---|---|
//! | `folder` | a missing or exchanged folder. This needs no other member, and works at every cluster level |
//! | `generation` | a data directory that was rolled back to an older state, so that newer blocks would look like garbage |
//! | `store`, `member` | a folder of a former member of this store. Used only if the label has no copy |
//!
//! On each update the copy is written first, so the label's generation never exceeds the copy's. The one
//! exception is a folder's first label, which is written before its copy. That label has generation 0, and is
//! ignored until the copy exists. Release 0.3 wrote no labels, and ignores them.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use core::fmt;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Label {
    /// The folder's random id.
    pub folder: u64,
    pub member: u64,
    /// A counter that is incremented periodically while blocks are being written.
    pub generation: u64,
    /// The id of the object store (see [`Directory::store_id`](quorate_directory::Directory::store_id)). It
    /// is `None` while the cluster is below level 6.
    pub store: Option<u64>,
}

impl Label {
    /// Formats the label as lines that an operator can read.
    pub fn to_text(&self) -> String {
        let Label { folder, member, generation, store } = self;
        let store = store.map(|id| format!("store {id:x}\n")).unwrap_or_default();
        format!("folder {folder:x}\nmember {member:x}\ngeneration {generation:x}\n{store}")
    }

    /// Parses a label. Returns `None` if it is damaged. Lines added by later releases are ignored.
    pub fn parse(text: &[u8]) -> Option<Label> {
        let text = str::from_utf8(text).ok()?;
        let field = |name: &str| {
            let digits = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
            u64::from_str_radix(digits, 16).ok()
        };
        Some(Label {
            folder: field("folder")?,
            member: field("member")?,
            generation: field("generation")?,
            store: field("store"),
        })
    }
}

/// The state of the data directory when the member started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The data directory is new, or restored from a snapshot, and no member has run with it yet.
    Founded,
    /// The data directory was empty: the member joins a cluster.
    Joined,
    /// The data directory was empty: the member replaces one whose disk is lost.
    Replaced,
    /// The member has run before. If `has_volumes` is false, it has never stored a block.
    Restarted { has_volumes: bool },
}

/// The command-line flags with which the operator overrides, for this start, the check that the folder of
/// blocks belongs to this member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consent {
    /// The member's folder of blocks is lost, and the member may start with an empty one.
    pub replace_lost: bool,
    /// The member adopts the blocks in the folder, regardless of the label.
    pub adopt: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub member: u64,
    pub origin: Origin,
    pub consent: Consent,
    /// The data directory's copy of the label.
    pub remembered: Option<Label>,
    /// The folder's label; `None` if it is missing or damaged. `None` never stands for an I/O error: if the
    /// label cannot be read, the host does not call `judge`.
    pub label: Option<Label>,
    pub has_packs: bool,
    /// The id of the object store, as far as the member knows.
    pub store: Option<u64>,
    /// The former members, as far as this member knows.
    pub removed: &'a BTreeSet<u64>,
    /// Whether `store` and `removed` were read linearizably.
    pub is_confirmed: bool,
    /// A random number, for a folder of blocks that needs an id.
    pub nonce: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The folder of blocks belongs to this member. The host must write this label to it.
    Own(Label),
    /// The folder has no blocks, and none are expected: the member has never had any, or the operator has
    /// declared them lost. The folder gets this label once the cluster has an object store.
    Unused(Label),
    /// Nothing in the folder may be used or changed until the object store's id and the former members have
    /// been read linearizably (`Facts::is_confirmed`).
    Wait,
    Refuse(Refusal),
}

/// Why a folder is refused. The `Display` text is meant to be printed after the folder's path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Missing,
    /// The folder has blocks, and nothing shows that they are this member's.
    Unproven,
    OtherStore,
    OtherMember(u64),
    /// The folder of blocks has been written more recently than the data directory.
    Newer,
    /// The folder is fine, but an override flag ([`Consent`]) is set. The member refuses to start, because a
    /// flag that is left in the configuration would disable the folder check when it is next needed.
    NeedlessConsent,
}

pub fn judge(facts: &Facts<'_>) -> Verdict {
    let Facts { member, store, consent, .. } = *facts;
    let remembered = facts.remembered.filter(|copy| copy.member == member && facts.origin != Origin::Founded);
    let label = facts.label.filter(|label| label.generation > 0 || remembered.is_some());
    let new = Label { folder: facts.nonce, member, generation: 0, store };
    let kept = label.map_or(new, |label| Label { member, store: label.store.or(store), ..label });
    let verdict = match (remembered, label) {
        (Some(copy), Some(label)) if copy.folder == label.folder => {
            if label.generation > copy.generation {
                Verdict::Refuse(Refusal::Newer)
            } else if is_of_other_store(&label, store) {
                Verdict::Refuse(Refusal::OtherStore)
            } else if consent != Consent::default() {
                return Verdict::Refuse(Refusal::NeedlessConsent);
            } else {
                Verdict::Own(Label { generation: copy.generation, ..kept })
            }
        }
        (Some(_), _) if !facts.has_packs && !consent.replace_lost => {
            return Verdict::Refuse(Refusal::Missing);
        }
        _ if !facts.has_packs => Verdict::Unused(new),
        // After a crash, the recovered state may not have the object store's id yet. Fall back to the id in
        // the data directory's copy of the label.
        (Some(copy), Some(label)) => Verdict::Refuse(stranger(&label, member, store.or(copy.store))),
        (Some(_), None) => Verdict::Refuse(Refusal::Unproven),
        (None, Some(label)) => judge_inherited(facts, &label, kept),
        // There are blocks, but neither a label nor a copy of it. Release 0.3 had no labels, and left such
        // folders.
        (None, None) => match facts.origin {
            Origin::Replaced | Origin::Restarted { has_volumes: true } => Verdict::Own(new),
            _ => Verdict::Refuse(Refusal::Unproven),
        },
    };
    match verdict {
        Verdict::Refuse(_) | Verdict::Wait if consent.adopt => Verdict::Own(Label { store, ..kept }),
        verdict => verdict,
    }
}

/// Returns true if the label's object store id and `store` are both known, and differ.
pub fn is_of_other_store(label: &Label, store: Option<u64>) -> bool {
    label.store.zip(store).is_some_and(|(theirs, ours)| theirs != ours)
}

/// Decides whether to accept a folder that has blocks and a label, when the data directory has no copy of a
/// label for this member.
fn judge_inherited(facts: &Facts<'_>, label: &Label, kept: Label) -> Verdict {
    let is_former = facts.removed.contains(&label.member);
    match label.store {
        _ if facts.origin == Origin::Founded || is_of_other_store(label, facts.store) => {
            Verdict::Refuse(Refusal::OtherStore)
        }
        _ if label.member == facts.member => Verdict::Refuse(Refusal::Newer),
        // The label names a removed member, but has no object store id to compare. So trust the operator's
        // claim that this member replaces the removed one. `Restarted` covers a replacement that was made
        // under release 0.3, which kept no copy of the label.
        None if is_former
            && matches!(facts.origin, Origin::Replaced | Origin::Restarted { has_volumes: true }) =>
        {
            Verdict::Own(kept)
        }
        None => Verdict::Refuse(Refusal::Unproven),
        Some(_) if label.store == facts.store && is_former => Verdict::Own(kept),
        Some(_) if !facts.is_confirmed => Verdict::Wait,
        Some(_) => Verdict::Refuse(stranger(label, facts.member, facts.store)),
    }
}

/// Returns the reason for refusing a folder that is not this member's. The folder may belong to another
/// object store or to another member, or nothing shows whose it is.
fn stranger(label: &Label, member: u64, store: Option<u64>) -> Refusal {
    match label.store {
        Some(_) if label.store != store => Refusal::OtherStore,
        _ if label.member != member => Refusal::OtherMember(label.member),
        _ => Refusal::Unproven,
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REMEDY: &str = "Nothing in it was changed. Check --data-dir and --files-dir, and that their disks are mounted, or give \
            this member an empty folder. To use this one all the same, start once with --adopt-files-dir: every block in it that \
            this cluster does not list is then deleted";
        match self {
            Refusal::Missing => f.write_str(
                "is missing or empty, but this member has kept blocks of objects: mount their disk, or correct --files-dir. If they \
                 are lost, start once with --replace-lost-files, and the member fetches them from the others",
            ),
            Refusal::Unproven => {
                write!(f, "has blocks of objects that are not known to belong to this data directory. {REMEDY}")
            }
            Refusal::OtherStore => write!(
                f,
                "has the blocks of another object store, such as the one before this cluster was restored or founded again. {REMEDY}"
            ),
            Refusal::OtherMember(member) => write!(f, "has the blocks of member {member:x}. {REMEDY}"),
            Refusal::Newer => write!(
                f,
                "was written later than the data directory, which seems to be an older copy and does not know all its blocks. {REMEDY}"
            ),
            Refusal::NeedlessConsent => {
                f.write_str("is in order: start without --replace-lost-files and --adopt-files-dir")
            }
        }
    }
}
