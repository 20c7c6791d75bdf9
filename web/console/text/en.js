// The console's texts in English. Each language has a file with the same names.

import { en as causes } from "./causes.js";

const number = new Intl.NumberFormat("en");

/** @param {number} count @param {string} one @param {string} many */
const counted = (count, one, many) => `${number.format(count)} ${count === 1 ? one : many}`;

export const en = {
  locale: "en",
  title: "console",
  skip: "Skip to the content",
  sections: "Sections",
  cluster: "Cluster",
  members: "Members",
  buckets: "Buckets",
  access: "Access keys",
  topics: "Topics",
  caches: "Caches",
  repairs: "Repairs",
  keys: "Keys",
  watch: "Watch",
  leases: "Leases",
  users: "Users",
  keyspaces: "Keyspaces",
  keyspace: "Keyspace",
  otherLanguage: "中文",
  leave: "Leave",
  theme: { auto: "◐ Auto", light: "○ Light", dark: "● Dark" },
  themeHint: "Light or dark",
  loading: "Loading …",
  more: "Show more",
  none: "none",
  optional: "optional",
  working: "Working …",
  close: "Close",
  denied: "You may not see this. It needs the role “root”.",
  unanswered: "This member does not answer.",
  outdated: "The state of the cluster is not known. What you see is from before; try the console of another member.",

  login: {
    title: "Log in",
    why: "This store has users. Your password is sent to the member. The console forgets who you are when you close the tab.",
    name: "User name",
    password: "Password",
    submit: "Log in",
    logout: "Log out",
  },

  verdict: {
    title: "What is served",
    served: "Everything is served.",
    hasLeader: "This keyspace has a leader.",
    /** @type {Record<Exclude<import('../models/cluster.js').GroupState, "HEALTHY">, (groups: string) => string>} */
    states: {
      NO_COPY: (groups) => `Unavailable: ${groups}. No member that answers has a replica.`,
      NO_QUORUM: (groups) => `Unavailable: ${groups}. No majority of the replicas is left.`,
      NO_LEADER: (groups) => `Unavailable: ${groups}. No leader is elected.`,
      UNKNOWN: (groups) => `Not known to serve: ${groups}.`,
      UNDER_REPLICATED: (groups) => `Too few current replicas: ${groups}.`,
    },
    /** @param {string} names */
    absent: (names) => `Those on ${names} are missing.`,
    noDefault: "Without the default keyspace, nobody can log in, and nothing can be created or moved.",
    noS3: "S3 is down: no access key can be checked.",
    recover: "Start the members that are down. If they are lost for good, “quorate recover” brings back what is left.",
    recoverDefault: "Check the network, and start the members that are down. Only if they are lost for good, see “A lost majority” in the manual.",
    minority: "This member reaches no majority, and what follows is only its view. The others may serve without it: open the console of another.",
    unreached: (/** @type {string} */ names) => `Not reached: ${names}.`,
    link: (/** @type {string} */ names) => `These members do not reach each other: ${names}.`,
    /** @param {string} name @param {string} why */
    dropout: (name, why) => `${name} has dropped out: ${why}.`,
    /** @param {string} groups @param {string} why */
    refusing: (groups, why) => `Refusing requests, because ${why}: ${groups}.`,
    /** @param {string} groups @param {string} why */
    impaired: (groups, why) => `Impaired, because ${why}: ${groups}.`,
    /** @param {number} count */
    refusingCount: (count) => `Refusing requests: ${number.format(count)} of the keyspaces, buckets, shards and caches. The user root sees which.`,
    causes,
    /** @param {string} kind @param {string} name */
    group: (kind, name) => `${kind} ${name}`,
    accessKeys: "the access keys of S3",
    /** @param {number} count */
    more: (count) => `${number.format(count)} more`,
    /** @param {number} count */
    volumes: (count) => `${counted(count, "volume", "volumes")} of objects`,
    catalog: "the catalog of topics",
    /** @param {number} count */
    shards: (count) => `${counted(count, "shard", "shards")} of topics`,
    /** @param {string} names */
    down: (names) => `Down: ${names}.`,
    /** @param {string} names */
    alarms: (names) => `The default keyspace refuses writes because of an alarm: ${names}. See “quorate alarm list”.`,
    /** @param {string} names */
    full: (names) => `Nearly full: the disk of ${names}.`,
    /** @param {string} groups */
    open: (groups) => `Open to every client: ${groups}. See “quorate auth keyspaces closed”.`,
    /** @param {number} count */
    survives: (count) =>
      count === 0 ? "The cluster does not survive the loss of a member." : `The cluster survives the loss of ${counted(count, "member", "members")}.`,
    /** @param {number} count @param {number} replicas */
    safer: (count, replicas) => `“quorate replicas ${replicas}” makes that ${count}.`,
    noLeader: "This member knows no leader: a majority is down or cut off from it. Nothing can be written, and nobody can log in.",
    /** @param {number} count */
    stopped: (count) => `Unavailable: ${number.format(count)} of the keyspaces, buckets, shards and volumes. The user root sees which.`,
    /** @param {number} count */
    unknown: (count) => `Not known to serve: ${number.format(count)} of the keyspaces, buckets, shards and volumes.`,
  },

  member: {
    /** @param {number} up @param {number} all */
    summary: (up, all) => `${up} of ${counted(all, "member answers", "members answer")}`,
    /** @param {number} level @param {boolean} isHeld */
    level: (level, isHeld) => `The cluster is ${isHeld ? "held " : ""}at level ${level}`,
    needsRoot: "Disks, charts and services need the role “root”.",
    name: "Member",
    state: "State",
    role: "Role",
    disk: "Disk",
    blocks: "Objects’ blocks",
    replicas: "Replicas",
    lag: "Entries behind",
    alarms: "Alarms",
    release: "Release",
    leader: "leader",
    follower: "follower",
    learner: "learner",
    this: "this page",
    /** @param {string} zone */
    zone: (zone) => `zone ${zone}`,
    states: { UP: "up", DOWN: "down", OLDER_RELEASE: "older release" },
    draining: "draining",
    drained: "drained",
    /** @param {string} used @param {string} free */
    space: (used, free) => `${used} used, ${free} free`,
    /** @param {string} release @param {number} level */
    upTo: (release, level) => `${release || "older"}, level ${level}`,
    drain: "Drain",
    undrain: "Undrain",
    /** @param {string} name */
    sureDrain: (name) => `Move all replicas and blocks away from ${name}? It keeps only what every member has.`,
  },

  memory: { title: "Who holds the memory", holder: "Group or budget" },
  chart: {
    /** @param {number} minutes */
    last: (minutes) => (minutes === 1 ? "The last minute" : `The last ${minutes} minutes`),
    writes: "Keys written per second",
    reads: "Reads of keys per second",
    s3: "S3 requests per second",
    sync: "Disk, per write",
    cpu: "Processor",
    memory: "Memory",
    sum: "in all",
    highest: "highest member",
  },

  service: {
    /** @param {number} served @param {number} all */
    served: (served, all) => `${number.format(served)} of ${number.format(all)} served`,
    /** @param {string} size @param {string} quota */
    data: (size, quota) => `The default one has ${size}${quota && ` of ${quota}`}`,
    /** @param {string} state */
    keys: (state) => `Access keys: ${state}`,
    volumes: "Volumes of objects",
  },

  group: {
    states: {
      HEALTHY: "healthy",
      UNDER_REPLICATED: "too few replicas",
      UNKNOWN: "unknown",
      NO_LEADER: "no leader",
      NO_QUORUM: "no quorum",
      NO_COPY: "no replica",
    },
    replicas: "Replicas",
    empty: "There are none yet.",
    partial: "Sizes and leaders cannot be read now, and may be outdated:",
    leads: "leads",
    replica: "replica",
    down: "down",
    stale: "not current",
    refusing: "refusing",
    joining: "is being filled",
    leaving: "is leaving",
  },

  bucket: {
    why: "The table shows who has the records of a bucket. The blocks of its objects are in the volumes, on all members.",
    name: "Bucket",
    objects: "Objects",
    size: "Size of all versions",
    settings: "Settings",
    lock: "object lock",
    encryption: "encrypted by default",
    /** @param {string} size */
    quota: (size) => `quota ${size}`,
    create: "Create bucket",
    /** @param {string} name */
    sureDelete: (name) => `Delete the bucket ${name} with its settings? It must be empty.`,
  },

  object: {
    path: "Path",
    name: "Name",
    modified: "Modified",
    empty: "There are no objects here.",
    marker: "(an object with the folder’s name)",
    files: "Files",
    folder: "Into the subfolder",
    here: "none",
    replace: "Replace",
    upload: "Upload",
    download: "Download",
    start: "Names that begin with",
    find: "Find",
    previous: "Previous page",
    next: "Next page",
    /** @param {number} page */
    page: (page) => `Page ${page}`,
    /** @param {string} key @param {string} bucket */
    sureDelete: (key, bucket) => `Delete ${key} from ${bucket}? Without versioning, it is gone for good.`,
    transfers: "Transfers",
    uploaded: "uploaded",
    downloaded: "downloaded",
    cancelled: "Cancelled.",
    exists: "There is an object of this name. Tick “Replace” to write over it.",
  },

  cache: {
    why: "Caches speak Redis’s protocol. Hits and commands are counted by the member that leads.",
    empty: "No cache was found. “quorate cache create” makes one.",
    name: "Cache",
    port: "Port",
    leader: "Leader",
    noLeader: "no leader",
    notListening: "the port is not open on",
    replicas: "Replicas",
    memory: "Memory",
    hitRatio: "Hit ratio",
    commands: "Commands",
    slow: "Slow commands",
    time: "Time",
    duration: "Duration",
    command: "Command",
    client: "Client",
    database: "Database",
    pattern: "Pattern",
    scan: "List keys",
    next: "Next page",
    noKeys: "No key on this page matches.",
    key: "Key",
    type: "Type",
    length: "Length",
    expires: "Expires in",
    value: "Value",
  },
  topic: {
    why: "Kafka’s clients write and read these. The size is that of one copy.",
    empty: "There are no topics that you may see.",
    denied: "You have no right to this topic.",
    name: "Topic",
    partitions: "Partitions",
    partition: "Partition",
    records: "Records",
    size: "Size",
    shard: "Shard",
    start: "First offset",
    end: "Next offset",
    silent: "no answer",
    /** @param {number} partition */
    newest: (partition) => `Newest records of partition ${partition}`,
    noRecords: "The last 20 offsets of this partition have no committed records.",
    recordsDenied: "You may not read the records of this topic.",
    offset: "Offset",
    time: "Time",
    key: "Key",
    value: "Value",
    headers: "Headers",
    groups: "Consumer groups",
    whyGroups: "The lag is the number of records after a group’s committed offsets.",
    noGroups: "There are no consumer groups that you may see.",
    partial: "Some shards do not answer. Their consumer groups are missing here.",
    group: "Group",
    state: "State",
    lag: "Lag",
    offsets: "Offsets",
    pastEnd: "past the end",
    /** @param {string} offset */
    committed: (offset) => `: offset ${offset}, lag `,
  },

  accessKey: {
    why: "Clients of S3 sign their requests with an access key. A * after a bucket’s name stands for all names that begin so.",
    name: "Name",
    id: "Access key id",
    secret: "Secret",
    created: "Created",
    access: "Access",
    rights: { READ: "read", WRITE: "read and write", ADMIN: "administer" },
    create: "Create access key",
    once: "Copy the secret now. It is never shown again.",
    /** @param {string} name */
    sureDelete: (name) => `Delete the access key ${name}? Its clients are refused from then on.`,
  },

  repair: {
    why: "Members fetch missing and damaged blocks by themselves. Damaged, fetched and swept blocks are counted since a member’s start.",
    unused: "The object store has not been used yet",
    nothing: "Nothing is known to be missing",
    /** @param {string} names */
    silent: (names) => `The blocks of groups without a majority cannot be counted or swept: ${names}.`,
    volumes: "Volumes",
    blocks: "Blocks",
    size: "Size",
    missing: "Missing",
    damaged: "Damaged",
    fetched: "Fetched",
    swept: "Swept",
    state: "State",
    /** @type {Record<"silent" | "older" | "full" | "unusable" | "missing" | "uncounted" | "differing" | "moving", (count: number) => string>} */
    troubles: {
      silent: (count) => `${counted(count, "member", "members")} not answering`,
      older: (count) => `${counted(count, "member", "members")} of an older release`,
      full: (count) => `${counted(count, "member", "members")} full`,
      unusable: (count) => `${counted(count, "disk", "disks")} unusable`,
      differing: (count) => `${counted(count, "member", "members")} with buckets that differ`,
      missing: (count) => `${counted(count, "block", "blocks")} missing`,
      uncounted: (count) => `${counted(count, "member", "members")} not counted`,
      moving: (count) => `${counted(count, "volume", "volumes")} moving`,
    },
    states: {
      ok: "ok",
      silent: "no answer",
      older: "older release",
      stalled: "disk stalls",
      /** @param {string} buckets */
      diverged: (buckets) => `differs from the majority in ${buckets}`,
      /** @param {string} buckets */
      disputed: (buckets) => `no majority agrees on ${buckets}`,
      full: "full",
      uncounted: "may lack more blocks",
      /** @param {string} size */
      takes: (size) => `takes ${size} on the disk`,
      /** @param {string} why */
      unusable: (why) => `disk unusable (${why})`,
      /** @param {number} count */
      unreadable: (count) => counted(count, "failed read", "failed reads"),
      /** @param {number} seconds */
      clock: (seconds) => `clock off by ${seconds} s`,
      /** @param {number} count */
      joining: (count) => `joining ${counted(count, "volume", "volumes")}`,
      /** @param {number} count */
      leaving: (count) => `handing over ${counted(count, "volume", "volumes")}`,
      /** @param {number} percent */
      fetching: (percent) => `fetching (has ${percent} %)`,
      /** @param {number} done @param {number} all */
      scrubbing: (done, all) => `scrubbing (${number.format(done)} of ${number.format(all)})`,
    },
  },

  key: {
    title: "Keys",
    search: "Search keys",
    /** @param {number} found @param {number} searched */
    found: (found, searched) => `${counted(found, "key", "keys")} found among ${number.format(searched)}`,
    searching: "Searching …",
    empty: "There are no keys yet.",
    noneForYou: "There are no keys here that you may read.",
    /** @param {number} count */
    inside: (count) => counted(count, "key", "keys"),
    pick: "Choose a key to see its value.",
    create: "New key",
    createHint: "Name of the new key",
    next: "Next",
    back: "All keys",
    absent: "There is no such key now.",
    value: "Value",
    text: "Text",
    hex: "Hexadecimal",
    binary: "The value is not plain text. What cannot be shown is written as \\x00.",
    /** @param {string} shown */
    cut: (shown) => `Only the first ${shown} are shown.`,
    all: "Show all",
    revision: "Revision",
    version: "Version",
    size: "Size",
    lease: "Lease",
    edit: "Edit",
    delete: "Delete",
    sureDelete: "Delete for good?",
    save: "Save",
    cancel: "Cancel",
    saved: "Saved.",
    readOnly: "You may read this key, but not change it.",
    conflict: "Somebody else has changed this key since you began. Nothing was written over.",
    theirs: "Their value now:",
    theirsGone: "It is deleted now.",
    keepTheirs: "Keep theirs",
    useMine: "Mine is to replace theirs",
    badHex: "Write pairs of hexadecimal digits, such as 00 ff.",
    history: "History",
    deleted: "deleted",
    now: "now",
    older: "Older ones",
    created: "Here the key was created.",
    compacted: "What was before has been removed by a compaction.",
  },

  live: {
    title: "Watch changes as they happen",
    prefix: "Keys that begin with",
    all: "all keys",
    pause: "Pause",
    go: "Watch",
    clear: "Clear",
    waiting: "Waiting for a change. Write a key in another window, and it appears here.",
    paused: "Paused. What happens now will not appear.",
    /** @param {number} count */
    seen: (count) => `${counted(count, "change", "changes")} seen`,
    time: "Time",
    key: "Key",
    value: "Value",
    revision: "Revision",
  },

  lease: {
    title: "Leases",
    why: "A lease ends unless a client renews it. Its keys are deleted with it.",
    empty: "There are no leases.",
    id: "Lease",
    left: "Left",
    keys: "Keys",
    /** @param {number} left @param {number} granted */
    seconds: (left, granted) => `${number.format(left)} of ${number.format(granted)} s`,
    /** @param {number} count */
    rest: (count) => `and ${number.format(count)} more`,
  },

  user: {
    title: "Users",
    off: "Users are switched off: everybody who reaches this member may do everything.",
    on: "Users are switched on.",
    closed: "This keyspace is closed: it requires the cluster’s users. Its own, below, count only after “quorate auth enable” in it.",
    name: "User",
    roles: "Roles",
    empty: "There are no users.",
    create: "Create user",
    /** @param {string} name */
    sureDelete: (name) => `Delete the user ${name}? Its clients are refused from then on.`,
    rolesHint: "comma-separated",
    rolesTitle: "Roles",
    role: "Role",
    may: "May",
    rights: { READ: "read", WRITE: "write", READWRITE: "read and write" },
    everything: "everything",
    allKeys: "all keys",
    /** @param {string} from @param {string} to */
    between: (from, to) => `from ${from} up to ${to}`,
    /** @param {string} from */
    onwards: (from) => `from ${from} on`,
    prefix: "what begins with",
  },

  space: {
    title: "Keyspaces",
    why:
      "Each keyspace is a store of its own in the same cluster. The default one has a replica on every member. " +
      "A closed one requires the users of the default one.",
    only: "This is the port of one keyspace. The cluster as a whole is on the port of the default keyspace.",
    name: "Keyspace",
    access: "Access",
    accesses: { UNKNOWN: "–", OPEN: "open to all", CLOSED: "closed", OWN_USERS: "own users" },
    port: "Port",
    size: "Data",
    quota: "Quota in MB",
    create: "Create keyspace",
    /** @param {string} name */
    sureDelete: (name) => `Delete the keyspace ${name} with all its keys, leases and users? They are gone for good.`,
    open: "Open",
    doubtTitle: "Transactions in doubt",
    doubtWhy: "They have locked keys and wait for a decision, for example because a keyspace has lost its majority.",
    noDoubt: "There are none.",
    id: "Transaction",
    waits: "Waits in",
    parts: "Takes part",
    asked: "Asked",
    /** @param {number} count */
    times: (count) => counted(count, "time", "times"),
  },
};
