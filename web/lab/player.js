// The clock of the page: which moment is shown, and how fast time passes. All worlds that are shown are at one moment.

import { tell } from "./text/words.js";
import { lastAt } from "./time.js";

/** @import { Run } from "./run.js" */
/** @import { Words } from "./text/words.js" */

// Nobody wants to watch nodes wait: time passes faster while only heartbeats are under way.
const QUIET = 5;
// A frame has 16 ms, and must also be drawn.
const BUDGET_MS = 10;
const LONGEST_STEP_US = 4_000_000;
// Time stops so long after the last event, while the diagram still shows it.
const REST_US = 150_000;

export class Player {
  /** @param {Run[]} runs */
  constructor(runs, t = 0) {
    this.runs = runs;
    this.t = t;
    this.isPlaying = false;
    /** The playback rate as a power of two: 0 is real time, -4 is 1/16. */
    this.speed = -4;
    /** Where playing ends. */
    this.stop = Infinity;
    /** At least so many microseconds of the world for each millisecond. */
    this.hurry = 0;
    this.pace = 1;
    /** Time has stopped because nothing more happens. The next act starts it again. */
    this.isResting = false;
  }

  /** How much time the visitor has in view: what ten seconds of playing show. */
  get span() {
    return 10_000_000 * 2 ** this.speed;
  }

  /** @param {number} t */
  seek(t) {
    this.t = Math.max(0, Math.round(t));
    this.isResting = false;
  }

  /**
   * Goes on by so many milliseconds of the visitor's time. Returns false while the worlds have not yet reached the moment.
   * @param {number} passed
   */
  tick(passed) {
    if (!this.catchUp()) return false;
    if (!this.isPlaying) return true;
    const isBusy = this.runs.some((run) => run.history.between(this.t, this.t).some((flight) => flight.purpose !== "beat"));
    this.pace += ((isBusy ? 1 : QUIET) - this.pace) * 0.15;
    // Quiet periods are sped up only in slow motion.
    const pace = this.speed < 0 ? this.pace : 1;
    const rate = Math.max(1000 * 2 ** this.speed * pace, this.hurry);
    const next = Math.min(this.t + passed * rate, this.stop);
    const rest = REST_US + Math.max(...this.runs.map(({ history: { events } }) => events[lastAt(events, this.t)]?.t ?? 0));
    const isOver = this.stop === Infinity && this.t < rest && rest <= Math.round(next) && this.runs.every((run) => this.isOver(run));
    this.seek(isOver ? rest : next);
    this.isResting = isOver;
    if (isOver || this.t >= this.stop) this.isPlaying = false;
    return this.catchUp();
  }

  /** Returns true if no act is planned, and the next seconds bring only heartbeats. @param {Run} run */
  isOver(run) {
    const hasMore = () => [run.acts.at(-1), run.history.events.at(-1)].some((last) => last && last.t > this.t);
    if (!hasMore()) run.reach(this.t + LONGEST_STEP_US, hasMore);
    return !hasMore();
  }

  catchUp() {
    const deadline = performance.now() + BUDGET_MS;
    return this.runs.every((run) => run.reach(this.t, () => performance.now() > deadline));
  }

  /**
   * Jumps to the previous or next event that has a description.
   * @param {-1 | 1} direction
   * @param {Words} words
   */
  step(direction, words) {
    this.isPlaying = false;
    const run = this.runs[0];
    if (!run) return;
    const { t } = this;
    if (direction < 0) {
      return this.seek(run.history.events.findLast((event) => event.t < t && tell(words, event))?.t ?? 0);
    }
    const next = () => run.history.events.find((event) => event.t > t && tell(words, event));
    for (let ahead = 0; !next() && ahead < LONGEST_STEP_US; ahead += 10_000) run.reach(t + ahead);
    this.seek(next()?.t ?? t);
  }

  /**
   * The visitor acts, in all worlds at the same moment.
   * @param {string[]} whats
   */
  act(whats) {
    for (const run of this.runs) run.act(this.t, whats);
    this.isPlaying ||= this.isResting;
  }
}
