// One keyspace as somebody sees it: each has users, keys and leases of its own.

import { Api } from "../api.js";
import { Session } from "./session.js";

export class Scope {
  /**
   * @param {string} keyspace empty for that of the page's port
   * @param {() => void} changed
   */
  constructor(keyspace, changed) {
    this.keyspace = keyspace;
    this.api = new Api();
    this.api.keyspace = keyspace;
    this.session = new Session(this.api, changed);
    this.api.onLoggedOut = () => {
      if (!this.session.isReady || this.session.needsLogin) return;
      this.session.hasUsers = true;
      this.logout();
      void this.session.start();
    };
    this.api.onAdminTokenNeeded = () => {
      if (this.session.needsLogin) return;
      this.session.wantsAdminToken = true;
      this.logout();
    };
    this.onLogout = () => {};
    /** The pages that were opened. @type {Map<string, import('../services.js').Page<any>>} */
    this.pages = new Map();
  }

  /** Forget what was read, too: the next user may have other rights. */
  logout() {
    for (const page of this.pages.values()) {
      page.leave?.();
      page.dispose?.();
    }
    this.pages.clear();
    this.onLogout();
    this.session.logout();
  }
}
