// The transactions of a world of atomic commit, and what each site has said to them.

import { listed } from "./messages.js";
import { lastAt } from "./time.js";

/** @import { TraceEvent } from "./engine.js" */

/** What a site has said: `ready` is pre-committed. @typedef {"yes" | "ready" | "committed" | "aborted"} Answer */

/**
 * @typedef {object} Transaction
 * @property {string} id
 * @property {number} t when a client asked for it
 * @property {number[]} sites
 * @property {boolean} [isCommitting] the aim of the last PreCommit
 * @property {string} amount empty if it does not only move money
 * @property {Map<number, { t: number, answer: Answer }[]>} answers by site
 */

const FINAL = new Set(["committed", "aborted"]);

export class Ledger {
  constructor() {
    /** @type {Transaction[]} */
    this.transactions = [];
    /** @type {Map<string, Transaction>} */
    this.byId = new Map();
  }

  /** @param {TraceEvent} event */
  request({ t, request }) {
    if (!request?.txn) return;
    const { txn, from, to, amount = "", sites } = request;
    const all = request.name === "Transfer" ? [Number(from), Number(to)] : listed(sites).map((site) => Number(site) + 1);
    const transaction = { id: String(txn), t, sites: all, amount: String(amount), answers: new Map() };
    // A client that repeats its request uses the same name.
    if (this.byId.has(transaction.id)) return;
    this.byId.set(transaction.id, transaction);
    this.transactions.push(transaction);
  }

  /** A site that has voted Yes is in doubt until it knows the decision. @param {TraceEvent} event */
  state({ t, site = 0, in_doubt = [] }) {
    for (const id of in_doubt) if (!this.byId.get(id)?.answers.has(site)) this.answer(id, site, t, "yes");
  }

  /**
   * A site sends PreCommit or PreAck once the pre-commit is on its disk.
   * @param {number} site
   * @param {TraceEvent} event
   */
  send(site, { t, message }) {
    const transaction = this.byId.get(String(message?.txn));
    if (!transaction || (message?.name !== "PreCommit" && message?.name !== "PreAck")) return;
    if (message.name === "PreCommit") transaction.isCommitting = String(message.detail).startsWith("Commit");
    this.answer(transaction.id, site, t, transaction.isCommitting ? "ready" : "yes");
  }

  /**
   * What a site is in the oldest recent transaction that is open, or else in the last one.
   * @param {number} site
   * @param {number} t
   */
  partOf(site, t) {
    const recent = this.at(t, 6);
    const one = recent.findLast(({ said }) => [...said.values()].some((answer) => answer && !FINAL.has(answer))) ?? recent[0];
    // An id begins with the coordinator's site, counted from 0.
    if (one?.id.startsWith(`${site - 1}.`)) return "coordinator";
    return one?.said.has(site) ? "participant" : undefined;
  }

  /**
   * Replicas log each decision that they have carried out. Returns an event for the first replica of a site.
   * @param {TraceEvent} event
   */
  log({ t, text = "" }) {
    const [, site, id, decision] = /^site (\d+), node \d+: (\S+) is resolved, (Commit|Abort)/.exec(text) ?? [];
    const answer = decision === "Commit" ? "committed" : "aborted";
    const node = Number(site) + 1;
    return id && this.answer(id, node, t, answer) ? { t, kind: "resolved", node, answer } : undefined;
  }

  /**
   * Returns true if the answer is new.
   * @param {string} id
   * @param {number} site
   * @param {number} t
   * @param {Answer} answer
   */
  answer(id, site, t, answer) {
    const answers = this.byId.get(id)?.answers;
    if (!answers) return false;
    const said = answers.get(site) ?? [];
    answers.set(site, said);
    // The replicas of a site learn it one after the other.
    const last = said.at(-1)?.answer;
    const isNew = last !== answer && !FINAL.has(last ?? "");
    if (isNew) said.push({ t, answer });
    return isNew;
  }

  /**
   * The last transactions at `t`, the latest first, and what each site had said by then.
   * @param {number} t
   * @param {number} count at most
   */
  at(t, count) {
    const upto = lastAt(this.transactions, t) + 1;
    return this.transactions.slice(Math.max(0, upto - count), upto).reverse().map(({ id, sites, amount, answers }) => {
      const said = new Map(sites.map((site) => {
        const all = answers.get(site) ?? [];
        return /** @type {const} */ ([site, all[lastAt(all, t)]?.answer]);
      }));
      return { id, sites, amount, said };
    });
  }
}
