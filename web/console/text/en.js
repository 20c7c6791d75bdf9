// The texts that all pages share, in English. Each language has a file with the same names.

import { en as causes } from "./causes.js";

export const number = new Intl.NumberFormat("en");

/** @param {number} count @param {string} one @param {string} many */
export const counted = (count, one, many) => `${number.format(count)} ${count === 1 ? one : many}`;

export const en = {
  locale: "en",
  title: "console",
  skip: "Skip to the content",
  sections: "Sections",
  members: "Members",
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
  onlyKeyspace: "This is the port of one keyspace. The cluster as a whole is on the port of the default keyspace.",
  delete: "Delete",
  cancel: "Cancel",
  revoke: "Revoke",
  path: "Path",
  saved: "Saved.",
  reload: "Reload",
  notLoaded: "This page could not be loaded. The member may have stopped, or have been upgraded.",
  /** @param {string} served @param {string} all */
  served: (served, all) => `${served} of ${all} served`,
  /** @param {string} text */
  badSize: (text) => `“${text}” is not a size. Write a whole number with a unit, such as 256MB or 2GB.`,
  /** @param {string} right @param {string} holder */
  sureRevoke: (right, holder) => `Revoke ${right} from ${holder}?`,
  /** @param {string} time */
  restorable: (time) => `It can be restored from the trash for ${time}.`,
  final: "The trash is off, so this cannot be undone.",
  perhapsFinal: "This cannot be undone unless the trash is on, which could not be checked.",

  login: {
    title: "Log in",
    why: "This store has users. Your password is sent to the member. The console forgets who you are when you close the tab.",
    name: "User name",
    password: "Password",
    submit: "Log in",
    logout: "Log out",
    whyAdminToken: "This needs the member’s admin token. Log in as root, with the content of its file admin.token as the password.",
    leave: "Go on without it",
    notEnded: (/** @type {string} */ why) => `The login may stay valid on the members until it expires: ${why}`,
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
    refusingCount: (count) =>
      `Refusing requests: ${number.format(count)} of the keyspaces, buckets, shards, caches and virtual hosts. The user root sees which.`,
    causes,
    /** @param {string} kind @param {string} name */
    group: (kind, name) => `${kind === "vhost" ? "virtual host" : kind} ${name}`,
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
    stopped: (count) =>
      `Unavailable: ${number.format(count)} of the keyspaces, buckets, shards, caches, virtual hosts and volumes. The user root sees which.`,
    /** @param {number} count */
    unknown: (count) =>
      `Not known to serve: ${number.format(count)} of the keyspaces, buckets, shards, caches, virtual hosts and volumes.`,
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
    states: { UP: "up", DOWN: "down", OLDER_RELEASE: "older release", UNKNOWN: "unknown" },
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
    sync: "Disk, per write",
    cpu: "Processor",
    memory: "Memory",
    sum: "in all",
    highest: "highest member",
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
};
