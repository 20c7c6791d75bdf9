// What the page shows, as the part of its address after `#`. It says all that is needed to show the same to others.

import { formatActs, keyOf, parseActs } from "./acts.js";
import { PROTOCOLS, WEATHER } from "./settings.js";

/** @import { Act } from "./run.js" */
/** @import { ProtocolName, WorldKind } from "./settings.js" */

/**
 * The first of `tour`, `story`, `flags` and `protocol` that is given decides what is shown.
 * @typedef {object} Show
 * @property {number} [tour] a step of the tour of `protocol`, from 1
 * @property {string} [story]
 * @property {string} [flags] those of `quorate-lab sim`
 * @property {ProtocolName | "all"} protocol
 * @property {number} nodes
 * @property {number} seed
 * @property {string} weather
 * @property {Act[]} acts
 * @property {number} [at] a moment, in microseconds
 */

/**
 * What somebody sees who picks a protocol: how many nodes, and what happens, so that there is something to see.
 * @type {Record<WorldKind | "all", { nodes: number, acts: string[] }>}
 */
export const FIRST = {
  all: { nodes: 3, acts: ["1200 put 3 x 1", "1499 cut 2 3", "1500 put 3 y 2", "1560 crash 3", "1560 mend 2 3"] },
  consensus: { nodes: 5, acts: ["1500 put leader x 1", "1900 put leader y 2"] },
  sites: { nodes: 3, acts: ["200 transfer 1 2 30", "700 transfer 3 2 50"] },
  ring: { nodes: 9, acts: [`200 look-up 1 ${keyOf("apple")}`, "600 start 7"] },
};

/**
 * @param {ProtocolName | "all"} protocol
 * @returns {Show}
 */
export function first(protocol) {
  const { nodes, acts } = FIRST[protocol === "all" ? protocol : worldOf(protocol)];
  return { protocol, nodes, seed: 1, weather: "calm", acts: parseActs(acts) };
}

/** @param {ProtocolName | "all"} protocol */
export const worldOf = (protocol) => (protocol === "all" ? "consensus" : PROTOCOLS[protocol].world);

export const DEFAULTS = first("raft");

// The page runs a world from its beginning. Up to here that takes half a minute.
const LATEST_US = 1_200_000_000;

// The steps of Raft's tour that `#tour=1` to `#tour=4` stand for.
const NUMBERED_STEPS = [1, 4, 5, 8];

/**
 * @param {string} hash
 * @returns {Show}
 */
export function parse(hash) {
  const parts = new URLSearchParams(hash.replace(/^#/, ""));
  const text = (/** @type {string} */ name) => parts.get(name) ?? undefined;
  const number = (/** @type {string} */ name, /** @type {number} */ otherwise) => {
    const value = Number.parseInt(parts.get(name) ?? "", 10);
    return value >= 0 ? value : otherwise;
  };
  const at = parts.has("at") ? Math.min(Math.max(Math.round(Number(text("at")) * 1000) || 0, 0), LATEST_US) : undefined;
  // If a whole command is pasted, only its flags count.
  const flags = text("flags")?.replace(/^.*\bsim\s+/, "").trim();
  const protocol = text("protocol") ?? text("tour") ?? "";
  const isKnown = protocol === "all" || Object.hasOwn(PROTOCOLS, protocol);
  const weather = text("weather") ?? "";
  const isFree = flags !== undefined || (isKnown && parts.has("protocol"));
  const step = NUMBERED_STEPS[number("tour", 0) - 1] ?? Math.max(number("step", 1), 1);
  return {
    tour: isFree || parts.has("story") ? undefined : step,
    story: text("story"),
    flags,
    protocol: isKnown ? /** @type {ProtocolName | "all"} */ (protocol) : DEFAULTS.protocol,
    nodes: Math.min(Math.max(number("nodes", DEFAULTS.nodes), 1), 9),
    seed: number("seed", DEFAULTS.seed),
    weather: Object.hasOwn(WEATHER, weather) ? weather : DEFAULTS.weather,
    acts: parseActs(parts.getAll("act")).sort((a, b) => a.t - b.t),
    at,
  };
}

/**
 * @param {Show} show
 * @returns {string}
 */
export function format({ tour, story, flags, protocol, nodes, seed, weather, acts, at }) {
  if (tour) return `#tour=${protocol}&step=${tour}`;
  if (story) return `#story=${story}`;
  const parts = new URLSearchParams(
    flags === undefined ? { protocol, nodes: String(nodes), seed: String(seed), weather } : { flags });
  for (const act of formatActs(acts)) parts.append("act", act);
  if (at !== undefined) parts.set("at", String(at / 1000));
  return `#${parts}`;
}
