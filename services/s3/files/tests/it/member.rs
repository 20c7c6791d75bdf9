//! Tests one member against a scripted host, to check rules that the simulator's random runs do not exercise.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use quorate_files::{
    Answer, BlockId, Call, Command, Error, FreeSpace, Host, MemberState, ObjectStore, Options, Outcome,
    Query, Request, Response, Task,
};
use quorate_group::Now;
use quorate_kv::{Directory, DirectoryChange, DirectoryEntry, GroupKind, Members};

const OWN: u64 = 1;
const OTHER: u64 = 2;
const VOLUME: u32 = 2;

/// A block of a bucket that is not yet in the member's directory. Such a block never counts as garbage.
const BLOCK: BlockId = BlockId { volume: VOLUME, bucket: 9, epoch: 0, nonce: 0, index: 0 };

/// A scripted host. Its peer has every block, its clock stands still, and its disk never completes a removal.
#[derive(Default)]
struct Script {
    directory: Mutex<Arc<Directory>>,
    removing: Mutex<BTreeSet<BlockId>>,
    shared: Mutex<MemberState>,
}

impl Script {
    fn place(&self, member: u64) {
        let volume = DirectoryEntry { id: VOLUME, replicas: vec![member], ..DirectoryEntry::default() };
        let entries = BTreeMap::from([(GroupKind::Volume.name("0"), volume)]);
        *self.directory.lock().unwrap() =
            Directory::from_parts(VOLUME, entries, BTreeMap::new()).unwrap().into();
    }
}

fn done<'a, T: Send + 'a>(value: T) -> Task<'a, Result<T, Error>> {
    Box::pin(ready(Ok(value)))
}

impl Host for Script {
    fn member(&self) -> u64 {
        OWN
    }
    fn members(&self) -> Arc<Members> {
        Arc::default()
    }
    fn directory(&self) -> Arc<Directory> {
        self.directory.lock().unwrap().clone()
    }
    fn confirm_directory(&self) -> Task<'_, Result<(), Error>> {
        done(())
    }
    fn change_directory(&self, _: DirectoryChange) -> Task<'_, Result<(), Error>> {
        Box::pin(pending())
    }
    fn write_quorum(&self) -> u32 {
        0
    }
    fn leads(&self, _: u32) -> bool {
        false
    }
    fn query(&self, _: u32, _: Query) -> Task<'_, Result<Answer, Error>> {
        Box::pin(pending())
    }
    fn execute(&self, _: u32, _: Command) -> Task<'_, Result<Outcome, Error>> {
        Box::pin(pending())
    }
    fn is_connected(&self, _: u64) -> bool {
        true
    }
    fn call(&self, member: u64, request: Request) -> Call {
        match (member, request) {
            (OTHER, Request::Lacks(blocks)) if blocks == [BLOCK] => done(Response::Blocks(Vec::new())),
            (OTHER, Request::Read { block: BLOCK, .. }) => done(Response::Data("x".into())),
            other => panic!("{other:?}"),
        }
    }
    fn write_block(&self, _: BlockId, _: Bytes) -> Task<'_, Result<(), Error>> {
        done(())
    }
    fn read_block(&self, _: BlockId, _: u32, _: u32) -> Task<'_, Result<Bytes, Error>> {
        Box::pin(pending())
    }
    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>> {
        self.removing.lock().unwrap().extend(blocks);
        Box::pin(pending())
    }
    fn has_block(&self, block: BlockId) -> bool {
        block == BLOCK
    }
    fn blocks(&self, from: BlockId, _: usize) -> Vec<BlockId> {
        Vec::from_iter((from <= BLOCK).then_some(BLOCK))
    }
    fn usage(&self) -> (u64, u64) {
        (1, 1)
    }
    fn room(&self) -> FreeSpace {
        FreeSpace { for_records: true, for_blocks: true }
    }
    fn sleep(&self, _: u64) -> Task<'static, ()> {
        Box::pin(pending())
    }
    fn now(&self) -> Now {
        Now::default()
    }
    fn nonce(&self) -> u64 {
        0
    }
    fn with_shared(&self, change: &mut dyn FnMut(&mut MemberState)) {
        change(&mut self.shared.lock().unwrap());
    }
}

fn poll<T>(future: impl Future<Output = T>) -> Poll<T> {
    std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

/// Tests the rule of `member/confirmation.rs` in `quorate-volumes`. Without it, two members could both remove
/// a block, each because the other has confirmed that it has a copy.
#[test]
fn a_member_confirms_no_block_that_it_is_about_to_remove() {
    let host = Arc::new(Script::default());
    let files = ObjectStore::new(host.clone(), Options::default());
    let requests = [Request::Lacks(vec![BLOCK]), Request::Store { block: BLOCK, data: "x".into() }];
    let ask = || requests.clone().map(|request| poll(files.serve(request)));
    host.place(OWN);
    assert_eq!(ask(), [Ok(Response::Blocks(Vec::new())), Ok(Response::Done)].map(Poll::Ready));

    host.place(OTHER);
    let mut tasks = files.tasks();
    assert!(tasks.iter_mut().all(|task| poll(task).is_pending()));
    assert_eq!(*host.removing.lock().unwrap(), [BLOCK].into());
    // The volume is placed on this member again while the disk is still removing the block.
    host.place(OWN);
    assert_eq!(ask(), [Ok(Response::Blocks(vec![BLOCK])), Err(Error::NotHere)].map(Poll::Ready));
}
