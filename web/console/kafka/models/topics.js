// Topics, consumer groups, and one topic with its newest records. The store leaves out what the user may not see.

import { Failure, reason } from "../../api.js";
import { fromBase64 } from "../../bytes.js";
import { createActions } from "../../models/action.js";
import { List } from "../../models/lists.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */

/** Records that are shown. Fewer are if they have this many bytes, or take this many requests to find. */
const NEWEST = 20;
const MAX_BYTES = 3_000_000;
const MAX_READS = 128;

/** Pages of consumer groups that are read at a time. */
const GROUP_PAGES = 4;

/** @typedef {{ name: string, partitions: number, answers: boolean, records: number, bytes: number, isFollowed: boolean }} Summary */

/**
 * Offsets have 64 bits.
 *
 * @typedef {{ index: number, shard: number, answers: boolean, start: bigint, stable: bigint, end: bigint, bytes: number }} Partition
 */

/**
 * A lag is null if a partition does not answer.
 *
 * @typedef {{ topic: string, partition: number, offset: bigint, lag: number | null, isPastEnd: boolean }} Committed
 * @typedef {{ name: string, state: string, members: number, lag: number | null, offsets: Committed[] }} Group
 * @typedef {{ groups: Group[], hasMore: boolean, isPartial: boolean }} Groups
 */

/**
 * A key or a value is null if the record has none.
 *
 * @typedef {{
 *   offset: bigint, timestamp: number, key: Uint8Array | null, value: Uint8Array | null,
 *   headers: { name: Uint8Array, value: Uint8Array }[],
 * }} TopicRecord
 */

export class Topics {
  /**
   * @param {Api} api
   * @param {() => void} changed
   */
  constructor(api, changed) {
    this.api = api;
    this.changed = changed;
    this.all = new List((pages) => readTopics(api, pages), changed);
    /** @type {Topic | null} */
    this.one = null;
  }

  /** What is read again while the view is open. */
  get list() {
    return this.one?.list ?? this.all;
  }

  /** @param {string} path `NAME` or `NAME/PARTITION`; empty for all topics */
  open(path) {
    const [name = "", partition = ""] = path.split("/");
    this.one = name === "" ? null : new Topic(this.api, this.changed, name, /^\d{1,9}$/u.test(partition) ? Number(partition) : null);
  }
}

export class Topic {
  /**
   * @param {Api} api
   * @param {() => void} changed
   * @param {string} name
   * @param {number | null} chosen the partition whose records are shown; null for the first that has any
   */
  constructor(api, changed, name, chosen) {
    this.api = api;
    this.name = name;
    this.chosen = chosen;
    this.changed = changed;
    this.actions = createActions(changed, "change", "reset");
    /** @type {import('./search.js').Search | null} */
    this.search = null;
    /** The records that were read last, and from where. They are read again only when their partition has changed. */
    this.known = { place: "", records: /** @type {TopicRecord[]} */ ([]) };
    this.list = new List((pages) => this.#read(pages), changed);
  }

  /** @param {number} pages */
  async #read(pages) {
    const [answer, groups] = await Promise.all([this.api.call("topic/get", { name: this.name }), readGroups(this.api, this.name, pages)]);
    /** @type {Partition[]} */
    const partitions = (answer.partitions ?? []).map(toPartition);
    /** @type {{ name: string, value?: string, is_default?: boolean }[]} */
    const settings = answer.settings ?? [];
    const shown = partitions[this.chosen ?? Math.max(0, partitions.findIndex(({ start, end }) => start < end))];
    const newest = { partition: shown?.index ?? this.chosen ?? 0, records: /** @type {TopicRecord[]} */ ([]), error: "", isDenied: false };
    try {
      if (shown?.answers) newest.records = await this.#readNewest(shown);
    } catch (error) {
      // A user who may only produce sees the topic, but not its records.
      Object.assign(newest, { error: reason(error), isDenied: error instanceof Failure && error.isDenied });
    }
    return { partitions, settings: settings.filter((setting) => !setting.is_default), groups, newest };
  }

  /**
   * The last committed records of a partition, the newest first. Offsets have gaps of any size, and pages can
   * only be read forwards. So this steps back ever further, and bisects what lies between a page and the records found.
   *
   * @param {Partition} partition
   */
  async #readNewest({ index, start, stable }) {
    const place = [index, start, stable].join();
    if (place === this.known.place) return this.known.records;
    /** @type {TopicRecord[]} */
    let records = [];
    /** The pages that do not reach `end` yet. @type {{ from: bigint, next: bigint, found: TopicRecord[] }[]} */
    const pages = [];
    let end = stable;
    let step = BigInt(NEWEST);
    const bytes = () => records.reduce((sum, { key, value }) => sum + (key?.length ?? 0) + (value?.length ?? 0), 0);
    for (let reads = 0; start < end && records.length < NEWEST && bytes() < MAX_BYTES && reads < MAX_READS; reads += 1) {
      const earlier = pages.at(-1);
      const back = end - step > start ? end - step : start;
      const page = await this.#readPage(index, earlier ? (earlier.next + end) / 2n : back, end);
      // The member's replica may not have the newest records yet.
      if (page.next <= page.from) return this.known.place.startsWith(`${index},`) ? this.known.records : records;
      step *= 16n;
      pages.push(page);
      for (let last = pages.at(-1); last && last.next >= end; last = pages.at(-1)) {
        records = [...records, ...last.found.toReversed()].slice(0, NEWEST);
        end = last.from;
        pages.pop();
      }
    }
    this.known = { place, records };
    return records;
  }

  /**
   * Returns the last records before `end` of one answer, which has about a megabyte, and the offset of the next.
   *
   * @param {number} partition
   * @param {bigint} from
   * @param {bigint} end
   */
  async #readPage(partition, from, end) {
    const answer = await this.api.call("topic/read", { name: this.name, from: [{ partition, offset: String(from) }] });
    /** @type {Answer[]} */
    const all = answer.records ?? [];
    const last = all.at(-1);
    const next = last ? BigInt(last.offset ?? 0) + 1n : BigInt(answer.gap_ends?.[0]?.offset ?? from);
    return { from, next, found: all.filter(({ offset = 0 }) => BigInt(offset) < end).slice(-NEWEST).map(toRecord) };
  }
}

/**
 * @param {Api} api
 * @param {number} pages
 * @returns {Promise<{ topics: Summary[], groups: Groups }>}
 */
async function readTopics(api, pages) {
  const [{ topics = [] }, groups] = await Promise.all([api.call("topic/list"), readGroups(api, "", pages)]);
  const toSummary = (/** @type {Answer} */ { name, partitions = 0, silent_partitions: silent = 0, records = 0, bytes = 0, is_followed: isFollowed = false }) =>
    ({ name, partitions, answers: silent === 0, records: Number(records), bytes: Number(bytes), isFollowed });
  return { topics: topics.map(toSummary), groups };
}

/**
 * @param {Api} api
 * @param {string} topic only the groups with offsets in this one; empty for all
 * @param {number} pages
 * @returns {Promise<Groups>}
 */
async function readGroups(api, topic, pages) {
  /** @type {Groups} */
  const read = { groups: [], hasMore: true, isPartial: false };
  let after = "";
  for (let page = 0; read.hasMore && page < pages * GROUP_PAGES; page += 1) {
    const { groups = [], silent_shards: silent = [], next = "" } = await api.call("topic/groups", { topic, after });
    read.groups.push(...groups.map(toGroup));
    read.isPartial ||= silent.length > 0;
    read.hasMore = next !== "";
    after = next;
  }
  return read;
}

/**
 * @param {Answer} group
 * @returns {Group}
 */
function toGroup({ name = "", state = "", members = 0, offsets: listed = [] }) {
  /** @type {Committed[]} */
  const offsets = listed.map((/** @type {Answer} */ { topic, partition = 0, offset = 0, answers = false, end_offset: end = 0, lag = 0 }) =>
    ({ topic, partition, offset: BigInt(offset), lag: answers ? Number(lag) : null, isPastEnd: answers && BigInt(offset) > BigInt(end) }));
  const lag = offsets.some((one) => one.lag === null) ? null : offsets.reduce((sum, one) => sum + (one.lag ?? 0), 0);
  return { name, state, members, lag, offsets };
}

/**
 * @param {Answer} partition
 * @param {number} index
 * @returns {Partition}
 */
function toPartition({ shard = 0, answers = false, start_offset: start = 0, stable_offset: stable = 0, end_offset: end = 0, bytes = 0 }, index) {
  return { index, shard, answers, start: BigInt(start), stable: BigInt(stable), end: BigInt(end), bytes: Number(bytes) };
}

/**
 * @param {Answer} record
 * @returns {TopicRecord}
 */
export function toRecord({ offset = 0, timestamp_ms: timestamp = 0, key, has_empty_key: hasEmptyKey, value, is_tombstone: isTombstone, headers = [] }) {
  return {
    offset: BigInt(offset),
    timestamp: Number(timestamp),
    key: key || hasEmptyKey ? fromBase64(key) : null,
    value: isTombstone ? null : fromBase64(value),
    headers: headers.map((/** @type {Answer} */ header) => ({ name: fromBase64(header.name), value: fromBase64(header.value) })),
  };
}
