// The cluster as the member that serves the page sees it. Only the requests about a drain need a quorum.
//
// The assessment with names needs the role `root`. Everybody else, also before a login, gets what the member tells
// anybody: how many groups are in each state, and whether it knows a leader.

import { Failure, hex, reason } from "../api.js";
import { isDefault, isUnavailable } from "../findings.js";
import { Metrics } from "../metrics.js";
import { toPlacement } from "./placement.js";

/** @typedef {import('../api.js').Answer} Answer */

/** Milliseconds between two polls. */
const INTERVAL = 2000;

/** With more groups than this, the pause grows in proportion. */
const MANY_GROUPS = 1000;

/** @typedef {"HEALTHY" | "UNDER_REPLICATED" | "UNKNOWN" | "NO_LEADER" | "NO_QUORUM" | "NO_COPY"} GroupState */
/** @typedef {{ cause: string, members?: string[], failure?: boolean }} Refusal */
/** @typedef {{ kind: string, name: string, state: GroupState, wanted: number, current: string[], absent: string[], refusals?: Refusal[] }} Group */
/** @typedef {{ used: number, free: number }} Disk */
/** @typedef {{ name: string, used_bytes?: string, limit_bytes?: string }} Usage */

/**
 * `disks` has that of the data directory, and that of the blocks if it is another.
 *
 * @typedef {{ id: string, name: string, state: "UP" | "DOWN" | "OLDER_RELEASE" | "UNKNOWN", disks: Disk[], dropout?: string, memory?: Usage[] }} Member
 */

/**
 * @typedef {{
 *   isLearner: boolean, isDrained: boolean, zone: string, alarms: string[], release: string, maxLevel: number, applied: number,
 *   history: import('./history.js').History,
 * }} Activity
 */

export class Cluster {
  /**
   * @param {import("./session.js").Session} session at the page's own member
   * @param {() => void} changed
   */
  constructor(session, changed) {
    this.session = session;
    this.api = session.api;
    this.changed = changed;
    /** The page's port is that of one keyspace, whose users have no rights over the cluster. */
    this.isKeyspacePort = false;
    this.known = Cluster.#nothing();
  }

  static #nothing() {
    return {
      /** Why the rest is outdated. */
      error: "",
      members: /** @type {Member[]} */ ([]),
      /** The ids of the member that serves the page, and of the leader of its keyspace. */
      own: "",
      leader: "",
      assessment: /** @type {{ groups: Group[], tolerance: number, defaultTolerance: number, replicas: number } | null} */ (null),
      /** The keyspaces that every client may use, although the cluster has users. */
      open: /** @type {string[]} */ ([]),
      /** The page's member reaches no majority, so what it misses may be serving. */
      isMinority: false,
      /** The ids at the ends of each broken link. */
      links: /** @type {string[][]} */ ([]),
      summary: /** @type {{ hasLeader: boolean, counts: Record<string, number> | null, refusing?: number } | null} */ (null),
      activity: /** @type {Map<string, Activity>} */ (new Map()),
      /** The ids of the members whose drain has ended. */
      emptied: /** @type {string[]} */ ([]),
      /** What the operator should fix, in the member's words. */
      warnings: /** @type {string[]} */ ([]),
      /** When the last complete backup began, in milliseconds since 1970; 0 if none is recorded. */
      lastBackup: 0,
      placement: toPlacement({}),
      level: 0,
      isHeld: false,
      /** The data of the page's keyspace. */
      bytes: 0,
      quota: 0,
      /** The answer of `files/status`. */
      files: /** @type {Answer} */ (null),
      filesError: "",
    };
  }

  get mayAssess() {
    return this.session.isRoot && !this.session.needsLogin && !this.isKeyspacePort;
  }

  /** The next user may have other rights. Responses in flight update only the discarded state. */
  forget() {
    this.known = Cluster.#nothing();
  }

  /** Ask as long as the page is open. The details have a loop of their own, so that they never delay the verdict. */
  run() {
    void this.#repeat(() => this.askState());
    void this.#repeat(() => this.askDetails());
  }

  /** @param {() => Promise<void>} ask */
  async #repeat(ask) {
    for (;;) {
      const { known, mayAssess } = this;
      const { isReady, user } = this.session;
      if (isReady && !document.hidden) await ask();
      this.changed();
      const pause = INTERVAL * Math.max(1, (known.assessment?.groups.length ?? 0) / MANY_GROUPS);
      const isSame = () => isReady === this.session.isReady && user === this.session.user && mayAssess === this.mayAssess;
      for (let waited = 0; waited < pause && isSame(); waited += 100) await new Promise((done) => setTimeout(done, 100));
    }
  }

  async askState() {
    const { known } = this;
    try {
      Object.assign(known, this.mayAssess ? await this.#assess() : await this.#summarize(), { error: "" });
    } catch (error) {
      if (error instanceof Failure && error.isForDefaultOnly) this.isKeyspacePort = true;
      else known.error = reason(error);
    }
  }

  async #assess() {
    const status = await this.api.call("cluster/status", { all_groups: true });
    const { members = [], groups = [], tolerance = 0, default_tolerance: defaultTolerance = 0, replicas = 0 } = status;
    const assessment = { groups: groups.map(toGroup), tolerance: Number(tolerance), defaultTolerance: Number(defaultTolerance), replicas };
    const open = status.open_keyspaces ?? [];
    const links = (status.broken_links ?? []).map((/** @type {Answer} */ link) => link.members);
    return {
      ...{ members: members.map(toMember).toSorted(byName), assessment, open, links, summary: null },
      isMinority: status.minority ?? false,
      placement: toPlacement(status),
      warnings: status.warnings ?? [],
      lastBackup: Number(status.last_backup_ms ?? 0),
    };
  }

  async #summarize() {
    const [health, text] = await Promise.all([this.api.get("/health/cluster"), this.api.get("/metrics")]);
    const metrics = new Metrics(text);
    // The port of a keyspace has no such path.
    const { groups: counts = null, refusing = 0 } = health.startsWith("{") ? JSON.parse(health) : {};
    // With `--protect-metrics`, only `root` gets the metrics.
    const hasMetrics = metrics.samples.some(({ name }) => name === "etcd_server_has_leader");
    const hasLeader = hasMetrics
      ? metrics.sum("etcd_server_has_leader") > 0
      : !(await this.api.get("/health?exclude=NOSPACE&exclude=CORRUPT")).includes("NO LEADER");
    const summary = { hasLeader, counts, refusing };
    if (this.session.needsLogin) return { summary, assessment: null };
    const { header, members = [] } = await this.api.call("cluster/member/list", { linearizable: false });
    const connected = metrics.by("etcd_network_active_peers", "Remote");
    const isUp = (/** @type {string} */ id) => id === header.member_id || connected.get(hex(id)) === 1;
    const otherwise = hasMetrics ? "DOWN" : "UNKNOWN";
    const listed = members.map((/** @type {Answer} */ { ID, name }) => toMember({ id: ID, name, state: isUp(ID) ? "UP" : otherwise }));
    return { summary, assessment: null, members: listed.toSorted(byName) };
  }

  /** A request that fails leaves what was known. */
  async askDetails() {
    if (this.session.needsLogin) return;
    const { known } = this;
    const status = await this.api.call("maintenance/status").catch(() => null);
    if (status) {
      const { header, leader = "", dbSizeInUse = 0, dbSizeQuota = 0, level = 0 } = status;
      Object.assign(known, { own: header.member_id, leader, level, bytes: Number(dbSizeInUse), quota: Number(dbSizeQuota) });
    }
    if (!this.mayAssess) return;
    const activity = await this.api.call("node/activity").catch(() => null);
    if (activity) {
      known.activity = new Map(activity.members.map((/** @type {Answer} */ member) => [member.id, toActivity(member)]));
      known.isHeld = activity.held ?? false;
      this.changed();
    }
    try {
      known.files = await this.api.call("files/status");
      known.filesError = "";
    } catch (error) {
      known.filesError = reason(error);
    }
    await this.#askEmptied(known);
  }

  /**
   * A drain has ended when `quorate node drain` would return: no replica is on the member, or on its way to or from it.
   *
   * @param {Cluster["known"]} known
   */
  async #askEmptied(known) {
    const drained = [...known.activity].filter(([, { isDrained }]) => isDrained).map(([id]) => id);
    known.emptied = known.emptied.filter((id) => drained.includes(id));
    // Without a quorum the request would only delay the next details.
    if (drained.length === 0 || known.assessment?.groups.some((group) => isDefault(group) && isUnavailable(group))) return;
    const list = await this.api.call("node/list").catch(() => null);
    const isEmpty = (/** @type {Answer} */ { settings, replicas = 0, moving = 0 }) => settings?.drained && replicas + moving === 0;
    if (list) known.emptied = list.nodes.filter(isEmpty).map((/** @type {Answer} */ { id }) => id);
  }

  /**
   * Take all replicas away from a member, or let it have some again.
   *
   * @param {string} id
   * @param {boolean} drained
   */
  async drain(id, drained) {
    // The request replaces all settings, so the zone must be the current one.
    const { nodes = [] } = await this.api.call("node/list");
    const settings = nodes.find((/** @type {Answer} */ node) => node.id === id)?.settings;
    await this.api.change("node/set", { id, settings: { ...settings, drained } });
    void this.askDetails();
  }
}

/** @param {{ name: string }} a @param {{ name: string }} b */
export function byName(a, b) {
  return a.name.localeCompare(b.name, undefined, { numeric: true });
}

/**
 * @param {Answer} group
 * @returns {Group}
 */
function toGroup({ kind, name = "", state = "UNKNOWN", wanted = 0, current = [], absent = [], refusals = [] }) {
  return { kind, name, state, wanted, current, absent, refusals };
}

/**
 * @param {Answer} member
 * @returns {Member}
 */
function toMember({ id, name = "", state = "DOWN", data_disk: data, files_disk: files, dropout = "", memory = [] }) {
  const disks = [data, files].filter(Boolean).map((disk) => ({ used: Number(disk.used_bytes ?? 0), free: Number(disk.free_bytes ?? 0) }));
  // The two are measured one after the other, so the figures of one file system can differ a little.
  const [first, second] = disks;
  const isSame = first && second && Math.abs(first.used - second.used) + Math.abs(first.free - second.free) < 10_000_000;
  return { id, name: name || hex(id), state, dropout, memory, disks: isSame ? [first] : disks };
}

/**
 * @param {Answer} member
 * @returns {Activity}
 */
function toActivity({ learner = false, drained = false, zone = "", alarms = [], release = "", max_level: maxLevel = 0, ...rest }) {
  const { applied = 0, ages_ms: ages = [], series = [] } = rest;
  const history = {
    ages: ages.map(Number),
    series: new Map(series.map((/** @type {Answer} */ { name, values }) => [name, values.map(Number)])),
  };
  return { isLearner: learner, isDrained: drained, zone, alarms, release, maxLevel, applied: Number(applied), history };
}
