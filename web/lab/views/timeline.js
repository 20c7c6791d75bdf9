// Who led when, in the colours of the leaderships, and where somebody acted or a guarantee broke. It lies below the slider.

import { hueClass } from "./svg.js";

/** @import { Run } from "../run.js" */

export class Timeline {
  /** @param {HTMLElement} root */
  constructor(root) {
    this.root = root;
    this.drawn = "";
  }

  /**
   * @param {Run} run
   * @param {number} horizon the time at the right end
   */
  draw({ history, reached, acts }, horizon) {
    const { reigns, violation } = history;
    const shown = [horizon, Math.round(reached / horizon * 500), reigns.length, acts.length, violation?.t, acts.at(-1)?.t].join();
    if (shown === this.drawn) return;
    this.drawn = shown;
    /** @param {number} t */
    const at = (t) => `${((100 * t) / horizon).toFixed(2)}%`;
    const parts = reigns.flatMap((reign, index) => {
      if (!reign.node) return [];
      const ends = reigns[index + 1]?.t ?? reached;
      return [mark(`reign${hueClass(reign.hue)}`, at(reign.t), at(ends - reign.t))];
    });
    const marks = acts.map((act) => mark("act", at(act.t)));
    if (violation) marks.push(mark("violation", at(violation.t)));
    this.root.replaceChildren(...parts, ...marks);
  }
}

/**
 * @param {string} className
 * @param {string} left
 * @param {string} width
 */
function mark(className, left, width = "") {
  const element = document.createElement("i");
  element.className = className;
  element.style.left = left;
  element.style.width = width;
  return element;
}
