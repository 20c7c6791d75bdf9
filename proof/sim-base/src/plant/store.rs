//! Planted bugs in checkpoints and snapshots of the state.

use quorate_kv::{MemoryStorage, Meta, PageStore, Storage, StoredPage};

use super::Plant;

/// Implements the planted bugs in which the parts of a state are saved separately. Called when a
/// checkpoint begins, it copies only a part of `new` into the durable checkpoint `old`: the applied index,
/// the data, or all but the pages of the index.
pub fn begin_checkpoint(plant: Option<Plant>, old: &mut MemoryStorage, new: &MemoryStorage) {
    let (before, after) = (old.meta(), new.meta());
    match plant {
        Some(Plant::AppliedIndexFirst) => old.set_meta(&applied_at(before, &after)),
        Some(Plant::DataSavedFirst) => {
            old.clone_from(new);
            old.set_meta(&applied_at(after, &before));
        }
        Some(Plant::IndexSavedApart) if cfg!(not(target_arch = "wasm32")) => {
            let pages = std::mem::replace(old, new.clone());
            new.scan_summaries(&mut |page, _| old.remove_page(page.id));
            pages.scan_summaries(&mut |page, summary| {
                old.put_page(
                    page.id,
                    StoredPage { version: page.version, summary, content: pages.page(page) },
                );
            });
        }
        _ => {}
    }
}

/// If the planted bug is `ImageOlderThanLabel`, returns the state of the last checkpoint `old`, but with the
/// applied index of the current state `now`. The result is sent as the snapshot instead of the current state.
pub fn outdated_image(
    plant: Option<Plant>,
    old: &MemoryStorage,
    now: &MemoryStorage,
) -> Option<MemoryStorage> {
    let older = plant == Some(Plant::ImageOlderThanLabel) && old.meta().applied_index > 0;
    older.then(|| {
        let mut image = old.clone();
        image.set_meta(&applied_at(old.meta(), &now.meta()));
        image
    })
}

/// Returns `meta` with the applied index and ballot of `other`.
fn applied_at(meta: Meta, other: &Meta) -> Meta {
    Meta { applied_index: other.applied_index, applied_ballot: other.applied_ballot, ..meta }
}

/// Returns true if an installed snapshot is made durable at once. Only a planted bug skips that.
pub fn persists_image(plant: Option<Plant>) -> bool {
    plant != Some(Plant::SnapshotAckedEarly)
}
