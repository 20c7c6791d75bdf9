// A run: a world, what the visitor did in it and when, and its history. Equal flags and acts give equal runs.
//
// An action in the past changes the future: the world is run again from its seed, with all acts up to that moment.

import { History } from "./history.js";

/** @import { World } from "./engine.js" */

/** @typedef {() => Pick<World, "ask">} MakeWorld */

/**
 * `what` is a request of the module, such as `crash 3`. In it `leader` stands for the node that leads at that moment.
 * @typedef {{ t: number, what: string }} Act
 */

// How far a world is advanced between two looks at the clock.
const SLICE_US = 50_000;

export class Run {
  /**
   * @param {MakeWorld} make
   * @param {string} flags those of `quorate-lab sim`
   * @param {Act[]} acts in the order of time
   */
  constructor(make, flags, acts = []) {
    this.make = make;
    this.flags = flags;
    /** @type {Act[]} */
    this.acts = [...acts];
    this.world = make();
    this.history = new History();
    this.reached = 0;
    this.done = 0;
    this.record(`new ${flags}`);
  }

  /** @param {Act[]} acts */
  restart(acts) {
    this.acts = [...acts];
    this.world = this.make();
    this.history = new History();
    this.reached = 0;
    this.done = 0;
    this.record(`new ${this.flags}`);
  }

  /** @param {string} request */
  record(request) {
    for (const event of this.world.ask(request)) this.history.add(event);
  }

  /**
   * Runs the world up to `t`, unless it was there already. Returns false if `isLate` stopped it before.
   * @param {number} t
   * @param {() => boolean} isLate
   */
  reach(t, isLate = () => false) {
    while (this.reached < t || (this.acts[this.done]?.t ?? Infinity) <= t) {
      const act = this.acts[this.done];
      const until = Math.min(t, this.reached + SLICE_US, act?.t ?? Infinity);
      if (until > this.reached) this.record(`run ${Math.round(until)}`);
      this.reached = Math.max(this.reached, until);
      if (act && act.t <= this.reached) {
        this.done += 1;
        this.perform(act.what);
      }
      if (isLate()) return this.reached >= t;
    }
    return true;
  }

  /** @param {string} what */
  perform(what) {
    const leader = this.history.leaderAt(this.reached) ?? 1;
    const request = what.replace("leader", String(leader));
    // A group that is cut off may be the leader, and a node has no link to itself.
    if (!/^(cut|mend) (\d+) \2$/.test(request)) this.record(`do ${request}`);
  }

  /**
   * The visitor acts at `t`. What was planned for later, or had happened, is forgotten.
   * @param {number} t
   * @param {string[]} whats
   */
  act(t, whats) {
    const before = this.acts.filter((act) => act.t <= t);
    const isPast = this.reached > t || this.done > before.length;
    const acts = [...before, ...whats.map((what) => ({ t, what }))];
    if (isPast) this.restart(acts);
    else this.acts = acts;
  }

  /**
   * Lets the world of the moment `t` recover from all faults and come to its end, where everything is checked that clients have seen.
   * Returns the guarantee that is broken, if one is.
   * @param {number} t
   */
  judge(t) {
    const run = new Run(this.make, this.flags, this.acts.filter((act) => act.t <= t));
    run.reach(t);
    run.record("judge");
    return run.history.violation;
  }
}
