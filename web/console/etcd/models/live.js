// The live watch: the newest changes of the keys with a prefix.

import { reason } from "../../api.js";
import { fromText } from "../../bytes.js";
import { intersect, withPrefix } from "../../ranges.js";
import { follow } from "./follow.js";

/** Changes that are kept. */
const KEPT = 200;

/** @typedef {import('./follow.js').Change & { time: number }} Seen */

export class Live {
  /**
   * @param {import('../../api.js').Api} api
   * @param {import('../../models/session.js').Session} session
   * @param {() => void} changed
   */
  constructor(api, session, changed) {
    this.api = api;
    this.session = session;
    this.changed = changed;
    this.prefix = "";
    /** The keys with the prefix, as far as they may be read. @type {import('../../ranges.js').Range[]} */
    this.ranges = [];
    /** Newest first. @type {Seen[]} */
    this.seen = [];
    this.count = 0;
    this.error = "";
    /** @type {AbortController | null} */
    this.ended = null;
    this.isPaused = false;
    /** The member sends changes. */
    this.isOpen = false;
  }

  /** Begin with what is new now. */
  start(prefix = this.prefix) {
    this.stop();
    this.prefix = prefix;
    this.error = "";
    this.isPaused = false;
    this.isOpen = false;
    this.ended = new AbortController();
    this.ranges = intersect(this.session.readable, withPrefix(fromText(prefix)));
    void this.#follow(this.ended.signal);
    this.changed();
  }

  stop() {
    this.ended?.abort();
    this.ended = null;
  }

  /** Keep what is there, to read it. */
  pause() {
    this.stop();
    this.isPaused = true;
    this.changed();
  }

  clear() {
    this.seen = [];
    this.count = 0;
    this.changed();
  }

  /** @param {AbortSignal} signal */
  async #follow(signal) {
    try {
      for await (const { changes } of follow(this.api, this.ranges, 0, signal)) {
        const time = Date.now();
        const newest = changes.slice(-KEPT).map((change) => ({ ...change, time }));
        this.seen = [...newest.toReversed(), ...this.seen].slice(0, KEPT);
        this.count += changes.length;
        this.isOpen = true;
        this.changed();
      }
    } catch (error) {
      this.error = reason(error);
      this.changed();
    }
  }
}
