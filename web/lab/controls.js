// The controls below the worlds: time, acts by hand, and the settings of a run.

import { button, find, input, make } from "./dom.js";
import { PROTOCOLS, WEATHER } from "./settings.js";
import { nameOf, tell } from "./text/words.js";
import { Timeline } from "./views/timeline.js";

/** @import { Show } from "./link.js" */
/** @import { WorldKind } from "./settings.js" */
/** @import { Player } from "./player.js" */
/** @import { Words } from "./text/words.js" */

const LEAST_HORIZON = 5_000_000;
/** @type {Record<WorldKind, number[]>} */
const SIZES = { consensus: [3, 5, 7], sites: [3, 4, 5], ring: [5, 7, 9] };

/**
 * @param {HTMLSelectElement} select
 * @param {number[]} numbers
 */
function offer(select, numbers) {
  const { value } = select;
  select.replaceChildren(...numbers.map((number) => new Option(String(number))));
  if (numbers.includes(Number(value))) select.value = value;
}

export class Controls {
  constructor() {
    this.timeline = new Timeline(find("#band", HTMLElement));
  }

  /**
   * What changes only when the visitor does something.
   * @param {Show} show
   * @param {Player} player
   * @param {Words} words
   */
  label(show, player, words) {
    const { world = "consensus", nodes = [], protocol = "" } = player.runs[0]?.history ?? {};
    const isOwn = show.flags === undefined && !show.story && !show.tour;
    for (const name of /** @type {const} */ (["nodes", "weather"])) find(`#${name}`, HTMLSelectElement).disabled = !isOwn;
    input("seed").disabled = button("another").disabled = !isOwn;
    const protocols = find("#protocol", HTMLSelectElement);
    protocols.replaceChildren(...[...Object.keys(PROTOCOLS), "all"].map((name) => new Option(nameOf(words, name), name)));
    protocols.value = isOwn ? show.protocol : protocol;
    // A ring has no clients but the visitor.
    const possible = Object.keys(WEATHER).filter((name) => world !== "ring" || name !== "busy");
    const weathers = possible.map((name) => new Option(words.weathers[/** @type {keyof Words["weathers"]} */ (name)], name));
    find("#weather", HTMLSelectElement).replaceChildren(...weathers);
    find("#weather", HTMLSelectElement).value = show.weather;
    const size = nodes.length;
    offer(find("#nodes", HTMLSelectElement), [...new Set([...SIZES[world], show.nodes])].sort());
    find("#nodes", HTMLSelectElement).value = String(show.nodes);
    input("seed").value = String(show.seed);
    this.offerActs(world, size);
    find("#group .bar", HTMLElement).replaceChildren(...Array.from({ length: size }, (_, at) => {
      const label = make("label", String(at + 1));
      const box = make("input");
      box.type = "checkbox";
      box.value = String(at + 1);
      label.prepend(box);
      return label;
    }));
    this.timeline.drawn = "";
  }

  /**
   * What can be done in this kind of world, and by whom.
   * @param {WorldKind} world
   * @param {number} size
   */
  offerActs(world, size) {
    const forms = /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll("#acts form"));
    for (const form of forms) form.hidden = form.dataset.world !== world;
    const ids = Array.from({ length: size }, (_, at) => at + 1);
    const selects = /** @type {NodeListOf<HTMLSelectElement>} */ (document.querySelectorAll("#acts .whom"));
    for (const select of selects) offer(select, ids);
    const [from, to] = [find("#from", HTMLSelectElement), find("#to", HTMLSelectElement)];
    if (from.value === to.value) to.value = from.value === "2" ? "1" : "2";
  }

  /** The nodes that are ticked. */
  group() {
    const boxes = /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll("#group input:checked"));
    return [...boxes].map((box) => Number(box.value));
  }

  /**
   * What changes with time.
   * @param {Player} player
   * @param {Words} words
   * @param {string} notice shown in place of what has just happened
   */
  draw(player, words, notice) {
    const run = player.runs[0];
    if (!run) return;
    const { t, speed } = player;
    // There is always some future left to drag to.
    const horizon = Math.max(LEAST_HORIZON, Math.ceil(run.reached / LEAST_HORIZON + 0.05) * LEAST_HORIZON);
    input("time").max = String(horizon);
    input("time").value = String(t);
    find("#clock", HTMLElement).textContent = `${(t / 1e6).toFixed(3)} s`;
    button("play").setAttribute("aria-pressed", String(player.isPlaying));
    button("pause").setAttribute("aria-pressed", String(!player.isPlaying));
    input("speed").value = String(speed);
    find(".speed output", HTMLElement).textContent = speed ? `1/${Math.round(2 ** -speed)}` : words.real;
    find("#now", HTMLElement).textContent = notice || `${latest(player, words)} ${player.isResting ? words.resting : ""}`;
    this.timeline.draw(run, horizon);
  }
}

/**
 * What has just happened, as a sentence.
 * @param {Player} player
 * @param {Words} words
 */
function latest({ runs, t }, words) {
  if (runs.length > 1) return words.same;
  const event = runs[0]?.history.events.findLast((one) => one.t <= t && tell(words, one));
  return event ? tell(words, event) : words.quiet[runs[0]?.history.world ?? "consensus"];
}
