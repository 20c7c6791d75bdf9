// What messages and links are, whatever protocol uses them.

/** @import { WorldKind } from "./settings.js" */

/**
 * `beat` is exchanged all the time, also when there is nothing to do; `entries` carries a part of the log, or a decision.
 * @typedef {"beat" | "answer" | "entries" | "question"} Purpose
 */

/** @type {Record<WorldKind, Partial<Record<Purpose, string[]>>>} */
const PURPOSES = {
  consensus: {
    beat: ["Heartbeat", "HeartbeatReply", "Ping", "Pong"],
    answer: ["Accepted", "Rejected", "Promise", "ACK-E", "ACK-LD", "Ack", "Stale"],
    entries: ["Append", "Accept", "Propose", "Sync", "Snapshot", "SnapshotChunk"],
  },
  sites: {
    question: ["Prepare", "Enquiry", "Query"],
    answer: ["Vote", "Ack", "PreAck", "State", "Wait"],
    entries: ["Decision", "PreCommit"],
  },
  ring: {
    question: ["Leaving"],
    entries: ["Keys"],
  },
};

/**
 * @param {string} name
 * @param {WorldKind} world
 * @returns {Purpose}
 */
export function purpose(name, world) {
  const found = Object.entries(PURPOSES[world]).find(([, names]) => names.includes(name));
  if (found) return /** @type {Purpose} */ (found[0]);
  // Replicas of a site keep their log, and rings repair themselves, all the time.
  if (world !== "consensus") return "beat";
  return name.endsWith("Reply") ? "answer" : "question";
}

/**
 * Links as pairs of nodes, each once although it has two directions.
 * @param {[number, number][]} links
 */
export function pairs(links = []) {
  return [...new Set(links.map(([a, b]) => `${Math.min(a, b)}–${Math.max(a, b)}`))];
}

/** The first digits of a place on a ring. @param {unknown} place */
export const shortHash = (place) => String(place).slice(0, 4);

/** The numbers in a field of a message, which lists them as text. @param {unknown} field */
export const listed = (field) => String(field).match(/[\da-f]+/g) ?? [];
