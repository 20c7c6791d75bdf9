// The virtual hosts that the user may use, and one virtual host with a page of its queues.

import { createActions } from "../../models/action.js";
import { List } from "../../models/lists.js";
import { toQueue } from "./queue.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */
/** @typedef {ReturnType<typeof toHost>} Host */

export class Hosts {
  /**
   * @param {Api} api
   * @param {() => void} changed
   */
  constructor(api, changed) {
    this.api = api;
    this.actions = createActions(changed, "create", "remove");
    this.list = new List(() => listHosts(api, true), changed);
  }

  /** @param {"create" | "set" | "delete"} verb @param {object} request */
  async change(verb, request) {
    await this.api.change(`vhost/${verb}`, request);
    // The outcome does not wait for the list, which one virtual host without a leader can delay.
    void this.list.load();
    return true;
  }
}

export class OneHost {
  /**
   * @param {Hosts} hosts
   * @param {() => void} changed
   * @param {string} name
   */
  constructor(hosts, changed, name) {
    this.hosts = hosts;
    this.api = hosts.api;
    this.changed = changed;
    this.name = name;
    this.actions = createActions(changed, "change", "remove", "publish");
    this.list = this.#page([]);
  }

  /** @param {string[]} cursors the last name of each page before the wanted one */
  turn(cursors) {
    // A new list, so that a late answer for the old page is not shown.
    this.list = this.#page(cursors);
    void this.list.load();
    this.changed();
  }

  /** @param {string[]} cursors */
  #page(cursors) {
    return new List(() => {
      // Neither waits for the other: the settings can be changed while the queues are unavailable.
      if (!this.hosts.list.isLoading) void this.hosts.list.load();
      return this.#read(cursors);
    }, this.changed);
  }

  /**
   * Reads a page, or an earlier one if its queues have been deleted.
   *
   * @param {string[]} cursors
   * @returns {Promise<{ queues: import('./queue.js').Queue[], previous: string[] | null, next: string[] | null }>}
   */
  async #read(cursors) {
    const request = { virtual_host: this.name, after: cursors.at(-1) ?? "" };
    const { queues = [], more = false } = await this.api.call("queue/list", request);
    const previous = cursors.length > 0 ? cursors.slice(0, -1) : null;
    if (queues.length === 0 && previous) return this.#read(previous);
    return { queues: queues.map(toQueue), previous, next: more ? [...cursors, queues.at(-1).name] : null };
  }
}

/**
 * @param {Api} api
 * @param {boolean} usage asks a replica of each virtual host, which may have to wait for an election
 * @returns {Promise<Host[]>}
 */
export async function listHosts(api, usage) {
  const { virtual_hosts: hosts = [] } = await api.change("vhost/list", { usage });
  return hosts.map(toHost);
}

/** @param {Answer} host */
function toHost({ name, settings = {}, replicas = [], usage, urls = [] }) {
  return {
    name: String(name),
    /** The quota stays a decimal text, since it has 64 bits. */
    settings: { quota_bytes: String(settings.quota_bytes ?? 0), replicas: Number(settings.replicas ?? 0) },
    replicas: /** @type {string[]} */ (replicas),
    urls: /** @type {string[]} */ (urls),
    /** Null if no replica has answered. */
    usage: usage ? toUsage(usage) : null,
  };
}

/** @param {Answer} usage */
function toUsage({ queues = 0, messages = 0, bytes = 0, connections = 0, consumers = 0, blocked = "", restoring }) {
  return {
    queues: Number(queues),
    messages: Number(messages),
    bytes: Number(bytes),
    connections: Number(connections),
    consumers: Number(consumers),
    blocked: String(blocked),
    isRestoring: Boolean(restoring),
  };
}
