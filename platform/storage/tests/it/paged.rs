//! States whose index is in the file: what a start reads, what a crash leaves, and what damage does.

use std::fs;
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use quorate_kv::{Command, DeleteRange, KeyRange, MemoryStorage, Position, Put, State, Storage};
use quorate_storage::{ImageReader, ImageWriter, PageCache, Store, before_unwinding, generation, image};

use crate::common::{chunks, options};

/// Returns a name of 60 bytes. The names are in no order.
fn name(number: u64) -> String {
    format!("{:016x}{:044}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15), 0)
}

fn apply(state: &mut State<impl Storage>, command: Command) {
    state.apply(state.meta().applied_index + 1, (1, 1), &command).outcome.expect("it is accepted");
}

fn put(state: &mut State<impl Storage>, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        let key = name(number).into();
        let value = vec![7; 80].into();
        apply(state, Command::Put(Put { key, value, ..Put::default() }));
    }
}

fn delete(state: &mut State<impl Storage>, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        let range = KeyRange::single(name(number));
        apply(state, Command::DeleteRange(DeleteRange { range, prev_kv: false }));
    }
}

fn compact(state: &mut State<impl Storage>) {
    apply(state, Command::Compact { revision: state.revision() });
    while state.compact_step(500) {}
}

fn save(state: &mut State<Store>) {
    state.storage_mut().checkpoint(true).unwrap();
}

fn open(dir: &Path) -> State<Store> {
    State::restore(Store::open(dir, &options()).unwrap())
}

/// Returns a saved state with this many keys, and a paged index.
fn filled(dir: &Path, keys: u64) -> State<Store> {
    let mut state = open(dir);
    put(&mut state, 0..keys);
    assert!(state.page_index());
    save(&mut state);
    state
}

/// Returns the files as a killed process would leave them.
fn killed(dir: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
    }
    copy
}

fn verify(state: &State<Store>) -> usize {
    (0..).take_while(|_| state.storage().verifier().step(20_000)).count()
}

#[cfg(target_os = "linux")]
#[test]
fn a_start_after_a_kill_reads_a_small_part_of_the_file() {
    let bytes_read = || {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok()).unwrap()
    };
    let mut dir = tempfile::tempdir().unwrap();
    let mut state = filled(dir.path(), 40_000);
    put(&mut state, 40_000..40_100);
    save(&mut state);
    let digest = state.digest();
    let in_use = state.storage().size().in_use;
    // The second process is killed before it has written a checkpoint.
    for _ in 0..2 {
        let copy = killed(dir.path());
        let before = bytes_read();
        state = open(copy.path());
        let read = bytes_read() - before;
        assert!(read < in_use / 20, "{read} of {in_use} bytes");
        assert_eq!((state.is_index_paged(), state.digest()), (true, digest));
        dir = copy;
    }
    assert_eq!(state.check(), Ok(()));
}

#[test]
fn pages_and_records_are_saved_together_and_verified_while_they_change() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path(), 9_000));
    let mut state = open(dir.path());
    state.storage_mut().set_page_cache(&Arc::new(PageCache::new(100_000)));
    for round in 0..6 {
        assert!((0..8).all(|_| state.storage().verifier().step(20_000)));
        delete(&mut state, round * 1_000..round * 1_000 + 900);
        compact(&mut state);
        let checkpoint = state.storage_mut().begin_checkpoint();
        let digest = state.digest();
        put(&mut state, 10_000 + round * 100..10_100 + round * 100);
        let committed = checkpoint.commit(true).unwrap();
        assert_eq!(state.check(), Ok(()));
        drop(state.storage_mut().finish_checkpoint(committed));
        let copy = killed(dir.path());
        let restarted = open(copy.path());
        assert_eq!((restarted.digest(), restarted.check()), (digest, Ok(())));
    }
    assert!(verify(&state) > 0);
    assert_eq!(verify(&state), 0);
}

#[test]
fn the_file_does_not_grow_while_its_pages_are_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let mut state = filled(dir.path(), 2_000);
    let mut length_after = |rounds| {
        for round in 0..rounds {
            put(&mut state, round % 40 * 50..round % 40 * 50 + 50);
            compact(&mut state);
            save(&mut state);
        }
        state.storage().size().total
    };
    let settled = length_after(20);
    assert!(length_after(100) <= settled);
}

/// Each page of the file is damaged in turn: by a flipped bit, or by a lost write that leaves an older page
/// of the index in its place. A lookup must then find its key or stop the process.
#[test]
fn damage_never_makes_a_key_seem_absent() {
    const KEYS: u64 = 600;
    let dir = tempfile::tempdir().unwrap();
    let mut state = filled(dir.path(), KEYS / 2);
    let path = generation::path(dir.path(), 1);
    let old = fs::read(&path).unwrap();
    put(&mut state, KEYS / 2..KEYS);
    save(&mut state);
    let sound = killed(dir.path());
    let content = fs::read(&path).unwrap();
    let is_of_index = |page: &&[u8]| {
        page.windows(44).any(|part| part == [b'0'; 44]) && !page.windows(80).any(|part| part == [7; 80])
    };
    let mut older = old.chunks(4096).filter(is_of_index).cycle();
    let mut stopped = 0;
    for (at, page) in
        content.chunks(4096).enumerate().filter(|(_, page)| page.iter().any(|byte| *byte > 0)).skip(1)
    {
        let mut flipped = page.to_vec();
        flipped[[2, 9, 30, 200, 1500][at % 5]] ^= 1;
        // In an inner node of the records, this moves the last key by 256 revisions.
        let mut misleading = page.to_vec();
        misleading[page.iter().rposition(|byte| *byte > 0).unwrap().saturating_sub(6)] ^= 1;
        let is_inner = page[0] == 2;
        for damaged in [&flipped[..], &misleading, older.next().unwrap()] {
            let copy = killed(sound.path());
            let mut bytes = content.clone();
            bytes[at * 4096..][..4096].copy_from_slice(damaged);
            fs::write(generation::path(copy.path(), 1), bytes).unwrap();
            stopped += usize::from(stops_at_a_lookup(copy.path(), KEYS, is_inner && damaged == misleading));
        }
    }
    assert!(stopped >= 10, "only {stopped} lookups have met damage");
}

/// Looks for each of the keys in a damaged state. If that stops the process, the next start must not stop
/// again: it reports the damage, or finds all keys. A write before that gives a damaged inner node a valid
/// checksum. After other damage it could abort the test.
fn stops_at_a_lookup(dir: &Path, keys: u64, writes: bool) -> bool {
    let store = match Store::open(dir, &options()) {
        Ok(store) => store,
        Err(error) => {
            assert!(error.is_damage(), "{error}");
            return false;
        }
    };
    // redb can panic when it closes a damaged file, and a stopped process does not close it.
    let mut state = ManuallyDrop::new(State::restore(store));
    let count =
        |state: &State<Store>| (0..keys).filter_map(|it| state.at(name(it).as_bytes(), i64::MAX)).count();
    let write_and_count = || {
        if writes {
            put(&mut state, [keys]);
            save(&mut state);
        }
        count(&state)
    };
    if let Ok(found) = catch_unwind(AssertUnwindSafe(write_and_count)) {
        assert_eq!(found as u64, keys);
        return false;
    }
    let copy = killed(dir);
    match Store::open(copy.path(), &options()) {
        Ok(store) => assert_eq!(count(&State::restore(store)) as u64, keys),
        Err(error) => assert!(error.is_damage(), "{error}"),
    }
    true
}

#[test]
fn a_panic_in_a_checkpoint_makes_the_next_start_verify_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut state = filled(dir.path(), 100);
    let marker = dir.path().join("VERIFY-LATER");
    before_unwinding();
    assert!(marker.exists());
    let checkpoint = state.storage_mut().begin_checkpoint();
    drop(checkpoint.commit_with_progress(true, &|_| before_unwinding()).unwrap());
    assert!(!marker.exists());
}

#[test]
fn a_verification_or_an_image_finds_damage_that_the_start_has_not_read() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path(), 10_000));
    let path = generation::path(dir.path(), 1);
    let mut bytes = fs::read(&path).unwrap();
    let record = [name(5_000).as_bytes(), &[7; 80]].concat();
    let at = bytes.windows(record.len()).position(|part| part == record).unwrap();
    bytes[at + 70] ^= 1;
    fs::write(&path, bytes).unwrap();
    let send = |state: &State<Store>| drop(chunks(state.storage().image().unwrap().after(state.revision())));
    for read in [|state: &State<Store>| _ = verify(state), send] {
        let copy = killed(dir.path());
        let state = open(copy.path());
        assert!(catch_unwind(AssertUnwindSafe(|| read(&state))).is_err());
        assert!(Store::open(killed(copy.path()).path(), &options()).is_err_and(|error| error.is_damage()));
    }
}

/// Sends an image, and returns it with the number of its bytes.
fn send(reader: ImageReader, to: &Path) -> (quorate_storage::Image, usize) {
    let mut writer = ImageWriter::create(to, &options()).unwrap();
    let chunks = chunks(reader).unwrap();
    chunks.iter().for_each(|chunk| writer.write(chunk).unwrap());
    (writer.finish().unwrap(), chunks.iter().map(|chunk| chunk.len()).sum())
}

#[test]
fn a_complete_image_brings_the_pages_along() {
    let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let leader = filled(from.path(), 9_000);
    drop(open(to.path()));
    let (image, _) = send(leader.storage().image().unwrap(), to.path());
    let follower = State::restore(Store::install(to.path(), &image, &options()).unwrap());
    assert_eq!(
        (follower.is_index_paged(), follower.digest(), follower.check()),
        (true, leader.digest(), Ok(()))
    );
    assert!(verify(&follower) > 0, "it was opened without reading it");
    let mut storage = MemoryStorage::new();
    image::decode(&chunks(leader.storage().image().unwrap()).unwrap(), &mut storage).unwrap();
    assert_eq!(image::encode(&storage), chunks(leader.storage().image().unwrap()).unwrap());
}

#[test]
fn an_incremental_image_has_only_what_was_missed() {
    let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut leader = filled(from.path(), 10_000);
    let mut follower = filled(to.path(), 10_000);
    let base = follower.revision();
    for state in [&mut leader, &mut follower] {
        put(state, 10_000..10_010);
    }
    put(&mut leader, 10_010..10_050);
    delete(&mut leader, 0..50);
    apply(&mut leader, Command::Compact { revision: base + 70 });
    save(&mut leader);
    let reader = leader.storage().image().unwrap();
    assert!(leader.has_all_records_after(Position::of(follower.meta()), Position::of(reader.meta())));
    let (image, bytes) = send(reader.after(base), to.path());
    assert!(bytes < 100 * 200, "{bytes} bytes");
    assert!(Store::install(to.path(), &image, &options()).is_err(), "it is no complete state");
    image.apply_to(&mut |work| work(&mut follower), &options()).unwrap();
    assert!(!image.path.exists());
    let copy = killed(to.path());
    for mut state in [follower, open(copy.path())] {
        assert_eq!((state.meta(), state.digest(), state.check()), (leader.meta(), leader.digest(), Ok(())));
        while state.compact_step(500) {}
        assert_eq!(state.index_len(), 10_050 - 19);
    }
}

#[test]
fn an_incremental_image_is_applied_completely_or_not_at_all() {
    let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [mut leader, mut follower] = [&from, &to].map(|dir| filled(dir.path(), 1_000));
    let base = follower.revision();
    let before = follower.digest();
    for number in 0..1_000 {
        let key = name(number).into();
        let value = vec![7; 12_000].into();
        apply(&mut leader, Command::Put(Put { key, value, ..Put::default() }));
    }
    save(&mut leader);
    let (too_late, _) = send(leader.storage().image().unwrap().after(base + 1), to.path());
    assert!(too_late.apply_to(&mut |work| work(&mut follower), &options()).is_err());
    let (image, _) = send(leader.storage().image().unwrap().after(base), to.path());
    // Interrupt the work once a part is in the file.
    let mut interrupt = |work: &mut dyn FnMut(&mut State<Store>)| {
        work(&mut follower);
        assert_eq!(follower.storage().saved_records(), 1_000);
    };
    assert!(catch_unwind(AssertUnwindSafe(|| image.apply_to(&mut interrupt, &options()))).is_err());
    assert!((base + 1..leader.revision()).contains(&follower.revision()));
    assert!(follower.storage().image().is_err() && follower.storage_mut().checkpoint(true).is_err());
    drop(follower);
    let mut restarted = open(to.path());
    assert_eq!((restarted.digest(), restarted.check()), (before, Ok(())));
    assert!(!image.path.exists());
    let (image, _) = send(leader.storage().image().unwrap().after(base), to.path());
    image.apply_to(&mut |work| work(&mut restarted), &options()).unwrap();
    assert_eq!(restarted.storage().image().unwrap().meta(), leader.meta());
    let copy = killed(to.path());
    let complete = open(copy.path());
    assert_eq!((complete.digest(), complete.check()), (leader.digest(), Ok(())));
}
