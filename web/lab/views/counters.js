// What a protocol has cost so far, in messages and in time.

import { lastAt } from "../time.js";
import { Grid } from "./grid.js";

/** @import { History } from "../history.js" */
/** @import { Words } from "../text/words.js" */

/**
 * The costs from `since` to `t`. Times are in microseconds; `write` is that of the last confirmed write.
 * @param {History} history
 * @param {number} since
 * @param {number} t
 */
export function costs(history, since, t) {
  const { flights, reigns, events } = history;
  const sent = flights.slice(lastAt(flights, since) + 1, lastAt(flights, t) + 1);
  const heartbeats = sent.filter(({ purpose }) => purpose === "beat").length;
  const changes = [since, ...reigns.map((reign) => reign.t).filter((at) => at > since && at < t)];
  const leaderless = changes.reduce((sum, at, index) => sum + (history.leaderAt(at) ? 0 : (changes[index + 1] ?? t) - at), 0);
  const reply = events.findLast((one) => one.t <= t && one.t > since && one.reply?.name === "Done");
  const request = reply && events.findLast((one) => one.request && one.client === reply.client && one.number === reply.number);
  return { messages: sent.length - heartbeats, heartbeats, leaderless, write: request && reply.t - request.t };
}

/** @param {number | undefined} us */
const duration = (us) => (us === undefined ? "–" : `${Math.round(us / 1000)} ms`);

export class Counters extends Grid {
  constructor() {
    super("counters");
  }

  /**
   * @param {ReturnType<typeof costs>} counted
   * @param {Words} words
   */
  draw({ messages, heartbeats, leaderless, write }, words) {
    const values = [messages, heartbeats, duration(leaderless), duration(write)];
    this.fill(words.counters, [values.map((value) => ({ text: String(value) }))]);
  }
}
