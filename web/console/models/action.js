// A change that an operator asks for with a form or a button: whether it waits for a confirmation, runs, or has ended.

import { reason } from "../api.js";

/** Milliseconds before a question can be confirmed. It may appear under the pointer, or under a finger that taps twice. */
const ARMING = 500;

/**
 * @template T
 * @typedef {{ question: string, verb: string, work: () => Promise<T>, isArmed: boolean }} Asked
 */

/** @template [T=unknown] */
export class Action {
  /** @param {() => void} changed */
  constructor(changed) {
    this.changed = changed;
    /** What is to be done once it is confirmed. @type {Asked<T> | null} */
    this.asked = null;
    this.isBusy = false;
    this.error = "";
    /** @type {T | null} */
    this.result = null;
  }

  /**
   * @param {string} question
   * @param {string} verb
   * @param {() => Promise<T>} work
   */
  ask(question, verb, work) {
    this.clear();
    const asked = { question, verb, work, isArmed: false };
    this.asked = asked;
    setTimeout(() => {
      asked.isArmed = true;
      this.changed();
    }, ARMING);
  }

  /** @param {Asked<T>} asked the question on the screen, which may have been withdrawn since it was drawn */
  confirm(asked) {
    if (asked === this.asked && asked.isArmed) void this.run(asked.work);
  }

  /** Withdraws the question, because its subject has changed. */
  withdraw() {
    if (this.asked) this.clear();
  }

  clear() {
    this.asked = null;
    this.error = "";
    this.result = null;
    this.changed();
  }

  /**
   * Returns true if it has succeeded.
   *
   * @param {() => Promise<T>} work
   */
  async run(work) {
    if (this.isBusy) return false;
    this.clear();
    this.isBusy = true;
    try {
      this.result = await work();
    } catch (error) {
      this.error = reason(error);
    }
    this.isBusy = false;
    this.changed();
    return this.error === "";
  }
}

/**
 * Creates an action for each name.
 *
 * @template {string} Name
 * @param {() => void} changed
 * @param {Name[]} names
 */
export function createActions(changed, ...names) {
  return /** @type {Record<Name, Action<any>>} */ (Object.fromEntries(names.map((name) => [name, new Action(changed)])));
}
