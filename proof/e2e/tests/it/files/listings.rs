//! A listing shows the bucket as it was at one moment, however many pages the listing has.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_harness::s3::{Failure, List};

use super::store::{BUCKET, Objects, Roaming, SetOnDrop, Store, scaled, small_blobs};

#[test]
fn a_hundred_pages_show_one_revision_while_the_bucket_is_written_to() {
    const PAGES: usize = 100;
    let (store, page_keys) = (Store::start("raft"), scaled(3, 100));
    let key = |number: usize| format!("{:05}", number % (PAGES * page_keys));
    store.fill(BUCKET, &(0..PAGES * page_keys).map(|number| (key(number), 10)).collect());
    let mut roaming = store.roaming(0);
    let before = roaming.retry(|client| client.list_all(BUCKET, List::default()));

    let (mut listed, mut token) = (Vec::new(), None::<String>);
    for number in 0..PAGES {
        let list = List { max_keys: Some(page_keys as u32), token: token.as_deref(), ..List::default() };
        let page = roaming.retry(|client| client.list(BUCKET, list));
        listed.extend(page.objects);
        token = page.next;
        assert_eq!(token.is_none(), number == PAGES - 1, "page {number}");
        // Change keys that belong to the next page. The client rotates among three members, so after these
        // three requests it asks a different member for the next page than for this one.
        let next = (number + 1) * page_keys;
        roaming.retry(|client| client.delete(BUCKET, &key(next)));
        roaming.retry(|client| client.put(BUCKET, &key(next + 1), b"overwritten"));
        roaming.retry(|client| client.put(BUCKET, &format!("{}-new", key(next + 1)), b""));
        if number == PAGES / 2 {
            store.cluster.ok(0, &["files", "sweep"]);
        }
    }
    assert_eq!(listed, before);
    assert_ne!(roaming.retry(|client| client.list_all(BUCKET, List::default())), before);
}

/// Lists the bucket, and asserts that it has exactly `names`, all in the same folder. Returns that folder.
fn whole_folder(roaming: &mut Roaming, names: &Objects) -> String {
    let list = List { max_keys: Some(scaled(50, 1_000)), ..List::default() };
    let listed = roaming.retry(|client| client.list_all(BUCKET, list));
    let folder = listed.first().and_then(|(key, _)| key.split_once('/')).expect("a folder").0;
    let expected = names.keys().map(|name| format!("{folder}/{name}"));
    let (first, last) = (listed.first(), listed.last());
    let is_whole = listed.iter().map(|(key, _)| key.clone()).eq(expected);
    assert!(is_whole, "{} objects, from {first:?} to {last:?}", listed.len());
    folder.into()
}

#[test]
fn a_renamed_folder_is_never_seen_in_part() {
    const RENAMES: usize = 10;
    let store = Store::start("raft");
    let mut names = small_blobs("blob-", 10);
    names.extend((10..scaled(200, 10_000)).map(|number| (format!("small-{number}"), 10)));
    let within = |folder: usize| names.iter().map(move |(name, size)| (format!("{folder}/{name}"), *size));
    store.fill(BUCKET, &within(0).collect());

    let (is_over, mut longest) = (AtomicBool::new(false), Duration::ZERO);
    std::thread::scope(|scope| {
        let _end = SetOnDrop(&is_over);
        for lister in 0..2 {
            let (mut roaming, is_over, names) = (store.roaming(lister), &is_over, &names);
            scope.spawn(move || {
                while !is_over.load(Ordering::SeqCst) {
                    whole_folder(&mut roaming, names);
                }
            });
        }
        let mut roaming = store.roaming(0);
        // The last rename restores the folder's original name, because the final check derives the expected
        // content of each object from its key.
        for (from, to) in (0..RENAMES).map(|from| (from, (from + 1) % RENAMES)) {
            let begun = Instant::now();
            let renamed =
                roaming.once(|client| client.rename(BUCKET, &format!("{from}/"), &format!("{to}/")));
            longest = longest.max(begun.elapsed());
            renamed.unwrap_or_else(|failure| assert!(failure.is_outcome_unknown(), "{failure}"));
            assert_eq!(whole_folder(&mut roaming, &names), to.to_string());
        }
    });
    println!("a folder of {} objects is renamed in at most {longest:.2?}", names.len());
    // The renamed objects must still refer to their blocks, so sweeps must not remove any block.
    (0..2).for_each(|_| _ = store.cluster.ok(0, &["files", "sweep"]));
    store.verify(1, BUCKET, &within(0).collect());
}

#[test]
fn a_listing_whose_moment_has_been_swept_is_refused() {
    let store = Store::start("raft");
    store.fill(BUCKET, &["m/1", "m/2", "z/1"].map(|key| (key.to_string(), 10)).into_iter().collect());
    let mut roaming = store.roaming(0);
    for is_rename in [true, false] {
        let first =
            roaming.retry(|client| client.list(BUCKET, List { max_keys: Some(1), ..List::default() }));
        if is_rename {
            store.cluster.ok(0, &["files", "rename", BUCKET, "z/", "a/"]);
        } else {
            roaming.retry(|client| client.delete(BUCKET, "m/2"));
        }
        (0..3).for_each(|_| _ = store.cluster.ok(0, &["files", "sweep"]));
        let rest = List { token: first.next.as_deref(), ..List::default() };
        let refusal = roaming.retry(|client| match client.list(BUCKET, rest) {
            Ok(page) => panic!("the listing goes on with {:?}", page.objects),
            Err(Failure::Refused(answer)) if answer.status == 400 => Ok(answer.text()),
            Err(failure) => Err(failure),
        });
        assert!(refusal.contains("list it again"), "{refusal}");
    }
}
