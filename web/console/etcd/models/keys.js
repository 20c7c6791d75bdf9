// The keys that are shown: the tree, a search, and the key that is open.

import { reason } from "../../api.js";
import { fromText } from "../../bytes.js";
import { toRequest } from "../../ranges.js";
import { KeyRecord } from "./record.js";
import { Level, search } from "./tree.js";

/** @typedef {import('./tree.js').Entry} Entry */

/** Keys that a search finds, at most. */
const FOUND = 500;

/** Milliseconds without another letter before a search begins. */
const PAUSE = 250;

/** Milliseconds between two looks at what others have created or deleted; a slow store is asked less often. */
const INTERVAL = 1000;
const SLOWNESS = 10;

export class Keys {
  /**
   * @param {import('../../api.js').Api} api
   * @param {import('../../models/session.js').Session} session
   * @param {() => void} changed
   */
  constructor(api, session, changed) {
    this.api = api;
    this.session = session;
    this.changed = changed;
    /** @type {Level | null} */
    this.root = null;
    /** The store's revision when the tree last matched it. */
    this.revision = "";
    this.ended = new AbortController();
    /** @type {KeyRecord | null} */
    this.record = null;
    /** What somebody was writing when they went to another key. @type {Map<string, import('./record.js').Draft | null>} */
    this.drafts = new Map();
    this.error = "";
    this.text = "";
    /** @type {{ found: Uint8Array[], searched: number, isDone: boolean } | null} */
    this.search = null;
  }

  /** Read the tree, and keep it as the store is until {@link stop}. */
  async start() {
    this.stop();
    this.ended = new AbortController();
    const { signal } = this.ended;
    await this.load();
    while (!signal.aborted) {
      const begun = Date.now();
      // What fails now is tried again; other requests say why.
      if (!document.hidden) await this.#refresh().catch(() => {});
      await new Promise((done) => setTimeout(done, INTERVAL + SLOWNESS * (Date.now() - begun)));
    }
  }

  stop() {
    this.ended.abort();
  }

  /** Read the tree from its beginning. What is open is closed. */
  async load() {
    this.revision = "";
    this.root = new Level(new Uint8Array(), this.session.readable);
    await this.more(this.root);
  }

  /** Read again what is shown, if the store has changed. */
  async #refresh() {
    const { root } = this;
    const [readable] = this.session.readable;
    if (!root || !readable) return;
    const { header } = await this.api.call("kv/range", { ...toRequest(readable), count_only: true });
    if (header.revision === this.revision) return;
    const isDone = await refresh(this.api, root);
    if (isDone && root === this.root) this.revision = header.revision;
    this.changed();
  }

  /** @param {Level} level */
  async more(level) {
    const loading = level.load(this.api, this.changed);
    this.changed();
    try {
      await loading;
      this.error = "";
    } catch (error) {
      this.error = reason(error);
    }
    this.changed();
  }

  /**
   * Open a folder, or close it.
   *
   * @param {Entry} entry
   */
  async toggle(entry) {
    entry.inner = entry.inner ? null : new Level(entry.path, this.session.readable);
    if (entry.inner) await this.more(entry.inner);
    else this.changed();
  }

  /** @param {Uint8Array | null} key */
  show(key) {
    if (this.record) {
      this.record.close();
      this.drafts.set(this.record.key.join(), this.record.draft);
    }
    this.record = key && new KeyRecord(this.api, key, this.changed);
    if (this.record) {
      this.record.draft = this.drafts.get(this.record.key.join()) ?? null;
      void this.record.open();
    }
    this.changed();
  }

  /**
   * Look for keys that contain a text. Another call ends this one.
   *
   * @param {string} text
   */
  async find(text) {
    this.text = text;
    this.search = text === "" ? null : { found: [], searched: 0, isDone: false };
    const mine = this.search;
    this.changed();
    if (!mine) return;
    await new Promise((done) => setTimeout(done, PAUSE));
    if (this.search !== mine) return;
    try {
      for await (const { found, searched } of search(this.api, this.session.readable, fromText(text))) {
        if (this.search !== mine) return;
        mine.found = [...mine.found, ...found].slice(0, FOUND);
        mine.searched += searched;
        this.changed();
        if (mine.found.length === FOUND) break;
      }
      this.error = "";
    } catch (error) {
      this.error = reason(error);
    }
    mine.isDone = true;
    this.changed();
  }
}

/**
 * Read a level and those that are open in it again. Returns false if there is more to find out.
 *
 * @param {import('../../api.js').Api} api
 * @param {Level} level
 * @returns {Promise<boolean>}
 */
async function refresh(api, level) {
  let isDone = await level.refresh(api);
  for (const { inner } of level.entries) {
    if (inner && !(await refresh(api, inner))) isDone = false;
  }
  return isDone;
}
