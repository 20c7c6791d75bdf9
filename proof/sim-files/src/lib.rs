//! Simulates the object store: its members and their disks, under faults.
//!
//! This world runs the production code: [`ObjectStore`](quorate_files::ObjectStore) with all its background
//! tasks, and the block store, on a simulated disk that can tear writes. Both run on the nodes of
//! `quorate-sim-nodes`. The replicas on these nodes hold the directory and the buckets, and the nodes'
//! network carries the calls between members. The object store is written as futures, so the event loop polls
//! an executor after each event that can wake a task.
//!
//! Each module may only use the ones below it in this table:
//!
//! | module | subject |
//! |---|---|
//! | `driver` | passes events from the nodes to the tasks, and requests from the tasks to the nodes |
//! | `recovery`, `lost_folders` | the course of a run, and what must hold once the faults have ended |
//! | `nemesis`, `status` | faults; the status that members report |
//! | `removal`, `refounding` | removals without a drain; a new cluster that finds an old cluster's blocks |
//! | `erasure` | changes of the erasure code, which `files.has_erasure=1` adds to this world |
//! | `operator`, `clients`, `disks` | changes of the cluster, load, faults of disks |
//! | `host`, `folder` | a member's process, its calls to others, and its folder of blocks |
//! | `topics` | shards and their clients, which `--protocol topics` adds to this world |
//! | `groups` | commands and queries, and the checks of what is committed |
//! | `erasure_plants` | the planted bugs of erasure coding |
//! | `requests` | what each request of a client has sent |
//! | `locks` | which versions must stay |
//! | `copies`, `expiry` | how many copies each block has, and must have; which objects may expire |
//! | `stripes` | how many losses a coded block survives, and which bytes its fragments must have |
//! | `world`, `member`, `records` | the state that all these share |
//! | `settings`, `executor` | the settings of a run, tasks in virtual time |
//!
//! | property | what it demands |
//! |---|---|
//! | Durable | when a record first names a blob, each block is on the disks of a majority of its replicas |
//! | CopiesKept | blocks that a record names stay on such a majority, unless faults destroy copies |
//! | ToleranceKept | under erasure coding, no removal of a copy or a fragment makes a block survive fewer lost disks, up to two |
//! | PieceRight | every copy and fragment that is written has the bytes that follow from its block |
//! | RepairEnds | once all blocks are complete in the cluster's form, a full comparison writes nothing |
//! | RemovalSafe | removing a member that responds leaves every block on such a majority |
//! | HolderKept | a member that is down and has needed pieces stays in the directory, and its removal is refused |
//! | ForeignKept | a cluster removes no block that belongs to another cluster |
//! | ExpiryDue | a version or upload expires only when its bucket's rules make it due, by the simulation's true time, whatever the members' clocks say |
//! | LockHeld | by the true time, no command removes a locked version or weakens its retention, and a new version gets the whole default retention |
//! | StatusTrue | members that report no missing blocks have all their blocks |
//! | BlobsListed | a bucket lists exactly the blobs that its records name |
//! | MoveComplete | when a move settles, the new replicas have every block that was committed before they joined |
//! | ReadWhole | a download gives the bytes of one version, or a prefix of them and an error |
//! | Linearizability | changes, conditions, renames, reads and whole paged listings are linearizable |
//! | OneRevision | all pages of a listing show the same revision, unless it was compacted meanwhile |
//! | AppliedOnce | a change is made at most once, and never if its client was told that it failed |
//! | BucketFound | a bucket that exists throughout a request is found |
//! | Available | no request fails because of a fault that the store must tolerate; see below |
//! | Prompt | if one member hangs and there is no other fault, uploads stop waiting for that member after two seconds |
//! | Liveness | the store recovers once the faults have ended; see below |
//! | NoGarbage | after the recovery and two sweeps, disks hold only blocks that a record names |
//!
//! Linearizability is checked by [`quorate_checker::objects`]. Liveness demands that moves settle, that all
//! versions and uploads that are due expire, that every block is complete in the cluster's form and has no
//! other, and that every object can be read at every member.
//!
//! For the property Available, the object store must tolerate moves, flipped bits, duplicated or reordered
//! messages, a lagging directory, wrong clocks, and a single disk that is unreadable, read-only or full. A
//! request may still fail in three cases. First, a volume moves back to a member that is still handing over
//! the volume's blocks. Second, a replica takes the request's command, and then leaves its group, stops or
//! installs a snapshot that covers it. Third, the request's bucket is closed. Available also demands that a
//! member starts whatever state its disk is in, and can read from a disk that is full or read-only.
#![forbid(unsafe_code)]

mod block_index;
mod clients;
mod copies;
mod disks;
mod driver;
mod erasure;
mod erasure_plants;
mod executor;
mod expiry;
mod folder;
mod groups;
mod growth;
mod host;
mod locks;
mod lost_folders;
mod member;
mod nemesis;
mod operator;
mod records;
mod recovery;
mod refounding;
mod removal;
mod requests;
mod settings;
mod status;
mod stripes;
mod topics;
mod world;

use quorate_sim_base::{base, draw, faults, plant, story};

pub use driver::FilesWorld;
