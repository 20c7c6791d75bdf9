// Everything that has happened in a world, by time. Going back is a look-up here; the world is not run again.

import { Ledger } from "./ledger.js";
import { LookUps } from "./lookups.js";
import { purpose } from "./messages.js";
import { protocolOf } from "./settings.js";
import { lastAt } from "./time.js";

/** @import { Entry, Message, TraceEvent } from "./engine.js" */
/** @import { WorldKind } from "./settings.js" */

/** @typedef {Entry & { hue: number | undefined }} ShownEntry */

/**
 * What a node is from `t` on.
 * @typedef {object} Face
 * @property {number} t
 * @property {boolean} up
 * @property {string} role `leader`, `candidate`, `follower` or `down`; `doubt` for a site that waits for a decision
 * @property {number} round
 * @property {number | undefined} hue the colour of the leadership that it stands with
 * @property {number} last
 * @property {number} durable
 * @property {number} commit
 * @property {ShownEntry[]} log the end of its log
 * @property {TraceEvent} state what it last said of itself
 */

/**
 * A message on its way from `t` to `ends`.
 * @typedef {object} Flight
 * @property {number} t
 * @property {number} ends
 * @property {number} id
 * @property {number} from
 * @property {number} to
 * @property {string} name
 * @property {ReturnType<typeof purpose>} purpose
 * @property {string | undefined} lost
 * @property {number} dropped when its receiver or its link turned out to be gone
 * @property {number | undefined} hue
 */

/** @typedef {{ t: number, due: number }} Timer */

/**
 * An event that can be told. Equal messages that a node sends at one moment are one event, with all receivers.
 * @typedef {TraceEvent & { name?: string, all?: number[], answer?: string, world?: WorldKind }} Told
 */

/** @typedef {{ t: number, node: number, round: number, hue: number | undefined }} Reign */

const MERGED_US = 500;
const KEPT_ENTRIES = 24;

/** @type {Face} */
const ABSENT = {
  t: 0, up: false, role: "down", round: 0, hue: undefined, last: 0, durable: 0, commit: 0, log: [], state: { t: 0, kind: "state" },
};
// Within a site or a ring nobody wants to hear of elections and entries.
const OF_CONSENSUS = new Set(["role", "commit"]);

export class History {
  constructor() {
    this.protocol = "";
    /** @type {WorldKind} */
    this.world = "consensus";
    this.ledger = new Ledger();
    this.lookUps = new LookUps();
    /** @type {Told[]} */
    this.events = [];
    /** @type {Flight[]} */
    this.flights = [];
    /** @type {Map<number, Flight>} */
    this.byId = new Map();
    /** @type {{ faces: Face[], timers: Timer[] }[]} */
    this.nodes = [];
    /** @type {{ t: number, links: Set<string> }[]} */
    this.cuts = [{ t: 0, links: new Set() }];
    /** @type {Reign[]} */
    this.reigns = [];
    /** @type {Map<number, number[]>} */
    this.sides = new Map();
    /** @type {TraceEvent | null} */
    this.violation = null;
    this.longest = 1;
  }

  /** @param {TraceEvent} event */
  add(event) {
    switch (event.kind) {
      case "header":
        this.protocol = event.protocol ?? "";
        this.world = protocolOf(this.protocol).world;
        for (let id = 1; id <= (event.nodes ?? 0); id++) this.node(id);
        return;
      case "send": return this.send(event);
      case "receive": return this.lookUps.receive(event);
      case "drop": {
        const flight = this.byId.get(Number(event.id));
        if (flight) flight.dropped = event.t;
        return;
      }
      case "timer": return void this.node(event.node ?? 1).timers.push({ t: event.t, due: event.due ?? 0 });
      case "state": return this.state(event);
      case "crash": this.crash(event); break;
      case "cut": this.cut(event, true); break;
      case "mend": this.cut(event, false); break;
      case "links-repaired": this.cuts.push({ t: event.t, links: new Set() }); break;
      case "violation": this.violation ??= event; break;
      case "log": {
        const resolved = this.ledger.log(event);
        if (resolved) this.events.push({ ...resolved, world: this.world });
        break;
      }
      case "request": this.request(event); break;
    }
    if (this.world === "consensus" || !OF_CONSENSUS.has(event.kind)) this.events.push({ ...event, world: this.world });
  }

  /** @param {TraceEvent} event */
  request(event) {
    this.ledger.request(event);
    this.lookUps.request(event);
  }

  /** @param {number} id */
  node(id) {
    while (this.nodes.length < id) this.nodes.push({ faces: [ABSENT], timers: [] });
    return /** @type {{ faces: Face[], timers: Timer[] }} */ (this.nodes[id - 1]);
  }

  /** @param {TraceEvent} event */
  state(event) {
    const { t, node = 1, round = 0, last = 0, durable = 0, commit = 0 } = event;
    const { faces } = this.node(node);
    const before = faces.at(-1) ?? ABSENT;
    const role = this.role(event);
    const hue = this.world === "consensus" ? this.hue(round, event.leader ?? event.promised) : ((event.site ?? node) - 1) % 9;
    // The event has the entries that changed. All others are those of before.
    const changed = (event.log ?? []).map((entry) => ({ ...entry, hue: this.hue(entry.r, entry.by) }));
    const replaced = new Set(changed.map((entry) => entry.i));
    const kept = before.log.filter((entry) => entry.i <= last && !replaced.has(entry.i));
    const log = [...kept, ...changed].sort((a, b) => a.i - b.i).slice(-KEPT_ENTRIES);
    faces.push({ t, up: true, role, round, hue, last, durable, commit, log, state: event });
    if (this.world === "consensus") return this.reign(t, node, role, round, hue);
    if (this.world === "ring" && before.up) this.pointers(before.state, event);
    this.ledger.state(event);
    const reply = this.lookUps.state(event);
    if (reply) this.events.push({ ...reply, world: this.world });
  }

  /**
   * Adds an event for each pointer that a node of a ring has changed.
   * @param {TraceEvent} before
   * @param {TraceEvent} now
   */
  pointers(before, now) {
    for (const kind of /** @type {const} */ (["predecessor", "successors", "fingers"])) {
      if (String(before[kind]) !== String(now[kind])) this.events.push({ ...now, kind, world: this.world });
    }
  }

  /** @param {TraceEvent} event */
  role({ role = "follower", in_doubt }) {
    if (this.world === "consensus") return role;
    return in_doubt?.length ? "doubt" : "follower";
  }

  /** @param {TraceEvent} event */
  crash(event) {
    const { t, node = 1 } = event;
    this.lookUps.crash(event);
    const { faces } = this.node(node);
    const before = faces.at(-1) ?? ABSENT;
    const log = before.log.filter((entry) => entry.i <= before.durable);
    faces.push({ ...before, t, up: false, role: "down", log, last: before.durable });
    if (this.world === "consensus") this.reign(t, node, "down", before.round, undefined);
  }

  /** @param {TraceEvent} event */
  send(event) {
    const { t, node: from = 1, to = 1 } = event;
    const id = Number(event.id);
    const name = event.message?.name ?? "?";
    const ends = event.arrives?.[0] ?? t + 45_000;
    const hue = this.node(from).faces.at(-1)?.hue;
    /** @type {Flight} */
    const flight = { t, ends, id, from, to, name, purpose: this.purpose(event), lost: event.lost, dropped: Infinity, hue };
    this.longest = Math.max(this.longest, ends - t);
    this.flights.push(flight);
    this.byId.set(id, flight);
    if (flight.purpose === "beat") return;
    const last = this.events.at(-1);
    const [sender, receiver] = [this.nameOf(from), this.nameOf(to)];
    this.ledger.send(sender, event);
    const isSame = last?.kind === "send" && last.node === sender && last.name === name && t - last.t < MERGED_US;
    if (!isSame) this.events.push({ ...event, node: sender, name, all: [receiver], world: this.world });
    else if (!last.all?.includes(receiver)) last.all?.push(receiver);
  }

  /** The number by which a node is told: that of its site, if it has one. @param {number} node */
  nameOf(node) {
    return this.node(node).faces.at(-1)?.state.site ?? node;
  }

  /** @param {TraceEvent} event a message that is sent */
  purpose(event) {
    // The replicas of a site have a Vote and a Prepare of their own, which belong to no transaction.
    if (this.world === "sites" && !event.message?.txn) return "beat";
    // A ring looks up keys all the time, for itself. Those of the visitor matter.
    return this.lookUps.purpose(event) ?? purpose(event.message?.name ?? "?", this.world);
  }

  /**
   * The colour of a term, a ballot or an epoch. If several nodes want to lead in the same one, each has a colour, so one
   * sees who stands with whom.
   * @param {number} round
   * @param {number | undefined} node
   */
  hue(round, node) {
    if (!round || !node) return undefined;
    const sides = this.sides.get(round) ?? [];
    this.sides.set(round, sides);
    if (!sides.includes(node)) sides.push(node);
    return (round + ([0, 3, 1, 4, 2, 5][sides.indexOf(node) % 6] ?? 0)) % 6;
  }

  /**
   * @param {TraceEvent} event
   * @param {boolean} fails
   */
  cut({ t, links = [] }, fails) {
    const now = new Set(this.cuts.at(-1)?.links);
    for (const [from, to] of links) {
      if (fails) now.add(`${from}-${to}`);
      else now.delete(`${from}-${to}`);
    }
    this.cuts.push({ t, links: now });
  }

  /**
   * Who leads from when on.
   * @param {number} t
   * @param {number} node
   * @param {string} role
   * @param {number} round
   * @param {number | undefined} hue
   */
  reign(t, node, role, round, hue) {
    const last = this.reigns.at(-1);
    if (role === "leader") {
      if (last?.node !== node || last.round !== round) this.reigns.push({ t, node, round, hue });
    } else if (last?.node === node) {
      this.reigns.push({ t, node: 0, round, hue: undefined });
    }
  }

  /**
   * What each node is at `t`, and until when it waits for a leader.
   * @param {number} t
   * @returns {(Face & { id: number, since: number, due: number })[]}
   */
  faces(t) {
    return this.nodes.map(({ faces, timers }, at) => {
      const timer = timers[lastAt(timers, t)];
      const face = faces[lastAt(faces, t)] ?? ABSENT;
      return { ...face, id: at + 1, since: timer?.t ?? 0, due: timer?.due ?? 0 };
    });
  }

  /**
   * The messages under way at any time from `from` to `upto`.
   * @param {number} from
   * @param {number} upto
   */
  between(from, upto) {
    const first = lastAt(this.flights, from - this.longest) + 1;
    const last = lastAt(this.flights, upto);
    return this.flights.slice(first, last + 1).filter((flight) => flight.ends >= from);
  }

  /**
   * The links that fail, each as `from-to`.
   * @param {number} t
   * @returns {Set<string>}
   */
  cutsAt(t) {
    return this.cuts[lastAt(this.cuts, t)]?.links ?? new Set();
  }

  /**
   * The node that leads; if several believe it, the one with the highest round.
   * @param {number} t
   */
  leaderAt(t) {
    const leading = this.faces(t).filter((face) => face.role === "leader");
    return leading.sort((a, b) => b.round - a.round)[0]?.id;
  }
}
