// The worlds on the page: for each a card with its nodes and one with its logs, and for a single one its diagram.

import { find, make } from "./dom.js";
import { references } from "./references.js";
import { Run } from "./run.js";
import { CONSENSUS, flags } from "./settings.js";
import { nameOf } from "./text/words.js";
import { parseActs } from "./acts.js";
import { Accounts } from "./views/accounts.js";
import { Chord } from "./views/chord.js";
import { Counters, costs } from "./views/counters.js";
import { legend } from "./views/legend.js";
import { Logs } from "./views/logs.js";
import { consensus, sites } from "./views/looks.js";
import { Nodes } from "./views/nodes.js";
import { Pointers } from "./views/pointers.js";
import { SpaceTime } from "./views/spacetime.js";

/** @import { MakeWorld } from "./run.js" */
/** @import { Show } from "./link.js" */
/** @import { History } from "./history.js" */
/** @import { Look } from "./views/nodes.js" */
/** @import { WorldKind } from "./settings.js" */
/** @import { Plot } from "./tours/tour.js" */
/** @import { Words } from "./text/words.js" */

/**
 * A node or a link that the visitor has pressed, in one of the runs.
 * @typedef {{ onNode: (run: Run, id: number) => void, onLink: (run: Run, a: number, b: number) => void }} Hands
 */

/**
 * What is beside the nodes. `measure` is called when its place has changed.
 * @typedef {{ root: HTMLElement, measure?: () => void, draw: (history: History, t: number, words: Words) => void }} Table
 */
/** @typedef {{ run: Run, card: HTMLElement, nodes: Nodes, table: Table, counters?: Counters }} Exhibit */

/** @type {Record<WorldKind, { look: (history: History) => Look, table: () => Table }>} */
const VIEWS = {
  consensus: { look: consensus, table: () => new Logs() },
  sites: { look: sites, table: () => new Accounts() },
  ring: { look: () => new Chord(), table: () => new Pointers() },
};

/** The page of each protocol in the manual, and the source that plays. @type {Record<string, [string, ...string[]]>} */
const FILES = {
  raft: ["docs/learn/raft.md", "protocols/raft/src/election.rs"],
  paxos: ["docs/learn/paxos.md", "protocols/paxos/src/acceptor.rs"],
  zab: ["docs/learn/zab.md", "protocols/zab/src/synchronisation.rs"],
  "two-phase": ["docs/learn/commit.md", "protocols/commit/src/coordinator.rs"],
  "three-phase": ["docs/learn/commit.md", "protocols/commit/src/termination.rs"],
  chord: ["docs/learn/chord.md", "protocols/chord/src/lookup.rs"],
};

/**
 * The runs that something to show consists of.
 * @param {MakeWorld} makeWorld
 * @param {Show} show
 * @param {Plot} [plot]
 * @returns {Run[]}
 */
function runsOf(makeWorld, show, plot) {
  if (!plot && show.flags !== undefined) return [new Run(makeWorld, show.flags, show.acts)];
  const settings = plot?.settings ?? show;
  const acts = plot ? parseActs(plot.acts) : show.acts;
  const names = settings.protocol === "all" || (show.tour && show.protocol === "all") ? CONSENSUS : [settings.protocol];
  return names.map((protocol) => new Run(makeWorld, flags({ ...settings, protocol }), acts));
}

export class Stage {
  /**
   * @param {MakeWorld} makeWorld
   * @param {Hands} hands
   */
  constructor(makeWorld, hands) {
    this.makeWorld = makeWorld;
    this.hands = hands;
    this.root = find("#stage", HTMLElement);
    this.diagram = new SpaceTime(find("#story canvas", HTMLCanvasElement));
    /** @type {Exhibit[]} */
    this.exhibits = [];
  }

  /**
   * @param {Show} show
   * @param {Plot} [plot] of a tour or a story
   */
  set(show, plot) {
    const runs = runsOf(this.makeWorld, show, plot);
    for (const { card } of this.exhibits) card.remove();
    this.exhibits = runs.map((run) => this.exhibit(run, runs.length > 1));
    this.root.prepend(...this.exhibits.map(({ card }) => card));
    this.root.classList.toggle("three", runs.length > 1);
    return runs;
  }

  /**
   * @param {Run} run
   * @param {boolean} isCompared
   * @returns {Exhibit}
   */
  exhibit(run, isCompared) {
    const { history } = run;
    const view = VIEWS[history.world];
    const nodes = new Nodes(history.nodes.length, view.look(history), {
      onNode: (id) => this.hands.onNode(run, id),
      onLink: (a, b) => this.hands.onLink(run, a, b),
    });
    const table = view.table();
    const counters = isCompared ? new Counters() : undefined;
    const scene = make("section", "", "card picture");
    scene.append(make("div", "", "bar"), make("p", "", "about soft"), nodes.root, counters?.root ?? make("p", "", "legend"));
    const below = make("section", "", "card table");
    below.append(make("h2"), table.root, isCompared ? "" : make("p", "", "legend"));
    const card = make("div", "", `world ${history.world}`);
    card.append(scene, below);
    return { run, card, nodes, table, counters };
  }

  /** Tells the style sheet how much room there is between the top of the diagram and the controls, and the views their size. */
  measure() {
    const top = this.root.getBoundingClientRect().top + scrollY;
    const room = innerHeight - top - find("#controls", HTMLElement).offsetHeight - 10;
    document.body.style.setProperty("--room", `${Math.round(room)}px`);
    for (const { table } of this.exhibits) table.measure?.();
  }

  /** @param {Words} words */
  label(words) {
    const isCompared = this.exhibits.length > 1;
    for (const { card, run } of this.exhibits) {
      const { protocol, world } = run.history;
      /** @type {(selector: string, ...children: (Node | string)[]) => void} */
      const put = (selector, ...children) => card.querySelector(selector)?.replaceChildren(...children);
      const [page, ...sources] = FILES[protocol] ?? ["docs/learn/README.md"];
      const links = references(words.code, isCompared ? "docs/learn/comparison.md" : page, ...sources);
      /** @type {Record<string, string>} */
      const about = isCompared ? words.differences : words.about;
      put(".bar", make("h2", nameOf(words, protocol)), links);
      put(".about", about[protocol] ?? "");
      put(".picture .legend", ...legend(words.legends[world]));
      put(".table h2", words.tables[world]);
      put(".table .legend", ...world === "consensus" ? [...legend(words.entries), make("span", words.specialEntries)] : []);
    }
    const shared = [...legend({ ...words.legends.consensus, ...words.entries }), make("span", words.specialEntries)];
    find("#legend", HTMLElement).replaceChildren(...isCompared ? shared : []);
  }

  /**
   * @param {number} t
   * @param {{ since: number, span: number }} period
   * @param {Words} words
   */
  draw(t, period, words) {
    for (const { run, nodes, table, counters } of this.exhibits) {
      nodes.draw(run.history, t, period.since ? period.span : period.span / 2, words);
      table.draw(run.history, t, words);
      counters?.draw(costs(run.history, period.since, t), words);
    }
    const only = this.exhibits.length === 1 && this.exhibits[0];
    if (only) this.diagram.draw(only.run.history, t, period, words);
  }
}
