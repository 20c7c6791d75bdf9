// Keys as a tree: `/` ends the name of a folder. A level is read by pages. What is inside a folder is skipped, so that a page costs a
// few requests however many keys there are. What has been read is read again in one request for a hundred folders.

import { after, compare, contains, fromBase64, prefixEnd } from "../../bytes.js";
import { EVERYTHING, covers, intersect, toRequest, withPrefix } from "../../ranges.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../ranges.js').Range} Range */

/** Entries on a page. As many ranges are read in one transaction, which has room for 128. */
const PAGE = 100;

/** Keys in a request that looks for the next folder, and in one that searches. */
const STEP = 16;
const SEARCHED = 5000;

const SLASH = 47;

/**
 * A key, or a folder with the number of keys in it, and its level if it is open.
 *
 * @typedef {{ path: Uint8Array, isFolder: boolean, count: number, inner: Level | null }} Entry
 */

/** A range that has been read: a folder, or what is between folders. @typedef {{ range: Range, folder: Entry | null }} Part */

/** A folder that is open, or all keys. */
export class Level {
  /**
   * @param {Uint8Array} prefix
   * @param {Range[]} readable
   */
  constructor(prefix, readable) {
    this.prefix = prefix;
    /** @type {Entry[]} */
    this.entries = [];
    this.within = intersect(readable, withPrefix(prefix));
    /** What has not been read. */
    this.rest = this.within;
    this.isLoading = false;
  }

  get hasMore() {
    return this.rest.length > 0;
  }

  /**
   * Read the next page.
   *
   * @param {Api} api
   * @param {() => void} changed called as entries are found
   */
  async load(api, changed) {
    this.isLoading = true;
    const start = this.entries.length;
    let limit = PAGE;
    try {
      while (this.hasMore && this.entries.length < start + PAGE) {
        await this.#step(api, limit);
        // After a folder, request few keys: most may be in a folder, and be skipped.
        limit = this.entries.at(-1)?.isFolder ? STEP : PAGE;
        changed();
      }
      await countKeys(api, this.entries.slice(start), this.within);
    } finally {
      this.isLoading = false;
    }
  }

  /**
   * @param {Api} api
   * @param {number} limit
   */
  async #step(api, limit) {
    const [range = EVERYTHING, ...others] = this.rest;
    const { kvs = [], more } = await api.call("kv/range", { ...toRequest(range), limit, keys_only: true });
    /** @type {Uint8Array | null} */
    let next = range.from;
    for (const { key } of kvs) {
      const path = fromBase64(key);
      if (next && compare(path, next) >= 0) {
        const entry = entryOf(path, this.prefix.length);
        this.entries.push(entry);
        next = entry.isFolder ? prefixEnd(entry.path) : after(path);
      }
    }
    const isDone = !more || !next || (range.to !== null && compare(next, range.to) >= 0);
    this.rest = isDone ? others : [{ from: next ?? range.from, to: range.to }, ...others];
  }

  /**
   * Read again what has been read. Returns false if there is more to find out, which the next call does.
   *
   * @param {Api} api
   */
  async refresh(api) {
    const { rest } = this;
    const parts = this.#parts();
    const old = this.entries;
    const names = { keys_only: true, limit: old.length + PAGE };
    const queries = parts.map(({ range, folder }) => ({ ...toRequest(range), ...(folder ? { count_only: true } : names) }));
    const answers = await readAll(api, queries);
    // Another page has been read meanwhile.
    if (this.isLoading || this.rest !== rest) return false;
    this.entries = [];
    parts.forEach(({ range, folder }, at) => {
      const { kvs = [], more, count = 0 } = answers[at] ?? {};
      if (folder) this.#add(folder, Number(count));
      const keys = kvs.map(toKey);
      for (const key of keys) this.#add(entryOf(key, this.prefix.length), 1);
      // So many new keys are in a new folder, most likely. The next call skips it.
      const last = more && keys.at(-1);
      if (last) this.entries.push(...old.filter(({ path }) => compare(path, last) > 0 && covers([range], path)));
    });
    return answers.every(({ more }) => !more);
  }

  /**
   * A known folder stays the same object, since the page that is still shown opens that one.
   *
   * @param {Entry} entry
   * @param {number} keys
   */
  #add(entry, keys) {
    const last = this.entries.at(-1);
    if (entry.isFolder && last && compare(last.path, entry.path) === 0) last.count += keys;
    else if (keys > 0) this.entries.push(Object.assign(entry, { count: keys }));
  }

  /** @returns {Part[]} */
  #parts() {
    const [unread] = this.rest;
    const read = unread ? intersect(this.within, { from: EVERYTHING.from, to: unread.from }) : this.within;
    const folders = this.entries.filter(({ isFolder }) => isFolder);
    return read.flatMap((range) => {
      /** @type {Part[]} */
      const parts = [];
      let { from } = range;
      for (const folder of folders) {
        const [inside] = intersect([range], withPrefix(folder.path));
        if (!inside?.to) continue;
        parts.push({ range: { from, to: inside.from }, folder: null }, { range: inside, folder });
        from = inside.to;
      }
      parts.push({ range: { from, to: range.to }, folder: null });
      return parts.filter(({ range: { from: start, to } }) => !to || compare(start, to) < 0);
    });
  }
}

/**
 * What a key is on a level. A slash at the beginning of a name belongs to the name.
 *
 * @param {Uint8Array} key
 * @param {number} start where the name begins
 * @returns {Entry}
 */
function entryOf(key, start) {
  const slash = key.indexOf(SLASH, start + 1);
  return slash < 0
    ? { path: key, isFolder: false, count: 1, inner: null }
    : { path: key.subarray(0, slash + 1), isFolder: true, count: 0, inner: null };
}

/** @param {{ key: string }} kv */
const toKey = ({ key }) => fromBase64(key);

/**
 * Count the keys in folders, as far as they may be read.
 *
 * @param {Api} api
 * @param {Entry[]} page
 * @param {Range[]} readable
 */
async function countKeys(api, page, readable) {
  const folders = page.filter((entry) => entry.isFolder);
  const parts = folders.flatMap((folder) =>
    intersect(readable, withPrefix(folder.path)).map((range) => ({ folder, range })),
  );
  const answers = await readAll(api, parts.map(({ range }) => ({ ...toRequest(range), count_only: true })));
  parts.forEach(({ folder }, at) => {
    folder.count += Number(answers[at]?.count ?? 0);
  });
}

/**
 * The answers to many range requests.
 *
 * @param {Api} api
 * @param {object[]} queries
 * @returns {Promise<import('../../api.js').Answer[]>}
 */
async function readAll(api, queries) {
  const answers = [];
  for (let at = 0; at < queries.length; at += PAGE) {
    const success = queries.slice(at, at + PAGE).map((query) => ({ request_range: query }));
    const { responses = [] } = await api.call("kv/txn", { success });
    answers.push(...responses.map((/** @type {import('../../api.js').Answer} */ one) => one.response_range));
  }
  return answers;
}

/**
 * Keys that contain `part`, in order, as they are found. Yields an empty list now and then, so that its caller can say how far it is.
 *
 * @param {Api} api
 * @param {Range[]} readable
 * @param {Uint8Array} part
 * @returns {AsyncGenerator<{ found: Uint8Array[], searched: number }>}
 */
export async function* search(api, readable, part) {
  for (const range of readable) {
    /** @type {Range | null} */
    let rest = range;
    while (rest) {
      /** @type {import('../../api.js').Answer} */
      const { kvs = [], more } = await api.call("kv/range", { ...toRequest(rest), limit: SEARCHED, keys_only: true });
      const keys = kvs.map(toKey);
      yield { found: keys.filter((/** @type {Uint8Array} */ key) => contains(key, part)), searched: keys.length };
      const last = keys.at(-1);
      rest = more && last ? { from: after(last), to: range.to } : null;
    }
  }
}
