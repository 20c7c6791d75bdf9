// The visitor's look-ups in a ring: which nodes were asked, and what was found.

import { lastAt } from "./time.js";

/** @import { Message, TraceEvent } from "./engine.js" */

/**
 * @typedef {object} LookUp
 * @property {number} t
 * @property {number} node who looks
 * @property {string} key its place on the ring, in 16 hexadecimal digits
 * @property {number | undefined} number that of the request
 * @property {{ t: number, node: number }[]} asked
 * @property {{ t: number, node: number | undefined } | undefined} found `node` is missing if the look-up failed
 */

const SHOWN_US = 500_000;

export class LookUps {
  constructor() {
    /** @type {LookUp[]} */
    this.all = [];
    /** How many look-ups of each node have ended. @type {Map<number, number>} */
    this.ended = new Map();
    /** The question that a node is answering. @type {{ t: number, node: number, asker: number } | undefined} */
    this.question = undefined;
  }

  /** @param {TraceEvent} event */
  request({ t, node = 1, request, number }) {
    if (request?.name !== "LookUp") return;
    this.all.push({ t, node, key: String(request.key), number, asked: [], found: undefined });
  }

  /**
   * The look-up to which a message belongs.
   * @param {number} node
   * @param {TraceEvent["message"]} message
   */
  of(node, message) {
    if (message?.name !== "Step") return undefined;
    return this.all.findLast((one) => one.node === node && !one.found && one.key === message.key);
  }

  /** @param {TraceEvent} event */
  receive({ t, node = 1, from = 1, message }) {
    if (this.of(from, message)) this.question = { t, node, asker: from };
  }

  /**
   * What a message is for, if it belongs to a look-up.
   * @param {TraceEvent} event
   * @returns {"question" | "answer" | undefined}
   */
  purpose({ t, node = 1, to = 1, message }) {
    const lookUp = this.of(node, message);
    if (lookUp) {
      lookUp.asked.push({ t, node: to });
      return "question";
    }
    const { question } = this;
    const isAnswer = question?.t === t && question.node === node && question.asker === to;
    return isAnswer && ["Owner", "Closer"].includes(message?.name ?? "") ? "answer" : undefined;
  }

  /**
   * A node has changed. Returns the reply to the visitor, if a look-up has ended.
   * @param {TraceEvent} event
   * @returns {TraceEvent | undefined}
   */
  state({ t, node = 1, found }) {
    if (!found || found.number === this.ended.get(node)) return undefined;
    this.ended.set(node, found.number);
    const lookUp = this.all.find((one) => one.node === node && one.key === found.key && !one.found);
    if (!lookUp) return undefined;
    lookUp.found = { t, node: found.node };
    /** @type {Message} */
    const reply = found.node ? { name: "Owner", owner: found.node, text: "" } : { name: "Refused", text: "" };
    return { t, kind: "reply", client: 1000, number: lookUp.number, reply };
  }

  /** A node that crashes forgets what it looks for. @param {TraceEvent} event */
  crash({ t, node = 1 }) {
    this.ended.delete(node);
    for (const one of this.all) if (one.node === node) one.found ??= { t, node: undefined };
  }

  /** The last look-up at `t`, unless it ended long before. @param {number} t */
  at(t) {
    const last = this.all[lastAt(this.all, t)];
    return last?.found && last.found.t + SHOWN_US < t ? undefined : last;
  }
}
