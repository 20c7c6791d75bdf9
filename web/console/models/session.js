// Who looks at the console, and what they may do there. Rights are asked for to show what is possible; the store checks each request
// by itself.
//
// The tab keeps the token and the rights, never the password. So a reload needs no quorum, while a login does.

import { Api, Failure, reason } from "../api.js";
import { EVERYTHING, covers, fromPermission, merge } from "../ranges.js";
import { forget, read, write } from "../stored.js";

/** @typedef {import('../ranges.js').Range} Range */
/** @typedef {{ isRoot: boolean, permissions: import('../api.js').Answer[] }} Rights */
/** @typedef {{ user: string, token: string, isClosed: boolean, isAdminToken?: boolean } & Rights} Login */

/** The beginning of the names under which the tab keeps logins. */
const KEPT = "login/";

/** What is offered where a user's rights cannot be read. The store refuses what exceeds them. */
const ALL_KEYS = { permType: "READWRITE", key: "AA==", range_end: "AA==" };

export class Session {
  /**
   * @param {Api} api
   * @param {() => void} changed
   */
  constructor(api, changed) {
    this.api = api;
    this.changed = changed;
    /** The store has users who log in. */
    this.hasUsers = false;
    /** The keyspace requires the cluster's users. This is known after a login. */
    this.isClosed = false;
    /** There are no users, but a page has been refused for lack of the member's admin token. */
    this.wantsAdminToken = false;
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
    return (this.hasUsers || this.wantsAdminToken) && this.user === "";
  }

  /** Find out whether anybody has to log in. */
  async start() {
    try {
      this.hasUsers = await this.#asksForUser();
      const kept = read(this.#place, "sessionStorage");
      if (!this.hasUsers) this.#allow(true, [EVERYTHING], [EVERYTHING]);
      const login = kept && JSON.parse(kept);
      if (login && this.hasUsers !== Boolean(login.isAdminToken)) this.#enter(login);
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
      const { cluster_users: isClosed = false } = await this.api.call("auth/status");
      const isAdminToken = !this.hasUsers;
      const ask = () => (isClosed ? this.#askClusterRights(name) : askRights(this.api, name));
      const rights = isAdminToken ? { isRoot: true, permissions: [] } : await ask();
      const login = { user: name, token, isClosed, isAdminToken, ...rights };
      // Only now does the page leave the login form, so that its views are built with the user's rights.
      this.#enter(login);
      write(this.#place, JSON.stringify(login), "sessionStorage");
    } catch (error) {
      this.logout();
      this.error = reason(error);
    }
    this.changed();
  }

  logout() {
    write(this.#place, "", "sessionStorage");
    this.api.token = "";
    this.user = "";
    if (this.hasUsers) this.#allow(false, [], []);
    this.changed();
  }

  /**
   * Forget the logins of all keyspaces, also those from before a reload, and end their tokens on the members.
   *
   * @param {Api[]} open those of the open keyspaces, whose logins the browser may have refused to keep
   * @returns {Promise<string>} why a token may still be valid, or nothing
   */
  static async endAll(open) {
    const logins = new Map(forget(KEPT).map(([keyspace, login]) => [JSON.parse(login).token, keyspace]));
    for (const { token, keyspace } of open) if (token !== "") logins.set(token, keyspace);
    const ends = [...logins].map(([token, keyspace]) =>
      Object.assign(new Api(), { token, keyspace })
        .change("auth/logout", {})
        .then(() => "", (error) => (error instanceof Failure && error.isLoggedOut ? "" : reason(error))),
    );
    return (await Promise.all(ends)).find(Boolean) ?? "";
  }

  /** @param {Uint8Array} key */
  mayWrite(key) {
    return covers(this.writable, key);
  }

  get #place() {
    return KEPT + this.api.keyspace;
  }

  /** `auth/status` would tell it, too, but only with a quorum. */
  async #asksForUser() {
    try {
      await this.api.call("maintenance/status");
      return false;
    } catch (error) {
      if (error instanceof Failure && error.isLoggedOut) return true;
      throw error;
    }
  }

  /**
   * The users of a closed keyspace are those of the default one, which a keyspace's own port does not serve.
   *
   * @param {string} name
   * @returns {Promise<Rights>}
   */
  async #askClusterRights(name) {
    const { origin, token, keyspace } = this.api;
    if (keyspace !== "") return askRights(Object.assign(new Api(origin), { token }), name);
    try {
      await this.api.call("auth/user/list");
      return { isRoot: true, permissions: [] };
    } catch (error) {
      if (error instanceof Failure && error.isDenied) return { isRoot: false, permissions: [ALL_KEYS] };
      throw error;
    }
  }

  /** @param {Login} login */
  #enter({ user, token, isClosed, isRoot, permissions }) {
    const of = (/** @type {string} */ kind) =>
      merge(permissions.filter(({ permType = "READ" }) => permType.includes(kind)).map(fromPermission));
    if (isRoot) this.#allow(true, [EVERYTHING], [EVERYTHING]);
    else this.#allow(false, of("READ"), of("WRITE"));
    this.api.token = token;
    this.user = user;
    this.isClosed = isClosed;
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

/**
 * @param {Api} api
 * @param {string} name
 * @returns {Promise<Rights>}
 */
async function askRights(api, name) {
  const { roles = [] } = await api.call("auth/user/get", { name });
  if (roles.includes("root")) return { isRoot: true, permissions: [] };
  const answers = await Promise.all(roles.map((/** @type {string} */ role) => api.call("auth/role/get", { role })));
  return { isRoot: false, permissions: answers.flatMap((answer) => answer.perm ?? []) };
}
