// The accounts of all sites, and what each site has said to the last transactions. The sum tells whether money is missing.

import { Grid } from "./grid.js";
import { hueClass } from "./svg.js";

/** @import { History } from "../history.js" */
/** @import { Words } from "../text/words.js" */
/** @import { Shown } from "./nodes.js" */
/** @import { Cell } from "./grid.js" */

const SHOWN = 6;
// Each answer uses the CSS class of a log entry at the same stage.
const CLASSES = { asked: "writing", yes: "stored", ready: "stored ready", committed: "committed", aborted: "aborted" };

export class Accounts {
  constructor() {
    this.grid = new Grid("accounts");
    this.root = this.grid.root;
  }

  /**
   * @param {History} history
   * @param {number} t
   * @param {Words} words
   */
  draw(history, t, words) {
    const sites = accounts(history.faces(t));
    const transactions = history.ledger.at(t, SHOWN);
    const sum = sites.reduce((all, { state }) => all + (state.balance ?? 0), 0);
    const whole = wholeOf(history);
    const isMissing = sum !== whole && !transactions.some(isHalfDone);
    /** @type {Cell[]} */
    const money = [
      { text: words.balance },
      ...sites.map(({ state }) => ({ text: words.money(state.balance ?? 0), className: "money" })),
      { text: words.money(sum), className: isMissing ? "money alarm" : "money" },
    ];
    const rows = transactions.map(({ sites: among, amount, said }) => {
      const name = { text: amount ? words.transfer(among[0] ?? 0, among[1] ?? 0, amount) : words.transaction(among) };
      const cells = sites.map(({ state, hue }) => {
        const site = state.site ?? 0;
        if (!said.has(site)) return { text: "" };
        const answer = said.get(site) ?? "asked";
        return { text: words.answers[answer], className: `entry ${CLASSES[answer]}${hueClass(hue)}` };
      });
      return [name, ...cells, { text: "" }];
    });
    this.grid.fill(["", ...sites.map(({ state }) => words.site(state.site ?? 0)), words.sum], [money, ...rows], isMissing ? words.missing(whole - sum) : "");
  }
}

/**
 * Returns true if one site has committed and another still has to.
 * @param {{ said: Map<number, string | undefined> }} transaction
 */
function isHalfDone({ said }) {
  const answers = [...said.values()];
  return answers.includes("committed") && answers.some((answer) => answer !== "committed" && answer !== "aborted");
}

/** The replica of each site that knows most. @param {Shown[]} faces */
function accounts(faces) {
  /** @type {Map<number, Shown>} */
  const best = new Map();
  for (const face of faces) {
    const { site, applied = 0 } = face.state;
    if (site && applied >= (best.get(site)?.state.applied ?? 0)) best.set(site, face);
  }
  return [...best.values()].sort((a, b) => (a.state.site ?? 0) - (b.state.site ?? 0));
}

/** The money with which the world began. @param {History} history */
function wholeOf({ nodes }) {
  /** @type {Map<number, number>} */
  const first = new Map();
  for (const { faces } of nodes) {
    const state = faces.find((face) => face.state.site)?.state;
    if (state?.site && !first.has(state.site)) first.set(state.site, state.balance ?? 0);
  }
  return [...first.values()].reduce((all, balance) => all + balance, 0);
}
