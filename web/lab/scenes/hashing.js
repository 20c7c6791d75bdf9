// Consistent hashing beside `hash mod N`: the same keys on two circles, in the colours of their nodes.

import { make } from "../dom.js";
import { svg } from "../views/svg.js";
import { box, choice, control, figure, place } from "./parts.js";

/** @import { Scene, Texts } from "./parts.js" */

/** @typedef {{ owners: number[], moved: number[], loads: number[], formerLoads: number[], peak: number }} Placement */
/**
 * Places on the circle are in turns, from 0 to 1.
 * @typedef {{ nodes: number[], isFull: boolean, virtual: number, bound: number, keys: number[], tokens: [number, number][],
 *   modulo: Placement, ring: Placement }} State
 */

const RADIUS = 180;

/** @type {(turns: number, radius: number) => { cx: number, cy: number }} */
const point = (turns, radius) => ({ cx: radius * Math.sin(2 * Math.PI * turns), cy: -radius * Math.cos(2 * Math.PI * turns) });

/** Each token with the arc that ends at it. @param {State} state */
function arcs({ tokens, virtual }) {
  const paths = tokens.map(([end, node], at) => {
    const start = tokens.at(at - 1)?.[0] ?? 0;
    const length = (end - start + 1) % 1 || 1;
    const transform = `rotate(${360 * start - 90})`;
    return svg("circle", { class: `arc hue-${node}`, r: RADIUS, pathLength: 1, "stroke-dasharray": `${length} 2`, transform });
  });
  const marks = (virtual > 8 ? [] : tokens).map(([turns, node]) => {
    const { cx, cy } = point(turns, RADIUS);
    const label = virtual === 1 ? svg("text", { x: cx, y: cy + 5 }, String(node)) : "";
    return svg("g", { class: `token hue-${node}` }, svg("circle", { cx, cy, r: label ? 13 : 7 }), label);
  });
  return [...paths, ...marks];
}

/**
 * @param {State} state
 * @param {"modulo" | "ring"} method
 * @param {Texts} texts
 */
function panel(state, method, { hashing: words, node: nodeWord }) {
  const { owners, loads, formerLoads, peak } = state[method];
  const moved = new Set(state[method].moved);
  // A key's distance from the centre means nothing: it only keeps the dots apart.
  const dots = state.keys.map((turns, key) => svg("circle", {
    ...point(turns, 106 + ((key * 37) % 58)), r: moved.has(key) ? 3.2 : 2.2,
    class: `key hue-${owners[key]}${moved.size > 0 && !moved.has(key) ? " stayed" : ""}`,
  }));
  const rim = method === "ring" ? arcs(state) : [svg("circle", { class: "rim", r: RADIUS })];
  const picture = svg("svg", { viewBox: "-196 -196 392 392", role: "img", "aria-label": words[method] }, ...dots, ...rim);
  const scale = Math.max(state.keys.length / 2, ...state.ring.loads);
  const bars = state.nodes.map((node, at) => {
    const load = loads[at] ?? 0;
    const change = load - (formerLoads[at] ?? 0);
    return box(`load hue-${node}`, `${nodeWord} ${node}`,
      place(box("meter"), { share: load / scale, fair: state.keys.length / loads.length / scale }),
      make("b", String(load)), make("small", change ? `${change > 0 ? "+" : "−"}${Math.abs(change)}` : ""),
      control("×", `remove ${node}`, { className: "plain", title: words.remove(node), disabled: loads.length === 1 }));
  });
  const count = moved.size > 0 ? figure("moved", moved.size, words.moved(state.keys.length)) : figure("", state.keys.length, words.keys);
  return box(`method ${method}`, make("h3", words[method]), box("circle", picture, count), ...bars, figure("peak", `${peak}%`, words.peak));
}

/** @type {Scene<State>} */
export const hashing = {
  page: "docs/learn/ring.md",
  sources: ["protocols/ring/src/ring.rs", "protocols/ring/src/bounded.rs"],
  tour: ["", "", "add", "", "remove 4", "reset,add,virtual 8", "virtual 64", "remove 4", "reset,add,virtual 8,bound 105", "virtual 64,bound 0"],
  draw(state, texts) {
    const words = texts.hashing;
    return [
      box("bar", control(words.add, "add", { disabled: state.isFull }), choice(words.virtual, "virtual", [1, 8, 64, 256], state.virtual),
        choice(words.bound, "bound", [0, 150, 125, 105], state.bound, (percent) => (percent ? `${percent}%` : words.none))),
      box("methods", panel(state, "modulo", texts), panel(state, "ring", texts)),
      make("p", words.note, "note"),
    ];
  },
};
