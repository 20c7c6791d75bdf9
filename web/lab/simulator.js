// Gets the simulator when it is needed. Its module is many times the size of the page, so the first step of the first
// tour plays from a recording of the module's output.

import { find } from "./dom.js";
import { load } from "./engine.js";
import { OPENING } from "./tours/opening.js";

/** @import { Show } from "./link.js" */
/** @import { Preferences } from "./preferences.js" */
/** @import { MakeWorld } from "./run.js" */

export class Simulator {
  /** @param {Preferences} preferences */
  constructor(preferences) {
    this.preferences = preferences;
    /** @type {MakeWorld | undefined} */
    this.make = undefined;
    /** @type {Promise<boolean> | undefined} */
    this.loading = undefined;
  }

  /** Until the module is there, a world is the recording, which tells all its events at once. @type {MakeWorld} */
  makeWorld = () => this.make?.() ?? { ask: (request) => (request.startsWith("new ") ? OPENING : []) };

  /** Returns true if this can be shown without a download. @param {Show} show */
  canPlay(show) {
    return Boolean(this.make) || (show.tour === 1 && show.protocol === "raft");
  }

  /** Resolves to false if the download fails. The page says so, and the next call tries again. */
  load() {
    this.loading ??= this.download();
    return this.loading;
  }

  async download() {
    const status = find("#download", HTMLElement);
    const report = (/** @type {number} */ bytes) => {
      status.textContent = `${this.preferences.words.downloading} ${(bytes / 1e6).toFixed(1)} MB`;
    };
    report(0);
    try {
      this.make = await load("lab.wasm", report);
      status.textContent = "";
    } catch (error) {
      status.textContent = `${this.preferences.words.failed} ${error}`;
      this.loading = undefined;
    }
    return Boolean(this.make);
  }
}
