// Who looks at the console, and what they may do there. Rights are asked for to show what is possible; the store checks each request
// by itself.

import { reason } from "../api.js";
import { EVERYTHING, covers, fromPermission, merge } from "../ranges.js";

/** @typedef {import('../ranges.js').Range} Range */

export class Session {
  /**
   * @param {import('../api.js').Api} api
   * @param {() => void} changed
   */
  constructor(api, changed) {
    this.api = api;
    this.changed = changed;
    /** The store has users who log in. */
    this.hasUsers = false;
    this.isReady = false;
    this.user = "";
    this.isRoot = true;
    this.error = "";
    /** @type {Range[]} */
    this.readable = [EVERYTHING];
    /** @type {Range[]} */
    this.writable = [EVERYTHING];
  }

  get needsLogin() {
    return this.hasUsers && this.user === "";
  }

  /** Find out whether anybody has to log in. */
  async start() {
    try {
      const { enabled = false } = await this.api.call("auth/status");
      this.hasUsers = enabled;
      if (!enabled) this.#allow(true, [EVERYTHING], [EVERYTHING]);
      this.isReady = true;
      this.error = "";
    } catch (error) {
      this.error = reason(error);
    }
    this.changed();
  }

  /**
   * @param {string} name
   * @param {string} password
   */
  async login(name, password) {
    this.error = "";
    try {
      const { token } = await this.api.call("auth/authenticate", { name, password }, AbortSignal.timeout(60_000));
      this.api.token = token;
      await this.#askRights(name);
      // Only now does the page leave the login form, so that its views are built with the user's rights.
      this.user = name;
    } catch (error) {
      this.logout();
      this.error = reason(error);
    }
    this.changed();
  }

  logout() {
    this.api.token = "";
    this.user = "";
    this.#allow(false, [], []);
    this.changed();
  }

  /** @param {Uint8Array} key */
  mayWrite(key) {
    return covers(this.writable, key);
  }

  /** @param {string} name */
  async #askRights(name) {
    const { roles = [] } = await this.api.call("auth/user/get", { name });
    if (roles.includes("root")) {
      this.#allow(true, [EVERYTHING], [EVERYTHING]);
      return;
    }
    const answers = await Promise.all(
      roles.map((/** @type {string} */ role) => this.api.call("auth/role/get", { role })),
    );
    const permissions = answers.flatMap((answer) => answer.perm ?? []);
    const of = (/** @type {string} */ kind) =>
      merge(permissions.filter(({ permType = "READ" }) => permType.includes(kind)).map(fromPermission));
    this.#allow(false, of("READ"), of("WRITE"));
  }

  /**
   * @param {boolean} isRoot
   * @param {Range[]} readable
   * @param {Range[]} writable
   */
  #allow(isRoot, readable, writable) {
    this.isRoot = isRoot;
    this.readable = readable;
    this.writable = writable;
  }
}
