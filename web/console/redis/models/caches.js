// Caches with their figures, and of one cache its slow commands and a page of its keys. Nothing here writes.

import { Failure, reason } from "../../api.js";
import { fromBase64, spell, toBase64, toText } from "../../bytes.js";
import { Action, createActions } from "../../models/action.js";
import { List } from "../../models/lists.js";
import { decode, encode } from "../resp.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */
/** @typedef {Awaited<ReturnType<typeof readCache>>} Cache */
/** @typedef {Record<"remove" | "change" | "password", Action<any>>} Actions */
/** @typedef {{ id: number, db: string, pattern: string, cursor: string }} Scan */

/** Caches or keys on a page, and the requests that may be made to fill a page of keys. */
const PAGE = 50;
const MAX_SCANS = 20;

const SLOW_COMMANDS = 20;
const PREVIEW_BYTES = 256;

/** A longer key is listed without its details. */
const MAX_KEY_BYTES = 2048;

/** @type {Record<string, string>} */
const LENGTHS = { string: "STRLEN", list: "LLEN", hash: "HLEN", set: "SCARD", zset: "ZCARD", stream: "XLEN" };

export class Caches {
  /**
   * @param {Api} api
   * @param {() => void} changed
   */
  constructor(api, changed) {
    this.api = api;
    this.changed = changed;
    this.name = "";
    /** @type {Action<any>} */
    this.creation = new Action(changed);
    /** The actions of each page that was open. A password stays with its page until it is closed. @type {Map<string, Actions>} */
    this.opened = new Map();
    this.actions = this.#actionsOf("");
    this.list = new List((pages) => readCaches(api, "", pages), changed);
    /** @type {List<Awaited<ReturnType<typeof readKeys>>> | null} */
    this.keys = null;
  }

  /** @param {string} name empty for all caches */
  open(name) {
    this.name = name;
    this.actions = this.#actionsOf(name);
    this.actions.change.clear();
    this.list = new List((pages) => readCaches(this.api, name, pages), this.changed);
    this.keys = null;
  }

  /** @param {string} name */
  #actionsOf(name) {
    const actions = this.opened.get(name) ?? createActions(this.changed, "remove", "change", "password");
    this.opened.set(name, actions);
    return actions;
  }

  /** Stops showing the password with which a cache was created, since it no longer works. @param {string} name */
  forgetFirstPassword(name) {
    if (this.creation.result?.name === name) this.creation.clear();
  }

  /** Keys are read only on request, since the reads count as hits. @param {Scan} scan */
  scan(scan) {
    this.keys = new List(() => readKeys(this.api, scan), this.changed);
    void this.keys.load();
    this.changed();
  }
}

/**
 * @param {Api} api
 * @param {number} id
 * @param {import('../resp.js').Command[]} commands
 * @param {AbortSignal} [signal]
 * @param {boolean} [routed] false reaches only the first shard, which has the settings
 */
export async function execute(api, id, commands, signal, routed = true) {
  const answer = await api.call("cache/execute", { id, routed, requests: toBase64(encode(commands)) }, signal);
  const replies = decode(fromBase64(answer.replies));
  // A key may change its type between two questions about it.
  const error = replies.find((reply) => reply instanceof Error && !reply.message.startsWith("WRONGTYPE"));
  if (error) throw new Failure(error.message, 2);
  return replies;
}

/** @param {Api} api @param {string} name @param {number} pages */
async function readCaches(api, name, pages) {
  const { caches = [] } = await api.call("cache/list", { leaders: true });
  /** @type {Answer[]} */
  const chosen = caches.filter((/** @type {Answer} */ cache) => name === "" || cache.name === name);
  const read = chosen.slice(0, pages * PAGE).map((cache) => readCache(api, cache, name === "" ? 0 : SLOW_COMMANDS));
  return { caches: await Promise.all(read), hasMore: read.length < chosen.length };
}

/** @param {Api} api @param {Answer} cache @param {number} slowCommands */
async function readCache(api, { id, name, settings, leader = "", replicas = [], shards = [], resharding }, slowCommands) {
  const cache = { id, name, settings, leader, replicas, shards: /** @type {Answer[]} */ (shards), resharding, figures: null, error: "" };
  if (leader === "" || cache.shards.some((shard) => !shard.leader)) return cache;
  try {
    const [info, slow] = await execute(api, id, [["INFO"], ["SLOWLOG", "GET", String(slowCommands)]]);
    return { ...cache, figures: toFigures(toText(info) ?? "", slow) };
  } catch (error) {
    return { ...cache, error: reason(error) };
  }
}

/** @param {string} info @param {[number, number, number, Uint8Array[], Uint8Array][]} slow */
function toFigures(info, slow) {
  const field = (/** @type {string} */ name) => new RegExp(`^${name}:(.*)`, "mu").exec(info)?.[1] ?? "";
  const hits = Number(field("keyspace_hits"));
  const reads = hits + Number(field("keyspace_misses"));
  return {
    used: Number(field("used_memory")),
    limit: Number(field("maxmemory")),
    keys: [...info.matchAll(/^db\d+:keys=(\d+)/gmu)].reduce((sum, match) => sum + Number(match[1]), 0),
    hitRatio: reads === 0 ? null : hits / reads,
    commands: Number(field("total_commands_processed")),
    durability: field("durability"),
    eviction: field("maxmemory_policy"),
    notListening: field("quorate_not_listening"),
    slow: slow.map(([id, seconds, microseconds, words, client]) => ({ id, seconds, microseconds, words, client })),
  };
}

/** @param {Api} api @param {Scan} scan */
async function readKeys(api, scan) {
  const ask = async (/** @type {import('../resp.js').Command[]} */ commands) =>
    (await execute(api, scan.id, [["CLIENT", "NO-TOUCH", "ON"], ["SELECT", scan.db], ...commands])).slice(2);
  /** @type {Uint8Array[]} */
  const names = [];
  let { cursor } = scan;
  for (let scans = 0; scans < MAX_SCANS && names.length < PAGE; scans += 1) {
    const [[next, found]] = await ask([["SCAN", cursor, "MATCH", scan.pattern, "COUNT", String(PAGE)]]);
    names.push(...found);
    cursor = spell(next);
    if (cursor === "0") break;
  }
  const keys = names.map((name) => ({ name, type: "", seconds: -1, length: 0, value: new Uint8Array() }));
  /** Asks one question about each key that has one, and keeps the replies in a field. */
  const fill = async (/** @type {string} */ field, /** @type {(type: string) => string} */ verb, /** @type {string[]} */ ...rest) => {
    const asked = keys.filter(({ name, type }) => name.length <= MAX_KEY_BYTES && verb(type) !== "");
    const replies = await ask(asked.map(({ name, type }) => [verb(type), name, ...rest]));
    asked.forEach((key, at) => Object.assign(key, replies[at] instanceof Error ? {} : { [field]: replies[at] }));
  };
  await fill("type", () => "TYPE");
  await Promise.all([
    fill("seconds", () => "TTL"),
    fill("length", (type) => LENGTHS[type] ?? ""),
    fill("value", (type) => (type === "string" ? "GETRANGE" : ""), "0", String(PREVIEW_BYTES)),
  ]);
  return { keys: keys.filter(({ type }) => type !== "none"), next: cursor === "0" ? null : { ...scan, cursor } };
}
