// What each node of a ring knows of the others.

import { shortHash } from "../messages.js";
import { Grid } from "./grid.js";
import { hueClass } from "./svg.js";

/** @import { History } from "../history.js" */
/** @import { Words } from "../text/words.js" */

export class Pointers {
  constructor() {
    this.grid = new Grid("pointers");
    this.root = this.grid.root;
  }

  /**
   * @param {History} history
   * @param {number} t
   * @param {Words} words
   */
  draw(history, t, words) {
    const members = history.faces(t).filter(({ up, state }) => up && state.id);
    members.sort((a, b) => ((a.state.id ?? "") < (b.state.id ?? "") ? -1 : 1));
    const rows = members.map(({ id, hue, state }) => {
      const { predecessor, successors = [], fingers = [], keys = 0 } = state;
      const far = fingers.filter((node) => node !== id);
      return [
        { text: String(id), className: `id${hueClass(hue)}` },
        { text: shortHash(state.id) },
        { text: String(predecessor ?? "?") },
        { text: successors.join(", ") || "?", className: successors.length ? "" : "alarm" },
        { text: far.join(", ") || "–" },
        { text: String(keys) },
      ];
    });
    this.grid.fill(words.pointers, rows);
  }
}
