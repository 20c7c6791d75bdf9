// One keyspace as somebody sees it: each has users, keys and leases of its own.

import { Api } from "../api.js";
import { Action } from "./action.js";
import { Caches } from "./caches.js";
import { Keys } from "./keys.js";
import { List, readAccessKeys, readBuckets, readKeyspaces, readLeases, readUsers } from "./lists.js";
import { Live } from "./live.js";
import { Objects } from "./objects.js";
import { Session } from "./session.js";
import { Topics } from "./topics.js";

export class Scope {
  /**
   * @param {string} keyspace empty for that of the page's port
   * @param {() => void} changed
   */
  constructor(keyspace, changed) {
    this.keyspace = keyspace;
    this.changed = changed;
    this.api = new Api();
    this.api.keyspace = keyspace;
    this.session = new Session(this.api, changed);
    this.api.onLoggedOut = () => {
      if (!this.session.isReady || this.session.needsLogin) return;
      this.session.hasUsers = true;
      this.logout();
      void this.session.start();
    };
    this.onLogout = () => {};
    this.data = this.#begin();
  }

  /** Creates the keyspace's models, with nothing loaded yet. */
  #begin() {
    const { api, session, changed } = this;
    const only = () => (session.hasUsers && !session.isRoot ? session.user : "");
    return {
      keys: new Keys(api, session, changed),
      live: new Live(api, session, changed),
      leases: new List((pages) => readLeases(api, pages), changed),
      users: new List(() => readUsers(api, only()), changed),
      keyspaces: new List(() => readKeyspaces(api), changed),
      buckets: new List(() => readBuckets(api), changed),
      access: new List(() => readAccessKeys(api), changed),
      objects: new Objects(api, changed),
      topics: new Topics(api, changed),
      caches: new Caches(api, changed),
      actions: {
        drain: new Action(changed),
        keyspace: new Action(changed),
        user: new Action(changed),
        bucket: new Action(changed),
        object: new Action(changed),
        accessKey: /** @type {Action<{ id: string, secret: string }>} */ (new Action(changed)),
        revoke: new Action(changed),
      },
    };
  }

  /** Forget what was read, too: the next user may have other rights. */
  logout() {
    this.close();
    this.data.objects.stop();
    this.onLogout();
    this.data = this.#begin();
    this.session.logout();
  }

  /** Stop all watches. */
  close() {
    this.data.live.stop();
    this.data.keys.stop();
    this.data.keys.show(null);
  }
}
