// One queue with its bindings and its first messages. Reading them delivers nothing.

import { fromBase64 } from "../../bytes.js";
import { createActions } from "../../models/action.js";
import { List } from "../../models/lists.js";

/** @typedef {import('../../api.js').Api} Api */
/** @typedef {import('../../api.js').Answer} Answer */

/** @typedef {{ name?: string, value?: string }} Field */
/** @typedef {{ exchange?: string, routing_key?: string, arguments?: Field[] }} Binding */

/**
 * @typedef {{
 *   name: string, ready: number, unacknowledged: number, consumers: number, flags: (typeof FLAGS)[number][],
 *   oldestAgeMs: number, arguments: Field[], defaults: Field[],
 * }} Queue
 */

/**
 * `body` is the beginning of a body of `size` bytes.
 *
 * @typedef {{
 *   exchange: string, routingKey: string, headers: Field[], body: Uint8Array, size: number, isRedelivered: boolean,
 * }} Message
 */

/** The messages that are shown. */
const FIRST = 20;

const FLAGS = /** @type {const} */ (["durable", "exclusive", "auto_delete"]);

export class OneQueue {
  /**
   * @param {Api} api
   * @param {() => void} changed
   * @param {string} host
   * @param {string} name
   */
  constructor(api, changed, host, name) {
    this.api = api;
    this.host = host;
    this.name = name;
    this.actions = createActions(changed, "purge", "remove", "publish");
    this.list = new List(() => this.#read(), changed);
  }

  /** Returns the number of messages that were discarded. */
  async purge() {
    const { messages = 0 } = await this.api.change("queue/purge", { virtual_host: this.host, name: this.name });
    await this.list.load();
    return Number(messages);
  }

  /** @returns {Promise<{ queue: Queue, bindings: Binding[], messages: Message[] }>} */
  async #read() {
    const request = { virtual_host: this.host, name: this.name, messages: FIRST };
    const { queue, bindings = [], messages = [] } = await this.api.call("queue/get", request);
    return { queue: toQueue(queue), bindings, messages: messages.map(toMessage) };
  }
}

/**
 * Deletes a queue. If the user saw it empty and unused, the member refuses unless it still is.
 *
 * @param {Api} api
 * @param {string} host
 * @param {Queue} queue as the user saw it
 */
export function deleteQueue(api, host, { name, ready, unacknowledged, consumers }) {
  return api.change("queue/delete", { virtual_host: host, name, force: ready + unacknowledged + consumers > 0 });
}

/**
 * @param {Answer} queue
 * @returns {Queue}
 */
export function toQueue(queue) {
  return {
    name: queue.name,
    ready: Number(queue.ready ?? 0),
    unacknowledged: Number(queue.unacknowledged ?? 0),
    consumers: Number(queue.consumers ?? 0),
    flags: FLAGS.filter((flag) => queue[flag]),
    oldestAgeMs: Number(queue.oldest_age_ms ?? 0),
    arguments: queue.arguments ?? [],
    defaults: queue.defaults ?? [],
  };
}

/**
 * @param {Answer} message
 * @returns {Message}
 */
function toMessage({ exchange = "", routing_key: routingKey = "", headers = [], body, size = 0, redelivered = false }) {
  return { exchange, routingKey, headers, body: fromBase64(body), size: Number(size), isRedelivered: redelivered };
}
